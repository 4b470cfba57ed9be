//! Follows the causes of the violating event backwards: the message that woke its task, what the
//! sender did before it sent that message, and so on.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use seed::Time;
use seed::observe::{Actor, DeliveryStep, ObservedActivity, Observer, TaskCause};

/// Beyond a request, its replication and the response, a chain says little about the violation.
const HOPS_MAX: usize = 3;
/// A message that is read later than this after it was sent may be stale.
const DELAY_MIN_NS: Time = 50_000_000;
const LOST_MESSAGES_MAX: usize = 2_000;

/// What directly led to a violation.
#[derive(Clone, Debug, Default)]
pub struct CausalChain {
    /// The time, host and name of the violating event, if a check has blamed one.
    pub violating_event: Option<(Time, String, &'static str)>,
    /// The time, host and name of each event on the chain.
    pub events: BTreeSet<(Time, String, &'static str)>,
    /// The messages on the chain that were late or corrupted, and the latest that were lost.
    pub messages: Vec<DisturbedMessage>,
}

/// What went wrong with a message.
#[derive(Clone, Copy, Debug)]
pub enum MessageFate {
    /// It was read this long after it was sent.
    Late(Time),
    /// A byte of it was changed.
    Corrupted,
    /// It was never read, for this reason.
    Lost(&'static str),
}

/// A message that was late, corrupted or lost.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub struct DisturbedMessage {
    pub from: String,
    pub to: String,
    pub class: &'static str,
    /// When it was read or lost.
    pub at_ns: Time,
    pub fate: MessageFate,
}

struct Message {
    sender: Actor,
    receiver: usize,
    class: &'static str,
    sent_ns: Time,
    read_ns: Time,
    is_corrupted: bool,
    /// The number of events before it was sent.
    event_count: usize,
}

#[derive(Default)]
pub(super) struct CauseRecorder {
    until_ns: Time,
    hosts: Vec<String>,
    events: Vec<(Time, Actor, &'static str)>,
    messages: BTreeMap<u64, Message>,
    violating_event: Option<usize>,
    lost: VecDeque<DisturbedMessage>,
}

impl CauseRecorder {
    pub fn until(until_ns: Time) -> CauseRecorder {
        CauseRecorder { until_ns, ..CauseRecorder::default() }
    }

    pub fn chain(&self) -> CausalChain {
        let mut chain =
            CausalChain { messages: self.lost.clone().into(), ..CausalChain::default() };
        let Some(violating) = self.violating_event else { return chain };
        let key = |(at, by, name): &(Time, Actor, &'static str)| {
            (*at, self.hosts[by.host].clone(), *name)
        };
        chain.violating_event = Some(key(&self.events[violating]));
        let mut actor = self.events[violating].1;
        let mut end = violating;
        for _ in 0..HOPS_MAX {
            let TaskCause::Frame(id) = actor.cause else { break };
            let Some(message) = self.messages.get(&id) else { break };
            let since_send = self.events[..end].iter().skip(message.event_count);
            chain.events.extend(since_send.filter(|(_, by, _)| by.cause == actor.cause).map(key));
            let age_ns = message.read_ns - message.sent_ns;
            if message.is_corrupted || age_ns >= DELAY_MIN_NS {
                let fate = if message.is_corrupted {
                    MessageFate::Corrupted
                } else {
                    MessageFate::Late(age_ns)
                };
                chain.messages.push(self.disturbed(message, message.read_ns, fate));
            }
            actor = message.sender;
            end = message.event_count;
        }
        chain
    }

    fn disturbed(&self, message: &Message, at_ns: Time, fate: MessageFate) -> DisturbedMessage {
        let from = self.hosts[message.sender.host].clone();
        let to = self.hosts[message.receiver].clone();
        DisturbedMessage { from, to, class: message.class, at_ns, fate }
    }
}

impl Observer for CauseRecorder {
    fn begin(&mut self, hosts: &[&str], _: usize) {
        let hosts = hosts.iter().map(|name| name.to_string()).collect();
        *self = CauseRecorder { hosts, ..CauseRecorder::until(self.until_ns) };
    }

    fn see(&mut self, at_ns: Time, activity: &ObservedActivity<'_>) {
        if at_ns > self.until_ns || self.violating_event.is_some() {
            return;
        }
        match *activity {
            ObservedActivity::Event { by, event } => self.events.push((at_ns, by, event.word())),
            // An earlier violation is a symptom that the scenario expects.
            ObservedActivity::Violated if at_ns == self.until_ns => {
                self.violating_event = self.events.len().checked_sub(1);
            }
            ObservedActivity::Sent { by, frame, to, class, .. } => {
                let message = Message {
                    sender: by,
                    receiver: to,
                    class,
                    sent_ns: at_ns,
                    read_ns: at_ns,
                    is_corrupted: false,
                    event_count: self.events.len(),
                };
                self.messages.insert(frame, message);
            }
            ObservedActivity::Frame { frame, step: DeliveryStep::Lost(why) } => {
                let Some(message) = self.messages.remove(&frame) else { return };
                self.lost.push_back(self.disturbed(&message, at_ns, MessageFate::Lost(why)));
                if self.lost.len() > LOST_MESSAGES_MAX {
                    self.lost.pop_front();
                }
            }
            ObservedActivity::Frame { frame, step } => {
                match (self.messages.get_mut(&frame), step) {
                    (Some(message), DeliveryStep::Read(_)) => message.read_ns = at_ns,
                    (Some(message), DeliveryStep::Damaged) => message.is_corrupted = true,
                    _ => {}
                }
            }
            _ => {}
        }
    }
}
