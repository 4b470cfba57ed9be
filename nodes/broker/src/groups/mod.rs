//! Consumer groups: partition assignments and committed offsets. The controller, which is the
//! metadata Raft leader, coordinates all groups.
//!
//! Durable state (generations, assignments and offsets) is in the metadata log; see `entry` and
//! `store`. Pending requests and heartbeat times are only in the coordinator's memory; see `group`.
//! A new coordinator starts from the log and gives every member a full session. Members get a
//! response only after its content is in the log, so a deposed coordinator that is unaware of it
//! never reports invalid state.
//!
//! Not supported: transactional offset commits, coordinator-side assignment (KIP-848).

pub(crate) mod entry;
pub(crate) mod group;
pub(crate) mod ledger;
mod office;
mod subscription;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use host::{Host, Mono, Mutex, Thread};
use kafka_protocol::ResponseError as Kafka;
use tokio::sync::{Notify, oneshot};

use crate::coding::{Label, List};
use crate::control::Control;
use crate::event::GroupEvent;
use entry::{Entry, Offset, Seat};
use group::{Effects, Group, Told, Who};
use ledger::Kept;
use office::{LOOK, Office, Waiting};

/// A handle to the consumer groups that this broker coordinates while it is the controller. Clones
/// share the same state.
#[derive(Clone)]
pub(crate) struct Groups(Arc<Inner>);

struct Inner {
    host: Host,
    thread: Thread,
    control: Control,
    office: Mutex<Office>,
    /// Wakes the timer task when a deadline may have moved earlier.
    sooner: Notify,
}

/// A group's state and members, as reported by DescribeGroups.
pub(crate) struct Described {
    pub(crate) state: &'static str,
    pub(crate) kind: Label,
    pub(crate) protocol: Label,
    /// The members, each with its metadata for the selected protocol.
    pub(crate) members: Vec<(Seat, Bytes)>,
}

/// Cancels a pending request when dropped, unless the request got its response.
struct Listening<'a> {
    groups: &'a Groups,
    group: &'a Label,
    ticket: u64,
    answered: bool,
}

impl Drop for Listening<'_> {
    fn drop(&mut self) {
        if !self.answered {
            let now = self.groups.0.host.now();
            self.groups.0.office.lock().hang_up(now, self.group, self.ticket);
            self.groups.0.sooner.notify_one();
        }
    }
}

impl Groups {
    /// Creates a coordinator with no groups. The first members of an empty group wait
    /// `initial_delay` for others to join.
    pub(crate) fn new(host: &Host, control: &Control, rest: Duration) -> Groups {
        let office = Mutex::new(Office::new(rest, control.plants()));
        let sooner = Notify::new();
        let thread = host.thread("control");
        let host = host.clone();
        let control = control.clone();
        Groups(Arc::new(Inner { host, thread, control, office, sooner }))
    }

    /// Checks that this broker is the coordinator. On becoming the coordinator, waits for all
    /// earlier decisions and loads the groups from the store.
    async fn enter(&self) -> Result<(), Kafka> {
        let Inner { control, office, .. } = &*self.0;
        if !control.leads() {
            office.lock().quit();
            return Err(Kafka::NotCoordinator);
        }
        if !office.lock().is_open() {
            control.up_to_date().await?;
            let now = self.0.host.now();
            let kept = control.ledger().with(|ledger| {
                let groups = ledger.all().filter(|(_, kept)| !kept.is_empty());
                groups.map(|(name, kept)| (name.clone(), kept.clone())).collect::<Vec<_>>()
            });
            let mut office = office.lock();
            office.open(now, kept);
            if office.lacks_watch() {
                drop(self.0.thread.spawn("groups", self.clone().look_after()));
            }
        }
        Ok(())
    }

    /// Submits a request to a group and waits for the response.
    async fn ask(
        &self,
        group: &Label,
        question: impl FnOnce(&mut Group, Mono, u64) -> Effects,
    ) -> Result<Told, Kafka> {
        self.enter().await?;
        let (tell, told) = oneshot::channel();
        let ticket = self.changes(group, |waiting, found, now| {
            let ticket = waiting.waits(tell);
            (question(found, now, ticket), ticket)
        });
        let mut listening = Listening { groups: self, group, ticket, answered: false };
        let told = told.await.unwrap_or(Told::Refused(Kafka::NotCoordinator));
        listening.answered = true;
        Ok(told)
    }

    /// Calls `f` on a group and carries out the effects that it returns.
    fn happens<T>(
        &self,
        group: &Label,
        what: impl FnOnce(&mut Waiting, &mut Group, Mono) -> (Effects, T),
    ) -> T {
        let Inner { host, thread, control, office, .. } = &*self.0;
        let now = host.now();
        let kept = || control.ledger().with(|ledger| ledger.get(group).cloned());
        let (log, found, lacks_watch) = {
            let mut office = office.lock();
            let (log, found) =
                office.happens(group, now, kept, |waiting, group| what(waiting, group, now));
            (log, found, office.lacks_watch())
        };
        if lacks_watch {
            drop(thread.spawn("groups", self.clone().look_after()));
        }
        if let Some(entry) = log {
            drop(thread.spawn("group_log", self.clone().logs(group.clone(), entry)));
        }
        found
    }

    /// Like `with_group`, but also wakes the timer task, because a deadline may have moved earlier.
    fn changes<T>(
        &self,
        group: &Label,
        what: impl FnOnce(&mut Waiting, &mut Group, Mono) -> (Effects, T),
    ) -> T {
        let found = self.happens(group, what);
        self.0.sooner.notify_one();
        found
    }

    /// Like `with_group`, for operations that produce no effects.
    fn look<T>(&self, group: &Label, look: impl FnOnce(&mut Group, Mono) -> T) -> T {
        self.happens(group, |_, found, now| (Effects::default(), look(found, now)))
    }

    /// Appends a group's entry to the metadata log. If that fails, the in-memory group no longer
    /// matches the log and is discarded.
    async fn logs(self, group: Label, entry: Entry) {
        if let Err(why) = self.0.control.log_group(&entry).await {
            return self.0.office.lock().forget(&group, why);
        }
        if let Entry::Generation { group, roster } = &entry {
            self.0.host.emit(GroupEvent::Generation {
                group: group.shared(),
                generation: roster.generation,
                members: roster.seats.0.len() as u64,
            });
        }
        self.changes(&group, |_, found, now| (found.logged(now, &entry), ()));
    }

    /// The timer task. Handles expired deadlines for as long as this broker is the coordinator and
    /// has groups.
    async fn look_after(self) {
        let Inner { host, control, office, sooner, .. } = &*self.0;
        let mut planned = host.now();
        loop {
            let now = host.now();
            if !control.leads() {
                office.lock().quit();
            }
            // If this task was stalled, no heartbeats could be received during the stall.
            let late = now.since(planned);
            let late = if late > LOOK { late } else { Duration::ZERO };
            let Some((due, next)) = office.lock().due(now, late) else { return };
            for group in due {
                self.happens(&group, |_, found, now| (found.tick(now), ()));
            }
            planned = next.min(now + LOOK);
            let _ = host.clock().within(planned.since(now), sooner.notified()).await;
        }
    }

    /// Handles JoinGroup.
    pub(crate) async fn join(
        &self,
        group: &Label,
        kind: &Label,
        seat: Seat,
        asks_first: bool,
    ) -> Told {
        let number = self.0.office.lock().number();
        let mut draw = self.0.host.rng("group_member", number);
        let called = seat.instance.as_ref().unwrap_or(&seat.client);
        let new = Label::from(&*format!("{}-{:016x}{:016x}", &**called, draw.bits(), draw.bits()));
        let told = self.ask(group, |found, now, ticket| {
            found.join(now, ticket, (kind, seat), (new, asks_first))
        });
        told.await.unwrap_or_else(Told::Refused)
    }

    /// Handles SyncGroup.
    pub(crate) async fn sync(
        &self,
        group: &Label,
        by: (&Who, i32),
        parts: Vec<(Label, Bytes)>,
    ) -> Told {
        let told = self.ask(group, |found, now, ticket| found.sync(now, ticket, by, parts));
        told.await.unwrap_or_else(Told::Refused)
    }

    /// Handles Heartbeat.
    pub(crate) async fn heartbeat(
        &self,
        group: &Label,
        who: &Who,
        generation: i32,
    ) -> Result<(), Kafka> {
        self.enter().await?;
        self.look(group, |found, now| found.heartbeat(now, who, generation))
    }

    /// Handles LeaveGroup.
    pub(crate) async fn leave(&self, group: &Label, who: &Who) -> Result<(), Kafka> {
        self.enter().await?;
        self.changes(group, |_, found, now| match found.leave(now, who) {
            Ok(effects) => (effects, Ok(())),
            Err(why) => (Effects::default(), Err(why)),
        })
    }

    /// Handles OffsetCommit.
    pub(crate) async fn commit(
        &self,
        group: &Label,
        (who, generation): (&Who, i32),
        offsets: Vec<Offset>,
    ) -> Result<(), Kafka> {
        self.enter().await?;
        let plants = self.0.control.plants();
        let may = self.look(group, |found, now| found.may_commit(now, who, generation));
        if !plants.old_generation_commits {
            may?;
        }
        let by = (generation >= 0 || !who.id.is_empty()).then(|| (who.id.clone(), generation));
        let entry = Entry::Commit { group: group.clone(), by, offsets: List(offsets) };
        if plants.commit_before_log {
            let control = self.0.control.clone();
            let logs = async move {
                let _ = control.log_group(&entry).await;
            };
            drop(self.0.thread.spawn("group_log", logs));
            return Ok(());
        }
        self.0.control.log_group(&entry).await
    }

    /// Returns a group's stored state, including every offset commit that was acknowledged before
    /// the call.
    pub(crate) async fn reached(&self, group: &Label) -> Result<Option<Kept>, Kafka> {
        if !self.0.control.plants().offsets_read_anywhere {
            self.enter().await?;
            self.0.control.up_to_date().await?;
        }
        Ok(self.0.control.ledger().with(|ledger| ledger.get(group).cloned()))
    }

    /// Describes a group, or returns `None` if it does not exist.
    pub(crate) async fn describe(&self, group: &Label) -> Result<Option<Described>, Kafka> {
        self.enter().await?;
        if self.0.control.ledger().with(|ledger| ledger.get(group).is_none()) {
            return Ok(None);
        }
        Ok(self.look(group, |found, _| {
            let (kind, protocol, members) = found.described();
            let members = members.into_iter().map(|(seat, said)| (seat.clone(), said)).collect();
            let kind = kind.clone();
            let protocol = protocol.clone();
            Some(Described { state: found.state(), kind, protocol, members })
        }))
    }

    /// Returns the name, protocol type and state of every group.
    pub(crate) async fn list(&self) -> Result<Vec<(Label, Label, &'static str)>, Kafka> {
        self.enter().await?;
        let known = |kept: &Kept| kept.roster.kind.clone();
        let all: Vec<(Label, Label)> = self.0.control.ledger().with(|ledger| {
            ledger.all().map(|(group, kept)| (group.clone(), known(kept))).collect()
        });
        let state = |group: &Label| self.look(group, |found, _| found.state());
        Ok(all.into_iter().map(|(group, kind)| (group.clone(), kind, state(&group))).collect())
    }

    /// Returns the topics that a group's members subscribe to. Only subscriptions in Kafka's
    /// consumer protocol are understood.
    pub(crate) async fn subscribed(&self, group: &Label) -> Result<BTreeSet<String>, Kafka> {
        let described = self.describe(group).await?.ok_or(Kafka::GroupIdNotFound)?;
        let said = described.members.iter().filter(|_| &*described.kind == "consumer");
        Ok(said.flat_map(|(_, said)| subscription::topics(said)).collect())
    }

    /// Deletes one group, for DeleteGroups.
    pub(crate) async fn delete(&self, group: &Label) -> Result<(), Kafka> {
        self.enter().await?;
        if !self.look(group, |found, _| found.is_empty()) {
            return Err(Kafka::NonEmptyGroup);
        }
        self.0.control.log_group(&Entry::Delete { group: group.clone() }).await?;
        self.0.office.lock().forget(group, Kafka::GroupIdNotFound);
        Ok(())
    }

    /// Handles OffsetDelete.
    pub(crate) async fn forget(
        &self,
        group: &Label,
        places: Vec<(Label, u32)>,
    ) -> Result<(), Kafka> {
        self.enter().await?;
        let entry = Entry::Forget { group: group.clone(), places: List(places) };
        self.0.control.log_group(&entry).await
    }
}
