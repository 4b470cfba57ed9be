//! The flags that change a run besides its seed, which `run`, `sweep`, `shrink` and others share.

use std::ops::Deref;
use std::path::PathBuf;

use clap::{ArgMatches, Args, Command, FromArgMatches};
use kernel::branch::Branch;
use kernel::changes::Changes;

use super::values::setting;

/// What changes a run besides its seed.
#[derive(Clone, Debug, Default, Args)]
struct ChangeFlags {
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

/// The [`Changes`] that the flags stand for, with the settings of `--plan` applied.
#[derive(Clone, Debug, Default)]
pub struct ChangeArgs(pub Changes);

impl From<ChangeFlags> for ChangeArgs {
    fn from(flags: ChangeFlags) -> ChangeArgs {
        let mut changes = Changes::default();
        changes.sets = flags.sets;
        changes.plan = flags.plan;
        changes.faults_only = flags.faults_only;
        changes.plants = flags.plants;
        changes.mute = flags.mute;
        changes.interleaving = flags.interleaving;
        changes.branch = flags.branch;
        for (key, value) in flags.checks.settings() {
            changes.sets.extend(value.map(|value| (format!("check.{key}"), value)));
        }
        changes.mute.extend(flags.checks.allow_stale_reads.then(|| "linearizable".to_string()));
        changes.apply_plan();
        ChangeArgs(changes)
    }
}

impl Deref for ChangeArgs {
    type Target = Changes;

    fn deref(&self) -> &Changes {
        &self.0
    }
}

impl Args for ChangeArgs {
    fn augment_args(command: Command) -> Command {
        ChangeFlags::augment_args(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        ChangeFlags::augment_args_for_update(command)
    }
}

impl FromArgMatches for ChangeArgs {
    fn from_arg_matches(matches: &ArgMatches) -> Result<ChangeArgs, clap::Error> {
        ChangeFlags::from_arg_matches(matches).map(ChangeArgs::from)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = ChangeArgs::from_arg_matches(matches)?;
        Ok(())
    }
}
