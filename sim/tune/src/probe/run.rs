//! Drives a probe: loads the base profile, imports other tools' output, and measures.

use std::path::PathBuf;
use std::time::Duration;

use hardware::profile::{FsyncBursts, Hardware};
use host::settings::Settings;
use host::unit::Size;
use runner::error::Error;
use runner::parallel::ShouldStopFn;
use runner::session::Session;

use super::disk::ScratchDir;
use super::import;
use super::survey::{HostMeasurements, MeasurementConfig};
use crate::machine::constants::{ProfileConstant, ProfileConstants};
use crate::machine::{MachineProfileSpec, describe_latencies};

/// The inputs from which a profile is built.
#[derive(Clone, Debug)]
pub struct ProbeConfig {
    /// The base profile, and overrides for its latencies.
    pub base_machine_spec: MachineProfileSpec,
    /// A file with the JSON output of `fio`.
    pub fio_report_file: Option<PathBuf>,
    /// A file with the output of `ping`.
    pub ping_transcript_file: Option<PathBuf>,
    /// A directory on the disk to measure.
    pub disk_dir: Option<PathBuf>,
    /// The addresses of peers that run an [`EchoServer`](super::EchoServer).
    pub peers: Vec<String>,
    /// How long to measure.
    pub duration: Duration,
    /// The maximum number of bytes written to `disk_dir`, and sent to each peer.
    pub max_bytes: Size,
    /// The size of the record that is appended before each fsync.
    pub record_size: Size,
    /// Fsyncs per second.
    pub fsyncs_per_sec: u64,
}

/// A profile, and the measurements that it is based on.
pub struct ProbeResult {
    pub(super) config: ProbeConfig,
    pub(super) measurements: HostMeasurements,
    pub(super) constants: ProfileConstants,
    /// The unmodified base profile.
    base_profile: ProfileConstants,
    /// Notes on estimated percentiles, and on the number of samples in imported files.
    pub(super) notes: Vec<String>,
}

impl ProbeResult {
    /// Builds a profile from the inputs in `config` that need no measurement.
    pub fn new(session: &Session, config: ProbeConfig) -> Result<ProbeResult, Error> {
        let base_profile =
            ProfileConstants::load(session, config.base_machine_spec.base_profile_name_or_path())?;
        let mut constants = config.base_machine_spec.load_constants(session)?;
        let mut notes = Vec::from_iter(config.base_machine_spec.tail_estimate_note());
        if let Some(path) = &config.fio_report_file {
            notes.push(import::import_fio(path, &mut constants)?);
        }
        if let Some(path) = &config.ping_transcript_file {
            notes.push(import::import_ping(path, &mut constants)?);
        }
        Ok(ProbeResult {
            config,
            measurements: HostMeasurements::default(),
            constants,
            base_profile,
            notes,
        })
    }

    /// Measures the disk, the links and the timers. If `stop` interrupts it, the profile uses the
    /// samples taken so far.
    pub fn measure(&mut self, stop: ShouldStopFn<'_>) -> Result<(), Error> {
        let ProbeConfig {
            duration,
            max_bytes,
            record_size,
            fsyncs_per_sec,
            ref disk_dir,
            ref peers,
            ..
        } = self.config;
        let scratch = disk_dir
            .as_deref()
            .map(|dir| ScratchDir::create_in(dir, max_bytes, "--bytes"))
            .transpose()?;
        let plan = MeasurementConfig {
            scratch_dir: scratch.as_ref(),
            writer_count: 1,
            peers,
            max_bytes,
            record_size,
            writer_fsyncs_per_sec: fsyncs_per_sec,
        };
        // Reserve an eighth of the time for the bandwidth tests.
        self.measurements.measure_latencies(&plan, duration * 7 / 8, stop)?;
        self.measurements.measure_bandwidths(&plan, duration / 8, stop)?;
        self.measurements.update_profile(&plan, &mut self.constants)
    }

    /// Returns the text of the profile file.
    pub fn profile_toml(&self) -> String {
        self.constants.to_toml(&format!(
            "Profile from `probe`: {}.",
            describe_latencies(&self.constants.hardware)
        ))
    }

    /// The constants that differ from the base profile's.
    pub(super) fn changed_constants(&self) -> Vec<&ProfileConstant> {
        let fields = Hardware::fields().into_iter().chain(FsyncBursts::fields());
        let all = fields.filter_map(|field| self.constants.get(field.name));
        all.filter(|constant| self.base_profile.get(&constant.name) != Some(constant)).collect()
    }
}
