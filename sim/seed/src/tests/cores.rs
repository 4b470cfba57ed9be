//! Hosts that share CPU cores compete for them, and a paused or crashed host does not occupy any.

use std::time::Duration;

use host::unit::Ratio;
use host::{Host, Work};

use super::{run_and_collect_reports, with_world};
use crate::fault::FaultControl;
use crate::world::World;

const SHARED_CORES_PROFILE: &str = "[cores]\nvalue = \"1\"\n[processors]\nvalue = \"shared\"\nabout = \"a\"\n\
                      origin = \"o\"\nfitted_on = []\n";
const WORK_START_NS: u64 = 100_000_000;

/// Starts 20 ms of CPU work on two hosts simultaneously, and returns each host's name and
/// completion time in ms. Another thread on the first host applies `after_5` to the world after 5
/// ms and `after_50` after 50 ms.
fn cpu_work_finish_times(
    constants: &str,
    after_5: fn(&mut World),
    after_50: fn(&mut World),
) -> Vec<(String, u64)> {
    let node = move |host: Host, reports: super::NodeReports<(String, u64)>| async move {
        let clock = host.clock();
        let sleep_until = |ns: u64| {
            let remaining = ns.saturating_sub(with_world(|world| world.now()));
            clock.sleep(Duration::from_nanos(remaining))
        };
        sleep_until(WORK_START_NS).await;
        let thread = host.thread("works");
        let name = host.name().to_string();
        let worker = thread.clone();
        drop(thread.spawn("works", async move {
            worker.run_job(Work { kind: "conformance_hold", bytes: 0 }, || ()).await;
            let elapsed = with_world(|world| world.now()) - WORK_START_NS;
            reports.lock().unwrap().push((name, elapsed / 1_000_000));
        }));
        if host.name() == "n1" {
            sleep_until(WORK_START_NS + 5_000_000).await;
            with_world(after_5);
            sleep_until(WORK_START_NS + 50_000_000).await;
            with_world(after_50);
        }
        std::future::pending().await
    };
    let mut all = run_and_collect_reports(("500ms", 2, 1, constants), node);
    all.sort();
    all
}

#[test]
fn hosts_compete_for_cores_only_when_shared() {
    let dedicated = cpu_work_finish_times("", |_| (), |_| ());
    assert!(dedicated.len() == 2 && dedicated.iter().all(|(_, ms)| *ms <= 21), "{dedicated:?}");
    let shared = cpu_work_finish_times(SHARED_CORES_PROFILE, |_| (), |_| ());
    assert!(shared.len() == 2 && shared.iter().all(|(_, ms)| (35..=41).contains(ms)), "{shared:?}");
}

#[test]
fn paused_host_frees_shared_cores_and_resumes_later() {
    let both = cpu_work_finish_times(
        SHARED_CORES_PROFILE,
        |world| world.pause_process(1, 0),
        |world| world.resume_process(1),
    );
    assert!(both[0].1 <= 26 && (60..=72).contains(&both[1].1), "{both:?}");
}

#[test]
fn crashed_host_frees_shared_cores() {
    let mut one = cpu_work_finish_times(
        SHARED_CORES_PROFILE,
        |world| {
            world.crash_process(1);
        },
        |_| (),
    );
    // The heal phase restarts n2 much later.
    one.retain(|(_, ms)| *ms < 1000);
    assert!(one.len() == 1 && one[0].1 <= 26, "{one:?}");
}

#[test]
fn ending_one_hosts_steal_keeps_anothers_on_shared_cores() {
    let both = cpu_work_finish_times(
        SHARED_CORES_PROFILE,
        |world| {
            world.env.faults.set_plan_len(2);
            FaultControl::new(world, 0, 0, 0).steal_cores(0, Ratio(500_000), 1_000);
            FaultControl::new(world, 1, 1, 0).steal_cores(1, Ratio(100_000), 1_000);
            FaultControl::new(world, 1, 1, 0).return_cores(1);
        },
        |_| (),
    );
    // After 5 ms, the remaining 35 ms of work run at half speed.
    let last_ms = both.iter().map(|(_, ms)| *ms).max().unwrap();
    assert!((74..=77).contains(&last_ms), "{both:?}");
}
