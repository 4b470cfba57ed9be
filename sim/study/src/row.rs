//! The result of one run of a cell, which is both a worker's response and a line of the study's
//! `results.jsonl`. Values are kept as integer nanoseconds and bytes. The study converts and
//! aggregates them after all runs have finished.

use std::path::PathBuf;

use hardware::profile::fitted_range::Extrapolation;
use host::NoteKind;
use runner::external_programs::FileAccesses;
use seed::check::MetricUnit;
use seed::outcome::{FailureClass, NoEffectReason, Outcome, Verdict, Violation, exit};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::column::RawMetric;
use super::lower_bounds::is_lower_bound;

/// The result of one run of a cell.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StudyRunRow {
    /// The hash of the cell's inputs.
    pub cell: String,
    /// The seed.
    pub seed: u64,
    /// The verdict.
    pub verdict: Verdict,
    /// The class of failure, if the run failed.
    #[serde(with = "class_or_empty")]
    pub class: Option<FailureClass>,
    /// The virtual duration of the load phase, in nanoseconds.
    pub load_ns: u64,
    /// The measurements, by column.
    #[serde(flatten, serialize_with = "StoredMetrics::write")]
    #[serde(deserialize_with = "StoredMetrics::read")]
    pub data: Vec<Option<RawMetric>>,
    /// The kinds of fault that were planned but never fired.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unfired_faults: Vec<String>,
    /// The kind of each fault that was due after the load had ended.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub late_faults: Vec<String>,
    /// The kind of each fault that fired, but met nothing that it could affect.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unmet_faults: Vec<String>,
    /// The indices of the columns that the end of the load or of the run cut off.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub cut_off_columns: Vec<usize>,
    /// The fitted constants that the run used far outside their range.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub extrapolations: Vec<Extrapolation>,
    /// What the run has not checked although the user may expect it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unchecked: Vec<String>,
    /// The first violation of a check. Those of bounds can be recomputed from `data`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub violation: Option<Violation>,
    /// The first reason why the run is vacuous or unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undecided: Option<String>,
    /// The file with the measured costs of a run that did not pass, which its replay needs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub costs_file: Option<PathBuf>,
    /// The files that its programs have used, unless its worker has already reported them. They are
    /// stored apart from the rows.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub files_read: FileAccesses,
}

/// What stands for a check in the violations of `check.bounds`.
const BOUNDS_CHECK_NAME: &str = "bounds";

/// Stores a failure class as its name, and no class as an empty string.
mod class_or_empty {
    use seed::outcome::FailureClass;
    use serde::{Deserialize, Deserializer, Serializer};

    pub fn serialize<S: Serializer>(
        class: &Option<FailureClass>,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        to.serialize_str(class.map_or("", FailureClass::word))
    }

    pub fn deserialize<'a, D: Deserializer<'a>>(from: D) -> Result<Option<FailureClass>, D::Error> {
        let name = String::deserialize(from)?;
        Ok(FailureClass::ALL.iter().copied().find(|known| known.word() == name))
    }
}

/// The measurements of a row, as the two parallel lists that the file has.
#[derive(Serialize, Deserialize)]
struct StoredMetrics {
    values: Vec<Option<u64>>,
    units: Vec<Option<String>>,
}

impl StoredMetrics {
    fn write<S: Serializer>(data: &[Option<RawMetric>], to: S) -> Result<S::Ok, S::Error> {
        let values = data.iter().map(|datum| datum.map(|(value, _)| value)).collect();
        let units = data.iter().map(|datum| datum.map(|(_, unit)| unit.as_str().into())).collect();
        StoredMetrics { values, units }.serialize(to)
    }

    fn read<'a, D: Deserializer<'a>>(from: D) -> Result<Vec<Option<RawMetric>>, D::Error> {
        let StoredMetrics { values, units } = StoredMetrics::deserialize(from)?;
        let datum = |(value, unit): (Option<u64>, Option<String>)| {
            let unit = unit?;
            Some((value?, MetricUnit::ALL.into_iter().find(|known| known.as_str() == unit)?))
        };
        Ok(values.into_iter().zip(units).map(datum).collect())
    }
}

impl StudyRunRow {
    /// Extracts `metrics` from the outcome of a run.
    pub(super) fn of(cell: &str, run: &Outcome, metrics: &[String]) -> StudyRunRow {
        let datum = |metric: &String| run.measure(metric).map(|m| (m.value, m.unit));
        let unfired = run.faults.iter().filter(|tally| tally.drawn > 0 && tally.fired == 0);
        let idle_kinds = |why: NoEffectReason| {
            run.idle.iter().filter(|it| it.why == why).map(|it| it.kind.clone()).collect()
        };
        let is_cut_off = |index: &usize| is_lower_bound(run, &metrics[*index]);
        let unchecked = run.evidence.notes.iter().filter(|it| it.kind == NoteKind::Unchecked);
        StudyRunRow {
            cell: cell.to_string(),
            seed: run.seed,
            verdict: run.verdict,
            class: run.class,
            load_ns: run.load_ns,
            data: metrics.iter().map(datum).collect(),
            unfired_faults: unfired.map(|tally| tally.kind.clone()).collect(),
            extrapolations: run.extrapolations.clone(),
            unchecked: unchecked.map(|note| note.text.clone()).collect(),
            late_faults: idle_kinds(NoEffectReason::Late),
            unmet_faults: idle_kinds(NoEffectReason::Unmet),
            cut_off_columns: (0..metrics.len()).filter(is_cut_off).collect(),
            violation: run.violations.iter().find(|it| it.check != BOUNDS_CHECK_NAME).cloned(),
            undecided: run.undecided.first().cloned(),
            costs_file: None,
            files_read: Vec::new(),
        }
    }

    /// Returns the row for a run that killed its worker.
    pub(crate) fn for_dead_worker(cell: &str, seed: u64, class: FailureClass) -> StudyRunRow {
        StudyRunRow {
            cell: cell.to_string(),
            seed,
            verdict: Verdict::Fail,
            class: Some(class),
            load_ns: 0,
            data: Vec::new(),
            unfired_faults: Vec::new(),
            late_faults: Vec::new(),
            unmet_faults: Vec::new(),
            cut_off_columns: Vec::new(),
            extrapolations: Vec::new(),
            unchecked: Vec::new(),
            violation: None,
            undecided: None,
            costs_file: None,
            files_read: Vec::new(),
        }
    }

    /// Whether this is a row from [`Self::for_dead_worker`]. Such a row depends on the machine and
    /// on the worker's limits, not only on the cell and the seed.
    pub fn killed_its_worker(&self) -> bool {
        use FailureClass::{Died, Memory, Time};
        self.data.is_empty() && matches!(self.class, Some(Died | Memory | Time))
    }

    /// Parses a stored line or a worker's response.
    pub fn parse(text: &str) -> Option<StudyRunRow> {
        serde_json::from_str(text).ok()
    }

    /// The exit code of this run alone.
    pub fn exit_code(&self) -> i32 {
        self.verdict.exit_code(self.class)
    }

    /// The name of the failure class, or of the verdict if there is no class. `None` if the run
    /// passed.
    pub fn failure_name(&self) -> Option<&'static str> {
        let kind = self.class.map_or(self.verdict.word(), FailureClass::word);
        (self.exit_code() != exit::OK).then_some(kind)
    }

    /// Whether the run reached its end, so that its measurements cover the whole load.
    pub(crate) fn ran_to_completion(&self) -> bool {
        [exit::OK, exit::LIVENESS, exit::NOT_SHOWN, exit::VACUOUS].contains(&self.exit_code())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use runner::json;

    #[test]
    fn stored_format_is_stable() {
        let line = r#"{"cell":"c0","class":"","load_ns":7,"seed":1,"units":["ms",null],"values":[9,null],"verdict":"pass"}"#;
        let row = StudyRunRow::parse(line).unwrap();
        assert_eq!((row.verdict, row.class), (Verdict::Pass, None));
        assert_eq!(row.data, [Some((9, MetricUnit::Time)), None]);
        assert_eq!(json::to_json_string(&row), line);
    }
}
