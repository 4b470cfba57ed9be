//! Tests sweeps run through the library API, on threads of this process, including their results
//! when the caller stops them or panics.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use kernel::outcome::exit;
use kernel::session::Session;
use kernel::sweep::{Directory, Event, Isolation, Sweep, SweepConfig};

use crate::program;

const SCENARIO: &str = "cold_start_elects";

fn session() -> Session {
    Session::new(kernel::run::leak(crate::tank::registry()))
}

fn config(test: &str, seeds: u64) -> SweepConfig {
    let mut config = SweepConfig::new(SCENARIO);
    config.seeds = Some(0..seeds);
    config.directory = Directory::At(program::scratch(&format!("library_{test}")));
    config
}

#[test]
fn threads_and_worker_processes_store_the_same_results() {
    let result = Sweep::new(&session(), config("threads", 40)).unwrap().run().unwrap();
    assert_eq!((result.exit_code(), result.tally.passed()), (exit::OK, 40));
    assert!(result.tally.reruns > 0, "some seeds should run twice");
    let out = program::scratch("library_processes");
    program::json(&format!("sweep {SCENARIO} --seeds 0..40 --out {}", out.display()));
    let read = |path| std::fs::read_to_string(path).unwrap();
    assert_eq!(read(result.results), read(out.join("results.jsonl")));
}

#[test]
fn stopped_sweep_does_not_pass_and_can_be_resumed() {
    let session = session();
    let sweep = Sweep::new(&session, config("stopped", 100)).unwrap();
    let open = sweep.open().unwrap();
    let handle = open.handle();
    let stop = Arc::new(AtomicBool::new(false));
    let flag = stop.clone();
    let observer = move |_: Event<'_>| flag.store(true, Ordering::SeqCst);
    open.run(&|| stop.load(Ordering::SeqCst), observer).unwrap();
    for requested_code in [None, Some(exit::OK)] {
        let stopped = handle.finish(requested_code);
        assert!(stopped.tally.passed() > 0);
        assert_eq!(
            (stopped.exit_code(), stopped.tally.failure_rate_bound()),
            (exit::INTERRUPTED, None)
        );
    }
    drop(handle);
    let completed = sweep.run().unwrap();
    assert_eq!((completed.exit_code(), completed.tally.seeds), (exit::OK, 100));
}

/// If the workers kept running after the panic, this test would take days.
#[test]
#[should_panic(expected = "the observer fails")]
fn observer_panic_ends_the_sweep() {
    let session = session();
    let sweep = Sweep::new(&session, config("panic", u64::MAX)).unwrap();
    let _ = sweep.open().unwrap().run(&|| false, |_| panic!("the observer fails"));
}

#[test]
fn invalid_settings_are_rejected() {
    let session = session();
    let error_for = |change: fn(&mut SweepConfig)| {
        let mut config = config("refused", 1);
        change(&mut config);
        Sweep::new(&session, config).err().expect("the configuration is rejected").text
    };
    assert!(error_for(|config| config.shard.number = 0).contains("not a shard"));
    assert!(error_for(|config| config.seeds = Some(5..5)).contains("5..5 is empty"));
    let timeout = error_for(|config| config.workers.seed_timeout = Some(Default::default()));
    assert!(timeout.contains("Isolation::Processes"), "{timeout}");
}

/// The `main` of this test binary does not call `serve_if_worker`.
#[test]
fn missing_worker_entry_point_is_reported() {
    let mut config = config("unserved", 1);
    config.workers.isolation = Isolation::Processes;
    config.workers.jobs = 1;
    // The test harness parses the worker's arguments as filters, and rejects this option before it
    // runs any test.
    config.spec.coverage = true;
    let error = Sweep::new(&session(), config).unwrap().run().err().expect("no worker starts");
    assert!(error.text.contains("kernel::serve_if_worker"), "{error}");
}
