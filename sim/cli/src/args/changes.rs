//! The options that change a run besides its seed, which `run`, `sweep`, `shrink` and others share. Reports
//! print them in the commands that reproduce a run, and worker processes receive them as arguments, so they
//! can be turned back into text.

use std::path::PathBuf;

use clap::Args;
use kernel::branch::Branch;

use super::{quoted, setting};

/// What changes a run besides its seed.
#[derive(Clone, Debug, Default, Args)]
pub struct Changes {
    /// Another value for a key that `show` prints, or its last part if unambiguous; several may follow.
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = setting, num_args = 1..)]
    pub sets: Vec<(String, String)>,
    /// A plan file that replaces the scenario's faults; its seed, injected bugs and settings apply too.
    #[arg(long, value_name = "FILE")]
    pub plan: Option<PathBuf>,
    /// Ignore the injected bugs, settings, muted checks and interleaving that the plan was recorded with.
    #[arg(long, requires = "plan")]
    pub faults_only: bool,
    /// Plant a defect; may be given several times.
    #[arg(long = "plant", value_name = "WORD")]
    pub plants: Vec<String>,
    /// Leave a check out; may be given several times.
    #[arg(long = "mute", value_name = "CHECK")]
    pub mute: Vec<String>,
    /// Another interleaving of the same tasks, and nothing else.
    #[arg(long, alias = "weave", value_name = "M", default_value_t = 0)]
    pub interleaving: u64,
    /// The seed's run up to an instant, and other draws from there on: a time and the branch's number.
    #[arg(long, value_name = "TIME:N", value_parser = Branch::parse)]
    pub branch: Option<Branch>,
    #[command(flatten)]
    pub checks: CheckFlags,
}

/// Shorthands for keys of `[check]`.
#[derive(Clone, Debug, Default, Args)]
pub struct CheckFlags {
    /// What the operations that clients print mean: a model of `judge`, such as set or list-append [default:
    /// inferred from the operations].
    #[arg(long, value_name = "MODEL")]
    pub model: Option<String>,
    /// Check the clients' history for this in the place of linearizability: serializable, snapshot-isolation,
    /// read-committed or eventual.
    #[arg(long, value_name = "LEVEL")]
    pub consistency: Option<String>,
    /// Do not check `linearizable`: for systems that do not promise fresh reads.
    #[arg(long, conflicts_with = "consistency")]
    pub allow_stale_reads: bool,
    /// What happens to all nodes at once before clients read back [default: power_loss].
    #[arg(long, value_name = "FAULT", value_parser = ["power_loss", "crash", "none"])]
    pub final_fault: Option<String>,
}

impl CheckFlags {
    /// The keys of `[check]` with their values.
    pub fn settings(&self) -> [(&'static str, Option<String>); 3] {
        [
            ("model", self.model.clone()),
            ("consistency", self.consistency.clone()),
            ("final_fault", self.final_fault.clone()),
        ]
    }
}

impl Changes {
    /// Rewrites the shorthands as `--set` and `--mute`, which is all that commands look at.
    pub fn expand_shorthands(&mut self) {
        let checks = std::mem::take(&mut self.checks);
        for (key, value) in checks.settings() {
            self.sets.extend(value.map(|value| (format!("check.{key}"), value)));
        }
        self.mute.extend(checks.allow_stale_reads.then(|| "linearizable".to_string()));
    }

    /// As they are typed, with a leading space before each.
    pub fn typed(&self) -> String {
        self.arguments().iter().map(|a| format!(" {}", quoted(a))).collect()
    }

    /// As a child process receives them.
    pub fn arguments(&self) -> Vec<String> {
        let mut out = Vec::new();
        let mut add = |name: &str, value: String| out.extend([name.to_string(), value]);
        for (key, value) in &self.sets {
            add("--set", format!("{key}={value}"));
        }
        if let Some(plan) = &self.plan {
            add("--plan", plan.display().to_string());
        }
        for plant in &self.plants {
            add("--plant", plant.clone());
        }
        for check in &self.mute {
            add("--mute", check.clone());
        }
        if self.interleaving != 0 {
            add("--interleaving", self.interleaving.to_string());
        }
        if let Some(branch) = self.branch {
            add("--branch", branch.to_string());
        }
        out.extend((self.faults_only && self.plan.is_some()).then(|| "--faults-only".to_string()));
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_printed_can_be_pasted() {
        let changes = Changes {
            sets: vec![("election_timeout".into(), "1 s..2 s".into())],
            plants: vec!["vote_before_fsync".into()],
            interleaving: 3,
            ..Changes::default()
        };
        let typed = " --set 'election_timeout=1 s..2 s' --plant vote_before_fsync --interleaving 3";
        assert_eq!(changes.typed(), typed);
    }
}
