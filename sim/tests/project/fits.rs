//! Tests the constants that are fitted to published reports: each has a range, a run far outside it
//! says so, and the figures that a fitted constant once contradicted are predicted.

use config::doc::RawValue;
use runner::library::Library;

use crate::program::run_scenario;
use crate::tank;
use crate::test_dir::TestDir;

/// A run whose snapshots have about 400 KB.
const SMALL_SNAPSHOTS: &str = "snapshot_starves_heartbeat --set value=4KB count=150 hosts=3";

const WARNING: &str = "`cost.snapshot_serialize.per_mb` was fitted on jobs of 523 MB";

#[test]
fn every_fitted_constant_has_a_range() {
    let library = Library::discover(seed::run::leak(tank::builtin_registry()));
    let mut fitted_count = 0;
    for profile in library.profile_names() {
        let doc = library.profile(&profile).unwrap();
        for constant in doc.keys().filter_map(|key| key.strip_suffix(".fitted_on")) {
            let rows = &doc.get(&format!("{constant}.fitted_on")).unwrap().value;
            let is_fitted = *rows != RawValue::Many(Vec::new());
            let has_range = doc.get(&format!("{constant}.fitted_range")).is_some();
            assert_eq!(is_fitted, has_range, "{constant} of {profile}");
            fitted_count += usize::from(is_fitted);
        }
    }
    assert!(fitted_count > 0);
}

#[test]
fn a_run_far_outside_a_fit_warns_and_is_otherwise_the_same() {
    let warnings = |run: &serde_json::Value| run["notes"].to_string().matches(WARNING).count();
    let fitted = run_scenario(&format!("{SMALL_SNAPSHOTS} --seed 1"));
    let own = run_scenario(&format!(
        "{SMALL_SNAPSHOTS} profile.cost.snapshot_serialize.per_mb=1363us --seed 1"
    ));
    assert_eq!([warnings(&fitted), warnings(&own)], [1, 0]);
    assert_eq!([&fitted["digest"], &fitted["verdict"]], [&own["digest"], &own["verdict"]]);
}

#[test]
fn runs_sweeps_and_studies_print_the_warning() {
    let dir = TestDir::new("fitted_range");
    let sets = "--set count=150 hosts=3 snapshot_every=100";
    for command in [
        "run small_snapshots_keep_leader --seed 1",
        "sweep small_snapshots_keep_leader --seeds 0..2 --jobs 1",
        "study small_snapshots_keep_leader --vary value=1KB,2KB --seeds 0..1 --jobs 1",
    ] {
        dir.run_wavetank(&format!("{command} {sets}")).assert_exit_and_phrases(0, &[WARNING]);
    }
}

/// `tune --profile` carries a scenario's costs over to the user's hardware in this way.
#[test]
fn a_cost_that_is_set_together_with_its_range_warns() {
    let cost = "profile.cost.snapshot_serialize.per_mb";
    let sets = format!("profile=ssd_lan {cost}=1363us {cost}.fitted_range=523MB");
    let run = run_scenario(&format!("{SMALL_SNAPSHOTS} {sets} --seed 1"));
    assert!(run["notes"].to_string().contains(WARNING), "{}", run["notes"]);
}

#[test]
fn a_range_is_optional_and_validated() {
    let dir = TestDir::new("fitted_range_syntax");
    let constant = "like = 'ssd_lan'\n[cost.row.base]\nvalue = '1us'\nabout = 'A.'\norigin = 'B.'\n\
                    fitted_on = ['datastreamer: A duration']\n";
    dir.write_file("mine.toml", "title = 'Mine'\nlike = 'leader_crash'\nprofile = 'p.toml'\n");
    dir.write_file("p.toml", constant)
        .run_wavetank("show mine.toml")
        .assert_exit_and_phrases(0, &[]);
    dir.write_file("p.toml", &format!("{constant}fitted_range = '1s..2s'\n"))
        .run_wavetank("show mine.toml")
        .assert_exit_and_phrases(65, &["p.toml:7", "`1s..2s` is not a size or a range"]);
}

/// "Cluster Performance Insights" says that the default timeouts work well for small values.
#[test]
fn small_snapshots_cause_no_election() {
    let metrics = &run_scenario(&format!("{SMALL_SNAPSHOTS} --seed 1"))["measures"];
    assert_eq!(metrics["needless_elections"], 0.0);
    assert!(metrics["snapshot_1"].as_f64().unwrap() < 50.0, "{metrics}");
}

/// The author of the two Chronik reports measured 50,966 records per second on one broker, and a
/// median of 1.92 ms on three.
#[test]
fn the_chronik_profiles_predict_measurements_outside_their_reports() {
    for (scenario, metric, measured) in [
        ("immediate_commit_acks_one", "record_rate", 50_966.0),
        ("ten_senders_acks_one", "record_p50", 1.92),
    ] {
        let run = run_scenario(&format!("{scenario} --seed 1 --set duration=1s"));
        let simulated = run["measures"][metric].as_f64().unwrap();
        assert!((0.67..1.5).contains(&(simulated / measured)), "{scenario}: {simulated}");
    }
}
