//! What the metadata say: which brokers there are and whether they live, which topics, who leads each
//! partition in which epoch and who is in sync; how far ids for producers are handed out. [`Image::apply`]
//! is the only way to change it, a pure function of image and command: all decisions of a controller are in
//! here, and a controller that is deposed can at worst propose what the image refuses.
//!
//! The rules are Kafka's with KRaft. An epoch of a leader rises with each election, one of a partition with
//! each change; a wish that names old ones is refused. A broker that is fenced leaves the in-sync replicas,
//! but for the last, who alone has what was acknowledged; if no other may lead, nobody does. A broker that
//! boots lost what it had in memory, so what it led gets a new epoch, under it or another. One that boots
//! without any log, as after its disk was replaced, leaves the in-sync replicas as if it were fenced: the
//! last stays, and what it alone had is gone. An operator empties one disk at a time, and none that is the
//! last in sync.
//!
//! A topic that is deleted may be created again under its name. The new one begins in an epoch that no
//! leader of the old one had, so whoever still knows the old one is refused. Left out: racks, moving
//! replicas, leading preferably where a topic was first led.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::ResponseError;

use super::command::{Answer, Command, Election, MAX_PLAIN};
use super::settings::Settings;
use crate::place::Place;

/// A broker as the metadata know it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Broker {
    /// Larger at each registration.
    pub(crate) epoch: i64,
    /// Whether it is held for gone: it leads nothing and is in sync only where it is the last.
    pub(crate) fenced: bool,
    /// What its boot drew for itself.
    pub(crate) incarnation: u128,
    /// The index of the entry that last changed this; who counts as there must have read it.
    pub(crate) since: u64,
}

/// A partition as the metadata know it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PartitionState {
    /// Brokers that keep a copy, in the order in which they are to lead.
    pub(crate) replicas: Vec<i32>,
    /// Those of them that have all that is visible; never empty.
    pub(crate) isr: Vec<i32>,
    /// Others that have all that is visible (`standing`).
    pub(crate) eligible: Vec<i32>,
    /// The leader, or -1.
    pub(crate) leader: i32,
    /// Rises with each change of the leader, and when a leader has booted.
    pub(crate) leader_epoch: i32,
    /// Rises with each change but those of the watermark.
    pub(crate) partition_epoch: i32,
    /// Whether the leader was not in sync when it was elected.
    pub(crate) unclean: bool,
    /// The high watermark as far as the metadata were told.
    pub(crate) watermark: i64,
}

/// A topic as the metadata know it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Topic {
    /// The index of the entry that created it.
    pub(crate) id: u64,
    /// The epoch in which its partitions began; 0 if no topic had been deleted before it was created.
    pub(crate) first_epoch: i32,
    /// What it has of its own.
    pub(crate) settings: Settings,
    /// By number.
    pub(crate) partitions: Vec<Arc<PartitionState>>,
}

/// All metadata. Clones share the topics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Image {
    /// By id.
    pub(crate) brokers: BTreeMap<i32, Broker>,
    /// By name.
    pub(crate) topics: BTreeMap<Arc<str>, Arc<Topic>>,
    /// The first id for producers that is nobody's.
    pub(crate) next_producer: i64,
    /// The index of the last entry.
    pub(crate) applied: u64,
    /// The epoch in which partitions begin. Each deletion of a topic raises it, and beyond all that had led
    /// there.
    pub(crate) first_epoch: i32,
    /// In-sync replicas below which nothing becomes visible, where brokers are not trusted after an unclean
    /// stop; else 0.
    pub(crate) needs: u8,
    names: BTreeMap<u64, Arc<str>>,
    /// Partitions of all topics.
    partitions: u32,
    hash: u64,
}

/// What an entry did to the image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    Nothing,
    /// Watermarks alone, for which nobody waits.
    Watermark,
    Structure,
}

pub(super) fn refused(error: ResponseError) -> Answer {
    Answer::Refused { code: error.code() }
}

fn mix(numbers: impl IntoIterator<Item = u64>) -> u64 {
    numbers.into_iter().fold(0x9e37_79b9_7f4a_7c15, |hash, number| {
        let hash = (hash ^ number).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        hash ^ (hash >> 29)
    })
}

impl Broker {
    fn hash(&self, id: i32) -> u64 {
        let high = (self.incarnation >> 64) as u64;
        let low = self.incarnation as u64;
        mix([1, id as u64, self.epoch as u64, u64::from(self.fenced), high, low, self.since])
    }
}

impl PartitionState {
    fn hash(&self, topic: u64, partition: usize) -> u64 {
        let epochs = [self.leader, self.leader_epoch, self.partition_epoch];
        let numbers = [2, topic, partition as u64, u64::from(self.unclean), self.watermark as u64]
            .into_iter()
            .chain(epochs.map(|n| n as u64))
            .chain(self.replicas.iter().map(|b| *b as u64))
            .chain([u64::MAX])
            .chain(self.isr.iter().map(|b| *b as u64))
            // Nobody is -1.
            .chain(self.eligible.iter().flat_map(|b| [u64::MAX, *b as u64]));
        mix(numbers)
    }

    /// Elects, if that is allowed, a replica that lives and is not `but`.
    fn elect(&self, lives: impl Fn(i32) -> bool, election: Election, but: i32) -> Option<i32> {
        let living = || self.replicas.iter().copied().filter(|r| *r != but && lives(*r));
        let clean = living().find(|r| self.isr.contains(r));
        let clean = clean.or_else(|| living().find(|r| self.eligible.contains(r)));
        match election {
            Election::Clean => clean,
            Election::Unclean => clean.or_else(|| living().next()),
            Election::Any => living().min_by_key(|replica| self.isr.contains(replica)),
        }
    }

    /// `leader` leads in a new epoch.
    fn lead(&mut self, leader: i32) {
        self.leader = leader;
        self.leader_epoch += 1;
        self.partition_epoch += 1;
        self.unclean = leader >= 0 && !self.has_all(leader);
        if self.unclean {
            self.eligible.clear();
            self.isr = vec![leader];
        } else if leader >= 0 && !self.isr.contains(&leader) {
            self.in_sync(vec![leader], usize::MAX);
        }
    }
}

impl Topic {
    /// Tells it from those that had its name before: its id; 0 if there cannot have been any.
    pub(crate) fn mark(&self) -> u64 {
        if self.first_epoch > 0 { self.id } else { 0 }
    }

    fn hash(&self, name: &str) -> u64 {
        let letters = name.bytes().map(u64::from);
        let mut hash = mix([3, self.id].into_iter().chain(letters));
        if self.first_epoch > 0 || !self.settings.is_empty() {
            let own = [4, self.id, self.first_epoch as u64].into_iter();
            hash = hash.wrapping_add(mix(own.chain(self.settings.numbers())));
        }
        let partitions = self.partitions.iter().enumerate();
        partitions.fold(hash, |hash, (number, p)| hash.wrapping_add(p.hash(self.id, number)))
    }
}

impl Image {
    /// A number that equal images share.
    pub(crate) fn hash(&self) -> u64 {
        let begin = u64::from(self.first_epoch.unsigned_abs()) << 40;
        let needs = u64::from(self.needs) << 56;
        self.hash.wrapping_add(self.next_producer as u64).wrapping_add(begin).wrapping_add(needs)
    }

    /// The partition of that topic.
    pub(crate) fn partition(&self, topic: &str, partition: u32) -> Option<&PartitionState> {
        self.topics.get(topic)?.partitions.get(partition as usize).map(|state| &**state)
    }

    /// The name of the topic of that id.
    pub(crate) fn name(&self, topic: u64) -> Option<&Arc<str>> {
        self.names.get(&topic)
    }

    /// Whether the broker is there.
    pub(crate) fn lives(&self, broker: i32) -> bool {
        self.brokers.get(&broker).is_some_and(|broker| !broker.fenced)
    }

    /// Partitions of all topics.
    pub(crate) fn partitions(&self) -> u32 {
        self.partitions
    }

    pub(super) fn set_broker(&mut self, id: i32, broker: Broker) {
        self.hash = self.hash.wrapping_add(broker.hash(id));
        if let Some(old) = self.brokers.insert(id, broker) {
            self.hash = self.hash.wrapping_sub(old.hash(id));
        }
    }

    pub(super) fn add_topic(&mut self, name: Arc<str>, topic: impl Into<Arc<Topic>>) {
        let topic = topic.into();
        self.hash = self.hash.wrapping_add(topic.hash(&name));
        self.partitions += topic.partitions.len() as u32;
        self.names.insert(topic.id, name.clone());
        self.topics.insert(name, topic);
    }

    /// Takes out the topic of that id.
    pub(super) fn take_topic(&mut self, topic: u64) -> Result<(Arc<str>, Arc<Topic>), Answer> {
        let known = self.names.remove(&topic).and_then(|name| self.topics.remove_entry(&name));
        let unknown = || refused(ResponseError::UnknownTopicOrPartition);
        let (name, topic) = known.ok_or_else(unknown)?;
        self.hash = self.hash.wrapping_sub(topic.hash(&name));
        self.partitions -= topic.partitions.len() as u32;
        Ok((name, topic))
    }

    /// Changes a partition that there is.
    fn alter(&mut self, name: &str, partition: usize, change: impl FnOnce(&mut PartitionState)) {
        let Some(topic) = self.topics.get_mut(name).map(Arc::make_mut) else { return };
        let id = topic.id;
        let Some(state) = topic.partitions.get_mut(partition).map(Arc::make_mut) else { return };
        self.hash = self.hash.wrapping_sub(state.hash(id, partition));
        change(state);
        self.hash = self.hash.wrapping_add(state.hash(id, partition));
    }

    /// In this picture the high watermark is at least that; the hash stays that of the log.
    pub(super) fn see(&mut self, place: &Place, end: i64) {
        let topic = self.topics.get_mut(&place.topic).map(Arc::make_mut);
        let state = topic.and_then(|topic| topic.partitions.get_mut(place.partition as usize));
        if let Some(state) = state.filter(|state| state.watermark < end) {
            Arc::make_mut(state).watermark = end;
        }
    }

    /// Looks at every partition and makes the changes that `decide` wants.
    fn sweep(
        &mut self,
        decide: impl Fn((&Image, usize), &PartitionState) -> Option<PartitionState>,
    ) {
        let mut changes = Vec::new();
        for (name, topic) in &self.topics {
            let needed = self.needed(topic);
            for (number, state) in topic.partitions.iter().enumerate() {
                changes
                    .extend(decide((self, needed), state).map(|new| (name.clone(), number, new)));
            }
        }
        for (name, number, new) in changes {
            self.alter(&name, number, |state| *state = new);
        }
    }

    /// Carries out the command of the entry at `index`; the same image, index and command lead to
    /// the same image and answer.
    pub(crate) fn apply(&mut self, index: u64, command: &Command) -> (Answer, Change) {
        self.applied = index;
        let answer = match command {
            Command::Register { broker, incarnation, election, keeps, empty } => {
                Ok(self.register(index, (*broker, *incarnation), *election, (*keeps, *empty)))
            }
            Command::Fence { broker, epoch, election } => {
                self.fence(index, (*broker, *epoch), *election)
            }
            Command::Unfence { broker, epoch, election } => {
                self.unfence(index, (*broker, *epoch), *election)
            }
            Command::Create { partitions, .. } if *partitions > MAX_PLAIN => {
                Err(refused(ResponseError::InvalidPartitions))
            }
            Command::Create { hosts, partitions, replication, name } => {
                let settings = Settings::default();
                self.create(index, name, *hosts, (*partitions, *replication), settings)
            }
            Command::CreateWith { hosts, partitions, replication, settings, name } => {
                self.create(index, name, *hosts, (*partitions, *replication), settings.clone())
            }
            Command::Delete { topic } => self.delete(*topic),
            Command::Extend { topic, hosts, partitions } => {
                self.extend(*topic, *hosts, *partitions)
            }
            Command::Configure { topic, changes } => self.configure(*topic, changes),
            Command::Distrust { needs } => {
                self.needs = *needs;
                self.sweep(|_, state| {
                    let eligible = Vec::new();
                    (!state.eligible.is_empty())
                        .then(|| PartitionState { eligible, ..state.clone() })
                });
                Ok(Answer::Done { changed: true })
            }
            Command::Alter { .. } => self.alter_isr(command),
            // Those are the ledger's.
            Command::Group { .. } => Err(refused(ResponseError::InvalidRequest)),
            Command::Watermarks { ends } => return self.note(ends),
            Command::Ids { broker, epoch, count, afresh } => {
                let answer = self.ids((*broker, *epoch), *count, *afresh);
                return (answer.unwrap_or_else(|refused| refused), Change::Nothing);
            }
        };
        let answer = answer.unwrap_or_else(|refused| refused);
        let change = match answer {
            Answer::Refused { code } if code == ResponseError::IneligibleReplica.code() => {
                Change::Structure
            }
            Answer::Done { changed: false } | Answer::Refused { .. } => Change::Nothing,
            _ => Change::Structure,
        };
        (answer, change)
    }

    /// A boot makes itself known. If it found no log, it leaves the in-sync replicas wherever another is
    /// among them; and a leader's wish that it be in sync speaks of what it had, so it is void (KIP-903).
    fn register(
        &mut self,
        index: u64,
        (id, incarnation): (i32, u128),
        election: Election,
        (keeps, empty): (bool, bool),
    ) -> Answer {
        if let Some(known) = self.brokers.get(&id).filter(|b| b.incarnation == incarnation) {
            return Answer::Registered { epoch: known.epoch };
        }
        let epoch = index as i64;
        self.set_broker(id, Broker { epoch, fenced: false, incarnation, since: index });
        self.sweep(|(image, _), state| {
            let led = state.leader == id;
            let mut new = state.clone();
            if led && keeps {
                return None;
            }
            if empty && state.replicas.contains(&id) {
                new.partition_epoch += 1;
                new.distrust(id);
            }
            if state.leader < 0 || led {
                let other = if led { id } else { -1 };
                let next = new.elect(|replica| image.lives(replica), election, other);
                // Where another has all that is visible and is away, nobody leads.
                let next = next.or((led && new.has_all(id)).then_some(id));
                if let Some(next) = next.or(led.then_some(-1)) {
                    new.lead(next);
                }
            }
            (new != *state).then_some(new)
        });
        Answer::Registered { epoch }
    }

    /// The broker of that epoch, if it is the one that the metadata know.
    fn known(&self, id: i32, epoch: i64) -> Result<&Broker, Answer> {
        let known = self.brokers.get(&id).filter(|broker| broker.epoch == epoch);
        known.ok_or_else(|| refused(ResponseError::StaleBrokerEpoch))
    }

    /// The broker of that epoch is held for gone, or for there again. An error is the answer where that
    /// changes nothing.
    fn hold(&mut self, index: u64, (id, epoch): (i32, i64), fenced: bool) -> Result<(), Answer> {
        let known = self.known(id, epoch)?;
        if known.fenced == fenced {
            return Err(Answer::Done { changed: false });
        }
        let broker = Broker { fenced, since: index, ..known.clone() };
        self.set_broker(id, broker);
        Ok(())
    }

    fn fence(
        &mut self,
        index: u64,
        (id, epoch): (i32, i64),
        election: Election,
    ) -> Result<Answer, Answer> {
        self.hold(index, (id, epoch), true)?;
        self.sweep(|(image, needed), state| {
            let leaves = state.isr.len() > 1 && state.isr.contains(&id);
            if state.leader != id && !leaves {
                return None;
            }
            let mut new = state.clone();
            if leaves {
                let left = state.isr.iter().copied().filter(|replica| *replica != id);
                new.in_sync(left.collect(), needed);
                new.partition_epoch += 1;
            }
            if state.leader == id {
                let next = new.elect(|replica| image.lives(replica), election, id);
                new.lead(next.unwrap_or(-1));
            }
            Some(new)
        });
        Ok(Answer::Done { changed: true })
    }

    fn unfence(
        &mut self,
        index: u64,
        broker: (i32, i64),
        election: Election,
    ) -> Result<Answer, Answer> {
        self.hold(index, broker, false)?;
        self.sweep(|(image, _), state| {
            if state.leader >= 0 {
                return None;
            }
            let next = state.elect(|replica| image.lives(replica), election, -1)?;
            let mut new = state.clone();
            new.lead(next);
            Some(new)
        });
        Ok(Answer::Done { changed: true })
    }

    fn alter_isr(&mut self, command: &Command) -> Result<Answer, Answer> {
        let Command::Alter {
            topic,
            partition,
            broker,
            broker_epoch,
            leader_epoch,
            partition_epoch,
            isr,
        } = command
        else {
            return Err(refused(ResponseError::InvalidRequest));
        };
        self.known(*broker, *broker_epoch)?;
        let name = self.names.get(topic).cloned();
        let name = name.ok_or_else(|| refused(ResponseError::UnknownTopicId))?;
        let unknown = || refused(ResponseError::UnknownTopicOrPartition);
        let state = self.partition(&name, *partition).ok_or_else(unknown)?;
        if state.leader != *broker || *leader_epoch != state.leader_epoch {
            return Err(refused(ResponseError::FencedLeaderEpoch));
        }
        let mut wanted = isr.clone();
        wanted.sort_unstable_by_key(|b| state.replicas.iter().position(|r| r == b));
        wanted.dedup();
        let strangers = wanted.iter().any(|replica| !state.replicas.contains(replica));
        if strangers || !wanted.contains(broker) {
            return Err(refused(ResponseError::InvalidRequest));
        }
        let mut now = state.isr.clone();
        now.sort_unstable_by_key(|b| state.replicas.iter().position(|r| r == b));
        // A wish that is granted already, as of a leader that did not hear the answer, is none to
        // refuse.
        if wanted != now {
            if *partition_epoch != state.partition_epoch {
                return Err(refused(ResponseError::InvalidUpdateVersion));
            }
            if wanted.iter().any(|replica| !self.lives(*replica)) {
                // The same wish may be under way twice, and is not to be granted once they live again.
                self.alter(&name, *partition as usize, |state| state.partition_epoch += 1);
                return Err(refused(ResponseError::IneligibleReplica));
            }
            let needed = self.topics.get(&name).map_or(0, |topic| self.needed(topic));
            self.alter(&name, *partition as usize, |state| {
                state.in_sync(wanted, needed);
                state.partition_epoch += 1;
            });
        }
        let state = self.partition(&name, *partition).ok_or_else(unknown)?;
        let PartitionState { leader, leader_epoch, partition_epoch, .. } = *state;
        Ok(Answer::Altered { leader, leader_epoch, partition_epoch, isr: state.isr.clone() })
    }

    /// Remembers watermarks of partitions that there are.
    fn note(&mut self, ends: &[(u64, u32, i64)]) -> (Answer, Change) {
        let mut changed = false;
        for (topic, partition, end) in ends {
            let Some(name) = self.names.get(topic).cloned() else { continue };
            if self.partition(&name, *partition).is_some_and(|state| state.watermark < *end) {
                self.alter(&name, *partition as usize, |state| state.watermark = *end);
                changed = true;
            }
        }
        let change = if changed { Change::Watermark } else { Change::Nothing };
        (Answer::Done { changed }, change)
    }

    fn ids(&mut self, (id, epoch): (i32, i64), count: u32, afresh: bool) -> Result<Answer, Answer> {
        self.known(id, epoch)?;
        let first = if afresh { 0 } else { self.next_producer };
        let next = first.checked_add(i64::from(count));
        self.next_producer = next.ok_or_else(|| refused(ResponseError::UnknownServerError))?;
        Ok(Answer::Ids { first })
    }
}
