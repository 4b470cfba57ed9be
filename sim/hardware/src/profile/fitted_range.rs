//! The range of sizes that a constant was fitted on, and its use far outside that range.
//!
//! A fitted constant absorbs whatever its model lacks, so it holds only near the measurements. The
//! size that `fitted_range` bounds depends on the constant; see [`FittedSize`]. Comparing a run
//! with the range affects neither the digest nor the verdict.

use std::fmt;

use host::human::{format_bytes, format_thousands};
use host::unit::parse_size;
use serde::{Deserialize, Serialize};

use super::{Constant, Profile};

/// A size is far outside a range if it is beyond either end by more than this factor.
const FAR_FACTOR: u64 = 10;

/// The sizes of the jobs of one kind of work in a run. Jobs without a size are not counted.
#[derive(Clone, Copy, Debug, Default)]
pub struct JobSizes {
    count: u128,
    sum: u128,
    sum_of_squares: u128,
}

impl JobSizes {
    pub fn add(&mut self, size: u64) {
        let size = u128::from(size);
        self.count += u128::from(size > 0);
        self.sum += size;
        self.sum_of_squares = self.sum_of_squares.saturating_add(size * size);
    }

    fn mean(&self) -> Option<u64> {
        self.sum.checked_div(self.count)?.try_into().ok()
    }

    fn mean_weighted_by_size(&self) -> Option<u64> {
        self.sum_of_squares.checked_div(self.sum)?.try_into().ok()
    }
}

/// The size that a constant's range bounds. A job counts by what the constant charges for it, so
/// that the first small snapshots of a growing store do not outweigh the large ones.
#[derive(Clone, Debug, PartialEq, Eq)]
enum FittedSize {
    /// For `cost.KIND.base`: the mean size of a job of that kind.
    MeanJob(String),
    /// For `cost.KIND.per_mb`: that mean, weighted by size.
    WeightedMeanJob(String),
    /// For the constants of disks and memory: the peak that this metric reports.
    Metric(&'static str),
}

impl FittedSize {
    fn of(constant: &Constant) -> Option<FittedSize> {
        let name = &constant.name;
        match constant.work_kind() {
            Some(kind) if name.ends_with(".base") => Some(FittedSize::MeanJob(kind.into())),
            Some(kind) => Some(FittedSize::WeightedMeanJob(kind.into())),
            None if name.starts_with("disk_") => Some(FittedSize::Metric("disk_used_max")),
            None if name.starts_with("memory_") => Some(FittedSize::Metric("heap_max")),
            None => None,
        }
    }
}

/// Why a `fitted_range` is invalid.
#[derive(Debug, PartialEq, Eq)]
pub enum FittedRangeError {
    UnsupportedConstant,
    Syntax(String),
    Reversed(String),
}

impl fmt::Display for FittedRangeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::UnsupportedConstant => {
                write!(f, "only CPU costs and the constants of disks and memory have a range")
            }
            Self::Syntax(text) => {
                write!(f, "`{text}` is not a size or a range; write `1MB`, `10KB..1MB` or `10..50`")
            }
            Self::Reversed(text) => write!(f, "`{text}` ends before it starts; swap its ends"),
        }
    }
}

/// The sizes that a constant was fitted on, at full scale.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FittedRange {
    constant: String,
    as_written: String,
    size: FittedSize,
    low: u64,
    high: u64,
    /// Whether sizes are bytes. Some kinds of work count records instead.
    is_bytes: bool,
}

impl FittedRange {
    /// Parses `SIZE` or `LOW..HIGH`, with or without units of bytes.
    pub fn parse(constant: &Constant, text: &str) -> Result<FittedRange, FittedRangeError> {
        let size = FittedSize::of(constant).ok_or(FittedRangeError::UnsupportedConstant)?;
        let (low, high) = text.split_once("..").unwrap_or((text, text));
        let is_bytes = low.trim().parse::<u64>().is_err();
        let parse_end = |end: &str| {
            let end = end.trim();
            let value = if is_bytes { parse_size(end).ok().map(|s| s.0) } else { end.parse().ok() };
            value.ok_or_else(|| FittedRangeError::Syntax(text.into()))
        };
        let low = parse_end(low)?;
        let high = parse_end(high)?;
        if low > high {
            return Err(FittedRangeError::Reversed(text.into()));
        }
        let constant = constant.name.clone();
        Ok(FittedRange { constant, as_written: text.into(), size, low, high, is_bytes })
    }

    /// Returns how a run used the constant, if that was far outside this range. `scale` is the
    /// factor by which the run's sizes are scaled down.
    pub fn extrapolation(
        &self,
        jobs_of_kind: impl Fn(&str) -> JobSizes,
        metric: impl Fn(&str) -> Option<u64>,
        scale: u64,
    ) -> Option<Extrapolation> {
        let (subject, used) = match &self.size {
            FittedSize::MeanJob(kind) => ("jobs", jobs_of_kind(kind).mean()?),
            FittedSize::WeightedMeanJob(kind) => {
                ("jobs", jobs_of_kind(kind).mean_weighted_by_size()?)
            }
            FittedSize::Metric(name) => (*name, metric(name)?),
        };
        let used = used.saturating_mul(scale);
        let is_far = used.saturating_mul(FAR_FACTOR) < self.low
            || used > self.high.saturating_mul(FAR_FACTOR);
        // A disk that holds nothing has not been used.
        (is_far && used > 0).then(|| Extrapolation {
            constant: self.constant.clone(),
            subject: subject.to_string(),
            fitted: [self.low, self.high],
            used,
            is_bytes: self.is_bytes,
        })
    }
}

/// The `fitted_range` of a profile's constant, as it was written.
pub fn fitted_range_of<'a>(profile: &'a Profile, constant: &str) -> Option<&'a str> {
    let range = profile.fitted_ranges.iter().find(|range| range.constant == constant)?;
    Some(&range.as_written)
}

/// A run's use of a fitted constant far outside the range of its fit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Extrapolation {
    /// The constant's name in the profile.
    pub constant: String,
    /// What the sizes are of: `jobs`, or a metric.
    subject: String,
    fitted: [u64; 2],
    used: u64,
    is_bytes: bool,
}

impl fmt::Display for Extrapolation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Extrapolation { constant, subject, fitted, used, is_bytes } = self;
        let show = |size| if *is_bytes { format_bytes(size) } else { format_thousands(size) };
        let [low, high] = fitted.map(show);
        let range = if low == high { low } else { format!("{low} to {high}") };
        write!(
            f,
            "`{constant}` was fitted on {subject} of {range}, but is used for {}; measure it at \
             that size, and use --set profile.{constant}=VALUE",
            show(*used)
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(name: &str, text: &str) -> Result<FittedRange, FittedRangeError> {
        let constant = Constant {
            name: name.into(),
            value: String::new(),
            fitted_on: Vec::new(),
            place: String::new(),
        };
        FittedRange::parse(&constant, text)
    }

    /// Returns the size that is reported for these jobs, if it is far from 1,000 to 2,000.
    fn far_size(name: &str, sizes: &[u64], scale: u64) -> Option<u64> {
        let mut jobs = JobSizes::default();
        sizes.iter().for_each(|size| jobs.add(*size));
        Some(parse(name, "1000..2000").unwrap().extrapolation(|_| jobs, |_| None, scale)?.used)
    }

    #[test]
    fn far_means_more_than_ten_times_beyond_either_end() {
        let far = |size| far_size("cost.a.per_mb", &[size], 1);
        assert_eq!([99, 100, 20_000, 20_001].map(far), [Some(99), None, None, Some(20_001)]);
    }

    #[test]
    fn jobs_count_by_what_the_constant_charges() {
        let sizes = [[1; 99].as_slice(), &[1_000]].concat();
        assert_eq!(far_size("cost.a.per_mb", &sizes, 1), None);
        assert_eq!(far_size("cost.a.base", &sizes, 1), Some(10));
        assert_eq!(far_size("cost.a.base", &[0, 0], 1), None);
    }

    #[test]
    fn a_scaled_model_is_compared_at_full_size() {
        assert_eq!(far_size("cost.a.per_mb", &[50], 20), None);
        assert_eq!(far_size("cost.a.per_mb", &[2_000], 20), Some(40_000));
    }

    #[test]
    fn a_disk_constant_is_compared_with_disk_usage() {
        let used = |metric: &str| (metric == "disk_used_max").then_some(3_000_000);
        let range = parse("disk_sync", "1GB..5GB").unwrap();
        let text = range.extrapolation(|_| JobSizes::default(), used, 1).unwrap().to_string();
        let expected =
            "`disk_sync` was fitted on disk_used_max of 1 GB to 5 GB, but is used for 3 MB";
        assert!(text.starts_with(expected), "{text}");
    }

    #[test]
    fn invalid_ranges_are_rejected() {
        assert_eq!(parse("cores", "1..4"), Err(FittedRangeError::UnsupportedConstant));
        assert!(matches!(parse("disk_sync", "2MB..1MB"), Err(FittedRangeError::Reversed(_))));
        for text in ["", "1ms..2ms", "1..2MB", "1MB..", "-1"] {
            assert_eq!(parse("disk_sync", text), Err(FittedRangeError::Syntax(text.into())));
        }
    }
}
