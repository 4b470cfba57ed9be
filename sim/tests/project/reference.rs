//! The generated reference: its pages are current, and it describes everything that is accepted.

use std::collections::BTreeSet;
use std::fs;

use cli::reference::entries;
use cli::render::reference::Topic;
use cli::render::reference::markdown::render_pages;

use crate::program::{project_root, run_scenario};
use crate::test_dir::TestDir;
use crate::update;

#[test]
fn reference_pages_match_their_golden_files() {
    let directory = project_root().join("sim/docs/reference");
    for (file, text) in render_pages(&entries(&catalog::registry())) {
        let path = directory.join(file);
        if update::is_update_mode() {
            fs::write(&path, &text).unwrap();
        }
        let is_current = fs::read_to_string(&path).is_ok_and(|stored| stored == text);
        assert!(is_current, "{} is stale; {} golden", path.display(), update::REGENERATE_HINT);
    }
}

#[test]
fn every_name_setting_and_flag_has_a_description() {
    let entries = entries(&catalog::registry());
    assert!(entries.len() > 500, "only {} entries", entries.len());
    // An unpaired backtick would turn the rest of the text into code.
    let is_valid = |text: &str| {
        text.split(" Unit: ").next().unwrap().split(' ').count() >= 2
            && !text.starts_with("Unit: ")
            && text.matches('`').count().is_multiple_of(2)
    };
    for entry in &entries {
        assert!(is_valid(&entry.description), "{entry:?}");
        for parameter in entry.parameters() {
            assert!(is_valid(&parameter.description), "{}: {parameter:?}", entry.name);
        }
    }
}

/// The parser lists the keys that it accepts in a table when it meets one that it does not.
#[test]
fn every_accepted_scenario_key_is_described() {
    let tables = [
        "title = 't'\nprofile = 'ssd_lan'",
        "[cluster]\nnode = 'store'",
        "[cluster.config]",
        "[[workload]]\nkind = 'kv_write'",
        "[[fault]]\nkind = 'crash'",
        "[fault.when]\nevent = 'synced'",
        "[swarm]",
        "[tolerates]",
        "[check]",
        "[shows]",
        "[incident]",
        "[measure]",
        "[ci]",
        "[limits]",
        "[[claim]]",
    ];
    let dir = TestDir::new("accepted_keys");
    dir.write_file("s.toml", &tables.map(|table| format!("{table}\nqqqqqq = 1\n")).concat());
    let errors = dir.run_wavetank("show s.toml").raw_text;
    let lists =
        errors.lines().filter_map(|it| it.split_once("qqqqqq: unknown key; valid keys here: "));
    assert_eq!(lists.clone().count(), tables.len(), "{errors}");

    // `document` is an older spelling of `report`.
    let mut described = BTreeSet::from(["claim.document".to_string()]);
    for entry in entries(&catalog::registry()) {
        let table = match (entry.topic, entry.name.as_str()) {
            (Topic::Node, "store") => "cluster.config",
            (Topic::Workload, "kv_write") => "workload",
            (Topic::Fault, "crash") => "fault",
            _ => {
                described.extend(entry.kind.starts_with("scenario ").then_some(entry.name));
                continue;
            }
        };
        described.extend(entry.parameters().map(|it| format!("{table}.{}", it.name)));
    }
    for (location, keys) in lists {
        let table = location.rsplit(' ').next().unwrap().replace(".0.", ".");
        // A scenario is read together with its profile, whose keys are another format.
        let keys = keys.split(", ").filter(|key| !key.starts_with("profile."));
        for key in keys.map(|key| format!("{table}{key}")) {
            assert!(described.contains(&key), "sim/seed/src/scenario/keys.rs lacks `{key}`");
        }
    }
}

#[test]
#[ignore = "slow tier"]
fn metrics_have_the_units_that_runs_report() {
    let descriptions = checks::metric_descriptions();
    for scenario in ["leader_crash", "swarm_groups"] {
        let run = run_scenario(scenario);
        for name in run["measures"].as_object().unwrap().keys() {
            let unit = run["units"][name].as_str().unwrap();
            let (_, about) = descriptions.iter().find(|it| it.0 == name).expect(name);
            assert!(about.ends_with(&format!("Unit: {unit}.")), "{name} is in {unit}: {about}");
        }
    }
}
