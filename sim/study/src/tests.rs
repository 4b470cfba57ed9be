//! Tests of parsing, cell enumeration, aggregation and recommendations. Invalid files must be
//! rejected with a location and the closest name. Statistics are compared with brute force over the
//! same values. `sim/tests/studies/intervals.rs` tests the coverage of confidence intervals.

use config::doc::{Problem, TomlDoc};
use proptest::prelude::*;
use report::text::format_significant;
use seed::check::MetricUnit;
use seed::registry::Registry;
use statistics::summary::{SummaryStatistics, paired_mean_difference, percent_reduction};

use super::Study;
use super::advice::{StudyCell, StudyTable};
use super::column::{Column, choose_display_unit};
use super::design::humanise_param_value;

const VALID_STUDY_TOML: &str = r#"
title = "T"
scenario = "s"
seeds = "0..6"
set = ["duration=5s"]
[[param]]
name = "payload"
keys = ["a.value"]
values = ["1KB", "1MB"]
[[param]]
name = "wait"
keys = ["b.low", "c"]
values = ["150ms..300ms", "1s..3s"]
[measures]
outage = "no_leader_max"
needless = "needless_elections / hour"
[[constraint]]
mean = "outage <= 2s"
[pareto]
minimise = ["outage", "needless"]
[recommend]
by = ["payload"]
minimise = "needless"
against = { wait = "150ms..300ms" }
price = "outage"
gain = "needless"
[map]
x = "wait"
y = "payload"
measure = "outage"
[turns]
mean = "needless == 0"
"#;

fn parse_study(text: &str) -> Result<Study, Vec<Problem>> {
    let metrics = vec![("no_leader_max", ""), ("needless_elections", "")];
    let registry = Registry { measures: metrics, ..Registry::default() };
    Study::read("t", &TomlDoc::parse("t.toml", text, "")?, &registry)
}

fn to_cells(list: &[&[&str]]) -> Vec<Vec<String>> {
    list.iter().map(|cell| cell.iter().map(|w| (*w).to_string()).collect()).collect()
}

#[test]
fn grid_has_all_combinations_and_fixed_parameters_have_one_value() {
    let study = parse_study(VALID_STUDY_TOML).unwrap();
    let low = "150ms..300ms";
    let high = "1s..3s";
    let all = to_cells(&[&["1KB", low], &["1KB", high], &["1MB", low], &["1MB", high]]);
    assert_eq!(study.cells(&[]), all);
    let fixed = [(1, "5s".to_string()), (1, "7s".to_string())];
    assert_eq!(study.cells(&fixed), to_cells(&[&["1KB", "7s"], &["1MB", "7s"]]));
    let both = [(0, "2MB".to_string()), (1, "7s".to_string())];
    assert_eq!(study.cells(&both), to_cells(&[&["2MB", "7s"]]));
    let sets = study.cell_overrides(&all[1]);
    let sets: Vec<(&str, &str)> = sets.iter().map(|(k, v)| (k.as_str(), v.as_str())).collect();
    let expected = [("duration", "5s"), ("a.value", "1KB"), ("b.low", high), ("c", high)];
    assert_eq!(sets, expected);
    let columns: Vec<&str> = study.columns.iter().map(|c| c.name.as_str()).collect();
    assert_eq!(columns, ["outage", "needless"], "columns are in file order");
}

#[test]
fn fixing_a_parameter_of_a_cell_list_leaves_its_first_cell() {
    let text = "title = 'T'\nscenario = 's'\n[[param]]\nname = 'p'\nkeys = ['a']\n[[param]]\n\
                name = 'q'\nkeys = ['b']\n[[cell]]\np = 1\nq = 2\n[[cell]]\np = 3\nq = 4\n\
                [measures]\nm = 'no_leader_max'\n";
    let study = parse_study(text).unwrap();
    assert_eq!(study.cells(&[]), to_cells(&[&["1", "2"], &["3", "4"]]));
    assert_eq!(study.cells(&[(1, "9".to_string())]), to_cells(&[&["1", "9"]]));
}

#[test]
fn errors_have_a_location_and_suggest_the_closest_name() {
    let cases = [
        ("no_leader_max", "no_leader_mx", "15:10", "`no_leader_max`"),
        ("/ hour", "/ day", "16:12", "/ hour"),
        ("mean = \"outage", "mean = \"outtage", "18:8", "`outage`"),
        ("<= 2s", "<= soon", "18:8", "soon"),
        ("outage <= 2s", "needless <= 2s", "18:8", "a plain number"),
        ("\"1KB\", \"1MB\"", "\"1KB\", \"1KB\"", "9:10", "twice"),
        ("by = [\"payload\"]", "by = [\"paylod\"]", "22:6", "`payload`"),
        ("{ wait = \"150ms..300ms\" }", "{ wait = \"9s\" }", "24:1", "no cell"),
        ("x = \"wait\"", "x = \"payload\"", "29:5", "the same"),
        ("seeds = \"0..6\"", "seeds = \"6..0\"", "4:9", "range of seeds"),
        ("name = \"payload\"", "name = \"wait\"", "10:1", "two parameters"),
        ("values = [\"1KB\", \"1MB\"]", "", "6:1", "values"),
        ("title =", "titel =", "2:9", "`title`"),
    ];
    for (old, new, location, expected_text) in cases {
        let problems = parse_study(&VALID_STUDY_TOML.replacen(old, new, 1)).expect_err(new);
        let is_reported = problems
            .iter()
            .any(|p| p.place == format!("t.toml:{location}") && p.text.contains(expected_text));
        assert!(is_reported, "{new}: {problems:?}");
    }
}

fn table_from_samples(study: &Study, outage: [[f64; 6]; 4], needless: [[f64; 6]; 4]) -> StudyTable {
    let some = |values: &[f64; 6]| values.iter().map(|v| Some(*v)).collect::<Vec<_>>();
    let cells = study.cells(&[]).into_iter().zip(outage.iter().zip(&needless));
    let cells = cells.map(|(p, (o, n))| StudyCell::of(p, vec![some(o), some(n)])).collect();
    StudyTable { cells, units: vec![Some(MetricUnit::Time), Some(MetricUnit::Count)] }
}

#[test]
fn advice_reports_margin_cost_and_gain() {
    let study = parse_study(VALID_STUDY_TOML).unwrap();
    let low = [100.0, 110.0, 120.0, 130.0, 140.0, 150.0];
    let long = low.map(|v| v + 160.0);
    let many = [9.0, 10.0, 11.0, 10.0, 9.0, 11.0];
    let one = [1.0, 0.0, 1.0, 0.0, 1.0, 0.0];
    let too_long = low.map(|v| v + 3_000.0);
    let table = table_from_samples(&study, [low, long, low, too_long], [many, one, many, one]);
    let advice = table.advice(&study, &Default::default());
    assert_eq!(advice.len(), 2, "one for each payload");
    assert_eq!(advice[0].cell, Some(1));
    assert_eq!(
        advice[0].text,
        "payload 1 KB: wait 1-3 s. The next best, wait 150-300 ms, differs in needless by +9.50 /h \
         [7.03, 12.0]. Going from wait 150-300 ms to 1-3 s changes outage by +160 ms \
         and reduces needless by 95% [45, 100]."
    );
    assert_eq!(advice[1].cell, Some(2), "a constraint excludes the other");
    assert!(
        advice[1].text.contains("wait 150-300 ms. This cell is also the baseline"),
        "{}",
        advice[1].text
    );
    assert_eq!(table.pareto_front(&study, &Default::default()), [true, true, true, false]);
    assert_eq!(table.violated_constraints(&study, 3)[0].text, "outage <= 2s");
}

/// The cells are payload x wait: (1KB, short), (1KB, long), (1MB, short), (1MB, long).
#[test]
fn turns_reports_which_parameters_decide_a_bound() {
    let study = parse_study(VALID_STUDY_TOML).unwrap();
    let bound = study.turns.as_ref().unwrap();
    let analyse = |needless: [f64; 4]| {
        let table = table_from_samples(&study, [[1.0; 6]; 4], needless.map(|n| [n; 6]));
        (table.describe_where_bound_holds(&study, bound), table.cumulative_param_effects(&study, 1))
    };
    let (text, steps) = analyse([9.0, 0.0, 8.0, 0.0]);
    let decided = "Bound needless == 0: with wait 150-300 ms it is met in 0 of 2 cells; with wait 1-3 s it \
         is met in 2 of 2 cells.";
    assert_eq!(text, decided);
    let means: Vec<[f64; 2]> = steps.iter().map(|step| step.means).collect();
    assert_eq!(means, [[9.0, 8.0], [8.0, 0.0]]);
    assert_eq!(analyse([0.0; 4]).0, "Bound needless == 0: it is met in 4 of 4 cells.");
    let text = analyse([0.0, 0.0, 8.0, 0.0]).0;
    let all = "Bound needless == 0: with payload 1 KB it is met in 2 of 2 cells; with payload 1 MB it \
         is met in 1 of 2 cells (with wait 150-300 ms it is not met, with wait 1-3 s it is met).";
    assert_eq!(text, all);
}

#[test]
fn bound_must_use_the_unit_of_its_column() {
    for (bound, fits) in [("2s", true), ("0", true), ("2000", false), ("2MB", false)] {
        let study =
            parse_study(&VALID_STUDY_TOML.replace("<= 2s", &format!("<= {bound}"))).unwrap();
        let mismatch =
            table_from_samples(&study, [[1.0; 6]; 4], [[1.0; 6]; 4]).constraint_unit_error(&study);
        assert_eq!(mismatch.is_none(), fits, "{bound}: {mismatch:?}");
    }
}

#[test]
fn advice_reports_insignificant_differences() {
    let study = parse_study(VALID_STUDY_TOML).unwrap();
    let low = [100.0, 110.0, 120.0, 130.0, 140.0, 150.0];
    let shifted = [101.0, 108.0, 121.0, 129.0, 142.0, 149.5];
    let none = [0.0; 6];
    let rare = [0.0, 0.0, 0.0, 0.0, 0.0, 1.0];
    let table = table_from_samples(&study, [low, shifted, low, low], [rare, none, none, none]);
    let advice = table.advice(&study, &Default::default());
    let expected = "There is no significant difference in needless from wait 150-300 ms (";
    assert!(advice[0].text.contains(expected), "{}", advice[0].text);
    assert_eq!((advice[0].cell, &advice[0].as_good[..]), (Some(1), &[0][..]));
    assert!(
        advice[1].text.contains("no significant difference in needless from wait 1-3 s. "),
        "{}",
        advice[1].text
    );
    assert!(advice[1].recommends(2) && advice[1].recommends(3) && !advice[1].recommends(0));
    assert!(advice[0].text.contains("does not change outage significantly"), "{}", advice[0].text);
    assert!(advice[1].text.contains("is also the baseline"), "the earlier cell wins a tie");
    let unmeasured = StudyTable {
        cells: vec![StudyCell::of(to_cells(&[&["1KB", "x"]]).remove(0), vec![vec![], vec![]])],
        units: vec![None, None],
    };
    let advice = unmeasured.advice(&study, &Default::default());
    assert_eq!(
        (advice[0].cell, unmeasured.pareto_front(&study, &Default::default())),
        (None, vec![false])
    );
    assert_eq!(advice[0].text, "payload 1 KB: no run measured needless.");
    assert!(
        unmeasured.violated_constraints(&study, 0).is_empty(),
        "a missing metric violates no constraint"
    );
}

#[test]
fn advice_explains_why_no_cell_is_recommended() {
    let study = parse_study(VALID_STUDY_TOML).unwrap();
    let single_cell = |outage: Option<f64>, needless: Option<f64>| StudyTable {
        cells: vec![StudyCell::of(
            to_cells(&[&["1KB", "x"]]).remove(0),
            vec![vec![outage], vec![needless]],
        )],
        units: vec![Some(MetricUnit::Time), Some(MetricUnit::Count)],
    };
    let advice_text = |table: StudyTable| table.advice(&study, &Default::default()).remove(0).text;
    assert!(advice_text(single_cell(Some(1.0), None)).ends_with(" no run measured needless."));
    assert!(advice_text(single_cell(None, Some(1.0))).ends_with(" no run measured outage."));
    assert!(
        advice_text(single_cell(Some(3_000.0), Some(1.0)))
            .ends_with(" no cell meets the constraints.")
    );
    assert!(
        advice_text(single_cell(Some(1.0), Some(1.0))).contains(" the only cell. 0 of its 1 runs")
    );
}

#[test]
fn advice_warns_when_an_interval_crosses_a_bound() {
    let study = parse_study(VALID_STUDY_TOML).unwrap();
    let constant = [100.0; 6];
    let wide = [0.0, 3_600.0, 0.0, 3_600.0, 0.0, 3_600.0];
    let few = [1.0; 6];
    let many = [9.0; 6];
    let advice =
        table_from_samples(&study, [constant, wide, constant, constant], [many, few, few, many])
            .advice(&study, &Default::default());
    let expected =
        "There are too few seeds to confirm outage <= 2s: the mean of outage is 1800 ms [";
    assert!(advice[0].text.contains(expected), "{}", advice[0].text);
    assert!(!advice[1].text.contains("too few seeds to confirm"), "{}", advice[1].text);
}

#[test]
fn fewer_than_five_seeds_have_no_interval() {
    let study = parse_study(VALID_STUDY_TOML).unwrap();
    let values = [(100.0, 9.0), (160.0, 1.0), (100.0, 9.0), (160.0, 1.0)];
    for seeds in [1, 4] {
        let cells = study.cells(&[]).into_iter().zip(values);
        let cells = cells
            .map(|(p, (o, n))| StudyCell::of(p, vec![vec![Some(o); seeds], vec![Some(n); seeds]]));
        let table = StudyTable {
            cells: cells.collect(),
            units: vec![Some(MetricUnit::Time), Some(MetricUnit::Count)],
        };
        let text = table.advice(&study, &Default::default()).remove(0).text;
        assert!(text.contains("changes outage by +60.0 ms and reduces needless by 89%"), "{text}");
        assert!(text.contains("too few seeds") && !text.contains('['), "{text}");
    }
}

#[test]
fn numbers_and_values_are_formatted_readably() {
    assert_eq!(
        [0.0, -0.0001, 0.0123, 1.0, 9.996, 12.34, 99.96, 1234.5].map(format_significant),
        ["0", "0.000", "0.012", "1.00", "10.0", "12.3", "100", "1234"]
    );
    assert_eq!(choose_display_unit("bytes/h", 2e6), ("MB/h".to_string(), 1e6));
    assert_eq!(choose_display_unit("ms/h", 34_000.0), ("s/h".to_string(), 1e3));
    assert_eq!(
        (choose_display_unit("ms/h", 34.0).0, choose_display_unit("ms", 34_000.0).0),
        ("ms/h".into(), "ms".into())
    );
    assert_eq!(
        (choose_display_unit("1/h", 3.0).0, choose_display_unit("count", 3.0).0),
        ("/h".into(), String::new())
    );
    for (value, expected) in [
        ("150ms..300ms", "150-300 ms"),
        ("900ms..2s", "900 ms to 2 s"),
        ("1MB", "1 MB"),
        ("100", "100"),
        ("same", "same"),
        ("p0 3ms, p100 4ms", "p0 3ms, p100 4ms"),
    ] {
        assert_eq!(humanise_param_value(value), expected);
    }
    let column = Column::parse("c", "m / hour").unwrap();
    assert_eq!(column.convert_raw_value((3, MetricUnit::Count), 10_000_000_000), Some(1_080.0));
    assert_eq!(
        (column.convert_raw_value((3, MetricUnit::Count), 0), column.unit(MetricUnit::Count)),
        (None, "1/h".into())
    );
}

/// Computes a quantile from its definition: the smallest value such that at least `ppm` parts per
/// million of the values do not exceed it.
fn brute_force_quantile(values: &[f64], ppm: usize) -> f64 {
    let enough = |v: &&f64| {
        let below = values.iter().filter(|w| *w <= *v).count();
        below * 1_000_000 >= ppm * values.len()
    };
    values.iter().filter(enough).copied().fold(f64::INFINITY, f64::min)
}

proptest! {
    #[test]
    fn summary_matches_brute_force(values in prop::collection::vec(0u32..50, 1..60)) {
        let values: Vec<f64> = values.into_iter().map(f64::from).collect();
        let s = SummaryStatistics::of(&values).unwrap();
        prop_assert_eq!(s.mean, values.iter().sum::<f64>() / values.len() as f64);
        let shares = [100_000, 500_000, 900_000, 990_000, 999_000];
        for (quantile, ppm) in [s.p10, s.p50, s.p90, s.p99, s.p999].into_iter().zip(shares) {
            prop_assert_eq!(quantile, brute_force_quantile(&values, ppm));
        }
        prop_assert_eq!(s.max, values.iter().copied().fold(0.0, f64::max));
        let [low, high] = s.ci;
        prop_assert!(low <= s.mean + 1e-9 && s.mean <= high + 1e-9);
        let reversed: Vec<f64> = values.iter().rev().copied().collect();
        prop_assert_eq!(s.ci, SummaryStatistics::of(&reversed).unwrap().ci);
    }

    /// Noise that a seed adds to both cells does not widen the interval of their difference.
    #[test]
    #[ignore = "slow tier"]
    fn pairing_cancels_shared_noise(noise in prop::collection::vec(0u32..1_000, 6..40)) {
        let pair = |(i, n): (u32, &u32)| (f64::from(*n), f64::from(n + 7 + i % 2));
        let pairs: Vec<(f64, f64)> = (0..).zip(&noise).map(pair).collect();
        let gap = paired_mean_difference(&pairs).unwrap();
        prop_assert!(6.0 < gap.low && gap.high < 9.0, "{gap:?}");
        let half = |n: &u32| (f64::from(*n) + 1.0, (f64::from(*n) + 1.0) / 2.0);
        let halves: Vec<(f64, f64)> = noise.iter().map(half).collect();
        if let Some(share) = percent_reduction(&halves) {
            prop_assert!((share.value - 50.0).abs() < 1e-9 && share.low < 50.0 && share.high > 50.0);
        }
    }

    #[test]
    fn corrupt_study_file_does_not_panic(at in any::<prop::sample::Index>(), cut in 0usize..12, put in ".{0,3}") {
        let mut text: Vec<char> = VALID_STUDY_TOML.chars().collect();
        let at = at.index(text.len());
        text.splice(at..(at + cut).min(VALID_STUDY_TOML.len()), put.chars());
        if let Err(problems) = parse_study(&text.into_iter().collect::<String>()) {
            prop_assert!(problems.iter().all(|p| !p.text.is_empty() && !p.place.is_empty()));
        }
    }
}

#[test]
fn nothing_is_recommended_if_the_constrained_gain_is_zero_in_every_cell() {
    let study = parse_study(&VALID_STUDY_TOML.replace("outage <= 2s", "needless == 0")).unwrap();
    let none = [0.0; 6];
    let table = table_from_samples(&study, [[100.0; 6]; 4], [none, none, [3.0; 6], none]);
    let advice = table.advice(&study, &Default::default());
    assert_eq!(
        advice[0].text,
        "payload 1 KB: no recommendation, because the mean of needless is 0 in every cell."
    );
    assert_eq!([advice[0].cell, advice[1].cell], [None, Some(3)]);
}

#[test]
fn prevents_needs_a_constraint_on_the_gain() {
    let text = VALID_STUDY_TOML.replace("[recommend]", "[recommend]\nprevents = \"elections\"");
    assert!(parse_study(&text).unwrap_err()[0].text.contains("needs a `gain` column"));
    assert!(parse_study(&text.replace("outage <= 2s", "needless == 0")).is_ok());
}
