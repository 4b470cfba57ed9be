//! Kafka's topic settings that have no effect here. Deployment tools send them with ordinary
//! topics, so a value is accepted if ignoring it breaks no promise. It is neither stored nor
//! reported by DescribeConfigs. Source: Kafka's `TopicConfig` and `LogConfig`.

use crate::config::BrokerSettings;

/// Why a value cannot be ignored.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Refusal {
    /// The value is malformed. Holds a description of the valid ones.
    Expected(String),
    /// The value asks for this missing feature.
    Unsupported(&'static str),
}

type Validator = fn(&str, &BrokerSettings) -> Result<(), Refusal>;

/// Returns the validator for the values of `name`, if that is an ignored setting.
pub(super) fn validator_of(name: &str) -> Option<Validator> {
    Some(match name {
        // Tuning hints.
        "file.delete.delay.ms"
        | "index.interval.bytes"
        | "segment.index.bytes"
        | "segment.jitter.ms" => |text, _| integer(text, 0).map(drop),
        "preallocate" => |text, _| boolean(text).map(drop),

        // Kafka also ignores these, unless the topic is compacted or tiered.
        "delete.retention.ms" | "max.compaction.lag.ms" | "min.compaction.lag.ms" => {
            |text, _| integer(text, 0).map(drop)
        }
        "min.cleanable.dirty.ratio" => |text, _| ratio(text).map(drop),
        "local.retention.bytes" | "local.retention.ms" => |text, _| integer(text, -2).map(drop),
        "remote.log.copy.disable" | "remote.log.delete.on.disable" => {
            |text, _| boolean(text).map(drop)
        }

        // Some values of these describe what this broker does anyway.
        "flush.messages" => validate_flush_messages,
        "flush.ms" => validate_flush_ms,
        "follower.replication.throttled.replicas" | "leader.replication.throttled.replicas" => {
            |text, _| require(text.is_empty(), "replication throttling")
        }
        "message.downconversion.enable" => {
            |text, _| require(!boolean(text)?, "conversion to old message formats")
        }
        "message.format.version" => validate_format_version,
        "message.timestamp.after.max.ms"
        | "message.timestamp.before.max.ms"
        | "message.timestamp.difference.max.ms" => {
            |text, _| require(integer(text, 0)? == i64::MAX, "timestamp validation")
        }
        "remote.storage.enable" => |text, _| require(!boolean(text)?, "tiered storage"),
        _ => return None,
    })
}

fn validate_flush_messages(text: &str, config: &BrokerSettings) -> Result<(), Refusal> {
    let limit = integer(text, 1)?;
    let is_met = limit == i64::MAX || (1..=limit as u64).contains(&config.log_flush_messages);
    require(is_met, "flushing more often than the broker's log_flush_messages")
}

fn validate_flush_ms(text: &str, config: &BrokerSettings) -> Result<(), Refusal> {
    let limit = integer(text, 0)?;
    let interval = config.log_flush_interval;
    let is_met = limit == i64::MAX
        || config.log_flush_messages == 1
        || (!interval.is_zero() && interval.as_millis() <= limit as u128);
    require(is_met, "flushing more often than the broker's log_flush_interval")
}

fn validate_format_version(text: &str, _: &BrokerSettings) -> Result<(), Refusal> {
    let mut numbers = text.split(['.', '-']).map_while(|part| part.parse::<u32>().ok());
    let version = numbers.next().zip(numbers.next());
    let version = version.ok_or_else(|| Refusal::Expected("a Kafka version".into()))?;
    require(version >= (0, 11), "a message format older than 0.11")
}

fn require(is_met: bool, feature: &'static str) -> Result<(), Refusal> {
    if is_met { Ok(()) } else { Err(Refusal::Unsupported(feature)) }
}

fn integer(text: &str, min: i64) -> Result<i64, Refusal> {
    let value = text.parse().ok().filter(|value| *value >= min);
    value.ok_or_else(|| Refusal::Expected(format!("an integer of at least {min}")))
}

fn ratio(text: &str) -> Result<f64, Refusal> {
    let value = text.parse::<f64>().ok().filter(|value| (0.0..=1.0).contains(value));
    value.ok_or_else(|| Refusal::Expected("a number from 0 to 1".into()))
}

fn boolean(text: &str) -> Result<bool, Refusal> {
    text.to_ascii_lowercase().parse().map_err(|_| Refusal::Expected("true or false".into()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::settings_with;

    #[test]
    fn flush_limits_are_accepted_only_if_the_broker_meets_them() {
        let brokers = [("1", "0ns"), ("100", "1s"), ("0", "0ns")].map(|(messages, interval)| {
            settings_with(&[("log_flush_messages", messages), ("log_flush_interval", interval)])
        });
        let never = i64::MAX.to_string();
        let cases = [
            ("flush.messages", "99", [true, false, false]),
            ("flush.messages", "100", [true, true, false]),
            ("flush.messages", &never, [true; 3]),
            ("flush.ms", "999", [true, false, false]),
            ("flush.ms", "1000", [true, true, false]),
            ("flush.ms", &never, [true; 3]),
        ];
        for (name, value, expected) in cases {
            let validate = validator_of(name).unwrap();
            let accepted = brokers.each_ref().map(|config| validate(value, config).is_ok());
            assert_eq!(accepted, expected, "{name}={value}");
        }
    }
}
