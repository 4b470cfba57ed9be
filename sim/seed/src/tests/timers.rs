//! Tests that timer lateness and thread wake-up latency follow the profile.

use std::time::Duration;

use host::Host;

use super::{NodeReports, run_and_collect_reports};

/// Returns how late each of 30 sleeps of 10 ms ended, in whole milliseconds.
fn sleep_lateness_ms(constants: &str) -> Vec<u128> {
    let node = |host: Host, results: NodeReports<u128>| async move {
        let clock = host.clock();
        for _ in 0..30 {
            let deadline = clock.now() + Duration::from_millis(10);
            clock.sleep_until(deadline).await;
            results.lock().unwrap().push(clock.now().since(deadline).as_millis());
        }
        std::future::pending().await
    };
    run_and_collect_reports(("1s", 1, 1, constants), node)
}

#[test]
fn timer_lateness_is_sampled_from_the_profile() {
    assert_eq!(sleep_lateness_ms(""), [0; 30]);
    let constants = "[timer_lateness]\nvalue = \"2100us..4900us\"\nabout = \"a\"\norigin = \
                \"o\"\nfitted_on = []\n";
    let mut lateness = sleep_lateness_ms(constants);
    assert_eq!(lateness, sleep_lateness_ms(constants));
    lateness.sort_unstable();
    lateness.dedup();
    assert_eq!(lateness, [2, 3, 4]);
}

#[test]
fn wake_up_latency_applies_only_to_other_threads() {
    let node = |host: Host, results: NodeReports<u128>| async move {
        for thread in ["main", "other"] {
            let deadline = host.clock().now() + Duration::from_millis(10);
            host.clock().sleep_until(deadline).await;
            let clock = host.clock();
            let results = results.clone();
            let record_start = async move {
                results.lock().unwrap().push(clock.now().since(deadline).as_millis())
            };
            host.thread(thread).spawn("begins", record_start).join().await;
        }
        std::future::pending().await
    };
    let slow = "[thread_wake]\nvalue = \"2100us..2900us\"\nabout = \"a\"\norigin = \"o\"\nfitted_on = []\n";
    assert_eq!(run_and_collect_reports(("1s", 1, 1, slow), node), [0, 2]);
    assert_eq!(run_and_collect_reports(("1s", 1, 1, ""), node), [0, 0]);
}
