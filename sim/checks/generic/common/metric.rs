//! Constructors for metrics, one for each unit.

use seed::Time;
use seed::check::{Measure, MetricUnit};

pub fn count(name: &'static str, value: u64) -> Measure {
    Measure { name, value, unit: MetricUnit::Count }
}

pub fn bytes(name: &'static str, value: u64) -> Measure {
    Measure { name, value, unit: MetricUnit::Bytes }
}

pub fn time(name: &'static str, ns: Time) -> Measure {
    Measure { name, value: ns, unit: MetricUnit::Time }
}

pub fn rate(name: &'static str, milli_per_second: u64) -> Measure {
    Measure { name, value: milli_per_second, unit: MetricUnit::Rate }
}

pub fn ratio(name: &'static str, per_mille: u64) -> Measure {
    Measure { name, value: per_mille, unit: MetricUnit::Ratio }
}
