//! The parts of a recommendation that concern the failure which it is meant to prevent.
//!
//! If the failure occurs in no cell, the lowest cost belongs to the setting with the least
//! protection, and the runs say nothing about whether that setting is safe. No cell is recommended
//! then. In a study with `prevents`, the failure is a violated constraint on the `gain` column. In
//! any other study with such a constraint, it is a nonzero `gain`.

use statistics::summary::unseen_percent_max;

use super::advice::{PlusSign, StudyTable};
use super::definition::{RecommendationRule, Study};

impl StudyTable {
    /// If the failure occurs in no cell of `group`, returns the text that replaces the
    /// recommendation.
    pub(super) fn explain_absent_failure(
        &self,
        study: &Study,
        recommend: &RecommendationRule,
        failure: Option<&str>,
        group: &[usize],
    ) -> Option<String> {
        let gain = recommend.gain?;
        let limit = study.constraints.iter().find(|c| c.column == gain)?;
        let name = study.columns[gain].prose_name();
        let means = || group.iter().filter_map(|cell| Some((self.cells[*cell].mean(gain)?, *cell)));
        let (highest, worst_cell) = means().max_by(|a, b| a.0.total_cmp(&b.0))?;
        let Some(failure) = failure else {
            return (group.len() > 1 && highest == 0.0 && limit.holds(0.0)).then(|| {
                format!("no recommendation, because the mean of {name} is 0 in every cell")
            });
        };
        let violates =
            |cell: &usize| self.violated_constraints(study, *cell).iter().any(|c| c.column == gain);
        if group.iter().any(violates) {
            return None;
        }
        Some(format!(
            "no recommendation, because no cell shows {failure} with these inputs. The highest \
             mean of {name} is {}, which meets {}",
            self.format_mean(study, worst_cell, gain)?,
            limit.text
        ))
    }

    /// States the cost of the recommended cell, and how often the failure may still occur in it.
    pub(super) fn describe_cost_and_residual_risk(
        &self,
        study: &Study,
        recommend: &RecommendationRule,
        failure: &str,
        cell: usize,
    ) -> Vec<String> {
        let cost = recommend.price.and_then(|column| {
            let name = study.columns[column].prose_name();
            Some(format!("Its mean {name} is {}.", self.format_mean(study, cell, column)?))
        });
        let risk = recommend.gain.map(|gain| {
            let limits = || study.constraints.iter().filter(|c| c.column == gain);
            let values = || self.cells[cell].values[gain].iter().flatten();
            let runs = values().count();
            match values().filter(|value| !limits().all(|c| c.holds(**value))).count() {
                0 => format!(
                    "0 of its {runs} runs show {failure}: a rate below {:.0}% (95% confidence).",
                    unseen_percent_max(runs)
                ),
                count => format!("{count} of its {runs} runs still show {failure}."),
            }
        });
        cost.into_iter().chain(risk).collect()
    }

    fn format_mean(&self, study: &Study, cell: usize, column: usize) -> Option<String> {
        let summary = self.cells[cell].summaries[column].as_ref()?;
        Some(self.format_estimate(study, column, summary.estimate(), PlusSign::Omitted))
    }
}
