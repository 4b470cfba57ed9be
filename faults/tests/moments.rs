//! Moments on disks as descriptions of when a fault acts: a crash that waited for a sync or a rename is
//! written down with its time, and the whole trace of its replay tells after which moment that was. Waiting
//! for that moment is the same run; waiting for the next one is another.

use std::sync::Arc;

use host::{Host, OpenMode};
use kernel::shrink::waited;
use seed::Time;
use seed::history::Trace;
use seed::outcome::Outcome;
use seed::plan::{Plan, When};
use seed::registry::Registry;
use seed::run::{Options, run};
use seed::scenario::Scenario;

use crate::bench::{CLASS, Toy, WAITED, ms, passes, registry};

/// When the load begins, in nanoseconds.
const BOOT: Time = 1_000_000_000;

/// Writes, syncs and renames a file again and again.
async fn saves(host: Host) -> std::io::Result<()> {
    let disk = host.disk();
    loop {
        let file = disk.open("new", OpenMode::CreateIfMissing).await?;
        file.append(CLASS, vec![7; 900].into()).await?;
        file.sync(CLASS).await?;
        disk.rename("new", "old").await?;
        disk.sync_dir().await?;
        host.clock().sleep(ms(3)).await;
    }
}

fn scenario(registry: &Registry, event: &str) -> Arc<Scenario> {
    let times = "boot = \"1s\"\nduration = \"1s\"\nsettle = \"200ms\"";
    let crash = format!(
        "[[fault]]\nkind = \"crash\"\non = \"there\"\nlasts = \"100ms\"\n\
         when = {{ event = \"{event}\", nth = \"2..60\", after = \"0ms..1ms\" }}\n"
    );
    Toy { times, ..WAITED }.scenario(registry, &crash)
}

#[test]
fn a_moment_says_as_well_as_a_time_when_a_fault_acts() {
    let registry = registry(|host, _| saves(host));
    for (event, seed) in ["synced", "dir_synced", "renamed"].into_iter().zip(3..) {
        let scenario = scenario(registry, event);
        let replay = |plan: Plan, trace: Trace| -> Outcome {
            let options = Options { plan: Some(plan), trace, ..Options::seed(seed) };
            passes(&scenario, registry, &options)
        };
        let drawn = run(&scenario, registry, &Options::seed(seed)).unwrap();
        assert!(drawn.moments.is_empty(), "only a whole trace has them");
        let seen = replay(drawn.plan(), Trace::Full);
        assert_eq!(seen.digest, drawn.digest, "writing down changes nothing");
        let line = &seen.fired[0];
        let when = waited(&seen, line, BOOT).expect("a moment before it");
        let with = |when: When| {
            let mut plan = drawn.plan();
            plan.exact[0].when = Some(when);
            replay(plan, Trace::Off)
        };
        let waits = with(when.clone());
        assert_eq!(waits.fired[0].at, line.at, "{event}: {when:?}");
        assert_eq!(waits.digest, drawn.digest, "{event}: {when:?}");
        let When::Event { word, on, nth, after } = when else { panic!("no event: {when:?}") };
        assert_eq!((word.as_str(), on.as_ref()), (event, line.hosts.first()));
        let next = with(When::Event { word, on, nth: nth + 1, after });
        assert!(next.fired[0].at > line.at, "{event}");
    }
}
