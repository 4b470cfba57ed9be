//! A program may build or edit a [`Scenario`] through its public fields.

use std::sync::Arc;

use super::{idle_scenario_text, parse_scenario, registry_with_node};
use crate::check::FinalFault;
use crate::draw::RandomStreams;
use crate::internal::explicit_settings;
use crate::model::tolerance::CorruptionBudgets;
use crate::plan::{DrawnFault, FaultSpec, Plan, Selector, WhenSpec, draw_faults};
use crate::scenario::Scenario;
use crate::trigger::TriggerSource;

fn scenario() -> Arc<Scenario> {
    let text = format!(
        "duration_jitter = \"7%\"\n{}[cluster.config]\ncrash_model = \"posix\"\n\
         [cluster.draw]\ncrash_model = [\"ext4\", \"btrfs\"]\n\
         [cluster.group.pair]\nhosts = [\"n1\", \"n3\"]\n[vars]\none = \"x\"\nmany = [\"a\", \"b\"]\n\
         [check]\nfinal_fault = \"crash\"\nsteady_from = \"1s\"",
        idle_scenario_text("5s", 3)
    );
    parse_scenario(&registry_with_node(|_, _| std::future::pending()), &text)
}

#[test]
fn variables_and_groups_are_not_settings_of_the_node() {
    let scenario = scenario();
    assert!(scenario.config.is_empty() && scenario.choices.is_empty());
    let streams = RandomStreams::new(1);
    let names = scenario.details().names.for_programs(&streams);
    assert_eq!(names.groups["pair"], ["n1", "n3"]);
    assert_eq!(names.variables["one"], "x");
    let drawn = scenario.drawn_config(&streams);
    assert_eq!(drawn.keys().collect::<Vec<_>>(), ["crash_model", "vars.many"]);
    assert_eq!(drawn["vars.many"], names.variables["many"]);
}

#[test]
fn a_default_is_not_an_explicit_setting() {
    let scenario = scenario();
    let explicit: Vec<&str> = explicit_settings(&scenario).map(|it| it.key.as_str()).collect();
    assert!(explicit.contains(&"duration") && explicit.contains(&"vars.one"), "{explicit:?}");
    assert!(scenario.effective.iter().any(|it| it.key == "limits.memory"));
    assert!(!explicit.contains(&"limits.memory"), "{explicit:?}");
}

#[test]
fn a_scenario_that_is_built_by_hand_keeps_its_settings() {
    let read = scenario();
    let built = Scenario { atlas: CorruptionBudgets::new(0, 0), ..Scenario::clone(&read) };
    assert!(!Arc::ptr_eq(&built.details(), &read.details()));
    assert_eq!(format!("{:?}", built.details()), format!("{:?}", read.details()));
}

#[test]
fn an_edit_of_an_effective_value_counts() {
    let mut edited = Scenario::clone(&scenario());
    assert_eq!(edited.settings_for_checks().final_fault, FinalFault::Crash);
    let setting = edited.effective.iter_mut().find(|it| it.key == "check.final_fault").unwrap();
    setting.value = "none".into();
    assert_eq!(edited.settings_for_checks().final_fault, FinalFault::None);
}

#[test]
fn the_released_spellings_of_triggers_are_converted() {
    let mut edited = Scenario::clone(&scenario());
    let fault = |word: &str| FaultSpec {
        kind: "crash".into(),
        params: Default::default(),
        on: Selector::One,
        when: WhenSpec::Event {
            word: word.into(),
            on: None,
            nth: (1, 9),
            after: Default::default(),
        },
        lasts: crate::plan::FaultDurationSpec::parse("1s", &Default::default()).unwrap(),
        chance: host::unit::Ratio(1_000_000),
        times: (1, 1),
    };
    edited.faults = ["booted", "synced", "printed /a > b/", "acks > 3"].map(fault).into();
    let details = edited.details();
    let sources: Vec<_> = details.faults.iter().filter_map(|it| it.timing.source()).collect();
    use TriggerSource::{Disk, Event, Metric, Printed};
    assert!(matches!(sources[..], [Event(_), Disk(_), Printed(_), Metric(_)]), "{sources:?}");

    let streams = RandomStreams::new(3);
    let drawn = draw_faults(&details.faults, &edited.swarm, &streams);
    let views: Vec<_> = drawn.iter().map(DrawnFault::to_released).collect();
    assert_eq!(views, Plan::draw(&edited.faults, &edited.swarm, &streams).drawn);
}
