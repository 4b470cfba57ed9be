//! Tests of disk events as fault triggers. A crash triggered by an fsync or a rename is saved with
//! its time, and the full trace of its replay identifies the preceding disk event. Triggering on
//! that event reproduces the run. Triggering on the next one gives a different run.

use std::sync::Arc;

use explain::shrink::strategy::last_occurrence;
use host::{Host, OpenMode};
use seed::Time;
use seed::history::Trace;
use seed::outcome::Outcome;
use seed::plan::{Plan, Timing};
use seed::registry::Registry;
use seed::run::{Hooks, Options, run_seed};
use seed::scenario::Scenario;

use crate::bench::{
    IDLE_SCENARIO, TOY_CLASS, TestScenario, ms, registry_with_node, run_expecting_pass,
};

/// The start of the load phase, in nanoseconds.
const LOAD_START_NS: Time = 1_000_000_000;

/// Repeatedly writes, fsyncs and renames a file.
async fn fsync_rename_loop(host: Host) -> std::io::Result<()> {
    let disk = host.disk();
    loop {
        let file = disk.open("new", OpenMode::CreateIfMissing).await?;
        file.append(TOY_CLASS, vec![7; 900].into()).await?;
        file.sync(TOY_CLASS).await?;
        disk.rename("new", "old").await?;
        disk.sync_dir().await?;
        host.clock().sleep(ms(3)).await;
    }
}

fn crash_on_event_scenario(registry: &Registry, event: &str) -> Arc<Scenario> {
    let durations_toml = "boot = \"1s\"\nduration = \"1s\"\nsettle = \"200ms\"";
    let crash = format!(
        "[[fault]]\nkind = \"crash\"\non = \"there\"\nlasts = \"100ms\"\n\
         when = {{ event = \"{event}\", nth = \"2..60\", after = \"0ms..1ms\" }}\n"
    );
    TestScenario { durations_toml, ..IDLE_SCENARIO }.build(registry, &crash)
}

#[test]
fn event_trigger_reproduces_a_timed_fault() {
    let registry = registry_with_node(|host, _| fsync_rename_loop(host));
    for (event, seed) in ["synced", "dir_synced", "renamed"].into_iter().zip(3..) {
        let scenario = crash_on_event_scenario(registry, event);
        let replay = |plan: Plan, trace: Trace| -> Outcome {
            let options = Options { plan: Some(plan), trace, ..Options::seed(seed) };
            run_expecting_pass(&scenario, registry, &options)
        };
        let original =
            run_seed(&scenario, registry, &Options::seed(seed), Hooks::default()).unwrap();
        assert!(original.moments.is_empty(), "only a full trace records disk events");
        let traced = replay(original.plan(), Trace::Full);
        assert_eq!(traced.digest, original.digest, "tracing must not change the run");
        let line = &traced.fired[0];
        let source = scenario.trigger_of(line).expect("the fault has a trigger");
        let when = last_occurrence(&traced, &source, line, LOAD_START_NS)
            .expect("a disk event precedes the fault");
        let with = |when: Timing| {
            let mut plan = original.plan();
            plan.exact[0].when = Some(when);
            replay(plan, Trace::Off)
        };
        let waits = with(when.clone());
        assert_eq!(waits.fired[0].at, line.at, "{event}: {when:?}");
        assert_eq!(waits.digest, original.digest, "{event}: {when:?}");
        let Timing::Triggered { source, on, nth, after } = when else {
            panic!("no event: {when:?}")
        };
        assert_eq!((source.to_string().as_str(), on.as_ref()), (event, line.hosts.first()));
        let next = with(Timing::Triggered { source, on, nth: nth + 1, after });
        assert!(next.fired[0].at > line.at, "{event}");
    }
}
