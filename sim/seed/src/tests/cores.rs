//! Hosts that share the cores of one machine wait for each other, and for nobody who stands still or is gone.

use std::time::Duration;

use host::{Host, Work};

use super::{act, told};
use crate::world::World;

const SHARED: &str = "[cores]\nvalue = \"1\"\n[processors]\nvalue = \"shared\"\nabout = \"a\"\n\
                      origin = \"o\"\nfitted_on = []\n";
const BEGIN_NS: u64 = 100_000_000;

/// When 20 ms of work were done on each of two hosts that begin together, in ms since then, by host. One more
/// thread of the first does something to the world 5 ms later, and something else after 50 ms.
fn done(constants: &str, after_5: fn(&mut World), after_50: fn(&mut World)) -> Vec<(String, u64)> {
    let node = move |host: Host, told: super::Told<(String, u64)>| async move {
        let clock = host.clock();
        let sleep_until = |ns: u64| {
            let left = ns.saturating_sub(act(|world| world.now()));
            clock.sleep(Duration::from_nanos(left))
        };
        sleep_until(BEGIN_NS).await;
        let thread = host.thread("works");
        let name = host.name().to_string();
        let own = thread.clone();
        drop(thread.spawn("works", async move {
            own.run(Work { kind: "conformance_hold", bytes: 0 }, || ()).await;
            let took = act(|world| world.now()) - BEGIN_NS;
            told.lock().unwrap().push((name, took / 1_000_000));
        }));
        if host.name() == "n1" {
            sleep_until(BEGIN_NS + 5_000_000).await;
            act(after_5);
            sleep_until(BEGIN_NS + 50_000_000).await;
            act(after_50);
        }
        std::future::pending().await
    };
    let mut all = told(("500ms", 2, 1, constants), node);
    all.sort();
    all
}

#[test]
fn hosts_take_turns_at_shared_cores_alone() {
    let own = done("", |_| (), |_| ());
    assert!(own.len() == 2 && own.iter().all(|(_, ms)| *ms <= 21), "{own:?}");
    let shared = done(SHARED, |_| (), |_| ());
    assert!(shared.len() == 2 && shared.iter().all(|(_, ms)| (35..=41).contains(ms)), "{shared:?}");
}

#[test]
fn who_stands_still_leaves_the_cores_to_others_and_goes_on_later() {
    let both = done(SHARED, |world| world.pause(1, 0), |world| world.resume(1));
    assert!(both[0].1 <= 26 && (60..=72).contains(&both[1].1), "{both:?}");
}

#[test]
fn who_dies_leaves_them_for_good() {
    let mut one = done(
        SHARED,
        |world| {
            world.crash(1);
        },
        |_| (),
    );
    // The heal restarts n2 much later.
    one.retain(|(_, ms)| *ms < 1000);
    assert!(one.len() == 1 && one[0].1 <= 26, "{one:?}");
}
