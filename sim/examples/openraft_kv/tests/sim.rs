mod cluster;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use cluster::sim;
use openraft_kv::InjectedBug;
use tokio::sim::{Fault, Sim};

#[track_caller]
fn assert_fails(sim: Sim, expected: &[&str]) {
    let panic = catch_unwind(AssertUnwindSafe(|| sim.run())).expect_err("the test must fail");
    let message = panic.downcast::<String>().unwrap();
    let unwrapped = message.split_whitespace().collect::<Vec<_>>().join(" ");
    for text in expected {
        assert!(unwrapped.contains(text), "`{text}` is missing from: {message}");
    }
}

#[test]
fn survives_the_default_faults() {
    sim(None).seeds(0..30).run();
}

#[test]
fn missing_fsync_is_found() {
    assert_fails(
        sim(Some(InjectedBug::LogNotSynced)),
        &["acknowledged writes lost", "unsynced bytes"],
    );
}

#[test]
fn vote_that_is_not_persisted_is_found() {
    // The default faults find it too, but with a symptom that depends on the seed. Here the crash
    // leads to a second term, which all nodes forget in the final power loss.
    let crash = Fault::crash().on("leader").at(Duration::from_secs(1)).lasts(Duration::ZERO);
    let sim = sim(Some(InjectedBug::VoteNotPersisted)).without_default_faults().fault(crash);
    assert_fails(
        sim.duration(Duration::from_secs(2)),
        &["must be greater than the leader id of last_log_id"],
    );
}

#[test]
fn read_that_is_not_confirmed_is_found() {
    assert_fails(
        sim(Some(InjectedBug::ReadNotConfirmed)),
        &["linearizable", "was acknowledged before"],
    );
}
