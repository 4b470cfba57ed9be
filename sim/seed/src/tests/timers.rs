//! Timers, and threads that are woken, are as late as their profile says.

use std::time::Duration;

use host::Host;

use super::{Told, told};

/// By how many whole milliseconds each of 30 sleeps of 10 ms was too long.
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
fn each_timer_draws_its_lateness_from_the_profile() {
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
fn only_another_thread_has_to_wake() {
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
