//! A probe from start to end: load the base profile, read other tools' output, measure.

use std::path::PathBuf;
use std::time::Duration;

use host::settings::Settings;
use host::unit::Size;
use kernel::error::Error;
use kernel::parallel::Stop;
use kernel::profile::Hardware;
use kernel::session::Session;

use super::disk::Scratch;
use super::foreign;
use super::survey::{Plan, Survey};
use crate::machine::constants::{Constant, Constants};
use crate::machine::{MachineSpec, about};

/// What a profile is made from.
#[derive(Clone, Debug)]
pub struct ProbeConfig {
    /// The base profile, and latencies that replace its own.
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
    /// The most that is written to `dir`, and sent to each peer.
    pub bytes: Size,
    /// What is appended before each fsync.
    pub value: Size,
    /// Fsyncs per second.
    pub rate: u64,
}

/// A profile, and what it is based on.
pub struct Probe {
    pub(super) config: ProbeConfig,
    pub(super) survey: Survey,
    pub(super) constants: Constants,
    /// The profile that it started as.
    base: Constants,
    /// What was guessed, and how many samples other tools took.
    pub(super) notes: Vec<String>,
}

impl Probe {
    /// Makes a profile of everything in `config` that needs no measurement.
    pub fn new(session: &Session, config: ProbeConfig) -> Result<Probe, Error> {
        let base = Constants::load(session, config.machine.name())?;
        let mut constants = config.machine.constants(session)?;
        let mut notes = Vec::from_iter(config.machine.guessed());
        if let Some(path) = &config.fio {
            notes.push(foreign::take_fio(path, &mut constants)?);
        }
        if let Some(path) = &config.ping {
            notes.push(foreign::take_ping(path, &mut constants)?);
        }
        Ok(Probe { config, survey: Survey::default(), constants, base, notes })
    }

    /// Measures the disk, the links and the timers. If `stop` ends that early, the profile has what was
    /// measured until then.
    pub fn measure(&mut self, stop: Stop<'_>) -> Result<(), Error> {
        let ProbeConfig { time, bytes, value, rate, ref dir, ref peers, .. } = self.config;
        let scratch =
            dir.as_deref().map(|dir| Scratch::within(dir, bytes, "--bytes")).transpose()?;
        let plan = Plan { scratch: scratch.as_ref(), writers: 1, peers, bytes, value, rate };
        // An eighth of the time is for bandwidths.
        self.survey.latencies(&plan, time * 7 / 8, stop)?;
        self.survey.bandwidths(&plan, time / 8, stop)?;
        self.survey.enter(&plan, &mut self.constants)
    }

    /// The text of the profile's file.
    pub fn profile(&self) -> String {
        self.constants.text(&format!("A machine with {}.", about(&self.constants.hardware)))
    }

    /// The constants that differ from the base profile's.
    pub(super) fn new_constants(&self) -> Vec<&Constant> {
        let all = Hardware::fields().into_iter().filter_map(|field| self.constants.get(field.name));
        all.filter(|constant| self.base.get(&constant.name) != Some(constant)).collect()
    }
}
