//! Finds what went wrong before the violation that decides the verdict. Lost data outranks an outage and
//! a crash loop, but is often only their consequence, so reports begin with them.

use record::evidence::{CheckEvidence, FirstFailure};

use crate::Time;
use crate::history::History;
use crate::outcome::Violation;
use crate::world::World;

const BUILT_IN_CHECK: &str = "kernel";

/// `violations` begins with the deciding one.
pub(super) fn find(
    world: &World,
    history: &History,
    violations: &[Violation],
    evidence: &CheckEvidence,
) -> Option<FirstFailure> {
    let (deciding, others) = violations.split_first()?;
    let failed_at = evidence.failed_at(deciding.at_ns);
    let is_crash_loop =
        |it: &Violation| history.kind_of(it).is_some_and(|kind| kind.code == "crash_loop");
    // A loop that began under faults may be their excused effect, unless the run has seen it outlast them.
    let excused_from = match world.env.faults.periods.first_began_at() {
        Some(at) if !violations.iter().any(is_crash_loop) => at,
        _ => Time::MAX,
    };
    let loops = world.supervisor.crash_loops(world.now());
    let loops = loops.filter(|(_, it)| it.began_at < excused_from).map(|(host, streak)| {
        let host = world.env.hosts[host].name().to_string();
        let (count, last) = (streak.count, &streak.last_text);
        let mut text = format!("{host} is in a crash loop, with {count} failed starts; {last}");
        let without_digits = |text: &str| text.replace(|c: char| c.is_ascii_digit(), "");
        if without_digits(&streak.first_text) != without_digits(last) {
            text += &format!("; the first time, {}", streak.first_text);
        }
        FirstFailure { at_ns: streak.began_at, host: Some(host), text }
    });
    // Another safety check has mostly seen the same anomaly.
    let is_outage = |it: &&Violation| {
        let is_timeout = history.kind_of(it).is_some_and(|kind| kind.timed_out_at_ns.is_some());
        let is_expected = history.active_checks.iter().any(|c| c.expected && c.word == it.check);
        !is_expected && (is_timeout || it.check == BUILT_IN_CHECK)
    };
    let outages = others.iter().filter(is_outage).map(|it| FirstFailure {
        at_ns: it.at_ns,
        host: it
            .blamed_hosts()
            .first()
            .filter(|_| it.check == BUILT_IN_CHECK)
            .map(|it| it.to_string()),
        text: it.text.clone(),
    });
    let first = loops.chain(outages).filter(|it| it.at_ns < failed_at).min_by_key(|it| it.at_ns)?;
    let is_deciding = is_crash_loop(deciding) && deciding.hosts.first() == first.host.as_ref();
    (!is_deciding).then_some(first)
}
