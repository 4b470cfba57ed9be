//! The options of a study.

use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use host::unit::Size;

use super::spec::StudySpec;
use crate::parallel::jobs;

/// Which study to run, and how.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct StudyConfig {
    /// The study, and the changes to its file.
    pub spec: StudySpec,
    /// The seeds of every cell. The default is the study's.
    pub seeds: Option<Range<u64>>,
    /// The number of worker processes. The default is one for each CPU.
    pub jobs: usize,
    /// The memory that a worker process may hold. The default is 4 GiB.
    pub memory: Size,
    /// The wall time that a seed may take. The default is 60 s.
    pub seed_timeout: Duration,
    /// Where runs are stored. The default is below [`Session::state`](crate::session::Session::state).
    pub directory: Option<PathBuf>,
    /// Whether to drop the runs of another build from `directory`, which is refused otherwise. They are always
    /// dropped from the default directory.
    pub replace_foreign: bool,
    /// Whether to drop all stored runs.
    pub fresh: bool,
    /// Whether to leave out the notes on how many runs were stored and how long the rest took.
    pub quiet: bool,
}

impl StudyConfig {
    /// The study of this name or path, as its file has it.
    pub fn new(study: &str) -> StudyConfig {
        StudyConfig {
            spec: StudySpec::new(study),
            seeds: None,
            jobs: jobs(None),
            memory: Size(4 << 30),
            seed_timeout: Duration::from_secs(60),
            directory: None,
            replace_foreign: false,
            fresh: false,
            quiet: false,
        }
    }
}
