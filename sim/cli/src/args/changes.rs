//! Flags that modify a run: overrides, injected bugs, plans and so on. `run`, `sweep`, `shrink` and
//! other commands share them.

use std::ops::Deref;
use std::path::PathBuf;

use clap::{ArgMatches, Args, Command, FromArgMatches};
use runner::branch::Branch;
use runner::changes::RunOverrides;

use super::values::setting;

/// The flags that modify a run.
#[derive(Clone, Debug, Default, Args)]
struct RunOverrideFlags {
    /// Override one or more scenario settings. KEY is a key that `show` prints, or its last part if
    /// that is unique.
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = setting, num_args = 1..)]
    pub sets: Vec<(String, String)>,
    /// Replay the faults in a plan file instead of the scenario's, with the plan's seed, injected
    /// bugs and settings. If its failure does not recur, `run` and `shrink` search around its anchors.
    #[arg(long, value_name = "FILE")]
    pub plan: Option<PathBuf>,
    /// Use only the plan's faults; ignore its injected bugs, settings, muted checks and
    /// interleaving.
    #[arg(long, requires = "plan")]
    pub faults_only: bool,
    /// Enable an injected bug (repeatable).
    #[arg(long = "plant", value_name = "BUG")]
    pub plants: Vec<String>,
    /// Disable a check (repeatable).
    #[arg(long = "mute", value_name = "CHECK")]
    pub mute: Vec<String>,
    /// Select a different task interleaving; everything else about the seed stays the same.
    #[arg(long, value_name = "M", default_value_t = 0)]
    pub interleaving: u64,
    /// Follow the seed up to TIME, then make different random choices; N selects the branch.
    #[arg(long, value_name = "TIME:N", value_parser = Branch::parse)]
    pub branch: Option<Branch>,
    #[command(flatten)]
    pub checks: CheckFlags,
}

/// Shorthands for keys in a scenario's `[check]` table.
#[derive(Clone, Debug, Default, Args)]
pub struct CheckFlags {
    /// The data model for checking client operations, such as set or list-append; see `help judge`
    /// [default: inferred from the operations].
    #[arg(long, value_name = "MODEL")]
    pub model: Option<String>,
    /// Check the client history at this level instead of linearizability: serializable,
    /// snapshot-isolation, read-committed, eventual, stale-reads or durable.
    #[arg(long, value_name = "LEVEL")]
    pub consistency: Option<String>,
    /// Accept reads of old data. Duplicates and values that no client wrote still fail.
    #[arg(long, conflicts_with = "consistency")]
    pub allow_stale_reads: bool,
    /// The fault injected on all nodes at once before clients read their data back [default:
    /// power_loss].
    #[arg(long, value_name = "FAULT", value_parser = ["power_loss", "crash", "none"])]
    pub final_fault: Option<String>,
    /// Fail if a line of a server's output matches this regular expression.
    #[arg(long, value_name = "PATTERN")]
    pub never_printed: Option<String>,
    /// Run a command on a client's host at the end, and fail with its output unless it exits with 0.
    #[arg(long, value_name = "COMMAND")]
    pub final_command: Option<String>,
}

impl CheckFlags {
    /// Returns each `[check]` key with the value of its flag, if given.
    pub fn scenario_settings(&self) -> [(&'static str, Option<String>); 5] {
        [
            ("model", self.model.clone()),
            ("consistency", self.consistency.clone()),
            ("final_fault", self.final_fault.clone()),
            ("never_printed", self.never_printed.clone()),
            ("final_command", self.final_command.clone()),
        ]
    }
}

/// The [`RunOverrides`] parsed from the flags, with the settings of `--plan` applied.
#[derive(Clone, Debug, Default)]
pub struct RunOverrideArgs(pub RunOverrides);

impl From<RunOverrideFlags> for RunOverrideArgs {
    fn from(flags: RunOverrideFlags) -> RunOverrideArgs {
        let mut overrides = RunOverrides {
            settings: flags.sets,
            plan_path: flags.plan,
            ignore_plan_settings: flags.faults_only,
            injected_bugs: flags.plants,
            muted_checks: flags.mute,
            interleaving: flags.interleaving,
            branch: flags.branch,
        };
        for (key, value) in flags.checks.scenario_settings() {
            overrides.settings.extend(value.map(|value| (format!("check.{key}"), value)));
        }
        if flags.checks.allow_stale_reads {
            overrides.settings.push(("check.allow_stale_reads".into(), "true".into()));
        }
        overrides.merge_plan_settings();
        RunOverrideArgs(overrides)
    }
}

impl Deref for RunOverrideArgs {
    type Target = RunOverrides;

    fn deref(&self) -> &RunOverrides {
        &self.0
    }
}

impl Args for RunOverrideArgs {
    fn augment_args(command: Command) -> Command {
        RunOverrideFlags::augment_args(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        RunOverrideFlags::augment_args_for_update(command)
    }
}

impl FromArgMatches for RunOverrideArgs {
    fn from_arg_matches(matches: &ArgMatches) -> Result<RunOverrideArgs, clap::Error> {
        RunOverrideFlags::from_arg_matches(matches).map(RunOverrideArgs::from)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = RunOverrideArgs::from_arg_matches(matches)?;
        Ok(())
    }
}
