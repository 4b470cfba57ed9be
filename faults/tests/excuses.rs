//! Tests of when a fault excuses a node's exit. Exiting after an injected I/O error or after
//! reading corrupt data is excused. The run fails if no error was injected recently, if the node
//! never read the corrupt data, or if it panics.

use std::io::{Error, Result};

use host::{Host, OpenMode};
use seed::outcome::{Class, Verdict};
use seed::run::{Options, run};

use crate::bench::{CLASS, SAMPLING_SCENARIO, TestScenario, fault, ms, registry};

/// How n1 behaves in its first boot: the file it reads, the delay from the first bad read to its
/// exit, and whether it panics.
#[derive(Clone, Copy)]
struct ExitBehaviour {
    reads: &'static str,
    after_ms: u64,
    panics: bool,
}

/// Writes two files with several fsyncs each, then reads one of them every 10 ms. If no read is
/// ever bad, the node exits without cause in the middle of the load phase.
async fn exiting_node(host: Host, behaviour: ExitBehaviour) -> Result<()> {
    let disk = host.disk();
    let clock = host.clock();
    let first = host.name() == "n1" && disk.list("").await?.is_empty();
    if !first {
        return std::future::pending().await;
    }
    for name in ["wal", "other"] {
        let file = disk.open(name, OpenMode::CreateIfMissing).await?;
        for _ in 0..8 {
            file.append(CLASS, vec![7; 1_000].into()).await?;
            file.sync(CLASS).await?;
        }
    }
    disk.sync_dir().await?;
    let file = disk.open(behaviour.reads, OpenMode::Existing).await?;
    for _ in 0..180 {
        clock.sleep(ms(10)).await;
        let read = file.read_at(0, 8_000).await;
        if !read.is_ok_and(|rope| rope.to_bytes().iter().all(|b| *b == 7)) {
            clock.sleep(ms(behaviour.after_ms)).await;
            break;
        }
    }
    assert!(!behaviour.panics, "deliberate panic of the test node");
    Err(Error::other("it has had enough"))
}

/// Returns the `nodes_excused` and `nodes_refused` metrics, and whether the node's exit failed the
/// run.
fn run_until_exit(faults: &str, behaviour: ExitBehaviour) -> (u64, u64, bool) {
    let registry = registry(move |host, _| exiting_node(host, behaviour));
    let times = "duration = \"3s\"\nsettle = \"300ms\"";
    let scenario = TestScenario { times, ..SAMPLING_SCENARIO }.scenario(registry, faults);
    let outcome = run(&scenario, registry, &Options::seed(1)).unwrap();
    let count = |name: &str| outcome.measures.iter().find(|m| m.name == name).unwrap().value;
    let failed = outcome.verdict == Verdict::Fail;
    assert_eq!(outcome.class, failed.then_some(Class::Panic), "{:?}", outcome.violations);
    (count("nodes_excused"), count("nodes_refused"), failed)
}

const ROT: &str = "on=n1 when=600ms under=wal shows=now places=3";

#[test]
fn node_may_refuse_to_run_after_reading_corrupt_data() {
    let behaviour = ExitBehaviour { reads: "wal", after_ms: 0, panics: false };
    assert_eq!(run_until_exit(&fault("bit_rot", ROT), behaviour), (0, 1, false));
    assert_eq!(
        run_until_exit(&fault("bit_rot", ROT), ExitBehaviour { panics: true, ..behaviour }),
        (0, 0, true)
    );
}

#[test]
fn unread_corruption_does_not_excuse_an_exit() {
    let behaviour = ExitBehaviour { reads: "other", after_ms: 0, panics: false };
    assert_eq!(run_until_exit(&fault("bit_rot", ROT), behaviour), (0, 0, true));
}

#[test]
fn io_error_excuses_only_a_prompt_exit() {
    let rest = "on=n1 when=600ms lasts=50ms under=wal share=100%";
    let errors = fault("read_error", rest);
    let behaviour = ExitBehaviour { reads: "wal", after_ms: 500, panics: false };
    assert_eq!(run_until_exit(&errors, behaviour), (1, 0, false));
    assert_eq!(
        run_until_exit(&errors, ExitBehaviour { after_ms: 1_200, ..behaviour }),
        (0, 0, true)
    );
    assert_eq!(run_until_exit(&errors, ExitBehaviour { panics: true, ..behaviour }), (0, 0, true));
    assert_eq!(
        run_until_exit(&errors, ExitBehaviour { reads: "other", ..behaviour }),
        (0, 0, true)
    );
}
