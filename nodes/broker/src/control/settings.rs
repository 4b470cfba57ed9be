//! Topic settings: their definitions, their valid values, and per-topic overrides. They use Kafka's
//! names, and their values are numbers in Kafka's units. The log stores each override under a
//! numeric key. Unknown keys are preserved, so later versions can add settings.
//!
//! Some Kafka settings have only one supported value in this broker. Setting them to that value is
//! accepted, because many clients send them with every topic. For those that have no effect, see
//! `ignored_settings`.
//!
//! Not supported: compaction, tiered storage.

use std::collections::BTreeMap;

use super::ignored_settings::{self, Refusal};
use crate::coding::BinaryCodec;
use crate::config::BrokerSettings;

/// Kafka's value for "no limit".
const UNLIMITED: i64 = -1;

/// Converts this broker's "no limit" (0) to Kafka's (-1).
fn zero_to_unlimited(value: u64) -> i64 {
    if value == 0 { UNLIMITED } else { value as i64 }
}

/// The definition of a setting that a topic can override.
pub(crate) struct TopicSettingSpec {
    /// The setting's key in the metadata log.
    metadata_log_key: u8,
    pub(crate) name: &'static str,
    /// Kafka's name for the broker setting that applies if the topic has no override.
    pub(crate) broker_setting_name: &'static str,
    /// The inclusive range of valid values.
    pub(crate) min: i64,
    pub(crate) max: i64,
    /// Reads the broker-level value from the broker's configuration.
    pub(crate) broker_value: fn(&BrokerSettings) -> i64,
    pub(crate) doc: &'static str,
}

macro_rules! known {
    ($($doc:literal $key:literal $name:literal $broker:literal $min:tt..$max:tt $value:expr;)+) => {
        /// All settings that a topic can override, sorted by name.
        pub(crate) static TOPIC_SETTINGS: &[TopicSettingSpec] = &[$(TopicSettingSpec {
            metadata_log_key: $key,
            name: $name,
            broker_setting_name: $broker,
            min: $min,
            max: $max,
            broker_value: $value,
            doc: $doc,
        }),+];
    };
}

known! {
    "The largest record batch that is accepted, in bytes, after compression."
        1 "max.message.bytes" "message.max.bytes" 1024..33_554_432
        |config| config.message_max.0 as i64;
    "The minimum ISR size for acks=all, capped at the topic's replication factor."
        2 "min.insync.replicas" "min.insync.replicas" 1..64
        |config| config.min_insync_replicas as i64;
    "The minimum number of bytes retained per partition; -1 retains everything."
        3 "retention.bytes" "log.retention.bytes" UNLIMITED..(i64::MAX)
        |config| zero_to_unlimited(config.retention_bytes.0);
    "The minimum time that records are retained, in ms; -1 retains them forever."
        4 "retention.ms" "log.retention.ms" UNLIMITED..(i64::MAX)
        |config| zero_to_unlimited(config.retention.as_millis() as u64);
    "The size of a partition's segment files, in bytes."
        5 "segment.bytes" "log.segment.bytes" 4096..1_073_741_824
        |config| config.segment.0 as i64;
    "The time after a segment's first append, in ms, from which the next append starts a new one."
        6 "segment.ms" "log.roll.ms" 1..(i64::MAX)
        |_| i64::MAX;
}

/// A Kafka setting that has the same value for every topic.
pub(crate) struct FixedTopicSetting {
    pub(crate) name: &'static str,
    pub(crate) value: fn(&BrokerSettings) -> &'static str,
    /// Whether the value is a list.
    pub(crate) is_list: bool,
    /// The missing feature that another value would need.
    unsupported: &'static str,
    pub(crate) doc: &'static str,
}

/// All fixed settings, sorted by name.
pub(crate) static FIXED_TOPIC_SETTINGS: &[FixedTopicSetting] = &[
    FixedTopicSetting {
        name: "cleanup.policy",
        value: |_| "delete",
        is_list: true,
        unsupported: "compaction",
        doc: "Old records are deleted; compaction is not supported.",
    },
    FixedTopicSetting {
        name: "compression.type",
        value: |_| "producer",
        is_list: false,
        unsupported: "recompression by the broker",
        doc: "Batches are stored with the producer's compression.",
    },
    FixedTopicSetting {
        name: "message.timestamp.type",
        value: |_| "CreateTime",
        is_list: false,
        unsupported: "timestamping by the broker",
        doc: "Records keep the timestamp set by the producer.",
    },
    FixedTopicSetting {
        name: "preallocate",
        value: |_| "false",
        is_list: false,
        unsupported: "preallocation",
        doc: "Segment files are not preallocated; they grow as they are written.",
    },
    FixedTopicSetting {
        name: "unclean.leader.election.enable",
        value: |config| if config.unclean_election { "true" } else { "false" },
        is_list: false,
        unsupported: "overriding the broker's unclean_election",
        doc: "Whether an out-of-sync replica may become leader if no in-sync replica is available.",
    },
];

/// A topic's setting overrides.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct TopicOverrides {
    by_key: BTreeMap<u8, i64>,
}

/// A change to one setting: its key, whether to set (true) or remove (false) the override, and the
/// value's bits.
pub(crate) type SettingChange = (u8, bool, u64);

/// The maximum number of changes in one command.
pub(super) const MAX_SETTING_CHANGES: usize = 64;

impl TopicOverrides {
    /// Returns the topic's override for the setting `name`, or else the broker's value from
    /// `config`.
    pub(crate) fn effective_value(&self, name: &str, config: &BrokerSettings) -> i64 {
        let spec = TOPIC_SETTINGS.iter().find(|spec| spec.name == name);
        spec.map_or(UNLIMITED, |spec| {
            spec.override_in(self).unwrap_or_else(|| (spec.broker_value)(config))
        })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_key.is_empty()
    }

    /// Returns the keys and values as hash input.
    pub(super) fn hash_input(&self) -> impl Iterator<Item = u64> {
        self.by_key.iter().flat_map(|(key, value)| [u64::from(*key), *value as u64])
    }

    /// Whether `changes` are already in effect.
    pub(super) fn already_reflects(&self, changes: &[SettingChange]) -> bool {
        let wanted = |(_, is_set, bits): &SettingChange| is_set.then_some(*bits as i64);
        changes.iter().all(|change| self.by_key.get(&change.0).copied() == wanted(change))
    }

    /// Applies `changes` to the overrides.
    pub(super) fn apply(&mut self, changes: &[SettingChange]) {
        for (key, is_set, bits) in changes {
            match is_set {
                true => self.by_key.insert(*key, *bits as i64),
                false => self.by_key.remove(key),
            };
        }
    }
}

/// Encoded as a count followed by key-value pairs in key order.
impl BinaryCodec for TopicOverrides {
    fn encode_into(&self, out: &mut Vec<u8>) {
        out.push(self.by_key.len() as u8);
        self.by_key.iter().for_each(|(key, value)| (*key, *value as u64).encode_into(out));
    }

    fn decode_from(from: &mut &[u8]) -> Option<TopicOverrides> {
        let mut by_key = BTreeMap::new();
        for _ in 0..u8::decode_from(from)? {
            let (key, bits) = <(u8, u64)>::decode_from(from)?;
            if by_key.last_key_value().is_some_and(|(last, _)| *last >= key) {
                return None;
            }
            by_key.insert(key, bits as i64);
        }
        Some(TopicOverrides { by_key })
    }
}

/// A requested operation on one setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ConfigOp<'a> {
    /// Sets the value.
    Set(&'a str),
    /// Removes the override, so that the broker's value applies.
    Reset,
    /// Adds an item to a list value (`Subtract` removes one).
    Append(&'a str),
    Subtract(&'a str),
}

/// Validates an operation and converts it to a change. Returns `None` if there is nothing to
/// store, and an error message if the operation is invalid or unsupported.
pub(crate) fn config_op_to_change(
    name: &str,
    op: ConfigOp<'_>,
    config: &BrokerSettings,
) -> Result<Option<SettingChange>, String> {
    if let Some(spec) = TOPIC_SETTINGS.iter().find(|spec| spec.name == name) {
        return match op {
            ConfigOp::Set(text) => {
                spec.parse(text).map(|value| Some((spec.metadata_log_key, true, value as u64)))
            }
            ConfigOp::Reset => Ok(Some((spec.metadata_log_key, false, 0))),
            ConfigOp::Append(_) | ConfigOp::Subtract(_) => {
                Err(format!("{name} is a number, so there is no list to change"))
            }
        };
    }
    if let Some(validate) = ignored_settings::validator_of(name) {
        return match op {
            ConfigOp::Reset => Ok(None),
            ConfigOp::Set(text) => match validate(text.trim(), config) {
                Ok(()) => Ok(None),
                Err(Refusal::Expected(valid)) => {
                    Err(format!("{name} must be {valid}, got `{text}`"))
                }
                Err(Refusal::Unsupported(feature)) => {
                    Err(format!("{name}={text}: {feature} is not supported; omit this setting"))
                }
            },
            ConfigOp::Append(_) | ConfigOp::Subtract(_) => {
                Err(format!("{name} is not stored, so there is no list to change"))
            }
        };
    }
    let fixed = FIXED_TOPIC_SETTINGS.iter().find(|fixed| fixed.name == name);
    let fixed = fixed.ok_or_else(|| format!("topic setting {name} is not supported"))?;
    let value = (fixed.value)(config);
    match op {
        ConfigOp::Reset => Ok(None),
        ConfigOp::Set(text) if text.trim().eq_ignore_ascii_case(value) => Ok(None),
        ConfigOp::Append(text) if fixed.is_list && text.trim() == value => Ok(None),
        ConfigOp::Append(_) | ConfigOp::Subtract(_) if !fixed.is_list => {
            Err(format!("{name} has a single value, so there is no list to change"))
        }
        _ => Err(format!(
            "{name} is `{value}` for all topics, because {} is not supported",
            fixed.unsupported
        )),
    }
}

impl TopicSettingSpec {
    fn parse(&self, text: &str) -> Result<i64, String> {
        let TopicSettingSpec { name, min, max, .. } = self;
        let value = text.trim().parse::<i64>();
        let value = value.map_err(|_| format!("{name} must be an integer, got `{text}`"))?;
        match (*min..=*max).contains(&value) {
            true => Ok(value),
            false if *max == i64::MAX => Err(format!("{name} must be at least {min}, got {value}")),
            false => Err(format!("{name} must be from {min} to {max}, got {value}")),
        }
    }

    /// Returns the topic's override for this setting, if any.
    pub(crate) fn override_in(&self, settings: &TopicOverrides) -> Option<i64> {
        settings.by_key.get(&self.metadata_log_key).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_set_op(name: &str, value: &str) -> Result<Option<SettingChange>, String> {
        config_op_to_change(name, ConfigOp::Set(value), &BrokerSettings::default())
    }

    #[test]
    fn numeric_values_are_range_checked() {
        assert_eq!(parse_set_op("retention.ms", "-1"), Ok(Some((4, true, u64::MAX))));
        assert_eq!(parse_set_op("min.insync.replicas", " 2 "), Ok(Some((2, true, 2))));
        let invalid = [
            ("retention.ms", "-2", "must be at least -1, got -2"),
            ("segment.bytes", "4095", "must be from 4096 to 1073741824, got 4095"),
            ("max.message.bytes", "1MB", "must be an integer, got `1MB`"),
            ("retention.hours", "1", "topic setting retention.hours is not supported"),
        ];
        for (name, value, expected) in invalid {
            let why = parse_set_op(name, value).unwrap_err();
            assert!(why.contains(expected), "{why}");
        }
    }

    #[test]
    fn fixed_settings_accept_only_their_fixed_value() {
        for fixed in FIXED_TOPIC_SETTINGS {
            assert_eq!(
                parse_set_op(fixed.name, (fixed.value)(&BrokerSettings::default())),
                Ok(None)
            );
            assert_eq!(
                config_op_to_change(fixed.name, ConfigOp::Reset, &BrokerSettings::default()),
                Ok(None)
            );
        }
        for value in ["compact", "compact,delete"] {
            let why = parse_set_op("cleanup.policy", value).unwrap_err();
            assert_eq!(
                why,
                "cleanup.policy is `delete` for all topics, because compaction is not supported"
            );
        }
        let config = BrokerSettings::default();
        assert_eq!(
            config_op_to_change("cleanup.policy", ConfigOp::Append("delete"), &config),
            Ok(None)
        );
        assert!(
            config_op_to_change("cleanup.policy", ConfigOp::Subtract("delete"), &config).is_err()
        );
        for op in [ConfigOp::Append("1"), ConfigOp::Subtract("1")] {
            assert!(
                config_op_to_change("retention.ms", op, &config)
                    .unwrap_err()
                    .ends_with("no list to change")
            );
            assert!(
                config_op_to_change("compression.type", op, &config)
                    .unwrap_err()
                    .ends_with("no list to change")
            );
        }
    }

    #[test]
    fn ignored_settings_accept_only_values_that_break_no_promise() {
        let never = i64::MAX.to_string();
        let cases = [
            ("delete.retention.ms", "86400000", "-1", "an integer of at least 0, got `-1`"),
            ("min.cleanable.dirty.ratio", "0.5", "NaN", "a number from 0 to 1"),
            ("preallocate", "True", "yes", "true or false"),
            ("remote.storage.enable", "false", "true", "tiered storage is not supported"),
            ("message.format.version", "3.0-IV1", "0.10.2", "older than 0.11 is not supported"),
            ("message.timestamp.after.max.ms", &never, "1000", "validation is not supported"),
            ("leader.replication.throttled.replicas", "", "*", "throttling is not supported"),
        ];
        for (name, accepted, refused, expected) in cases {
            assert_eq!(parse_set_op(name, accepted), Ok(None));
            let why = parse_set_op(name, refused).unwrap_err();
            assert!(why.starts_with(name) && why.contains(expected), "{why}");
        }
    }

    #[test]
    fn topic_override_takes_precedence_over_broker_value() {
        let config = BrokerSettings::default();
        let mut settings = TopicOverrides::default();
        let name = "max.message.bytes";
        let broker_value = config.message_max.0 as i64;
        assert_eq!(settings.effective_value(name, &config), broker_value);
        settings.apply(&[(1, true, 5000), (200, true, 7)]);
        assert_eq!(settings.effective_value(name, &config), 5000);
        let mut bytes = Vec::new();
        settings.encode_into(&mut bytes);
        assert_eq!(
            TopicOverrides::decode_from(&mut &bytes[..]),
            Some(settings.clone()),
            "unknown keys round-trip too"
        );
        settings.apply(&[(1, false, 0)]);
        assert_eq!(settings.effective_value(name, &config), broker_value);
    }
}
