//! Runs an incident's scenario with and without its fix, using the same seed.

use std::sync::Arc;

use kernel::error::{Error, worst};
use kernel::history::Trace;
use kernel::library::IncidentEntry;
use kernel::outcome::Outcome;
use kernel::run::{Options, run, show};
use kernel::scenario::{Scenario, Symptom};
use kernel::session::Session;

pub(super) struct RunPair {
    /// The scenario of the incident.
    pub scenario: Arc<Scenario>,
    pub unfixed: Outcome,
    pub fixed: Outcome,
}

impl RunPair {
    pub fn run(
        session: &Session,
        incident: &IncidentEntry,
        seed: u64,
        trace: Trace,
    ) -> Result<RunPair, Error> {
        let outcome = |scenario, trace| {
            let options = Options { trace, ..Options::seed(seed) };
            run(scenario, session.registry, &options)
                .map_err(|why| Error::run_failed(&incident.name, why))
        };
        let scenario = session.scenario(&incident.name, &[])?;
        let fix = session.scenario(&incident.cure, &[])?;
        let unfixed = outcome(&scenario, trace)?;
        let fixed = outcome(&fix, Trace::Off)?;
        Ok(RunPair { scenario, unfixed, fixed })
    }

    pub fn exit_code(&self) -> i32 {
        worst([self.unfixed.exit_code(), self.fixed.exit_code()])
    }

    /// Describes each of the incident's symptoms as measured in `outcome`, followed by the verdict
    /// if that run failed.
    pub fn symptom_values(&self, outcome: &Outcome) -> Vec<String> {
        let describe = |(_, symptom): &(String, Symptom)| match symptom {
            Symptom::Measured { name, .. } => {
                format!("{name} {}", outcome.measure(name).map_or("-".to_string(), show))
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
