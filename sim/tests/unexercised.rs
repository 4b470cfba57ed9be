//! A check that compared nothing has not held. Every registered check gets a cluster that does
//! nothing, so a new check cannot forget to count what it compares.

use std::sync::Arc;

use record::evidence::CheckEvidence;
use runner::library::Library;
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::outcome::{Outcome, Verdict};
use seed::registry::{CheckDefinition, MakeCheck, PropertyKind, Registry};
use seed::run::{Hooks, Options, leak, run_seed};

use crate::program::{run_wavetank, scratch_dir};
use crate::tank;

/// Runs a server that prints nothing, and a client that never starts, with `check` as the only check.
fn run_idle_cluster(registry: &'static Registry, check: &CheckDefinition) -> Outcome {
    let arguments = [None, Some("1s"), Some("50%"), Some("1MB"), Some("100")];
    let argument = arguments.into_iter().find(|argument| (check.make)(*argument).is_ok());
    let argument = argument.unwrap_or_else(|| panic!("{} needs another argument", check.word));
    let text = format!("{}{}", check.word, argument.map_or(String::new(), |it| format!("({it})")));
    let pattern = if check.word == "never_printed" { "never_printed = 'x'" } else { "" };
    // The wait of `await_leader` is an operation, which this check times.
    let workload = if check.word == "requests_succeed" {
        "'wire_put'\ndelay = '1h'"
    } else {
        "'await_leader'"
    };
    let path = scratch_dir(&format!("unexercised_{}", check.word)).join("idle.toml");
    let scenario = format!(
        "title = 'idle'\nprofile = 'ssd_lan'\nduration = '1s'\nrecovery = '4s'\nsettle = '2s'\n\
         [cluster]\nhosts = 1\nprogram = 'sleep 1000'\n[[workload]]\nkind = {workload}\n\
         [check]\n{} = ['{text}']\n{pattern}\n",
        check.claim.word()
    );
    std::fs::write(&path, scenario).unwrap();
    let scenario = Library::discover(registry).load(path.to_str().unwrap(), &[]);
    let scenario = Arc::new(scenario.unwrap_or_else(|why| panic!("{text}: {why:?}")));
    run_seed(&scenario, registry, &Options::seed(0), Hooks::default()).unwrap()
}

#[test]
fn no_check_holds_with_nothing_to_judge() {
    let registry = leak(tank::builtin_registry());
    let can_fail = |check: &&CheckDefinition| {
        matches!(check.claim, PropertyKind::Always | PropertyKind::Eventually)
    };
    let mut failing = Vec::new();
    for check in registry.checks.iter().filter(can_fail) {
        let outcome = run_idle_cluster(registry, check);
        let evidence = &outcome.evidence;
        let name = check.word;
        assert_eq!(evidence.compared_by_check.get(name), Some(&0), "{name} needs `compares!`");
        if outcome.verdict == Verdict::Fail {
            assert!(evidence.violation_kind.is_some(), "{name} needs `violation_code!`");
            failing.push(name);
        } else {
            assert_eq!(evidence.unexercised_checks, [name]);
            assert_eq!(outcome.verdict, Verdict::Vacuous, "{name}");
        }
    }
    // These require something to happen.
    assert_eq!(failing, ["leader_within", "table_loaded"]);
}

/// A user's check, with the count that its evidence has.
struct UsersCheck(Option<u64>);

impl Check for UsersCheck {
    fn observe(&mut self, _: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        Ok(())
    }

    fn evidence(&self, _: &CheckView<'_>) -> CheckEvidence {
        let evidence = CheckEvidence::default();
        self.0.into_iter().fold(evidence, |evidence, count| evidence.with_count(count, "things"))
    }
}

#[test]
fn a_users_check_is_exercised_unless_it_counts_zero() {
    let cases: [(&str, MakeCheck, bool); 3] = [
        ("counts_nothing", |_| Ok(Box::new(UsersCheck(None))), true),
        ("counts_one", |_| Ok(Box::new(UsersCheck(Some(1)))), true),
        ("counts_zero", |_| Ok(Box::new(UsersCheck(Some(0)))), false),
    ];
    for (word, make, is_exercised) in cases {
        let mut registry = tank::builtin_registry();
        registry.checks.push(CheckDefinition {
            word,
            about: "",
            claim: PropertyKind::Always,
            make,
        });
        let registry = leak(registry);
        let run = run_idle_cluster(registry, registry.checks.last().unwrap());
        assert_eq!(run.evidence.unexercised_checks.is_empty(), is_exercised, "{word}");
    }
}

#[test]
fn a_sweep_passes_only_if_some_seed_compared_something() {
    let dir = scratch_dir("unexercised_sweep");
    let path = dir.join("restart.toml");
    let scenario = "title = 'A rare situation'\nprofile = 'ssd_lan'\n[cluster]\nnode = 'store'\nhosts = 3\n\
        [[workload]]\nkind = 'kv_write'\ncount = 100\nvalue = '1KB'\nthink = '20ms'\n\
        [[fault]]\nkind = 'crash'\non = 'leader'\nwhen = '100ms'\nlasts = '2s'\nchance = '50%'\n\
        [check]\nalways = ['leader_completeness']\n";
    std::fs::write(&path, scenario).unwrap();
    let exit_code = |sets: &str| {
        let line = format!(
            "sweep {} --seeds 0..10 --out {} --set {sets}",
            path.display(),
            dir.join(sets.replace(' ', "_")).display()
        );
        run_wavetank(&line.split(' ').collect::<Vec<_>>()).status.code()
    };
    assert_eq!(exit_code("chance=50%"), Some(0));
    assert_eq!(exit_code("chance=0%"), Some(6));
    assert_eq!(exit_code("chance=0% min_acks=0"), Some(6));
}
