//! The options of a study.

use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use host::unit::Size;
use runner::parallel::jobs_or_cpu_count;

use super::spec::StudySpec;

/// Which study to run, and how.
#[derive(Clone, Debug)]
pub struct StudyConfig {
    /// The study, and the overrides of its file.
    pub spec: StudySpec,
    /// The seeds that every cell runs. The default is the range in the study file.
    pub seeds: Option<Range<u64>>,
    /// The number of worker processes. The default is one for each CPU.
    pub jobs: usize,
    /// The memory limit of a worker process. The default is 4 GiB.
    pub worker_memory_limit: Size,
    /// The wall time limit of a seed. The default is 60 s.
    pub seed_timeout: Duration,
    /// Where runs are stored. The default is below
    /// [`Session::state_dir`](runner::session::Session::state_dir).
    pub results_dir: Option<PathBuf>,
    /// Whether to discard results from a different build in `results_dir`; otherwise they cause an
    /// error. In the default directory they are always discarded.
    pub discard_other_build: bool,
    /// Whether to discard all stored results before running.
    pub discard_stored_results: bool,
    /// Whether to suppress the messages about the number of stored runs and the elapsed time.
    pub quiet: bool,
}

impl StudyConfig {
    /// Returns the default options for the study with this name or path.
    pub fn new(study: &str) -> StudyConfig {
        StudyConfig {
            spec: StudySpec::new(study),
            seeds: None,
            jobs: jobs_or_cpu_count(None),
            worker_memory_limit: Size(4 << 30),
            seed_timeout: Duration::from_secs(60),
            results_dir: None,
            discard_other_build: false,
            discard_stored_results: false,
            quiet: false,
        }
    }
}
