//! What the metadata's log holds of consumer groups, for whoever coordinates them: entries go in here, and
//! come out in the ledger that every broker keeps. The controller also counts how long groups have been
//! without members; it counts its own time, so what a deposed one had counted since its last entry is lost.
//!
//! Left out: members, who are the coordinator's (`crate::groups`).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use host::{Mono, Mutex};
use kafka_protocol::ResponseError as Kafka;

use super::command::{Answer, Command};
use super::{Control, GROUP};
use crate::groups::entry::Entry;
use crate::groups::ledger::Ledger;
use crate::rules::Plants;

/// The longest between two looks at how old groups are.
const LONGEST_STEP: Duration = Duration::from_secs(600);

/// The ledger of groups. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct Book(Arc<Mutex<Ledger>>);

impl Book {
    /// Looks at it.
    pub(crate) fn with<T>(&self, look: impl FnOnce(&Ledger) -> T) -> T {
        look(&self.0.lock())
    }

    /// Changes it, as the log says.
    pub(super) fn change<T>(&self, change: impl FnOnce(&mut Ledger) -> T) -> T {
        change(&mut self.0.lock())
    }
}

/// Since when the controller counts the time of groups without members.
#[derive(Debug, Default)]
pub(super) struct Age(Option<Mono>);

impl Age {
    /// How much time is to be told to the log, where a step of it has gone by.
    fn grows(&mut self, now: Mono, ages: bool, step: Duration) -> Option<Duration> {
        let since = ages.then(|| *self.0.get_or_insert(now));
        self.0 = since;
        let grown = now.since(since?);
        (grown >= step).then(|| {
            self.0 = Some(now);
            grown
        })
    }
}

impl Control {
    /// What the log has made of groups.
    pub(crate) fn ledger(&self) -> &Book {
        &self.book
    }

    /// The defects that are planted.
    pub(crate) fn plants(&self) -> Plants {
        self.plants
    }

    /// Completes once this broker knows all that was acknowledged anywhere before the call, if it is the
    /// controller.
    pub(crate) async fn up_to_date(&self) -> Result<(), Kafka> {
        let read = self.raft().read(GROUP);
        match self.host.clock().within(self.patience(), read).await {
            Some(Ok(())) => Ok(()),
            Some(Err(_)) => Err(Kafka::NotCoordinator),
            None => Err(Kafka::CoordinatorNotAvailable),
        }
    }

    /// Has the log hold something about groups. The error may be the ledger's, or that nobody knows what
    /// became of it.
    pub(crate) async fn log_group(&self, entry: &Entry) -> Result<(), Kafka> {
        let bytes: Bytes = entry.encode().into();
        let command = Command::Group { kind: bytes[0] };
        match self.propose_with(&command, bytes).await {
            Answer::Refused { code } => Err(match Kafka::try_from_code(code) {
                Some(Kafka::NotController) | None => Kafka::NotCoordinator,
                Some(Kafka::RequestTimedOut) => Kafka::CoordinatorNotAvailable,
                Some(why) => why,
            }),
            _ => Ok(()),
        }
    }

    /// Counts the time that has gone by for groups without members.
    pub(super) async fn age_groups(&self, age: &mut Age) {
        let keeps = self.own.offsets_retention;
        let ages = self.book.with(Ledger::ages);
        let step = (keeps / 100).min(LONGEST_STEP);
        if let Some(by) = age.grows(self.host.now(), ages, step) {
            let ms = |span: Duration| u64::try_from(span.as_millis()).unwrap_or(u64::MAX);
            // Whoever is controller next goes on with what the log has.
            let _ = self.log_group(&Entry::Age { by_ms: ms(by), most_ms: ms(keeps) }).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_counts_while_there_is_a_group_without_members() {
        let mut age = Age::default();
        let step = Duration::from_secs(10);
        let at = |s: u64| Mono(s * 1_000_000_000);
        let grows: Vec<Option<u64>> =
            [(5, true), (14, true), (15, true), (16, false), (90, true), (99, true), (101, true)]
                .into_iter()
                .map(|(s, ages)| age.grows(at(s), ages, step).map(|by| by.as_secs()))
                .collect();
        assert_eq!(grows, [None, None, Some(10), None, None, None, Some(11)]);
    }
}
