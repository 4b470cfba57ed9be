//! The fields of `fio --output-format=json` that describe fsync latency.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;
use util::Invalid;

/// One report of fio.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct FioReport {
    #[serde(rename = "global options")]
    global_options: FioJobOptions,
    pub jobs: Vec<FioJob>,
}

/// The result of one job.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct FioJob {
    jobname: Option<String>,
    /// An errno, or 0.
    pub error: i64,
    #[serde(rename = "job options")]
    options: FioJobOptions,
    pub sync: FioSyncStats,
    pub write: FioWriteStats,
}

/// The options of a job, as they were given to fio.
#[derive(Default, Deserialize)]
pub struct FioJobOptions {
    pub rw: Option<String>,
    pub bs: Option<String>,
    pub fsync: Option<String>,
    pub fdatasync: Option<String>,
    pub sync_file_range: Option<String>,
}

/// A job's fsync statistics.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct FioSyncStats {
    pub lat_ns: FioLatencyStats,
}

/// A latency distribution, in nanoseconds.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct FioLatencyStats {
    pub min: Option<f64>,
    pub max: u64,
    #[serde(rename = "N")]
    pub count: Option<u64>,
    /// The latencies by percentile, with keys such as `99.000000`.
    pub percentile: Option<BTreeMap<String, f64>>,
}

/// A job's write statistics.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct FioWriteStats {
    pub total_ios: u64,
}

impl FioReport {
    /// Returns the options in effect for a job: its own, or else the global ones.
    pub(crate) fn effective_options(&self, job: &FioJob) -> FioJobOptions {
        let own = &job.options;
        let global = &self.global_options;
        let either = |own: &Option<String>, global: &Option<String>| {
            own.as_ref().or(global.as_ref()).cloned()
        };
        FioJobOptions {
            rw: either(&own.rw, &global.rw),
            bs: either(&own.bs, &global.bs),
            fsync: either(&own.fsync, &global.fsync),
            fdatasync: either(&own.fdatasync, &global.fdatasync),
            sync_file_range: either(&own.sync_file_range, &global.sync_file_range),
        }
    }
}

impl FioJob {
    /// The job's name in quotes, for messages.
    pub(crate) fn quoted_name(&self) -> String {
        runner::json::to_json_string(&self.jobname)
    }
}

/// Returns the last report in fio's output, or an empty report if there is none. With
/// `--status-interval`, fio prints several cumulative reports. Notes may appear between them, as do
/// text reports with `normal,json`.
pub(crate) fn parse_last_report(text: &str) -> Result<FioReport, Invalid> {
    // fio repeats keys, which a `Value` accepts and a derived `Deserialize` does not.
    let mut last = Value::Null;
    let mut rest = text;
    while let Some(start) = rest.find('{') {
        let mut values = serde_json::Deserializer::from_str(&rest[start..]).into_iter::<Value>();
        let length = match values.next() {
            Some(Ok(value)) => {
                if value["jobs"].is_array() {
                    last = value;
                }
                values.byte_offset()
            }
            Some(Err(why)) if why.is_eof() => {
                return Err("fio's output is truncated".into());
            }
            // Not JSON: skip to the next line that starts with `{`.
            _ => rest[start..].find("\n{").unwrap_or(rest.len() - start),
        };
        rest = &rest[start + length..];
    }
    Ok(FioReport::deserialize(last).unwrap_or_default())
}
