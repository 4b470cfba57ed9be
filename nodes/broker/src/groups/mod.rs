//! Consumer groups: who reads which partitions, and how far each group has come. Whoever leads the metadata's
//! group, the controller, coordinates all of them.
//!
//! What survives is in the log of the metadata (`entry`, `ledger`): generations, parts, offsets. Who waits
//! for what, and who was heard when, is the coordinator's memory (`group`); the next one begins with what
//! the log has, and gives every member a whole session. Nothing is told to a member before the log has it,
//! so a coordinator that was deposed unawares says nothing that does not hold.
//!
//! Left out: transactions' offsets; groups whose coordinator assigns (KIP-848).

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

/// The groups that this broker coordinates, if it does. Clones share them.
#[derive(Clone)]
pub(crate) struct Groups(Arc<Inner>);

struct Inner {
    host: Host,
    thread: Thread,
    control: Control,
    office: Mutex<Office>,
    /// Wakes the task that looks after what is due.
    sooner: Notify,
}

/// A group as people are told of it.
pub(crate) struct Described {
    pub(crate) state: &'static str,
    pub(crate) kind: Label,
    pub(crate) protocol: Label,
    /// The members, each with what it says to others.
    pub(crate) members: Vec<(Seat, Bytes)>,
}

/// Who asked and no longer listens, unless it was answered.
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
    /// None yet. The first members of an empty group wait for others as long as `rest`.
    pub(crate) fn new(host: &Host, control: &Control, rest: Duration) -> Groups {
        let office = Mutex::new(Office::new(rest, control.plants()));
        let sooner = Notify::new();
        let thread = host.thread("control");
        let host = host.clone();
        let control = control.clone();
        Groups(Arc::new(Inner { host, thread, control, office, sooner }))
    }

    /// Makes sure that this broker coordinates, and that it knows what others decided before.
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

    /// Hands something to a group, and waits for the answer.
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

    /// Lets something happen to a group, and what follows from it.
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

    /// The same, and something may be due sooner now.
    fn changes<T>(
        &self,
        group: &Label,
        what: impl FnOnce(&mut Waiting, &mut Group, Mono) -> (Effects, T),
    ) -> T {
        let found = self.happens(group, what);
        self.0.sooner.notify_one();
        found
    }

    /// What is only looked at.
    fn look<T>(&self, group: &Label, look: impl FnOnce(&mut Group, Mono) -> T) -> T {
        self.happens(group, |_, found, now| (Effects::default(), look(found, now)))
    }

    /// Has the log hold what a group wants. Where it refuses, this memory is wrong and is begun anew.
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

    /// Does what is due, for as long as this broker coordinates and has groups.
    async fn look_after(self) {
        let Inner { host, control, office, sooner, .. } = &*self.0;
        let mut planned = host.now();
        loop {
            let now = host.now();
            if !control.leads() {
                office.lock().quit();
            }
            // Whoever was held itself has heard nobody meanwhile.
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

    /// JoinGroup.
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

    /// SyncGroup.
    pub(crate) async fn sync(
        &self,
        group: &Label,
        by: (&Who, i32),
        parts: Vec<(Label, Bytes)>,
    ) -> Told {
        let told = self.ask(group, |found, now, ticket| found.sync(now, ticket, by, parts));
        told.await.unwrap_or_else(Told::Refused)
    }

    /// Heartbeat.
    pub(crate) async fn heartbeat(
        &self,
        group: &Label,
        who: &Who,
        generation: i32,
    ) -> Result<(), Kafka> {
        self.enter().await?;
        self.look(group, |found, now| found.heartbeat(now, who, generation))
    }

    /// LeaveGroup.
    pub(crate) async fn leave(&self, group: &Label, who: &Who) -> Result<(), Kafka> {
        self.enter().await?;
        self.changes(group, |_, found, now| match found.leave(now, who) {
            Ok(effects) => (effects, Ok(())),
            Err(why) => (Effects::default(), Err(why)),
        })
    }

    /// OffsetCommit.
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

    /// How far a group has come, as everything says that was acknowledged before.
    pub(crate) async fn reached(&self, group: &Label) -> Result<Option<Kept>, Kafka> {
        if !self.0.control.plants().offsets_read_anywhere {
            self.enter().await?;
            self.0.control.up_to_date().await?;
        }
        Ok(self.0.control.ledger().with(|ledger| ledger.get(group).cloned()))
    }

    /// What a group is like; `None` if there is none.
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

    /// All groups: name, kind, state.
    pub(crate) async fn list(&self) -> Result<Vec<(Label, Label, &'static str)>, Kafka> {
        self.enter().await?;
        let known = |kept: &Kept| kept.roster.kind.clone();
        let all: Vec<(Label, Label)> = self.0.control.ledger().with(|ledger| {
            ledger.all().map(|(group, kept)| (group.clone(), known(kept))).collect()
        });
        let state = |group: &Label| self.look(group, |found, _| found.state());
        Ok(all.into_iter().map(|(group, kind)| (group.clone(), kind, state(&group))).collect())
    }

    /// The topics that a group's members read, as far as they say so in Kafka's own words.
    pub(crate) async fn subscribed(&self, group: &Label) -> Result<BTreeSet<String>, Kafka> {
        let described = self.describe(group).await?.ok_or(Kafka::GroupIdNotFound)?;
        let said = described.members.iter().filter(|_| &*described.kind == "consumer");
        Ok(said.flat_map(|(_, said)| subscription::topics(said)).collect())
    }

    /// DeleteGroups, one of them.
    pub(crate) async fn delete(&self, group: &Label) -> Result<(), Kafka> {
        self.enter().await?;
        if !self.look(group, |found, _| found.is_empty()) {
            return Err(Kafka::NonEmptyGroup);
        }
        self.0.control.log_group(&Entry::Delete { group: group.clone() }).await?;
        self.0.office.lock().forget(group, Kafka::GroupIdNotFound);
        Ok(())
    }

    /// OffsetDelete.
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
