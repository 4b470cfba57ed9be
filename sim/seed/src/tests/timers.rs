//! Tests that timer lateness and thread wake-up latency follow the profile.

use std::time::Duration;

use host::Host;

use super::{Told, told};

/// Returns how late each of 30 sleeps of 10 ms ended, in whole milliseconds.
fn late_ms(constants: &str) -> Vec<u128> {
    let node = |host: Host, told: Told<u128>| async move {
        let clock = host.clock();
        for _ in 0..30 {
            let due = clock.now() + Duration::from_millis(10);
            clock.sleep_until(due).await;
            told.lock().unwrap().push(clock.now().since(due).as_millis());
        }
        std::future::pending().await
    };
    told(("1s", 1, 1, constants), node)
}

#[test]
fn timer_lateness_is_sampled_from_the_profile() {
    assert_eq!(late_ms(""), [0; 30]);
    let late = "[timer_lateness]\nvalue = \"2100us..4900us\"\nabout = \"a\"\norigin = \
                \"o\"\nfitted_on = []\n";
    let mut seen = late_ms(late);
    assert_eq!(seen, late_ms(late));
    seen.sort_unstable();
    seen.dedup();
    assert_eq!(seen, [2, 3, 4]);
}

#[test]
fn wake_up_latency_applies_only_to_other_threads() {
    let node = |host: Host, told: Told<u128>| async move {
        for thread in ["main", "other"] {
            let due = host.clock().now() + Duration::from_millis(10);
            host.clock().sleep_until(due).await;
            let clock = host.clock();
            let told = told.clone();
            let begins =
                async move { told.lock().unwrap().push(clock.now().since(due).as_millis()) };
            host.thread(thread).spawn("begins", begins).join().await;
        }
        std::future::pending().await
    };
    let slow = "[thread_wake]\nvalue = \"2100us..2900us\"\nabout = \"a\"\norigin = \"o\"\nfitted_on = []\n";
    assert_eq!(told(("1s", 1, 1, slow), node), [0, 2]);
    assert_eq!(told(("1s", 1, 1, ""), node), [0, 0]);
}
