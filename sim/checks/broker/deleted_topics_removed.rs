//! After all faults are healed, no broker has files of a deleted topic. This detects disk
//! space that is never freed, for example by a broker that was down during the deletion.
//!
//! A topic counts as deleted once any broker has removed it. Nothing is required of a broker that
//! stays down because its disk is damaged.

use std::collections::BTreeMap;

use broker::PartitionId;
use broker::event::BrokerEvent;
use seed::check::{Check, CheckView, Finding, LivenessStatus, ObservedEvent};
use seed::evidence::CheckEvidence;
use seed::registry::CheckDefinition;

use crate::broker::partition::{PerPartition, get_or_default};
use crate::common::entry::{define_liveness_check, make_without_argument};
use crate::common::node::node_name;

pub const CHECK_DEFINITION: CheckDefinition = define_liveness_check(
    "after all faults are healed, no broker has files of a deleted topic",
    make_without_argument::<DeletedTopicsRemoved>,
);

/// Where a broker moves a log's files before it deletes them.
const TRASH_DIRECTORY: &str = "gone/";

#[derive(Default)]
struct ReplicaState {
    /// The broker has reported that it holds no data from before this epoch.
    first_epoch: i32,
    has_log: bool,
}

#[derive(Default)]
struct DeletedTopicsRemoved {
    /// Each partition's replicas, by host.
    partitions: PerPartition<BTreeMap<usize, ReplicaState>>,
    removed_log_count: u64,
}

impl DeletedTopicsRemoved {
    fn replica_mut(&mut self, partition_id: &PartitionId, host: usize) -> &mut ReplicaState {
        get_or_default(&mut self.partitions, partition_id).entry(host).or_default()
    }

    fn record(&mut self, host: usize, event: &BrokerEvent) {
        match event {
            BrokerEvent::LogOpened { place, .. } => self.replica_mut(place, host).has_log = true,
            BrokerEvent::Deleted { place, epoch } => {
                let removed = ReplicaState { first_epoch: *epoch, has_log: false };
                let previous = std::mem::replace(self.replica_mut(place, host), removed);
                self.removed_log_count += u64::from(previous.has_log);
            }
            _ => {}
        }
    }

    /// Describes what `host` still has of a deleted topic. `has_files` tells whether a directory of
    /// the host contains files.
    fn describe_leftover(&self, host: usize, has_files: impl Fn(&str) -> bool) -> Option<String> {
        let deleted_logs = self.partitions.iter().filter(|(_, replicas)| {
            replicas.get(&host).is_some_and(|own| {
                !own.has_log || replicas.values().any(|other| other.first_epoch > own.first_epoch)
            })
        });
        let directory = deleted_logs
            .map(|(partition_id, _)| format!("log/{partition_id}/"))
            .chain([TRASH_DIRECTORY.to_string()])
            .find(|directory| has_files(directory))?;
        Some(format!("{} still has files of a deleted topic in {directory}", node_name(host)))
    }
}

impl Check for DeletedTopicsRemoved {
    hears!(BrokerEvent);

    fn observe(&mut self, observed: &ObservedEvent<'_>, _: &CheckView<'_>) -> Result<(), Finding> {
        if let Some(event) = observed.get() {
            self.record(observed.host, event);
        }
        Ok(())
    }

    fn standing(&self, view: &CheckView<'_>) -> LivenessStatus {
        let mut hosts = (0..view.node_count()).filter(|host| !view.has_refused_to_serve(*host));
        let leftover = hosts.find_map(|host| {
            self.describe_leftover(host, |prefix| view.file_count_with_prefix(host, prefix) > 0)
        });
        leftover.map_or(LivenessStatus::Holds, LivenessStatus::Awaits)
    }

    /// Leftover files do not keep clients from reading back.
    fn is_back(&self, _: &CheckView<'_>) -> Option<bool> {
        Some(true)
    }

    fn evidence(&self, _: &CheckView<'_>) -> CheckEvidence {
        CheckEvidence::default().with_count(self.removed_log_count, "logs of deleted topics")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broker::in_sync::tests::test_partition;

    #[test]
    fn every_broker_must_remove_the_log_and_its_files() {
        let opened =
            BrokerEvent::LogOpened { place: test_partition(), start: 0, end: 0, torn: 0, read: 0 };
        let deleted = BrokerEvent::Deleted { place: test_partition(), epoch: 4 };
        let mut check = DeletedTopicsRemoved::default();
        check.record(0, &opened);
        check.record(1, &opened);
        let has_log_files = |directory: &str| directory == "log/t-0/";
        assert_eq!(check.describe_leftover(1, has_log_files), None);

        check.record(0, &deleted);
        assert_eq!(
            check.describe_leftover(1, has_log_files).unwrap(),
            "n2 still has files of a deleted topic in log/t-0/"
        );
        assert!(check.describe_leftover(0, has_log_files).unwrap().ends_with("log/t-0/"));
        assert!(check.describe_leftover(0, |directory| directory == "gone/").is_some());
        assert_eq!(check.describe_leftover(0, |_| false), None);

        // The topic is created again.
        check.record(0, &opened);
        assert_eq!(check.describe_leftover(0, has_log_files), None);
    }
}
