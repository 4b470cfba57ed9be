//! Tests of when a fault excuses a node's exit. Exiting after an injected I/O error or after
//! reading corrupt data is excused. The run fails if no error was injected recently, if the node
//! never read the corrupt data, or if it panics.

use std::io::{Error, Result};

use host::{Host, OpenMode};
use seed::outcome::{FailureClass, Verdict};
use seed::run::{Hooks, Options, run_seed};

use crate::bench::{
    RETRY_HINT_SCENARIO, TOY_CLASS, TestScenario, fault_toml, ms, registry_with_node,
};

/// How n1 behaves in its first boot: the file it reads, the delay from the first bad read to its
/// exit, and whether it panics.
#[derive(Clone, Copy)]
struct BadReadReaction {
    file_to_read: &'static str,
    exit_delay_ms: u64,
    panics: bool,
}

/// Writes two files with several fsyncs each, then reads one of them every 10 ms. After a bad
/// read, it syncs one more byte and exits. If no read is ever bad, the node exits without cause in
/// the middle of the load phase.
async fn exiting_node(host: Host, behaviour: BadReadReaction) -> Result<()> {
    let disk = host.disk();
    let clock = host.clock();
    let first = host.name() == "n1" && disk.list("").await?.is_empty();
    if !first {
        return std::future::pending().await;
    }
    for name in ["wal", "other"] {
        let file = disk.open(name, OpenMode::CreateIfMissing).await?;
        for _ in 0..8 {
            file.append(TOY_CLASS, vec![7; 1_000].into()).await?;
            file.sync(TOY_CLASS).await?;
        }
    }
    disk.sync_dir().await?;
    let file = disk.open(behaviour.file_to_read, OpenMode::Existing).await?;
    for _ in 0..180 {
        clock.sleep(ms(10)).await;
        let read = file.read_at(0, 8_000).await;
        if !read.is_ok_and(|chunks| chunks.to_bytes().iter().all(|b| *b == 7)) {
            clock.sleep(ms(behaviour.exit_delay_ms)).await;
            file.append(TOY_CLASS, vec![7].into()).await?;
            file.sync(TOY_CLASS).await?;
            break;
        }
    }
    assert!(!behaviour.panics, "deliberate panic of the test node");
    Err(Error::other("it has had enough"))
}

/// Returns the `nodes_excused` and `nodes_refused` metrics, and whether the node's exit failed the
/// run.
fn run_exiting_node(faults: &str, behaviour: BadReadReaction) -> (u64, u64, bool) {
    let registry = registry_with_node(move |host, _| exiting_node(host, behaviour));
    let durations_toml = "duration = \"3s\"\nsettle = \"300ms\"";
    let scenario = TestScenario { durations_toml, ..RETRY_HINT_SCENARIO }.build(registry, faults);
    let outcome = run_seed(&scenario, registry, &Options::seed(1), Hooks::default()).unwrap();
    let count = |name: &str| outcome.measures.iter().find(|m| m.name == name).unwrap().value;
    let failed = outcome.verdict == Verdict::Fail;
    assert_eq!(outcome.class, failed.then_some(FailureClass::Panic), "{:?}", outcome.violations);
    (count("nodes_excused"), count("nodes_refused"), failed)
}

const WAL_DAMAGE_PARAMS: &str = "on=n1 when=600ms under=wal shows=now places=3";

#[test]
fn node_may_refuse_to_run_after_reading_corrupt_data() {
    let behaviour = BadReadReaction { file_to_read: "wal", exit_delay_ms: 0, panics: false };
    assert_eq!(
        run_exiting_node(&fault_toml("bit_rot", WAL_DAMAGE_PARAMS), behaviour),
        (0, 1, false)
    );
    assert_eq!(
        run_exiting_node(
            &fault_toml("bit_rot", WAL_DAMAGE_PARAMS),
            BadReadReaction { panics: true, ..behaviour }
        ),
        (0, 0, true)
    );
}

#[test]
fn unread_corruption_does_not_excuse_an_exit() {
    let behaviour = BadReadReaction { file_to_read: "other", exit_delay_ms: 0, panics: false };
    assert_eq!(
        run_exiting_node(&fault_toml("bit_rot", WAL_DAMAGE_PARAMS), behaviour),
        (0, 0, true)
    );
}

#[test]
fn io_error_excuses_only_a_prompt_exit() {
    let rest = "on=n1 when=600ms lasts=50ms under=wal share=100%";
    let errors = fault_toml("read_error", rest);
    let behaviour = BadReadReaction { file_to_read: "wal", exit_delay_ms: 500, panics: false };
    assert_eq!(run_exiting_node(&errors, behaviour), (1, 0, false));
    assert_eq!(
        run_exiting_node(&errors, BadReadReaction { exit_delay_ms: 1_200, ..behaviour }),
        (0, 0, true)
    );
    assert_eq!(
        run_exiting_node(&errors, BadReadReaction { panics: true, ..behaviour }),
        (0, 0, true)
    );
    assert_eq!(
        run_exiting_node(&errors, BadReadReaction { file_to_read: "other", ..behaviour }),
        (0, 0, true)
    );
}

#[test]
fn wait_for_a_stalled_or_slow_disk_does_not_make_an_exit_late() {
    let errors = fault_toml("read_error", "on=n1 when=600ms lasts=50ms under=wal share=100%");
    let prompt = BadReadReaction { file_to_read: "wal", exit_delay_ms: 500, panics: false };
    let late = BadReadReaction { exit_delay_ms: 1_200, ..prompt };
    for (kind, settings) in [("disk_stall", ""), ("disk_slow", "factor=10000")] {
        let delay = fault_toml(kind, &format!("on=n1 when=700ms lasts=1500ms {settings}"));
        let faults = format!("{errors}{delay}");
        assert_eq!(run_exiting_node(&faults, prompt), (1, 0, false), "{kind}");
        assert_eq!(run_exiting_node(&faults, late), (0, 0, true), "{kind}");
    }
}
