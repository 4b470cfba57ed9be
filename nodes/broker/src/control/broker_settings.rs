//! The broker settings that have a Kafka equivalent, with Kafka's names and units, for
//! DescribeConfigs. They are read from the configuration at startup and cannot be changed until the
//! next start. Settings that Kafka has no name for are not reported.

use std::time::Duration;

use host::settings::Settings;
use host::unit::Size;

use super::settings::KNOWN;
use crate::config::Own;

/// The type of a config value, numbered as in DescribeConfigs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Flag = 1,
    Text = 2,
    Int = 3,
    Long = 5,
    List = 7,
}

impl Kind {
    /// Returns the smallest integer type that holds `max`.
    pub(crate) fn up_to(most: i64) -> Kind {
        if i32::try_from(most).is_ok() { Kind::Int } else { Kind::Long }
    }
}

/// A broker setting as reported by DescribeConfigs.
pub(crate) struct Told {
    pub(crate) name: &'static str,
    pub(crate) kind: Kind,
    pub(crate) value: String,
    /// The default value.
    pub(crate) usual: String,
    pub(crate) about: &'static str,
}

/// Formats a value as it appears in a Kafka configuration.
trait AsKafka {
    const KIND: Kind;
    fn text(&self) -> String;
}

impl AsKafka for u64 {
    const KIND: Kind = Kind::Int;
    fn text(&self) -> String {
        self.to_string()
    }
}

impl AsKafka for bool {
    const KIND: Kind = Kind::Flag;
    fn text(&self) -> String {
        self.to_string()
    }
}

impl AsKafka for Duration {
    const KIND: Kind = Kind::Long;
    fn text(&self) -> String {
        self.as_millis().to_string()
    }
}

impl AsKafka for Size {
    const KIND: Kind = Kind::Int;
    fn text(&self) -> String {
        self.0.to_string()
    }
}

fn told<T: AsKafka>(name: &'static str, ours: &str, value: &T, usual: &T) -> Told {
    let about = Own::fields().into_iter().find(|field| field.name == ours);
    let about = about.map_or("", |field| field.about);
    Told { name, kind: T::KIND, value: value.text(), usual: usual.text(), about }
}

macro_rules! named {
    ($config:ident $default:ident: $($name:literal $field:ident;)+) => {
        vec![$(describe($name, stringify!($field), &$config.$field, &$default.$field)),+]
    };
}

/// Returns all reported broker settings, sorted by name.
pub(crate) fn all(own: &Own) -> Vec<Told> {
    let usual = Own::default();
    let mut all = named! { own usual:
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
    all.extend(KNOWN.iter().map(|known| Told {
        name: known.of_broker,
        kind: Kind::up_to(known.most),
        value: (known.usual)(own).to_string(),
        usual: (known.usual)(&usual).to_string(),
        about: known.about,
    }));
    all.sort_by_key(|told| told.name);
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::own;

    #[test]
    fn values_are_reported_in_kafka_units() {
        let all = all(&own(&[("session_timeout", "12s"), ("message_max", "2KiB")]));
        let told = |name: &str| {
            let told = all.iter().find(|told| told.name == name).unwrap();
            assert!(!told.about.is_empty(), "{name}");
            (told.value.clone(), told.usual.clone())
        };
        assert_eq!(told("broker.session.timeout.ms"), ("12000".into(), "9000".into()));
        assert_eq!(told("message.max.bytes"), ("2048".into(), "1048588".into()));
        assert_eq!(told("auto.create.topics.enable"), ("true".into(), "true".into()));
        assert!(
            all.windows(2).all(|pair| pair[0].name < pair[1].name),
            "names are sorted and unique"
        );
    }
}
