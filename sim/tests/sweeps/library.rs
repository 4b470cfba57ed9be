//! Tests sweeps run through the library API, on threads of this process, including their results
//! when the caller stops them or panics.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use runner::session::Session;
use seed::outcome::exit;
use sweep::{ResultsDirectory, SeedIsolation, Sweep, SweepConfig, SweepEvent};

use crate::program;
use crate::test_dir::TestDir;

const SCENARIO_NAME: &str = "cold_start_elects";

fn new_session() -> Session {
    Session::new(seed::run::leak(crate::tank::builtin_registry()))
}

fn sweep_config(test: &str, seeds: u64) -> SweepConfig {
    let mut config = SweepConfig::new(SCENARIO_NAME);
    config.seeds = Some(0..seeds);
    config.results_dir = ResultsDirectory::At(program::scratch_dir(&format!("library_{test}")));
    config
}

#[test]
fn threads_and_worker_processes_store_the_same_results() {
    let result = Sweep::new(&new_session(), sweep_config("threads", 40)).unwrap().run().unwrap();
    assert_eq!((result.exit_code(), result.tally.passed_count()), (exit::OK, 40));
    assert!(result.tally.rerun_count > 0, "some seeds should run twice");
    let out = program::scratch_dir("library_processes");
    program::run_json(&format!("sweep {SCENARIO_NAME} --seeds 0..40 --out {}", out.display()));
    let read = |path| std::fs::read_to_string(path).unwrap();
    assert_eq!(read(result.results_path), read(out.join("results.jsonl")));
}

/// Without `program_inputs`, the second sweep would reuse the pass of the first.
#[test]
fn results_of_a_changed_program_are_not_reused() {
    let directory = TestDir::new("library_program");
    let scenario = "title = 'test'\nprofile = 'ssd_lan'\nduration = '1s'\n\
                    cluster = { hosts = 1, program = '{here}/start' }\n\
                    workload = [{ kind = 'program', run = 'sleep 0.1', count = 1 }]\n\
                    check = { always = [] }";
    directory.write_file("s.toml", scenario);
    let sweep = |script| {
        directory.write_file("start", script);
        let mut config = SweepConfig::new(directory.0.join("s.toml").to_str().unwrap());
        config.seeds = Some(0..1);
        config.results_dir = ResultsDirectory::At(directory.0.join("results"));
        Sweep::new(&new_session(), config).unwrap().run()
    };
    assert_eq!(sweep("#!/bin/sh\nsleep 99").unwrap().tally.passed_count(), 1);
    let error = sweep("#!/bin/sh\nexit 1").err().expect("the stored pass is refused");
    assert!(error.message.contains("another build"), "{error}");
}

#[test]
fn stopped_sweep_does_not_pass_and_can_be_resumed() {
    let session = new_session();
    let sweep = Sweep::new(&session, sweep_config("stopped", 100)).unwrap();
    let open = sweep.open().unwrap();
    let handle = open.shared_handle();
    let stop = Arc::new(AtomicBool::new(false));
    let flag = stop.clone();
    let observer = move |_: SweepEvent<'_>| flag.store(true, Ordering::SeqCst);
    open.run(&|| stop.load(Ordering::SeqCst), observer).unwrap();
    for requested_code in [None, Some(exit::OK)] {
        let stopped = handle.close_and_collect(requested_code);
        assert!(stopped.tally.passed_count() > 0);
        assert_eq!(
            (stopped.exit_code(), stopped.tally.failure_rate_bound()),
            (exit::INTERRUPTED, None)
        );
    }
    drop(handle);
    let completed = sweep.run().unwrap();
    assert_eq!((completed.exit_code(), completed.tally.seed_count), (exit::OK, 100));
}

/// If the workers kept running after the panic, this test would take days.
#[test]
#[should_panic(expected = "the observer fails")]
fn observer_panic_ends_the_sweep() {
    let session = new_session();
    let sweep = Sweep::new(&session, sweep_config("panic", u64::MAX)).unwrap();
    let _ = sweep.open().unwrap().run(&|| false, |_| panic!("the observer fails"));
}

#[test]
fn invalid_settings_are_rejected() {
    let session = new_session();
    let error_for = |change: fn(&mut SweepConfig)| {
        let mut config = sweep_config("refused", 1);
        change(&mut config);
        Sweep::new(&session, config).err().expect("the configuration is rejected").message
    };
    assert!(error_for(|config| config.shard.number = 0).contains("not a shard"));
    assert!(error_for(|config| config.seeds = Some(5..5)).contains("5..5 is empty"));
    let timeout = error_for(|config| config.worker_config.seed_timeout = Some(Default::default()));
    assert!(timeout.contains("Isolation::Processes"), "{timeout}");
}

/// The `main` of this test binary does not call `serve_if_worker`.
#[test]
fn missing_worker_entry_point_is_reported() {
    let mut config = sweep_config("unserved", 1);
    config.worker_config.isolation = SeedIsolation::Processes;
    config.worker_config.jobs = 1;
    // The test harness parses the worker's arguments as filters, and rejects this option before it
    // runs any test.
    config.run_spec.track_coverage = true;
    let error = Sweep::new(&new_session(), config).unwrap().run().err().expect("no worker starts");
    assert!(error.message.contains("kernel::sweep::serve_if_worker"), "{error}");
}
