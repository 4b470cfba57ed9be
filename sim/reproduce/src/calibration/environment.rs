//! Where and when a calibration was measured.

use std::fmt;

use serde::Serialize;

/// The toolchain file of this build. It is a symlink inside the crate, so that the crate can be
/// packaged.
const TOOLCHAIN_TOML: &str = include_str!("../rust-toolchain.toml");

#[derive(Serialize)]
pub(super) struct CalibrationEnvironment {
    pub cpu: String,
    pub cores: usize,
    pub rustc: String,
    pub date: String,
    /// The one-minute load average before the measurement.
    pub load: String,
}

impl CalibrationEnvironment {
    pub fn detect(date: String) -> CalibrationEnvironment {
        let read = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
        let cpu = read("/proc/cpuinfo");
        let cpu = cpu.lines().find_map(|l| l.strip_prefix("model name")?.split_once(':'));
        let cpu = cpu.map_or("an unknown CPU", |(_, model)| model.trim()).to_string();
        let channel = TOOLCHAIN_TOML.lines().find_map(|l| l.strip_prefix("channel = "));
        let load = read("/proc/loadavg");
        CalibrationEnvironment {
            cpu,
            cores: std::thread::available_parallelism().map_or(1, usize::from),
            rustc: channel.unwrap_or_default().trim_matches('"').to_string(),
            date,
            load: load.split(' ').next().unwrap_or("?").to_string(),
        }
    }
}

impl fmt::Display for CalibrationEnvironment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let CalibrationEnvironment { cpu, cores, rustc, date, .. } = self;
        write!(f, "{date} on {cpu}, {cores} cores, rustc {rustc}")
    }
}
