//! History as a stream: every fact is seen once by every check, by the triggers of the plan, and by the
//! trace if there is one, and then it is gone. Nothing is stored but what a check chooses to keep, so a run
//! of a million events needs the memory of a run of ten.

use std::any::{Any, TypeId};
use std::collections::BTreeSet;
use std::task::{Context, Poll, Waker};

use host::{Event, Facts, Role, Weight};

use crate::Time;
use crate::check::{Check, Conclusion, Excused, Fact, Finding, Hears, Measure, Property, View};
use crate::condition::Condition;
use crate::event::{ClientEvent, KernelEvent, OpEnd};
use crate::evidence::Evidence;
use crate::mask::Op;
use crate::observe::Seen;
use crate::verdict::{Excuse, Line, Violation};
pub use crate::world::Trigger;
use crate::world::{EngineEvent, LastEvents, World};

/// Trace lines kept at most: the last ones, and those before them that belong to a story.
const LINES_MAX: usize = 200_000;
/// A word that is found behind so many others, in the search for who hears of it, moves halfway up.
const FREQUENT: usize = 4;
/// Bytes of a trace line besides its text.
const LINE_BYTES: u64 = 128;

/// How much of a run is written down.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Trace {
    /// Nothing: sweeps.
    #[default]
    Off,
    /// Which operations were asked for, and nothing else: shrinking.
    Ops,
    /// What a story is made of.
    Short,
    /// Everything.
    Full,
}

/// A check at work.
pub struct Watch {
    /// As the scenario writes it.
    pub text: String,
    /// Its word.
    pub word: String,
    /// Its kind.
    pub claim: Property,
    /// A symptom expects it to fail.
    pub expected: bool,
    pub(crate) check: Box<dyn Check>,
    pub(crate) failed: bool,
    /// It was said that what it awaits has not come about.
    pub(crate) overdue: bool,
    /// It measures, and so hears nothing while the metrics are closed.
    measures_only: bool,
}

impl Watch {
    /// A check that has seen nothing yet, as it is written and by its word.
    pub(crate) fn new(
        (text, word): (String, String),
        claim: Property,
        expected: bool,
        check: Box<dyn Check>,
    ) -> Watch {
        let measures_only = claim == Property::Measures && !check.hears_whole_run();
        Watch { text, word, claim, expected, check, failed: false, overdue: false, measures_only }
    }
}

/// Clients that wait for events.
#[derive(Default)]
pub(crate) struct Awaited(Vec<Wait>);

/// One of them: for which words, whether one has come, and whom to wake.
struct Wait {
    words: &'static [&'static str],
    came: bool,
    waker: Option<Waker>,
}

impl Awaited {
    /// Begins to wait, at the place that is returned.
    pub(crate) fn begin(&mut self, words: &'static [&'static str]) -> usize {
        self.0.push(Wait { words, came: false, waker: None });
        self.0.len() - 1
    }

    /// Whether an event has come since.
    pub(crate) fn poll(&mut self, place: usize, cx: &Context<'_>) -> Poll<()> {
        let wait = &mut self.0[place];
        if wait.came {
            return Poll::Ready(());
        }
        wait.waker = Some(cx.waker().clone());
        Poll::Pending
    }

    fn note(&mut self, word: &str) {
        for wait in self.0.iter_mut().filter(|w| !w.came && w.words.contains(&word)) {
            wait.came = true;
            if let Some(waker) = wait.waker.take() {
                waker.wake();
            }
        }
    }
}

/// The watches that hear of the events of one type and word, in their order.
struct Hearers {
    word: &'static str,
    of: TypeId,
    watches: Vec<usize>,
}

/// The stream's consumers.
#[derive(Default)]
pub struct History {
    pub(crate) watches: Vec<Watch>,
    /// The most frequent ones first.
    hearers: Vec<Hearers>,
    pub(crate) triggers: Vec<Trigger>,
    pub(crate) awaited: Awaited,
    /// Triggers whose event happened: (line, host, delay).
    pub(crate) due: Vec<(usize, usize, Time)>,
    pub(crate) roles: Vec<Option<Role>>,
    /// Moment at which each host took its present role; the latest leader is the leader.
    pub(crate) role_since: Vec<Time>,
    /// Whether any node has reported the role `leader`.
    pub(crate) had_leader: bool,
    pub(crate) violations: Vec<Violation>,
    /// The first violation of a check that nobody expected, by its place in `violations`.
    pub(crate) unsafe_at: Option<usize>,
    /// Operations that were asked for, where they are written down.
    pub(crate) asked: Vec<Op>,
    pub(crate) trace: Vec<Line>,
    level: Trace,
    /// Whether the plan's triggers listen: during the load.
    pub(crate) armed: bool,
    /// Whether the measures still take notice: until the settling is over.
    pub(crate) measuring: bool,
    /// Whether clients prepare for the load; what they do then is checked, and not measured.
    pub(crate) preparing: bool,
    pub(crate) acks: u64,
    pub(crate) measures: Vec<Measure>,
    overlay: BTreeSet<usize>,
    /// The `sometimes` whose first time is wanted, and when that was.
    pub(crate) reach: Option<String>,
    pub(crate) reached_at: Option<Time>,
    /// The last event of each word that each host recorded, if somebody wants to know.
    pub(crate) said: Option<LastEvents>,
}

impl History {
    /// Nothing has happened yet.
    pub fn new(watches: Vec<Watch>, hosts: usize, level: Trace) -> History {
        History {
            watches,
            level,
            roles: vec![None; hosts],
            role_since: vec![0; hosts],
            measuring: true,
            ..History::default()
        }
    }

    /// Takes in one fact.
    pub fn record(&mut self, world: &mut World, host: usize, event: &dyn Event) {
        let now = world.now();
        let boot = world.env.hosts[host].boot();
        let word = event.word();
        let kept = world.env.digest.add(|buffer| {
            let mut facts = Facts::new(buffer);
            facts.num(now).num(host as u64).num(u64::from(boot)).word(word);
            event.facts(&mut facts);
        });
        if kept {
            let text = format!("{}  {}", event.source(), event.text());
            world.env.digest.tell(now, world.env.hosts[host].name(), text);
        }
        if let Some(said) = &mut self.said {
            let what = (host, event.source(), word);
            said.insert(what, (now, format!("{event:?}")));
        }
        if let Some(role) = event.role() {
            self.roles[host] = Some(role);
            self.role_since[host] = now;
            self.had_leader |= role.word == "leader";
        }
        self.note_kernel(host, event);
        self.trigger(host, word);
        self.awaited.note(word);
        self.write_line(world, host, now, event);
        world.env.show(|| Seen::Event { by: world.env.actor(host), event });
        let fact = Fact { at: now, host, boot, event };
        let view = View { world, roles: &self.roles };
        let mut found: Vec<(String, Finding, bool)> = Vec::new();
        let seeks = self.reach.is_some() && self.reached_at.is_none();
        let hearers = hearers(&mut self.hearers, &self.watches, (event, word));
        let measured = self.measuring && (!self.preparing || world.env.hosts.is_node(host));
        for watch in hearers {
            let watch = &mut self.watches[*watch];
            if watch.failed || (watch.measures_only && !measured) {
                continue;
            }
            let observed = watch.check.observe(&fact, &view);
            if seeks
                && self.reached_at.is_none()
                && self.reach.as_ref().is_some_and(|word| *word == watch.word)
                && watch.check.count() > 0
            {
                self.reached_at = Some(now);
            }
            if let Err(finding) = observed {
                watch.failed = true;
                found.push((watch.word.clone(), finding, watch.expected));
            }
        }
        if found.is_empty() {
            return;
        }
        for (check, finding, expected) in found {
            world.env.show(|| Seen::Violated);
            if !expected {
                world.env.status.stop();
            }
            self.violated(violation(world, check, now, finding), expected);
        }
    }

    fn note_kernel(&mut self, host: usize, event: &dyn Event) {
        let any: &dyn std::any::Any = event;
        match any.downcast_ref() {
            Some(ClientEvent::Returned { end: OpEnd::Ok, .. }) if !self.preparing => self.acks += 1,
            Some(ClientEvent::Invoked { client, op, .. }) if self.level == Trace::Ops => {
                self.asked.push((*client, *op));
            }
            _ => {}
        }
        match any.downcast_ref() {
            Some(KernelEvent::Paused | KernelEvent::DiskStalled) => {
                self.overlay.insert(host);
            }
            Some(KernelEvent::Resumed { .. } | KernelEvent::DiskGoesOn { .. }) => {
                self.overlay.remove(&host);
            }
            Some(
                KernelEvent::Crashed { .. }
                | KernelEvent::OutOfMemory { .. }
                | KernelEvent::PowerLost { .. },
            ) => {
                self.overlay.remove(&host);
            }
            _ => {}
        }
    }

    fn trigger(&mut self, host: usize, word: &str) {
        if !self.armed {
            return;
        }
        for trigger in &mut self.triggers {
            if trigger.hears(host, word) {
                self.due.push((trigger.line, host, trigger.after));
            }
        }
    }

    fn write_line(&mut self, world: &mut World, host: usize, at: Time, event: &dyn Event) {
        tracing::debug!(
            target: "wavetank",
            host = world.env.hosts[host].name(),
            source = event.source(),
            at_ns = at,
            "{}",
            event.text()
        );
        let asked = matches!(self.level, Trace::Short | Trace::Full);
        let wanted = match self.level {
            Trace::Full => true,
            _ => (asked || world.env.observation.is_on()) && event.weight() >= Weight::Detail,
        };
        if !wanted {
            return;
        }
        if self.trace.len() >= LINES_MAX {
            thin(&mut self.trace);
        }
        let still = |h: usize| self.overlay.contains(&h) || world.env.hosts[h].is_collecting();
        let mark = |h: usize| match self.roles[h] {
            Some(role) if role.mark != '#' && still(h) => '~',
            Some(role) => role.mark,
            None => ' ',
        };
        if asked {
            world.env.stats.count_trace_bytes(event.text().len() as u64 + LINE_BYTES);
        }
        self.trace.push(Line {
            at,
            host: world.env.hosts[host].name().to_string(),
            source: event.source(),
            word: event.word(),
            text: event.text(),
            weight: event.weight(),
            marks: world.env.hosts.nodes().map(mark).collect(),
        });
    }

    /// Asks the checks that judge whole histories. Why some of them cannot decide.
    pub fn conclude(&mut self, world: &World) -> Vec<String> {
        let mut undecided = Vec::new();
        if self.unsafe_at.is_some() {
            return undecided;
        }
        let view = View { world, roles: &self.roles };
        let mut found = Vec::new();
        for watch in self.watches.iter_mut().filter(|w| !w.failed) {
            match watch.check.conclude(&view) {
                Conclusion::Holds => {}
                Conclusion::Undecided(why) => undecided.push(format!("{}: {why}", watch.word)),
                Conclusion::Violated(finding) => {
                    watch.failed = true;
                    let word = watch.word.clone();
                    found.push((violation(world, word, world.now(), finding), watch.expected));
                }
            }
        }
        for (violation, expected) in found {
            self.violated(violation, expected);
        }
        undecided
    }

    /// Merges the evidence of all checks. A violation that a check found at the end of the run is dated by
    /// the operation that it blames.
    pub(crate) fn evidence(&mut self, world: &World) -> Evidence {
        let view = View { world, roles: &self.roles };
        let mut all = Evidence::default();
        for (index, watch) in self.watches.iter().enumerate() {
            let mut evidence = watch.check.evidence(&view);
            if watch.failed || watch.overdue {
                // It has stopped observing, so what it has not seen means nothing.
                evidence.gaps.clear();
                evidence.mistake = None;
            }
            let blamed = evidence.operations.iter().find(|operation| operation.blamed);
            let violation = self.violations.iter_mut().find(|v| v.check == watch.word);
            if let Some((operation, violation)) = blamed.zip(violation) {
                violation.at_ns = operation.completed_ns.unwrap_or(violation.at_ns);
            }
            all.merge(evidence);
            let can_fail = matches!(watch.claim, Property::Always | Property::Eventually);
            if can_fail && !self.heard_its_subject(index) {
                all.not_exercised.push(watch.word.clone());
            }
        }
        all
    }

    /// Whether a watch heard any event beyond the kernel's own, unless those are all that it listens to.
    fn heard_its_subject(&self, watch: usize) -> bool {
        let kernel = TypeId::of::<KernelEvent>();
        let Hears::Only(types) = self.watches[watch].check.hears() else { return true };
        let mut subjects = types.iter().filter(|of| **of != kernel).peekable();
        subjects.peek().is_none() || subjects.any(|of| self.hearers.iter().any(|h| h.of == *of))
    }

    fn violated(&mut self, violation: Violation, expected: bool) {
        if !expected {
            self.unsafe_at.get_or_insert(self.violations.len());
        }
        self.violations.push(violation);
    }

    /// All violations, that first which makes the run unsafe, whenever it was.
    pub fn violations(&mut self) -> Vec<Violation> {
        let mut all = std::mem::take(&mut self.violations);
        if let Some(at) = self.unsafe_at {
            all[..=at].rotate_right(1);
        }
        all
    }

    /// What checks let pass because of faults.
    pub fn excused(&self) -> Vec<Excuse> {
        let one = |watch: &Watch| {
            let Excused { count, text, .. } = watch.check.excused().filter(|e| e.count > 0)?;
            Some(Excuse { check: watch.word.clone(), count, text })
        };
        self.watches.iter().filter_map(one).collect()
    }

    /// How many claims the run could have failed over.
    pub fn claims(&self) -> u64 {
        let claims = [Property::Always, Property::Eventually];
        self.watches.iter().filter(|w| claims.contains(&w.claim)).count() as u64
    }

    /// Lets the lines act whose condition holds now. Whether others still wait for theirs.
    pub(crate) fn look_at_measures(&mut self, world: &mut World) -> Result<bool, String> {
        let waits = |t: &Trigger| t.left > 0 && Condition::of(&t.word).is_some();
        if !self.armed || !self.triggers.iter().any(waits) {
            return Ok(false);
        }
        let view = View { world, roles: &self.roles };
        let measures: Vec<_> = self.watches.iter().flat_map(|w| w.check.measures(&view)).collect();
        for trigger in self.triggers.iter_mut().filter(|t| waits(t)) {
            let holds = Condition::of(&trigger.word).map_or(Ok(false), |c| c.holds(&measures));
            if holds.map_err(|why| format!("when = \"{}\": {why}", trigger.word))? {
                trigger.left = 0;
                let at = world.now() + trigger.after;
                world
                    .env
                    .scheduler
                    .schedule(at, EngineEvent::Fire { line: trigger.line, there: None });
            }
        }
        Ok(self.triggers.iter().any(waits))
    }

    /// Closes the measures: what happens later, in the blackout, is not part of them.
    pub fn close_measures(&mut self, world: &World) {
        self.measuring = false;
        let view = View { world, roles: &self.roles };
        self.measures = self.watches.iter().flat_map(|w| w.check.measures(&view)).collect();
    }
}

/// The watches that hear of such an event, found once for each word.
fn hearers<'a>(
    known: &'a mut Vec<Hearers>,
    watches: &[Watch],
    (event, word): (&dyn Event, &'static str),
) -> &'a [usize] {
    let of = (event as &dyn Any).type_id();
    // A word that lies in two places is only found out about twice.
    let found = known.iter().position(|known| std::ptr::eq(known.word, word) && known.of == of);
    let at = found.unwrap_or_else(|| {
        let hears = |check: &dyn Check| check.hears().covers(of) && !check.ignores(event);
        let watches = (0..watches.len()).filter(|at| hears(&*watches[*at].check)).collect();
        known.push(Hearers { word, of, watches });
        known.len() - 1
    });
    if at < FREQUENT {
        return &known[at].watches;
    }
    known.swap(at / 2, at);
    &known[at / 2].watches
}

fn violation(world: &World, check: String, at_ns: Time, finding: Finding) -> Violation {
    let hosts = finding.hosts.iter().map(|h| world.env.hosts[*h].name().to_string()).collect();
    Violation { check, at_ns, hosts, text: finding.text }
}

/// Makes room. The end of a run is worth more than its beginning, of which what a story tells stays.
fn thin(trace: &mut Vec<Line>) {
    let half = trace.len() / 2;
    let mut at = 0;
    trace.retain(|line| {
        at += 1;
        at > half || line.weight >= Weight::Story
    });
    if trace.len() > half / 2 * 3 {
        trace.drain(..half);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_trace_keeps_its_end_and_what_a_story_tells() {
        let line = |at: u64, weight| Line {
            at,
            host: String::new(),
            source: "raft",
            word: "leader",
            text: String::new(),
            weight,
            marks: Vec::new(),
        };
        let every = |story: u64| -> Vec<Line> {
            let weight = |at| if at % story == 0 { Weight::Story } else { Weight::Fine };
            (0..100).map(|at| line(at, weight(at))).collect()
        };
        let thinned = |mut trace: Vec<Line>| -> Vec<u64> {
            thin(&mut trace);
            trace.iter().map(|line| line.at).collect()
        };
        assert_eq!(thinned(every(20)), [vec![0, 20, 40], (50..100).collect()].concat());
        // Where all of it is a story there is no room for all of it.
        assert_eq!(thinned(every(1)), (50..100).collect::<Vec<_>>());
    }
}
