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

use super::Control;
use super::broker_settings::{self, Kind};
use super::command::{Answer, Command};
use super::image::Image;
use super::peers::{Ask, Told};
use super::serve::code;
use super::settings::{self, FIXED, KNOWN, MAX_CHANGES, Settings, Wish};

/// Kafka's resource types.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
/// Kafka's config sources: a topic override, the broker's configuration, or the default.
const OF_TOPIC: i8 = 1;
const OF_BROKER: i8 = 4;
const USUAL: i8 = 5;
/// The operations of IncrementalAlterConfigs.
const SET: i8 = 0;
const RESET: i8 = 1;
const JOIN: i8 = 2;
const LEAVE: i8 = 3;
/// The tagged field that marks a request as forwarded, so that it is not forwarded again.
const FORWARDED_TAG: i32 = 1000;
/// The maximum time that a response waits for this broker to apply the change.
const SEEN: Duration = Duration::from_secs(1);

/// A Kafka error and its message.
type No = (ResponseError, String);

fn no(error: ResponseError, why: impl Into<String>) -> No {
    (error, why.into())
}

fn unknown(name: &str) -> No {
    no(ResponseError::UnknownTopicOrPartition, format!("topic `{name}` does not exist"))
}

/// Builds a config entry from `sources`, ordered by precedence. The first gives the value, and all
/// are listed as synonyms.
fn entry(name: &'static str, kind: Kind, from: Vec<(i8, &'static str, String)>) -> Entry {
    let synonyms = from.into_iter().map(|(source, name, value)| {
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
        .with_config_type(kind as i8)
        .with_synonyms(synonyms)
}

impl Control {
    /// Handles DescribeConfigs.
    pub(crate) fn describe_configs(
        &self,
        request: DescribeConfigsRequest,
    ) -> DescribeConfigsResponse {
        let synonyms = request.include_synonyms;
        let documented = request.include_documentation;
        let one = |of: DescribeConfigsResource| {
            let out = DescribeConfigsResult::default()
                .with_resource_type(of.resource_type)
                .with_resource_name(of.resource_name.clone());
            let mut entries = match self.entries(of.resource_type, &of.resource_name) {
                Ok(entries) => entries,
                Err((error, why)) => {
                    let why = Some(StrBytes::from_string(why));
                    return out.with_error_code(error.code()).with_error_message(why);
                }
            };
            if let Some(wanted) = of.configuration_keys.filter(|wanted| !wanted.is_empty()) {
                entries.retain(|entry| wanted.contains(&entry.name));
            }
            for entry in &mut entries {
                if !synonyms {
                    entry.synonyms.clear();
                }
                entry.documentation = entry.documentation.take().filter(|_| documented);
            }
            out.with_configs(entries)
        };
        let results = request.resources.into_iter().map(one).collect();
        DescribeConfigsResponse::default().with_results(results)
    }

    fn entries(&self, kind: i8, name: &str) -> Result<Vec<Entry>, No> {
        match kind {
            TOPIC => {
                let topic = self.metadata.with(|image| image.topics.get(name).cloned());
                Ok(self.topic_entries(&topic.ok_or_else(|| unknown(name))?.settings))
            }
            // An empty name selects the cluster-wide dynamic settings, and there are none.
            BROKER if name.is_empty() => Ok(Vec::new()),
            BROKER if name == self.me.to_string() => Ok(self.broker_entries()),
            BROKER => Err(no(
                ResponseError::InvalidRequest,
                format!(
                    "this is broker {}, which describes only its own settings; send the request \
                     to the broker you want described",
                    self.me
                ),
            )),
            _ => Err(no(
                ResponseError::InvalidRequest,
                "unsupported resource type; only topics and brokers have settings",
            )),
        }
    }

    fn topic_entries(&self, settings: &Settings) -> Vec<Entry> {
        let usual = crate::Own::default();
        let known = KNOWN.iter().map(|known| {
            let set = (known.usual)(&self.own);
            let default = (known.usual)(&usual);
            let mut from = Vec::new();
            from.extend(known.of(settings).map(|value| (OF_TOPIC, known.name, value.to_string())));
            from.extend((set != default).then(|| (OF_BROKER, known.of_broker, set.to_string())));
            from.push((USUAL, known.of_broker, default.to_string()));
            let about = Some(StrBytes::from_static_str(known.about));
            entry(known.name, Kind::up_to(known.most), from).with_documentation(about)
        });
        let fixed = FIXED.iter().map(|fixed| {
            let kind = if fixed.list { Kind::List } else { Kind::Text };
            let from = vec![(USUAL, fixed.name, (fixed.value)(&self.own).to_string())];
            let about = Some(StrBytes::from_static_str(fixed.about));
            entry(fixed.name, kind, from).with_read_only(true).with_documentation(about)
        });
        let mut entries: Vec<Entry> = known.chain(fixed).collect();
        entries.sort_by(|a, b| a.name.as_str().cmp(b.name.as_str()));
        entries
    }

    fn broker_entries(&self) -> Vec<Entry> {
        let told = broker_settings::all(&self.own).into_iter().map(|told| {
            let mut from = vec![(USUAL, told.name, told.usual.clone())];
            if told.value != told.usual {
                from.insert(0, (OF_BROKER, told.name, told.value));
            }
            let about = Some(StrBytes::from_static_str(told.about));
            entry(told.name, told.kind, from).with_documentation(about)
        });
        let id = entry("broker.id", Kind::Int, vec![(OF_BROKER, "broker.id", self.me.to_string())]);
        std::iter::once(id).chain(told).map(|entry| entry.with_read_only(true)).collect()
    }

    /// Handles AlterConfigs. Settings that the request omits are reset.
    pub(crate) async fn alter_configs(&self, request: AlterConfigsRequest) -> AlterConfigsResponse {
        let resources = request.resources.into_iter().map(|of| {
            let wish = |name: StrBytes, operation: i8, value: Option<StrBytes>| {
                AlterableConfig::default()
                    .with_name(name)
                    .with_config_operation(operation)
                    .with_value(value)
            };
            let unnamed = |name: &&str| !of.configs.iter().any(|config| *config.name == **name);
            let others = KNOWN.iter().map(|known| known.name).filter(unnamed);
            let mut configs: Vec<_> =
                others.map(|name| wish(StrBytes::from_static_str(name), RESET, None)).collect();
            configs.extend(of.configs.iter().map(|config| {
                let operation = if config.value.is_some() { SET } else { RESET };
                wish(config.name.clone(), operation, config.value.clone())
            }));
            AlterConfigsResource::default()
                .with_resource_type(of.resource_type)
                .with_resource_name(of.resource_name)
                .with_configs(configs)
        });
        let changes = IncrementalAlterConfigsRequest::default()
            .with_resources(resources.collect())
            .with_validate_only(request.validate_only);
        let told = self.incremental_alter_configs(changes).await;
        let responses = told.responses.into_iter().map(|told| {
            Replaced::default()
                .with_error_code(told.error_code)
                .with_error_message(told.error_message)
                .with_resource_type(told.resource_type)
                .with_resource_name(told.resource_name)
        });
        AlterConfigsResponse::default().with_responses(responses.collect())
    }

    /// Handles IncrementalAlterConfigs.
    pub(crate) async fn incremental_alter_configs(
        &self,
        request: IncrementalAlterConfigsRequest,
    ) -> IncrementalAlterConfigsResponse {
        if request.unknown_tagged_fields.contains_key(&FORWARDED_TAG) {
            return self.serve_configure(request).await;
        }
        let clock = self.host.clock();
        let until = clock.now() + self.own.session_timeout;
        let forwarded = request.clone().with_unknown_tagged_field(FORWARDED_TAG, Bytes::new());
        let told = self.forward(Ask::Configure(forwarded), until).await;
        let Some((Told::Configured(told), _)) = told else {
            let why = "no response from the controller in time; the settings may still be changed";
            let timed_out = |of: AlterConfigsResource| {
                result(&of, Err(no(ResponseError::RequestTimedOut, why)))
            };
            let responses = request.resources.into_iter().map(timed_out).collect();
            return IncrementalAlterConfigsResponse::default().with_responses(responses);
        };
        if !request.validate_only {
            // Wait for the change, so that the next request to this broker sees it.
            let done = told.responses.iter().zip(&request.resources);
            let done = done.filter(|(told, _)| told.error_code == 0).map(|(_, of)| of);
            let changed: Vec<_> =
                done.filter_map(|of| Some((of, self.changes(of).ok()?))).collect();
            let seen = |image: &Image| {
                changed.iter().all(|(of, changes)| {
                    let topic = image.topics.get(&*of.resource_name);
                    topic.is_none_or(|topic| topic.settings.has(changes))
                })
            };
            self.see(until.min(clock.now() + SEEN), seen).await;
        }
        told
    }

    /// Changes topic settings, if this broker is the controller.
    pub(super) async fn serve_configure(
        &self,
        request: IncrementalAlterConfigsRequest,
    ) -> IncrementalAlterConfigsResponse {
        let mut out = IncrementalAlterConfigsResponse::default();
        for of in request.resources {
            let told = self.configure_one(&of, request.validate_only).await;
            out.responses.push(result(&of, told));
        }
        out
    }

    async fn configure_one(
        &self,
        of: &AlterConfigsResource,
        validate_only: bool,
    ) -> Result<(), No> {
        if !self.leads() {
            return Err(no(ResponseError::NotController, "this broker is not the controller"));
        }
        let changes = self.changes(of)?;
        let name = &*of.resource_name;
        let topic = self.metadata.with(|image| image.topics.get(name).map(|topic| topic.id));
        let topic = topic.ok_or_else(|| unknown(name))?;
        if validate_only || changes.is_empty() {
            return Ok(());
        }
        match self.propose(&Command::Configure { topic, changes }).await {
            Answer::Done { .. } => Ok(()),
            other => {
                let error = ResponseError::try_from_code(code(&other));
                let error = error.unwrap_or(ResponseError::UnknownServerError);
                Err(no(error, error.to_string()))
            }
        }
    }

    /// Parses and validates the changes requested for one resource.
    fn changes(&self, of: &AlterConfigsResource) -> Result<Vec<settings::Change>, No> {
        if of.resource_type != TOPIC {
            let why = match of.resource_type {
                BROKER => {
                    "broker settings cannot be changed at runtime; edit the broker's \
                     configuration and restart it"
                }
                _ => "unsupported resource type; only topics and brokers have settings",
            };
            return Err(no(ResponseError::InvalidRequest, why));
        }
        let mut changes = Vec::new();
        let mut named = BTreeSet::new();
        for config in &of.configs {
            let name = &*config.name;
            if !named.insert(name) || named.len() > MAX_CHANGES {
                let why = format!("{name} appears twice, or the request has too many settings");
                return Err(no(ResponseError::InvalidRequest, why));
            }
            let value = config.value.as_deref();
            let wish = match (config.config_operation, value) {
                (SET, Some(value)) => Wish::Set(value),
                (JOIN, Some(value)) => Wish::Join(value),
                (LEAVE, Some(value)) => Wish::Leave(value),
                (RESET, _) => Wish::Reset,
                _ => {
                    let why = format!("the change to {name} has an unknown operation or no value");
                    return Err(no(ResponseError::InvalidRequest, why));
                }
            };
            let change = settings::change(name, wish, &self.own);
            changes.extend(change.map_err(|why| no(ResponseError::InvalidConfig, why))?);
        }
        Ok(changes)
    }
}

fn result(of: &AlterConfigsResource, told: Result<(), No>) -> AlterConfigsResourceResponse {
    let out = AlterConfigsResourceResponse::default()
        .with_resource_type(of.resource_type)
        .with_resource_name(of.resource_name.clone());
    match told {
        Ok(()) => out,
        Err((error, why)) => {
            out.with_error_code(error.code()).with_error_message(Some(StrBytes::from_string(why)))
        }
    }
}
