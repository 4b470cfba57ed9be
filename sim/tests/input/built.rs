//! A built scenario is the same as its saved file, whatever text the user has put into it.

use std::process::Command;
use std::time::Duration;

use config::doc::TomlDoc;
use proptest::prelude::*;
use runner::builder::{Table, Value};
use runner::default_faults::{USUAL_FAILOVER, default_faults};
use runner::session::Session;
use seed::run::{Hooks, Options, run_seed};
use util::shell::shell_quote;

use crate::program::scratch_dir;

const AWKWARD: &str = "it's \"$HOME\" `id` {x} \\n ^a! #é\r\n''' \"\"\"\t\u{7f}\u{1b}=\n";
const ANY_TEXT: &str = "[a'\"$\\\\{}\\[\\]#=é🌊 \t\r\n\u{1b}\u{7f}]{0,12}";

proptest! {
    #[test]
    fn saved_text_has_the_built_keys_and_values(text in ANY_TEXT, key in ANY_TEXT) {
        let text = text.as_str();
        let fault = Table::of_kind(text).heading(text).set("when.event", text).note(text);
        let built = Table::new()
            .set("cluster.group.db.hosts", Value::list([text, text]))
            .set("title", text)
            .note(text)
            .set(&format!("vars.{key}"), Value::words([text, text]))
            .set("nested", Value::list([Value::list([text]), 7.into()]))
            .set("empty", Table::new())
            .set("without", Value::list([""; 0]))
            .append("fault", [fault.clone(), fault.set("each", true)]);
        let saved = built.to_toml();
        let contents = |doc: TomlDoc| {
            let tables = ["cluster", "cluster.group", "empty", "fault", "fault.1", "fault.1.when"];
            let values = doc.keys().map(|key| (key.to_string(), doc.get(key).unwrap().value.clone()));
            (Vec::from_iter(values), tables.map(|table| doc.has_table(table)))
        };
        // The reader of files turns CRLF into LF.
        prop_assert!(!saved.contains('\r'));
        let expected = contents(TomlDoc::parse("", &saved, "").unwrap());
        prop_assert_eq!(&contents(built.to_doc("")), &expected);
        prop_assert_eq!(&contents(Table::parse(&saved).unwrap().to_doc("")), &expected);
    }
}

#[test]
fn built_scenario_and_its_file_give_the_same_run() {
    let load_end = Duration::from_secs(2);
    let mut faults = default_faults(3, load_end, USUAL_FAILOVER);
    faults.retain(|it| ["crash", "power_loss", "pause"].contains(&&*it.get("kind").unwrap()));
    let built = Table::new()
        .set("title", AWKWARD)
        .set("profile", "ssd_lan")
        .set("duration", load_end)
        .set("cluster.node", "store")
        .set("cluster.hosts", 3)
        .append("workload", [Table::of_kind("kv_write").set("think", "50ms..90ms")])
        .append("fault", faults.into_iter().map(|it| it.set("chance", "100%")));
    let file = scratch_dir("built").join("built.toml");
    std::fs::write(&file, built.to_toml()).unwrap();
    let session = Session::new(seed::run::leak(crate::tank::builtin_registry()));
    let session = session.with_built_scenario("built", built);
    let [from_table, from_file] = ["built", file.to_str().unwrap()].map(|name| {
        let scenario = session.load_scenario(name, &[]).unwrap();
        assert_eq!(scenario.head.title.0, AWKWARD);
        let outcome =
            run_seed(&scenario, session.registry, &Options::seed(1), Hooks::default()).unwrap();
        assert!(!outcome.fired.is_empty());
        let settings = scenario.effective.iter().map(|it| (it.key.clone(), it.value.clone()));
        (outcome.digest, Vec::from_iter(settings))
    });
    assert_eq!(from_table, from_file);
}

#[test]
fn printed_arguments_are_plain_if_possible_and_survive_a_shell() {
    for word in ["--set", "fault.0.chance=40%", "a,b", "/data/x.toml", "0..20"] {
        assert_eq!(shell_quote(word), word);
    }
    assert_eq!(shell_quote("run=a b"), "'run=a b'");
    let words = [AWKWARD, "", "~", "*", "{a,b}", "a'b", "a\\b$"];
    let line = format!("printf '%s|' {}", words.map(shell_quote).join(" "));
    let output = Command::new("sh").args(["-c", &line]).output().unwrap();
    assert_eq!(String::from_utf8(output.stdout).unwrap(), words.join("|") + "|");
}
