//! Runs an incident's scenario with and without its fix, using the same seed.

use std::sync::Arc;

use runner::error::{Error, worst_exit_code};
use runner::library::IncidentEntry;
use runner::session::Session;
use seed::history::Trace;
use seed::outcome::Outcome;
use seed::run::{Hooks, format_metric, run_seed};
use seed::scenario::{Scenario, Symptom};

pub(super) struct IncidentRunPair {
    /// The scenario of the incident.
    pub scenario: Arc<Scenario>,
    pub unfixed_outcome: Outcome,
    pub fixed_outcome: Outcome,
}

impl IncidentRunPair {
    pub fn run(
        session: &Session,
        incident: &IncidentEntry,
        seed: u64,
        trace: Trace,
    ) -> Result<IncidentRunPair, Error> {
        let outcome = |scenario: &Arc<Scenario>, trace| {
            let options = session.run_options(scenario, Some(seed), &Default::default(), trace)?;
            run_seed(scenario, session.registry, &options, Hooks::default())
                .map_err(|error| Error::of_run(&incident.name, &error))
        };
        let scenario = session.load_scenario(&incident.name, &[])?;
        let fix = session.load_scenario(&incident.cure, &[])?;
        let unfixed_outcome = outcome(&scenario, trace)?;
        let fixed_outcome = outcome(&fix, Trace::Off)?;
        Ok(IncidentRunPair { scenario, unfixed_outcome, fixed_outcome })
    }

    pub fn exit_code(&self) -> i32 {
        worst_exit_code([self.unfixed_outcome.exit_code(), self.fixed_outcome.exit_code()])
    }

    /// Describes each of the incident's symptoms as measured in `outcome`, followed by the verdict
    /// if that run failed.
    pub(crate) fn describe_symptoms(&self, outcome: &Outcome) -> Vec<String> {
        let describe = |(_, symptom): &(String, Symptom)| match symptom {
            Symptom::Measured { name, .. } => {
                format!("{name} {}", outcome.measure(name).map_or("-".to_string(), format_metric))
            }
            Symptom::Violates(check) => {
                let violated = outcome.violations.iter().any(|v| v.check == *check);
                format!("{check} {}", if violated { "violated" } else { "holds" })
            }
        };
        let symptoms = self.scenario.shows.iter().flat_map(|shows| &shows.symptoms);
        let verdict = outcome.failed().then(|| format!("({})", outcome.verdict.word()));
        symptoms.map(describe).chain(verdict).collect()
    }
}
