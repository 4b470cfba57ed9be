//! The broker settings that have a Kafka equivalent, with Kafka's names and units, for
//! DescribeConfigs. They are read from the configuration at startup and cannot be changed until the
//! next start. Settings that Kafka has no name for are not reported.

use std::time::Duration;

use host::settings::Settings;
use host::unit::Size;

use super::settings::TOPIC_SETTINGS;
use crate::config::BrokerSettings;

/// The type of a config value, numbered as in DescribeConfigs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ConfigType {
    Boolean = 1,
    String = 2,
    Int = 3,
    Long = 5,
    List = 7,
}

impl ConfigType {
    /// Returns the smallest integer type that holds `max`.
    pub(crate) fn integer_for_max(max: i64) -> ConfigType {
        if i32::try_from(max).is_ok() { ConfigType::Int } else { ConfigType::Long }
    }
}

/// A broker setting as reported by DescribeConfigs.
pub(crate) struct DescribedSetting {
    pub(crate) name: &'static str,
    pub(crate) config_type: ConfigType,
    pub(crate) value: String,
    /// The default value.
    pub(crate) default: String,
    pub(crate) doc: &'static str,
}

/// Formats a value as it appears in a Kafka configuration.
trait KafkaConfigValue {
    const CONFIG_TYPE: ConfigType;
    fn to_config_string(&self) -> String;
}

impl KafkaConfigValue for u64 {
    const CONFIG_TYPE: ConfigType = ConfigType::Int;
    fn to_config_string(&self) -> String {
        self.to_string()
    }
}

impl KafkaConfigValue for bool {
    const CONFIG_TYPE: ConfigType = ConfigType::Boolean;
    fn to_config_string(&self) -> String {
        self.to_string()
    }
}

impl KafkaConfigValue for Duration {
    const CONFIG_TYPE: ConfigType = ConfigType::Long;
    fn to_config_string(&self) -> String {
        self.as_millis().to_string()
    }
}

impl KafkaConfigValue for Size {
    const CONFIG_TYPE: ConfigType = ConfigType::Int;
    fn to_config_string(&self) -> String {
        self.0.to_string()
    }
}

fn described_setting<T: KafkaConfigValue>(
    name: &'static str,
    field_name: &str,
    value: &T,
    default: &T,
) -> DescribedSetting {
    let doc = BrokerSettings::fields().into_iter().find(|field| field.name == field_name);
    let doc = doc.map_or("", |field| field.about);
    DescribedSetting {
        name,
        config_type: T::CONFIG_TYPE,
        value: value.to_config_string(),
        default: default.to_config_string(),
        doc,
    }
}

macro_rules! kafka_settings {
    ($config:ident $default:ident: $($name:literal $field:ident;)+) => {
        vec![$(described_setting($name, stringify!($field), &$config.$field, &$default.$field)),+]
    };
}

/// Returns all reported broker settings, sorted by name.
pub(crate) fn described_settings(config: &BrokerSettings) -> Vec<DescribedSetting> {
    let default = BrokerSettings::default();
    let mut all = kafka_settings! { config default:
        "auto.create.topics.enable" auto_create;
        "broker.heartbeat.interval.ms" heartbeat_interval;
        "broker.session.timeout.ms" session_timeout;
        "connections.max.idle.ms" idle_timeout;
        "default.replication.factor" replication_factor;
        "fetch.max.bytes" fetch_max;
        "log.index.interval.bytes" index_interval;
        "max.connections" max_connections;
        "num.io.threads" workers;
        "num.partitions" num_partitions;
        "replica.fetch.wait.max.ms" replica_fetch_wait;
        "replica.lag.time.max.ms" replica_lag_max;
        "socket.request.max.bytes" request_max;
        "unclean.leader.election.enable" unclean_election;
    };
    all.extend(TOPIC_SETTINGS.iter().map(|spec| DescribedSetting {
        name: spec.broker_setting_name,
        config_type: ConfigType::integer_for_max(spec.max),
        value: (spec.broker_value)(config).to_string(),
        default: (spec.broker_value)(&default).to_string(),
        doc: spec.doc,
    }));
    all.sort_by_key(|setting| setting.name);
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::settings_with;

    #[test]
    fn values_are_reported_in_kafka_units() {
        let all = described_settings(&settings_with(&[
            ("session_timeout", "12s"),
            ("message_max", "2KiB"),
        ]));
        let setting = |name: &str| {
            let setting = all.iter().find(|setting| setting.name == name).unwrap();
            assert!(!setting.doc.is_empty(), "{name}");
            (setting.value.clone(), setting.default.clone())
        };
        assert_eq!(setting("broker.session.timeout.ms"), ("12000".into(), "9000".into()));
        assert_eq!(setting("message.max.bytes"), ("2048".into(), "1048588".into()));
        assert_eq!(setting("auto.create.topics.enable"), ("true".into(), "true".into()));
        assert!(
            all.windows(2).all(|pair| pair[0].name < pair[1].name),
            "names are sorted and unique"
        );
    }
}
