//! After all faults are healed, no broker has files of a deleted topic. This detects disk
//! space that is never freed, for example by a broker that was down during the deletion.
//!
//! The same holds when a broker creates a topic of the same name, which would hide the old files.
//!
//! A topic counts as deleted once any broker has removed it; a run without that is vacuous.
//! Nothing is required of a broker that
//! stays down because its disk is damaged.

use std::collections::BTreeMap;

use broker::PartitionId;
use broker::event::BrokerEvent;
use generic_checks::common::entry::{define_liveness_check, make_without_argument};
use generic_checks::common::evidence::counted_evidence;
use generic_checks::common::node::node_name;
use record::evidence::CheckEvidence;
use seed::check::{Check, CheckView, Finding, ObservedEvent};
use seed::registry::CheckDefinition;

use crate::checks::partition::{PerPartition, get_or_default};

pub const CHECK_DEFINITION: CheckDefinition = define_liveness_check(
    "no broker has files of a deleted topic when it creates the topic again, or after all faults \
     are healed",
    make_without_argument::<DeletedTopicsRemoved>,
);

/// Where a broker moves a log's files before it deletes them.
const TRASH_DIRECTORY: &str = "gone/";

#[derive(Default)]
struct ReplicaState {
    /// The broker has reported that it holds no data from before this epoch.
    first_epoch: i32,
    has_log: bool,
    /// Whether the broker's last report was the removal of its log.
    was_just_removed: bool,
}

#[derive(Default)]
struct DeletedTopicsRemoved {
    /// Each partition's replicas, by host.
    partitions: PerPartition<BTreeMap<usize, ReplicaState>>,
    removed_log_count: u64,
    /// The first leftover that a new topic has hidden.
    hidden_leftover: Option<Finding>,
}

fn leftover(host: usize, directory: &str) -> Finding {
    let text = format!("{} kept files of a deleted topic in {directory}", node_name(host));
    Finding::on_host(host, text)
}

impl DeletedTopicsRemoved {
    fn replica_mut(&mut self, partition_id: &PartitionId, host: usize) -> &mut ReplicaState {
        get_or_default(&mut self.partitions, partition_id).entry(host).or_default()
    }

    /// Records `event`. `has_files` tells whether a directory of `host` contains files.
    fn record(&mut self, host: usize, event: &BrokerEvent, has_files: impl Fn(&str) -> bool) {
        match event {
            BrokerEvent::LogOpened { place, .. } => self.replica_mut(place, host).has_log = true,
            BrokerEvent::Deleted { place, epoch } => {
                // A broker reports this before it removes a log, and before it creates the next one.
                let replica = self.replica_mut(place, host);
                let removes = std::mem::take(&mut replica.has_log);
                let creates = std::mem::replace(&mut replica.was_just_removed, removes) && !removes;
                replica.first_epoch = *epoch;
                self.removed_log_count += u64::from(removes);
                let directory = format!("log/{place}/");
                if creates && has_files(&directory) {
                    self.hidden_leftover.get_or_insert_with(|| leftover(host, &directory));
                }
            }
            _ => {}
        }
    }

    /// Describes what `host` still has of a deleted topic.
    fn describe_leftover(&self, host: usize, has_files: impl Fn(&str) -> bool) -> Option<Finding> {
        let deleted_logs = self.partitions.iter().filter(|(_, replicas)| {
            replicas.get(&host).is_some_and(|own| {
                !own.has_log || replicas.values().any(|other| other.first_epoch > own.first_epoch)
            })
        });
        let directory = deleted_logs
            .map(|(partition_id, _)| format!("log/{partition_id}/"))
            .chain([TRASH_DIRECTORY.to_string()])
            .find(|directory| has_files(directory))?;
        Some(leftover(host, &directory))
    }
}

impl Check for DeletedTopicsRemoved {
    hears!(BrokerEvent);
    ignores_broker!(batches);
    compares!(|check| check.removed_log_count);
    violation_code!("files_left");

    fn observe(
        &mut self,
        observed: &ObservedEvent<'_>,
        view: &CheckView<'_>,
    ) -> Result<(), Finding> {
        let host = observed.host;
        if let Some(event) = observed.get() {
            self.record(host, event, |prefix| view.file_count_with_prefix(host, prefix) > 0);
        }
        Ok(())
    }

    awaits!(|check, view| {
        let mut hosts = (0..view.node_count()).filter(|host| !view.has_refused_to_serve(*host));
        let leftover = hosts.find_map(|host| {
            check.describe_leftover(host, |prefix| view.file_count_with_prefix(host, prefix) > 0)
        });
        check.hidden_leftover.clone().or(leftover)
    });

    /// Leftover files do not keep clients from reading back.
    fn is_back(&self, _: &CheckView<'_>) -> Option<bool> {
        Some(true)
    }

    fn evidence(&self, _: &CheckView<'_>) -> CheckEvidence {
        counted_evidence(
            "deleted_topics_removed",
            (self.removed_log_count, "logs of deleted topics"),
            "no broker removed a topic's log; the workload `kafka_admin` deletes topics",
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::in_sync::tests::test_partition;

    #[test]
    fn every_broker_must_remove_the_log_and_its_files() {
        let opened =
            BrokerEvent::LogOpened { place: test_partition(), start: 0, end: 0, torn: 0, read: 0 };
        let deleted = BrokerEvent::Deleted { place: test_partition(), epoch: 4 };
        let mut check = DeletedTopicsRemoved::default();
        check.record(0, &opened, |_| true);
        check.record(1, &opened, |_| true);
        let has_log_files = |directory: &str| directory == "log/t-0/";
        assert_eq!(check.describe_leftover(1, has_log_files), None);

        check.record(0, &deleted, |_| true);
        assert_eq!(
            check.describe_leftover(1, has_log_files).unwrap(),
            Finding::on_host(1, "n2 kept files of a deleted topic in log/t-0/")
        );
        assert!(check.describe_leftover(0, has_log_files).unwrap().text.ends_with("log/t-0/"));
        assert!(check.describe_leftover(0, |directory| directory == "gone/").is_some());
        assert_eq!(check.describe_leftover(0, |_| false), None);
        assert_eq!(check.hidden_leftover, None);

        // The topic is created again, in a directory that is not empty.
        check.record(0, &deleted, has_log_files);
        assert!(check.hidden_leftover.is_some());
        check.record(0, &opened, |_| true);
        assert_eq!(check.describe_leftover(0, has_log_files), None);
    }
}
