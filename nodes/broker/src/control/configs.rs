//! DescribeConfigs, AlterConfigs and IncrementalAlterConfigs. Any broker describes a topic's
//! settings, but each broker describes only its own broker settings. Changes to topic settings go
//! to the controller and take effect on each broker when it applies the log entry. AlterConfigs,
//! the older request, replaces all of a topic's overrides.
//!
//! Not supported: changing a broker's settings at runtime, client and group settings, log levels.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_configs_response::AlterConfigsResourceResponse as Replaced;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult as Entry, DescribeConfigsResult, DescribeConfigsSynonym,
};
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::messages::{
    AlterConfigsRequest, AlterConfigsResponse, DescribeConfigsRequest, DescribeConfigsResponse,
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};
use kafka_protocol::protocol::StrBytes;

use super::ControlPlane;
use super::broker_settings::{self, ConfigType};
use super::command::{CommandResult, MetadataCommand};
use super::image::MetadataImage;
use super::peers::{ControllerRequest, ControllerResponse};
use super::serve::rejection_code;
use super::settings::{
    self, ConfigOp, FIXED_TOPIC_SETTINGS, MAX_SETTING_CHANGES, TOPIC_SETTINGS, TopicOverrides,
};

/// Kafka's resource types.
const RESOURCE_TYPE_TOPIC: i8 = 2;
const RESOURCE_TYPE_BROKER: i8 = 4;
/// Kafka's config sources: a topic override, the broker's configuration, or the default.
const CONFIG_SOURCE_TOPIC: i8 = 1;
const CONFIG_SOURCE_BROKER: i8 = 4;
const CONFIG_SOURCE_DEFAULT: i8 = 5;
/// The operations of IncrementalAlterConfigs.
const CONFIG_OP_SET: i8 = 0;
const CONFIG_OP_DELETE: i8 = 1;
const CONFIG_OP_APPEND: i8 = 2;
const CONFIG_OP_SUBTRACT: i8 = 3;
/// The tagged field that marks a request as forwarded, so that it is not forwarded again.
const FORWARDED_TAG: i32 = 1000;
/// The maximum time that a response waits for this broker to apply the change.
const LOCAL_APPLY_TIMEOUT: Duration = Duration::from_secs(1);

/// A Kafka error and its message.
type ConfigError = (ResponseError, String);

fn config_error(error: ResponseError, why: impl Into<String>) -> ConfigError {
    (error, why.into())
}

fn unknown_topic_error(name: &str) -> ConfigError {
    config_error(ResponseError::UnknownTopicOrPartition, format!("topic `{name}` does not exist"))
}

/// Builds a config entry from `sources`, ordered by precedence. The first gives the value, and all
/// are listed as synonyms.
fn build_config_entry(
    name: &'static str,
    config_type: ConfigType,
    doc: &'static str,
    sources: Vec<(i8, &'static str, String)>,
) -> Entry {
    let synonyms = sources.into_iter().map(|(source, name, value)| {
        DescribeConfigsSynonym::default()
            .with_name(StrBytes::from_static_str(name))
            .with_value(Some(StrBytes::from_string(value)))
            .with_source(source)
    });
    let synonyms: Vec<_> = synonyms.collect();
    let first = synonyms.first().cloned().unwrap_or_default();
    Entry::default()
        .with_name(StrBytes::from_static_str(name))
        .with_value(first.value)
        .with_config_source(first.source)
        .with_config_type(config_type as i8)
        .with_documentation(Some(StrBytes::from_static_str(doc)))
        .with_synonyms(synonyms)
}

impl ControlPlane {
    /// Handles DescribeConfigs.
    pub(crate) fn describe_configs(
        &self,
        request: DescribeConfigsRequest,
    ) -> DescribeConfigsResponse {
        let include_synonyms = request.include_synonyms;
        let include_docs = request.include_documentation;
        let describe_resource = |resource: DescribeConfigsResource| {
            let out = DescribeConfigsResult::default()
                .with_resource_type(resource.resource_type)
                .with_resource_name(resource.resource_name.clone());
            let mut entries =
                match self.config_entries(resource.resource_type, &resource.resource_name) {
                    Ok(entries) => entries,
                    Err((error, why)) => {
                        let why = Some(StrBytes::from_string(why));
                        return out.with_error_code(error.code()).with_error_message(why);
                    }
                };
            if let Some(wanted) = resource.configuration_keys.filter(|wanted| !wanted.is_empty()) {
                entries.retain(|entry| wanted.contains(&entry.name));
            }
            for entry in &mut entries {
                if !include_synonyms {
                    entry.synonyms.clear();
                }
                entry.documentation = entry.documentation.take().filter(|_| include_docs);
            }
            out.with_configs(entries)
        };
        let results = request.resources.into_iter().map(describe_resource).collect();
        DescribeConfigsResponse::default().with_results(results)
    }

    fn config_entries(&self, resource_type: i8, name: &str) -> Result<Vec<Entry>, ConfigError> {
        match resource_type {
            RESOURCE_TYPE_TOPIC => {
                let topic =
                    self.metadata.with_applied_image(|image| image.topics.get(name).cloned());
                Ok(self.topic_config_entries(
                    &topic.ok_or_else(|| unknown_topic_error(name))?.settings,
                ))
            }
            // An empty name selects the cluster-wide dynamic settings, and there are none.
            RESOURCE_TYPE_BROKER if name.is_empty() => Ok(Vec::new()),
            RESOURCE_TYPE_BROKER if name == self.broker_id.to_string() => {
                Ok(self.broker_config_entries())
            }
            RESOURCE_TYPE_BROKER => Err(config_error(
                ResponseError::InvalidRequest,
                format!(
                    "this is broker {}, which describes only its own settings; send the request \
                     to the broker you want described",
                    self.broker_id
                ),
            )),
            _ => Err(config_error(
                ResponseError::InvalidRequest,
                "unsupported resource type; only topics and brokers have settings",
            )),
        }
    }

    fn topic_config_entries(&self, settings: &TopicOverrides) -> Vec<Entry> {
        let default_config = crate::BrokerSettings::default();
        let spec = TOPIC_SETTINGS.iter().map(|spec| {
            let configured = (spec.broker_value)(&self.config);
            let default = (spec.broker_value)(&default_config);
            let mut sources = Vec::new();
            sources.extend(
                spec.override_in(settings)
                    .map(|value| (CONFIG_SOURCE_TOPIC, spec.name, value.to_string())),
            );
            sources.extend(
                (configured != default).then(|| {
                    (CONFIG_SOURCE_BROKER, spec.broker_setting_name, configured.to_string())
                }),
            );
            sources.push((CONFIG_SOURCE_DEFAULT, spec.broker_setting_name, default.to_string()));
            build_config_entry(spec.name, ConfigType::integer_for_max(spec.max), spec.doc, sources)
        });
        let fixed = FIXED_TOPIC_SETTINGS.iter().map(|fixed| {
            let config_type = if fixed.is_list { ConfigType::List } else { ConfigType::String };
            let sources =
                vec![(CONFIG_SOURCE_DEFAULT, fixed.name, (fixed.value)(&self.config).to_string())];
            build_config_entry(fixed.name, config_type, fixed.doc, sources).with_read_only(true)
        });
        let mut entries: Vec<Entry> = spec.chain(fixed).collect();
        entries.sort_by(|a, b| a.name.as_str().cmp(b.name.as_str()));
        entries
    }

    fn broker_config_entries(&self) -> Vec<Entry> {
        let setting =
            broker_settings::described_settings(&self.config).into_iter().map(|setting| {
                let mut sources =
                    vec![(CONFIG_SOURCE_DEFAULT, setting.name, setting.default.clone())];
                if setting.value != setting.default {
                    sources.insert(0, (CONFIG_SOURCE_BROKER, setting.name, setting.value));
                }
                build_config_entry(setting.name, setting.config_type, setting.doc, sources)
            });
        let sources = vec![(CONFIG_SOURCE_BROKER, "broker.id", self.broker_id.to_string())];
        let id = build_config_entry("broker.id", ConfigType::Int, "", sources);
        std::iter::once(id).chain(setting).map(|entry| entry.with_read_only(true)).collect()
    }

    /// Handles AlterConfigs. Settings that the request omits are reset.
    pub(crate) async fn alter_configs(&self, request: AlterConfigsRequest) -> AlterConfigsResponse {
        let resources = request.resources.into_iter().map(|resource| {
            let config_op = |name: StrBytes, operation: i8, value: Option<StrBytes>| {
                AlterableConfig::default()
                    .with_name(name)
                    .with_config_operation(operation)
                    .with_value(value)
            };
            let is_omitted =
                |name: &&str| !resource.configs.iter().any(|config| *config.name == **name);
            let others = TOPIC_SETTINGS.iter().map(|spec| spec.name).filter(is_omitted);
            let mut configs: Vec<_> = others
                .map(|name| config_op(StrBytes::from_static_str(name), CONFIG_OP_DELETE, None))
                .collect();
            configs.extend(resource.configs.iter().map(|config| {
                let operation =
                    if config.value.is_some() { CONFIG_OP_SET } else { CONFIG_OP_DELETE };
                config_op(config.name.clone(), operation, config.value.clone())
            }));
            AlterConfigsResource::default()
                .with_resource_type(resource.resource_type)
                .with_resource_name(resource.resource_name)
                .with_configs(configs)
        });
        let changes = IncrementalAlterConfigsRequest::default()
            .with_resources(resources.collect())
            .with_validate_only(request.validate_only);
        let response = self.incremental_alter_configs(changes).await;
        let responses = response.responses.into_iter().map(|response| {
            Replaced::default()
                .with_error_code(response.error_code)
                .with_error_message(response.error_message)
                .with_resource_type(response.resource_type)
                .with_resource_name(response.resource_name)
        });
        AlterConfigsResponse::default().with_responses(responses.collect())
    }

    /// Handles IncrementalAlterConfigs.
    pub(crate) async fn incremental_alter_configs(
        &self,
        request: IncrementalAlterConfigsRequest,
    ) -> IncrementalAlterConfigsResponse {
        if request.unknown_tagged_fields.contains_key(&FORWARDED_TAG) {
            return self.serve_alter_configs(request).await;
        }
        let clock = self.host.clock();
        let deadline = clock.now() + self.config.session_timeout;
        let forwarded = request.clone().with_unknown_tagged_field(FORWARDED_TAG, Bytes::new());
        let response =
            self.forward_to_controller(ControllerRequest::AlterConfigs(forwarded), deadline).await;
        let Some((ControllerResponse::AlterConfigs(response), _)) = response else {
            let why = "no response from the controller in time; the settings may still be changed";
            let timed_out = |resource: AlterConfigsResource| {
                alter_configs_result(
                    &resource,
                    Err(config_error(ResponseError::RequestTimedOut, why)),
                )
            };
            let responses = request.resources.into_iter().map(timed_out).collect();
            return IncrementalAlterConfigsResponse::default().with_responses(responses);
        };
        if !request.validate_only {
            // Wait for the change, so that the next request to this broker sees it.
            let done = response.responses.iter().zip(&request.resources);
            let done =
                done.filter(|(response, _)| response.error_code == 0).map(|(_, resource)| resource);
            let changed: Vec<_> = done
                .filter_map(|resource| Some((resource, self.parse_config_changes(resource).ok()?)))
                .collect();
            let is_applied = |image: &MetadataImage| {
                changed.iter().all(|(resource, changes)| {
                    let topic = image.topics.get(&*resource.resource_name);
                    topic.is_none_or(|topic| topic.settings.already_reflects(changes))
                })
            };
            self.wait_for_metadata(deadline.min(clock.now() + LOCAL_APPLY_TIMEOUT), is_applied)
                .await;
        }
        response
    }

    /// Changes topic settings, if this broker is the controller.
    pub(super) async fn serve_alter_configs(
        &self,
        request: IncrementalAlterConfigsRequest,
    ) -> IncrementalAlterConfigsResponse {
        let mut out = IncrementalAlterConfigsResponse::default();
        for resource in request.resources {
            let outcome = self.alter_resource_config(&resource, request.validate_only).await;
            out.responses.push(alter_configs_result(&resource, outcome));
        }
        out
    }

    async fn alter_resource_config(
        &self,
        resource: &AlterConfigsResource,
        validate_only: bool,
    ) -> Result<(), ConfigError> {
        if !self.is_controller() {
            return Err(config_error(
                ResponseError::NotController,
                "this broker is not the controller",
            ));
        }
        let changes = self.parse_config_changes(resource)?;
        let name = &*resource.resource_name;
        let topic_id = self.local_topic_id(name).ok_or_else(|| unknown_topic_error(name))?;
        if validate_only || changes.is_empty() {
            return Ok(());
        }
        match self.propose(&MetadataCommand::ConfigureTopic { topic_id, changes }).await {
            CommandResult::Done { .. } => Ok(()),
            other => {
                let error = ResponseError::try_from_code(rejection_code(&other));
                let error = error.unwrap_or(ResponseError::UnknownServerError);
                Err(config_error(error, error.to_string()))
            }
        }
    }

    /// Parses and validates the changes requested for one resource.
    fn parse_config_changes(
        &self,
        resource: &AlterConfigsResource,
    ) -> Result<Vec<settings::SettingChange>, ConfigError> {
        if resource.resource_type != RESOURCE_TYPE_TOPIC {
            let why = match resource.resource_type {
                RESOURCE_TYPE_BROKER => {
                    "broker settings cannot be changed at runtime; edit the broker's \
                     configuration and restart it"
                }
                _ => "unsupported resource type; only topics and brokers have settings",
            };
            return Err(config_error(ResponseError::InvalidRequest, why));
        }
        let mut changes = Vec::new();
        let mut seen_names = BTreeSet::new();
        for config in &resource.configs {
            let name = &*config.name;
            if !seen_names.insert(name) || seen_names.len() > MAX_SETTING_CHANGES {
                let why = format!("{name} appears twice, or the request has too many settings");
                return Err(config_error(ResponseError::InvalidRequest, why));
            }
            let value = config.value.as_deref();
            let op = match (config.config_operation, value) {
                (CONFIG_OP_SET, Some(value)) => ConfigOp::Set(value),
                (CONFIG_OP_APPEND, Some(value)) => ConfigOp::Append(value),
                (CONFIG_OP_SUBTRACT, Some(value)) => ConfigOp::Subtract(value),
                (CONFIG_OP_DELETE, _) => ConfigOp::Reset,
                _ => {
                    let why = format!("the change to {name} has an unknown operation or no value");
                    return Err(config_error(ResponseError::InvalidRequest, why));
                }
            };
            let change = settings::config_op_to_change(name, op, &self.config);
            changes.extend(change.map_err(|why| config_error(ResponseError::InvalidConfig, why))?);
        }
        Ok(changes)
    }
}

fn alter_configs_result(
    resource: &AlterConfigsResource,
    outcome: Result<(), ConfigError>,
) -> AlterConfigsResourceResponse {
    let out = AlterConfigsResourceResponse::default()
        .with_resource_type(resource.resource_type)
        .with_resource_name(resource.resource_name.clone());
    match outcome {
        Ok(()) => out,
        Err((error, why)) => {
            out.with_error_code(error.code()).with_error_message(Some(StrBytes::from_string(why)))
        }
    }
}
