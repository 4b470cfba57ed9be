//! Counts the visits of [sites](record::site) in the load phase, and the visits that aimed faults wait
//! for. It affects a run only by firing those faults, so it is not part of the digest.

use std::collections::BTreeMap;

use host::Chunks;
use record::site::{BootStage, ReachedSite, SiteId, SiteKind};
use util::invariant;

use super::World;
use super::faults::{Countdown, NodeSet};
use crate::Time;

/// The most sites of one kind in a run. Names with random words would otherwise have no bound.
const SITES_PER_KIND_MAX: usize = 128;

/// A node is silent towards another after this long without a message.
const SILENCE_NS: Time = 300_000_000;
/// The number of messages after a silence that have their own site.
const RESUMING_MESSAGES: u32 = 16;

/// An aimed fault that waits for a visit.
struct SiteTrigger {
    site: SiteId,
    /// The plan entry that has to be triggered first.
    follows: Option<usize>,
    /// The fault's hosts, if it names them. The last visit must be by one of them.
    targets: Option<Vec<usize>>,
    countdown: Countdown,
}

/// Whose visits count.
#[derive(Clone, Copy)]
pub(crate) enum Visitor {
    Node(usize),
    Leader,
    NotLeader,
    Any,
}

/// The visit that the next fault of an anchored plan waits for.
pub(crate) struct AwaitedVisit {
    pub plan_entry: usize,
    pub site: SiteId,
    pub visitor: Visitor,
    pub not_before: Time,
    /// The number of visits until the fault fires.
    pub left: u64,
    pub after_ns: Time,
}

impl AwaitedVisit {
    /// Counts a visit, and returns whether it fires the fault.
    fn count(&mut self, now: Time, site: SiteId, host: usize, leader: Option<usize>) -> bool {
        let is_visitor = match self.visitor {
            Visitor::Node(node) => node == host,
            Visitor::Leader => leader == Some(host),
            Visitor::NotLeader => leader != Some(host),
            Visitor::Any => true,
        };
        if is_visitor && site == self.site && now >= self.not_before {
            self.left = self.left.saturating_sub(1);
            return self.left == 0;
        }
        false
    }
}

/// What a node is doing, apart from the name of the site.
#[derive(Clone, Copy)]
pub(crate) struct Visit {
    pub host: usize,
    pub kind: SiteKind,
    pub has_unsynced: bool,
    pub can_tear: bool,
}

impl Visit {
    /// A visit at which nothing can be lost.
    pub fn new(host: usize, kind: SiteKind) -> Visit {
        Visit { host, kind, has_unsynced: false, can_tear: false }
    }
}

impl World {
    /// Reports that `host` sends `body` from the endpoint `end`.
    #[inline]
    pub(crate) fn visit_send_site(&mut self, host: usize, end: usize, body: &Chunks) {
        if self.env.sites.watches(host) {
            let peer = self.network.peer_host(end);
            self.storage.disk(host).visit_send_site(&mut self.env, host, peer);
            if self.env.faults.request_triggers.are_in_scenario {
                self.network.visit_call_site(&mut self.env, end, body);
            }
        }
    }
}

/// The sites of a run.
#[derive(Default)]
pub(crate) struct SiteLog {
    /// By node. Empty if the run does not record sites.
    stages: Vec<BootStage>,
    /// The nodes whose sites would take tries from the code under test.
    ignored: NodeSet,
    is_in_load: bool,
    keeps_timelines: bool,
    reached: BTreeMap<SiteId, ReachedSite>,
    count_by_kind: BTreeMap<SiteKind, usize>,
    triggers: Vec<SiteTrigger>,
    awaited: Option<AwaitedVisit>,
    /// The node that last reported the role `leader`, until it reports another.
    leader: Option<usize>,
    /// By sender and receiver: the time of the last message, and the number since the last silence.
    links: BTreeMap<(usize, usize), (Time, u32)>,
    /// A buffer for the name of the current site.
    name: String,
}

impl SiteLog {
    pub fn recording(nodes: usize, ignored: NodeSet, keeps_timelines: bool) -> SiteLog {
        let stages = vec![BootStage::FirstBoot; nodes];
        SiteLog { stages, ignored, keeps_timelines, ..SiteLog::default() }
    }

    pub(crate) fn set_in_load(&mut self, is_in_load: bool) {
        self.is_in_load = is_in_load;
    }

    /// Whether visits of this host count now.
    #[inline]
    pub fn watches(&self, host: usize) -> bool {
        host < self.stages.len() && self.is_in_load && !self.ignored.contains(host)
    }

    pub(crate) fn on_process_start(&mut self, host: usize, boot: u32) {
        if let Some(stage) = self.stages.get_mut(host) {
            *stage = if boot > 1 { BootStage::Recovery } else { BootStage::FirstBoot };
        }
    }

    #[inline]
    pub fn on_send(&mut self, host: usize) {
        if let Some(stage) = self.stages.get_mut(host) {
            *stage = BootStage::Serving;
        }
    }

    /// Counts a message between two nodes, and returns the kind of its site.
    pub(crate) fn on_peer_message(&mut self, now: Time, from: usize, to: usize) -> SiteKind {
        let (last_at, count) = self.links.entry((from, to)).or_insert((now, RESUMING_MESSAGES));
        *count = if now - *last_at >= SILENCE_NS { 0 } else { count.saturating_add(1) };
        *last_at = now;
        if *count < RESUMING_MESSAGES { SiteKind::Resume } else { SiteKind::Receive }
    }

    pub(crate) fn add_trigger(
        &mut self,
        site: SiteId,
        follows: Option<usize>,
        targets: Option<Vec<usize>>,
        countdown: Countdown,
    ) {
        self.triggers.push(SiteTrigger { site, follows, targets, countdown });
    }

    pub(crate) fn await_visit(&mut self, visit: AwaitedVisit) {
        invariant!(self.awaited.is_none(), "two anchored faults wait at the same time");
        self.awaited = Some(visit);
    }

    pub fn on_role(&mut self, host: usize, is_leader: bool) {
        self.leader = if is_leader { Some(host) } else { self.leader.filter(|it| *it != host) };
    }

    /// Prevents all waiting faults from firing.
    pub(crate) fn drop_triggers(&mut self) {
        self.triggers.clear();
    }

    /// The triggers whose visit has not occurred.
    pub(crate) fn unfired_triggers(&self) -> impl Iterator<Item = &Countdown> {
        self.triggers.iter().map(|trigger| &trigger.countdown)
    }

    /// Counts a visit of a watched host, and returns the plan entries that it triggers, with their
    /// delays.
    pub(super) fn visit(
        &mut self,
        now: Time,
        Visit { host, kind, has_unsynced, can_tear }: Visit,
        guessed_leader: Option<usize>,
        write_name: impl FnOnce(&mut String),
    ) -> Vec<(usize, Time)> {
        let stage = self.stages[host];
        self.name.clear();
        write_name(&mut self.name);
        self.name.push_str(match stage {
            BootStage::Serving => "",
            // A server prints most of its distinct lines at startup, where its files give enough sites,
            // and it does not exchange messages yet.
            _ if matches!(
                kind,
                SiteKind::Log
                    | SiteKind::Send
                    | SiteKind::Request
                    | SiteKind::Receive
                    | SiteKind::Call
                    | SiteKind::Serve
                    | SiteKind::Resume
            ) =>
            {
                return Vec::new();
            }
            BootStage::FirstBoot => " in the first boot",
            BootStage::Recovery => " in recovery",
        });
        let id = SiteId::of(&self.name);
        let moment = self.keeps_timelines.then_some((now, host));
        if let Some(site) = self.reached.get_mut(&id) {
            site.timeline.extend(moment);
            site.visits += 1;
            site.last_ns = now;
            site.has_unsynced |= has_unsynced;
        } else {
            let count = self.count_by_kind.entry(kind).or_default();
            if *count == SITES_PER_KIND_MAX {
                return Vec::new();
            }
            *count += 1;
            let site = ReachedSite {
                name: self.name.clone(),
                kind,
                stage,
                has_unsynced,
                can_tear,
                visits: 1,
                first_ns: now,
                last_ns: now,
                faults: Vec::new(),
                timeline: moment.into_iter().collect(),
            };
            self.reached.insert(id, site);
        }
        let mut fired = self.fire_triggers(id, host);
        let leader = self.leader.or(guessed_leader);
        let awaited = self.awaited.take_if(|it| it.count(now, id, host, leader));
        fired.extend(awaited.map(|it| (it.plan_entry, it.after_ns)));
        fired
    }

    fn fire_triggers(&mut self, id: SiteId, host: usize) -> Vec<(usize, Time)> {
        let mut fired = Vec::new();
        self.triggers.retain_mut(|SiteTrigger { site, follows, targets, countdown }| {
            let counts = countdown.left > 1 || targets.as_ref().is_none_or(|it| it.contains(&host));
            if *site == id && follows.is_none() && counts && countdown.count_occurrence(host) {
                fired.push((countdown.plan_entry, countdown.after));
            }
            countdown.left > 0
        });
        for (plan_entry, _) in &fired {
            for trigger in &mut self.triggers {
                trigger.follows.take_if(|leading| leading == plan_entry);
            }
        }
        fired
    }

    /// The name of a site that has been reached.
    pub fn name_of(&self, site: SiteId) -> &str {
        self.reached.get(&site).map_or("", |site| &site.name)
    }

    /// Records that an aimed fault has begun.
    pub(crate) fn count_fault(&mut self, site: SiteId, kind: &str) {
        self.reached.entry(site).and_modify(|site| site.faults.push(kind.to_string()));
    }

    /// The sites in the order of their names, if the run records them.
    pub(crate) fn take_reached(&mut self) -> Option<Vec<ReachedSite>> {
        let mut sites: Vec<_> = std::mem::take(&mut self.reached).into_values().collect();
        sites.sort_by(|a, b| a.name.cmp(&b.name));
        (!self.stages.is_empty()).then_some(sites)
    }
}
