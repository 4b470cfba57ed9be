//! Which settings of a scenario belong to its node, and which it has set itself.

use std::sync::Arc;

use hardware::draw::RandomStreams;

use super::{idle_scenario_text, parse_scenario, registry_with_node};
use crate::scenario::Scenario;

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
    let names = scenario.names.for_programs(&streams);
    assert_eq!(names.groups["pair"], ["n1", "n3"]);
    assert_eq!(names.variables["one"], "x");
    assert_eq!(scenario.drawn_node_settings(&streams).keys().collect::<Vec<_>>(), ["crash_model"]);
    assert_eq!(scenario.drawn_variables(&streams)["many"], names.variables["many"]);
}

#[test]
fn a_default_is_not_an_explicit_setting() {
    let scenario = scenario();
    let explicit: Vec<&str> = scenario.explicit_settings().map(|it| it.key.as_str()).collect();
    assert!(explicit.contains(&"duration") && explicit.contains(&"vars.one"), "{explicit:?}");
    assert!(scenario.effective.iter().any(|it| it.key == "limits.memory"));
    assert!(!explicit.contains(&"limits.memory"), "{explicit:?}");
}
