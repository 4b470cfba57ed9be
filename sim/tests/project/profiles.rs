//! Tests the constants in profiles against their `origin`. Constants with the same name and origin
//! have the same value, and a constant based on a setting of Linux, glibc or .NET has that
//! setting's documented default.

use std::collections::BTreeMap;

use config::doc::{RawValue, TomlDoc};
use runner::library::Library;
use seed::registry::Registry;

use crate::tank;

/// Settings that are cited as origins, and their default values.
const CITED_SETTING_DEFAULTS: [(&str, &str); 6] = [
    ("dirty_expire_centisecs", "30s"),
    ("tcp_wmem", "4MiB"),
    ("M_MMAP_THRESHOLD", "128KiB"),
    ("GCLOHThreshold", "85000B"),
    ("Array.MaxLength", "2147483591B"),
    ("GCHighMemPercent", "90%"),
];

/// Returns every constant of every profile, as [profile, name, value, origin].
fn all_profile_constants() -> Vec<[String; 4]> {
    let registry: &'static Registry = seed::run::leak(tank::builtin_registry());
    let library = Library::discover(registry);
    let mut all = Vec::new();
    for profile in library.profile_names() {
        let doc = library.profile(&profile).unwrap_or_else(|e| panic!("{profile}: {e:?}"));
        let names = doc.keys().filter_map(|key| key.strip_suffix(".value"));
        all.extend(names.map(|name| {
            let field = |part: &str| string_value(&doc, &format!("{name}.{part}"));
            let short = name.trim_start_matches("profile.").to_string();
            [profile.clone(), short, field("value"), field("origin")]
        }));
    }
    all
}

fn string_value(doc: &TomlDoc, key: &str) -> String {
    match doc.get(key).map(|item| &item.value) {
        Some(RawValue::One(text)) => text.clone(),
        other => panic!("{key}: {other:?}"),
    }
}

#[test]
fn same_origin_implies_same_value() {
    let mut values: BTreeMap<(String, String), (String, String)> = BTreeMap::new();
    for [profile, name, value, origin] in all_profile_constants() {
        // A chosen value has no external source, and the other origin refers to another constant in
        // the same file.
        if origin.starts_with("A choice") || origin == "The limit of the process." {
            continue;
        }
        let first = values
            .entry((name.clone(), origin.clone()))
            .or_insert((profile.clone(), value.clone()));
        assert_eq!(first.1, value, "{name} of {} and {profile}: {origin}", first.0);
    }
}

#[test]
fn constants_based_on_a_setting_have_its_default() {
    for (setting, default) in CITED_SETTING_DEFAULTS {
        let all = all_profile_constants();
        let named: Vec<_> = all.iter().filter(|[.., origin]| origin.contains(setting)).collect();
        assert!(!named.is_empty(), "no constant is based on {setting}");
        for [profile, name, value, _] in named {
            assert_eq!(value, default, "{name} of {profile} should have the default of {setting}");
        }
    }
}

/// Returns the sorted values of `metric` in nine seeds of one client's 300 writes.
fn metric_of_short_runs(sets: &str, metric: &str) -> Vec<f64> {
    let dir = crate::program::scratch_dir(&format!("short-runs-{}", sets.len()));
    let scenario = dir.join("steady.toml");
    std::fs::write(&scenario, "title = \"Steady\"\nlike = \"leader_crash\"\nfault = []\n").unwrap();
    let value = |seed| {
        let line = format!(
            "{} --seed {seed} --set hosts=3 clients=1 count=300 value=1KB think=0ns {sets}",
            scenario.display()
        );
        crate::program::run_scenario(&line)["measures"][metric].as_f64().unwrap()
    };
    let mut values: Vec<f64> = (0..9).map(value).collect();
    values.sort_by(f64::total_cmp);
    values
}

#[test]
#[ignore = "slow tier"]
fn bursts_keep_the_slowest_fsyncs_out_of_most_runs() {
    // With independent samples, 15 of a leader's 300 fsyncs take more than 15 ms.
    let disk = "disk_sync=1ms..16ms";
    let independent = metric_of_short_runs(disk, "write_p99");
    let bursts = metric_of_short_runs(&format!("{disk} disk_burst_length=10000"), "write_p99");
    assert!(independent[0] > 15.5 && bursts[4] < 15.5, "{independent:?} {bursts:?}");
}
