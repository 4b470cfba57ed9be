//! A [`Session`] resolves names to scenarios, plans and run options. Names are validated before the
//! first run, so a typo gives one usage error with a suggestion instead of failing every seed.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use config::text;
use host::settings::suggest_spelling;
use seed::history::Trace;
use seed::outcome::{Outcome, Verdict};
use seed::plan::Plan;
use seed::registry::Registry;
use seed::run::Options;
use seed::scenario::Scenario;

use crate::builder::Table;
use crate::changes::RunOverrides;
use crate::costs::{attach_stored_costs, save_costs_in};
use crate::error::{Error, join_problems};
use crate::external_programs::check_machine_for;
use crate::library::{Library, configured_state_dir, prefer_sibling_file};
use crate::seeds::seed_or_default;
use crate::start_date;

/// The registry, the scenario library, and the sink for diagnostics.
pub struct Session {
    /// The available nodes, workloads, faults and checks.
    pub registry: &'static Registry,
    /// The available scenarios, profiles and studies.
    pub library: Library,
    pub(crate) diagnostic_sink: fn(&str),
}

impl Session {
    /// Creates a session for the project that contains the current directory, searching upwards.
    pub fn new(registry: &'static Registry) -> Session {
        Session { registry, library: Library::discover(registry), diagnostic_sink: |_| {} }
    }

    /// Sends diagnostics and the output of worker processes to `notes`. By default they are
    /// dropped.
    pub fn with_diagnostic_sink(self, notes: fn(&str)) -> Session {
        Session { diagnostic_sink: notes, ..self }
    }

    /// A session in which `name_or_path` loads `scenario`. Worker processes cannot see it.
    pub fn with_built_scenario(&self, name_or_path: &str, scenario: Table) -> Session {
        Session { library: self.library.with_built(name_or_path, scenario), ..*self }
    }

    /// Reports a diagnostic, which must consist of complete lines.
    pub fn emit_diagnostic(&self, text: &str) {
        (self.diagnostic_sink)(text);
    }

    /// The project root, or the current directory outside a project.
    pub fn project_root(&self) -> PathBuf {
        self.library.root().map_or_else(|| PathBuf::from("."), Path::to_path_buf)
    }

    /// Returns the default location for the generated files `subdir`. It is in `WAVETANK_STATE` if
    /// that is set, or else in the project's `target`, or else in the user's XDG state directory.
    /// New state is never created in the current directory.
    pub fn state_dir(&self, subdir: &str) -> PathBuf {
        let env_path = |name| {
            std::env::var_os(name).filter(|env_path| !env_path.is_empty()).map(PathBuf::from)
        };
        let project = || self.library.root().map(|root| root.join("target"));
        let user_state = || {
            let home = || std::env::home_dir().map(|home| home.join(".local/state"));
            // The XDG specification requires relative paths to be ignored.
            let state = env_path("XDG_STATE_HOME").filter(|dir| dir.is_absolute()).or_else(home);
            state.unwrap_or_else(std::env::temp_dir).join("wavetank")
        };

        configured_state_dir().or_else(project).unwrap_or_else(user_state).join(subdir)
    }

    /// Loads a scenario by name or path, and applies the `--set` values to it.
    pub fn load_scenario(
        &self,
        name: &str,
        sets: &[(String, String)],
    ) -> Result<Arc<Scenario>, Error> {
        let scenario = start_date::derive(self.library.load(name, sets)?, self.registry);
        attach_stored_costs(scenario, self.diagnostic_sink).map(Arc::new)
    }

    /// Loads the scenario's fix (`shows.cure`), if it names one.
    pub fn load_fix_scenario(&self, scenario: &Scenario) -> Result<Option<Arc<Scenario>>, Error> {
        let fix = scenario.shows.as_ref().and_then(|s| s.cure.as_deref());
        fix.map(|name| self.load_scenario(name, &[])).transpose()
    }

    /// Whether `scenario`, loaded as `name_or_path`, is the fix of the scenario that it is `like`.
    pub fn is_fix_scenario(&self, name_or_path: &str, scenario: &Scenario) -> bool {
        let like = &scenario.head.like.0;
        let mut base = like.clone();
        prefer_sibling_file(name_or_path, &mut base);
        let fix = self.load_scenario(&base, &[]).and_then(|base| self.load_fix_scenario(&base));
        !like.is_empty() && fix.is_ok_and(|fix| fix.is_some_and(|fix| fix.name == scenario.name))
    }

    /// Builds the options for a run with these changes. If `seed` is `None`, uses the plan's seed,
    /// or else `MADSIM_TEST_SEED`, or else 0.
    pub fn run_options(
        &self,
        scenario: &Scenario,
        seed: Option<u64>,
        overrides: &RunOverrides,
        trace: Trace,
    ) -> Result<Options, Error> {
        check_machine_for(scenario)?;
        let node = self
            .registry
            .node(&scenario.cluster.node.0)
            .expect("the node was validated when the scenario was loaded");
        for word in &overrides.injected_bugs {
            let bugs = node.plants.iter().map(|p| p.0);
            require_known_name(word, bugs, &format!("node `{}` has no injected bug", node.word))?;
        }
        for word in &overrides.muted_checks {
            require_known_name(word, self.registry.checks.iter().map(|c| c.word), "unknown check")?;
        }
        let plan = overrides
            .plan_path
            .as_deref()
            .map(|path| self.load_plan(path, scenario))
            .transpose()?;
        if let Some(expect) = plan.as_ref().and_then(|plan| plan.expect.as_ref()) {
            overrides.check_plan_settings_merged(expect)?;
        }
        let planned = plan.as_ref().and_then(|p| p.seed);
        let planned_branch = plan.as_ref().and_then(|p| p.branch);
        let seed = seed_or_default(seed.or(planned)).map_err(Error::usage)?;
        Ok(Options {
            weave: overrides.interleaving,
            plants: overrides.injected_bugs.clone(),
            mute: overrides.muted_checks.clone(),
            trace,
            plan,
            branch: overrides.branch.or(planned_branch),
            ..Options::seed(seed)
        })
    }

    /// Reads a plan file. It is an error if the plan names a different scenario.
    pub fn load_plan(&self, path: &Path, scenario: &Scenario) -> Result<Plan, Error> {
        let name = path.display().to_string();
        let text = text::read_text_file(path)?;
        let plan = Plan::parse(&name, &text, self.registry, scenario.cluster.hosts);
        let plan = plan.map_err(|p| Error::invalid_data(join_problems(&p)))?;
        match &plan.scenario {
            Some(of) if *of != scenario.name => Err(Error::invalid_data(format!(
                "{name}: plan.scenario: the plan is for scenario `{of}`, not `{}`",
                scenario.name
            ))),
            _ => Ok(plan),
        }
    }

    /// Checks that the scenario's `measure.columns` name existing metrics. These are the metrics of
    /// a completed run, plus those in the registry, which a run reports only if their event
    /// occurred.
    pub fn check_metric_columns(
        &self,
        scenario: &Scenario,
        outcome: &Outcome,
    ) -> Result<(), Error> {
        if outcome.verdict == Verdict::Fail {
            return Ok(());
        }
        let measured = outcome.measures.iter().map(|m| m.name);
        let registered = self.registry.measures.iter().map(|(name, _)| *name);
        let names: BTreeSet<&str> = measured.chain(registered).collect();
        let message = format!("{}: measure.columns: unknown metric", scenario.name);
        for name in &scenario.columns {
            require_known_name(name, names.iter().copied(), &message)
                .map_err(|e| Error::invalid_data(e.message))?;
        }
        Ok(())
    }
}

/// Saves the costs of a recent run of `scenario` in the state directory, unless it has none or its own
/// file has them. Returns their file.
pub fn save_costs_of_run(
    session: &Session,
    scenario: &Scenario,
    seed: u64,
    digest: &str,
) -> Result<Option<PathBuf>, Error> {
    save_costs_in(&session.state_dir("costs"), scenario, seed, digest)
}

/// Returns a usage error unless `name` is one of `names`. The error starts with `message`, and
/// suggests alternatives.
pub fn require_known_name<'a>(
    name: &str,
    names: impl IntoIterator<Item = &'a str>,
    message: &str,
) -> Result<(), Error> {
    let names: Vec<&str> = names.into_iter().collect();
    if names.contains(&name) {
        return Ok(());
    }
    let hint = match suggest_spelling(name, names.iter().copied()) {
        Some(near) => format!("; did you mean `{near}`?"),
        None if names.is_empty() => "; none are defined".to_string(),
        None => format!("; expected one of: {}", names.join(", ")),
    };
    Err(Error::usage(format!("{message} `{name}`{hint}")))
}

#[cfg(test)]
mod tests {
    use seed::outcome::exit;

    use super::*;

    #[test]
    fn unknown_name_suggests_the_closest_match() {
        let error =
            require_known_name("vote_befor_fsync", ["vote_before_fsync"], "no plant").unwrap_err();
        assert_eq!(error.exit_code, exit::USAGE);
        assert!(error.message.contains("did you mean `vote_before_fsync`?"), "{}", error.message);
    }
}
