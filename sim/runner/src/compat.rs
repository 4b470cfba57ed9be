//! Names from earlier releases. They forward to today's, and are hidden from the docs. This workspace
//! does not use them: CI also compiles it with `--cfg without_compat`, which removes this module.

use std::path::PathBuf;

use seed::Time;
use seed::outcome::exit;
use seed::registry::Registry;

use crate::cause::BranchPoint;
use crate::claims::accept::ClaimAgreement;
use crate::claims::layout::ReportLayout;
use crate::error::Error;
use crate::library::{Library, LoadError};
use crate::study::advice::{Advice, StudyTable};
use crate::study::column::{Column, RawMetric};
use crate::study::statistics::Estimate;
use crate::study::turns::ParamEffect;
use crate::study::{Constraint, Study};

pub mod cause {
    pub use crate::cause::{
        BranchPoint as Rung, FailureToExplain as Case, measure_failure_rates as climb,
    };
}

pub mod claims {
    pub use crate::claims::{ClaimRole as Role, ClaimRow as Row, SimulatedQuantity as Simulated};
}

pub mod claims_accept {
    pub use crate::claims::accept::ClaimAgreement as Verdict;
    pub use crate::claims::accept::{
        ClaimAgreement as Standing, compare_ordering as in_order,
        compare_range_with_spread as meets, compare_with_published as judged,
        scale_constant as scaled,
    };
}

pub mod claims_audit {
    pub use crate::claims::audit::{
        ScenarioPair as Siblings, constants_affecting_claim as rests_on,
        sibling_scenario_pairs as siblings, uncertain_constants as uncertain,
    };
}

pub mod claims_layout {
    pub use crate::claims::layout::{
        ReportLayout as Layout, ReportTable as Table, fill_placeholders as filled,
        placeholder_names as named,
    };
}

pub mod library {
    pub use crate::library::{IncidentEntry as Told, full_set_key as whole_key};
}

pub mod library_machine {
    pub use crate::library::machine::MEASURED_COSTS_FILE_PREFIX as MEASURED;
}

pub mod shrink {
    use seed::Time;
    use seed::internal::TriggerSource;
    use seed::outcome::Outcome;
    use seed::plan::{FiredFault, When};

    /// Takes the trigger from the description of `fault`, because the caller has no scenario.
    pub fn infer_event_trigger(outcome: &Outcome, fault: &FiredFault, from: Time) -> Option<When> {
        let (name, _) = fault.trigger.rsplit_once(" #")?;
        let source = seed::printed::pattern(name)
            .map_or(TriggerSource::Event(name.into()), TriggerSource::Printed);
        crate::internal::last_occurrence(outcome, &source, fault, from)
    }

    pub use crate::shrink::{
        FailingCase as Seen, FailureIdentity as Failure, ShrinkCase as Case, ShrinkJudge as Judge,
        infer_event_trigger as waited,
    };
}

pub mod shrink_strategy {
    pub use crate::shrink::ShrinkJudge as Judge;
}

pub mod study {
    pub use crate::study::{HeatMapSpec as Map, RecommendationRule as Recommend};
}

pub mod study_advice {
    pub use crate::study::advice::{StudyCell as Cell, StudyTable as Table};
}

pub mod study_column {
    pub use crate::study::column::{
        RateUnit as Per, RawMetric as Datum, choose_display_unit as shown_in,
        format_significant as figure,
    };
}

pub mod study_design {
    pub use crate::study::design::{StudyDesign as Design, humanise_param_value as spoken};
}

pub mod study_statistics {
    pub use crate::study::statistics::{
        INTERVAL_SEEDS_MIN as INTERVAL_SEEDS, SummaryStatistics as Summary,
        paired_mean_difference as difference, percent_reduction as removed,
    };
}

pub mod study_turns {
    pub use crate::study::turns::ParamEffect as Step;
}

pub mod verify {
    pub use crate::verify::{
        DivergencePoint as Parting, HostDivergence as HostParting, RunFingerprint as Print,
        find_divergence as part,
    };
}

impl BranchPoint {
    #[doc(hidden)]
    pub fn share(&self) -> (f64, f64, f64) {
        self.failure_rate()
    }
}

impl ClaimAgreement {
    #[doc(hidden)]
    pub fn word(self) -> &'static str {
        self.keyword()
    }
}

impl ReportLayout {
    #[doc(hidden)]
    pub fn rows(&self) -> Vec<&str> {
        self.placeholder_rows()
    }
}

impl Error {
    #[doc(hidden)]
    pub fn no_outcome(context: &str, why: String) -> Error {
        let is_internal = why.starts_with(seed::run::SIMULATOR_PANIC_PREFIX)
            || why.starts_with(seed::run::THREAD_SPAWN_ERROR_PREFIX);
        Error::new(if is_internal { exit::IO } else { exit::DATA }, format!("{context}: {why}"))
    }
}

impl Library {
    #[doc(hidden)]
    pub fn find(registry: &'static Registry) -> Library {
        Self::discover(registry)
    }

    #[doc(hidden)]
    pub fn results(&self) -> Option<PathBuf> {
        self.results_dir()
    }

    #[doc(hidden)]
    pub fn document_names(&self) -> Vec<String> {
        self.published_report_names()
    }

    #[doc(hidden)]
    pub fn document(&self, name: &str) -> Result<(String, String), LoadError> {
        self.report_layout_text(name)
    }

    #[doc(hidden)]
    pub fn document_title(&self, name: &str) -> Option<String> {
        self.report_title(name)
    }

    #[doc(hidden)]
    pub fn title(&self, name: &str) -> Option<String> {
        self.scenario_title(name)
    }
}

impl Advice {
    #[doc(hidden)]
    pub fn names(&self, cell: usize) -> bool {
        self.recommends(cell)
    }
}

impl StudyTable {
    #[doc(hidden)]
    pub fn mismatch(&self, study: &Study) -> Option<String> {
        self.constraint_unit_error(study)
    }

    #[doc(hidden)]
    pub fn broken<'a>(&self, study: &'a Study, cell: usize) -> Vec<&'a Constraint> {
        self.violated_constraints(study, cell)
    }

    #[doc(hidden)]
    pub fn front(&self, study: &Study) -> Vec<bool> {
        self.pareto_front(study)
    }

    #[doc(hidden)]
    pub fn turns(&self, study: &Study, bound: &Constraint) -> String {
        self.describe_where_bound_holds(study, bound)
    }

    #[doc(hidden)]
    pub fn ladder(&self, study: &Study, column: usize) -> Vec<ParamEffect> {
        self.cumulative_param_effects(study, column)
    }
}

impl Column {
    #[doc(hidden)]
    pub fn number(&self, (value, unit): RawMetric, load: Time) -> Option<f64> {
        self.convert_raw_value((value, unit), load)
    }

    #[doc(hidden)]
    pub fn spoken(&self) -> String {
        self.prose_name()
    }
}

impl Study {
    #[doc(hidden)]
    pub fn param(&self, name: &str) -> Option<usize> {
        self.param_index(name)
    }

    #[doc(hidden)]
    pub fn sets_of(&self, cell: &[String]) -> Vec<(String, String)> {
        self.cell_overrides(cell)
    }
}

impl Estimate {
    #[doc(hidden)]
    pub fn reversed(self) -> Estimate {
        self.negated()
    }
}

pub mod world {
    pub use seed::shared::{Plugin, Shared};
}
