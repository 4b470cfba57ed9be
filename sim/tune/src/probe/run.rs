//! Drives a probe: loads the base profile, imports other tools' output, and measures.

use std::path::PathBuf;
use std::time::Duration;

use host::settings::Settings;
use host::unit::Size;
use kernel::error::Error;
use kernel::parallel::Stop;
use kernel::profile::Hardware;
use kernel::session::Session;

use super::disk::Scratch;
use super::import;
use super::survey::{Survey, SurveyConfig};
use crate::machine::constants::{Constant, Constants};
use crate::machine::{MachineSpec, describe_latencies};

/// The inputs from which a profile is built.
#[derive(Clone, Debug)]
pub struct ProbeConfig {
    /// The base profile, and overrides for its latencies.
    pub machine: MachineSpec,
    /// A file with the JSON output of `fio`.
    pub fio: Option<PathBuf>,
    /// A file with the output of `ping`.
    pub ping: Option<PathBuf>,
    /// A directory on the disk to measure.
    pub dir: Option<PathBuf>,
    /// The addresses of peers that run an [`Echo`](super::Echo).
    pub peers: Vec<String>,
    /// How long to measure.
    pub time: Duration,
    /// The maximum number of bytes written to `dir`, and sent to each peer.
    pub bytes: Size,
    /// The size of the record that is appended before each fsync.
    pub value: Size,
    /// Fsyncs per second.
    pub rate: u64,
}

/// A profile, and the measurements that it is based on.
pub struct Probe {
    pub(super) config: ProbeConfig,
    pub(super) survey: Survey,
    pub(super) constants: Constants,
    /// The unmodified base profile.
    base: Constants,
    /// Notes on estimated percentiles, and on the number of samples in imported files.
    pub(super) notes: Vec<String>,
}

impl Probe {
    /// Builds a profile from the inputs in `config` that need no measurement.
    pub fn new(session: &Session, config: ProbeConfig) -> Result<Probe, Error> {
        let base = Constants::load(session, config.machine.name())?;
        let mut constants = config.machine.constants(session)?;
        let mut notes = Vec::from_iter(config.machine.estimate_note());
        if let Some(path) = &config.fio {
            notes.push(import::import_fio(path, &mut constants)?);
        }
        if let Some(path) = &config.ping {
            notes.push(import::import_ping(path, &mut constants)?);
        }
        Ok(Probe { config, survey: Survey::default(), constants, base, notes })
    }

    /// Measures the disk, the links and the timers. If `stop` interrupts it, the profile uses the
    /// samples taken so far.
    pub fn measure(&mut self, stop: Stop<'_>) -> Result<(), Error> {
        let ProbeConfig { time, bytes, value, rate, ref dir, ref peers, .. } = self.config;
        let scratch =
            dir.as_deref().map(|dir| Scratch::create_in(dir, bytes, "--bytes")).transpose()?;
        let plan =
            SurveyConfig { scratch: scratch.as_ref(), writers: 1, peers, bytes, value, rate };
        // Reserve an eighth of the time for the bandwidth tests.
        self.survey.measure_latencies(&plan, time * 7 / 8, stop)?;
        self.survey.measure_bandwidths(&plan, time / 8, stop)?;
        self.survey.update_profile(&plan, &mut self.constants)
    }

    /// Returns the text of the profile file.
    pub fn profile(&self) -> String {
        self.constants.to_toml(&format!(
            "Profile from `probe`: {}.",
            describe_latencies(&self.constants.hardware)
        ))
    }

    /// The constants that differ from the base profile's.
    pub(super) fn new_constants(&self) -> Vec<&Constant> {
        let all = Hardware::fields().into_iter().filter_map(|field| self.constants.get(field.name));
        all.filter(|constant| self.base.get(&constant.name) != Some(constant)).collect()
    }
}
