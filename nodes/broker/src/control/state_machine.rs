//! The Raft state machine, made up of the metadata image and the consumer group store. Commands are
//! applied to the broker's shared state in log order, and tasks that wait for a change are woken.
//! Each command is charged once as `metadata_apply` work on the apply thread.
//!
//! No decisions are made here. They are made by the proposer or in `image`.

use std::io;

use bytes::Bytes;
use host::{Chunks, Host, Thread, Work};
use kafka_protocol::ResponseError;
use raft_driver::rope::RopeReader;
use raft_driver::{
    SnapshotImage as Snapshot, StateMachine, StateMachineFuture, unknown_format_error,
};

use super::command::{CommandResult, MetadataCommand};
use super::groups::SharedGroupStore;
use super::image::{MetadataImage, rejected_result};
use super::metadata::MetadataCache;
use super::{audit, encoding};
use crate::audit::MetadataAudit;
use crate::groups::audit::describe_applied_entry;
use crate::groups::entry::GroupLogEntry;
use crate::groups::store::GroupStore;
use crate::rules::InjectedBugs;

/// The state machine of the metadata Raft group.
pub(crate) struct MetadataStateMachine {
    host: Host,
    metadata: MetadataCache,
    group_store: SharedGroupStore,
    bugs: InjectedBugs,
    /// The apply thread.
    thread: Thread,
    /// The sizes, in bytes, of applied commands whose CPU cost has not been charged yet.
    uncharged_command_sizes: Vec<u64>,
}

impl MetadataStateMachine {
    /// Creates a state machine that updates the given metadata and group store.
    pub(super) fn new(
        host: Host,
        (metadata, group_store): (MetadataCache, SharedGroupStore),
        thread: Thread,
        bugs: InjectedBugs,
    ) -> MetadataStateMachine {
        MetadataStateMachine {
            host,
            metadata,
            group_store,
            bugs,
            thread,
            uncharged_command_sizes: Vec::new(),
        }
    }

    /// Applies an encoded consumer group entry.
    fn apply_consumer_group_entry(&self, payload: &[u8]) -> CommandResult {
        let Some(mut entry) = GroupLogEntry::decode(payload) else {
            return rejected_result(ResponseError::InvalidRequest);
        };
        if let GroupLogEntry::CommitOffsets { offsets, .. }
        | GroupLogEntry::CommitSignedOffsets { offsets, .. } = &mut entry
        {
            // A topic may have been deleted since the commit was proposed.
            let exists = |image: &MetadataImage, topic: &str| image.topics.contains_key(topic);
            self.metadata.with_applied_image(|image| {
                offsets.0.retain(|offset| exists(image, &offset.topic))
            });
        }
        match self.group_store.with_mut(|store| store.apply(&entry, self.bugs)) {
            Ok(()) => CommandResult::Done { changed: true },
            Err(why) => {
                if self.bugs.rejected_commit_stored {
                    let unchecked = InjectedBugs { old_generation_commits: true, ..self.bugs };
                    let _ = self.group_store.with_mut(|store| store.apply(&entry, unchecked));
                }
                rejected_result(why)
            }
        }
    }

    /// Injected bug `partition_epoch_unchecked`: gives an ISR change the current partition epoch.
    fn with_current_partition_epoch(&self, mut command: MetadataCommand) -> MetadataCommand {
        if let MetadataCommand::AlterIsr { topic_id, partition, partition_epoch, .. } = &mut command
        {
            let current = self.metadata.with_applied_image(|image| {
                Some(image.partition(image.topic_name(*topic_id)?, *partition)?.partition_epoch)
            });
            *partition_epoch = current.unwrap_or(*partition_epoch);
        }
        command
    }

    fn emit_audit(
        &self,
        index: u64,
        command: &MetadataCommand,
        payload: &[u8],
        outcome: &CommandResult,
    ) {
        let is_accepted = !matches!(outcome, CommandResult::Rejected { .. });
        if let Some(change) = audit::describe_command(command) {
            let image = self.metadata.with_applied_image(audit::describe_image);
            self.host.emit(MetadataAudit::Applied { index, change, is_accepted, image });
        } else if let Some(entry) = GroupLogEntry::decode(payload) {
            let describe =
                |store: &GroupStore| describe_applied_entry(store, index, &entry, is_accepted);
            self.host.emit(self.group_store.with(describe));
        }
    }

    /// Deletes a topic and all committed offsets for it.
    fn delete_topic(&self, index: u64, topic_id: u64) -> CommandResult {
        let name = self.metadata.with_applied_image(|image| image.topic_name(topic_id).cloned());
        let outcome = self.metadata.apply(index, &MetadataCommand::DeleteTopic { topic_id });
        if let Some(name) = name.filter(|_| !self.bugs.deleted_topic_keeps_offsets) {
            self.group_store.with_mut(|store| store.remove_topic_offsets(&name));
        }
        outcome
    }
}

impl StateMachine for MetadataStateMachine {
    fn knows(&self, context: &[u8]) -> bool {
        MetadataCommand::decode(context).is_some_and(|command| command.is_known_kind())
    }

    fn apply(&mut self, index: u64, _: u64, context: &Bytes, payload: &Bytes) -> Bytes {
        self.uncharged_command_sizes.push((context.len() + payload.len()) as u64);
        let command = MetadataCommand::decode(context)
            .expect("Raft only applies commands that `knows` accepted");
        let hash_before = self.state_hash();
        let outcome = match command {
            MetadataCommand::ApplyGroupEntry { .. } => self.apply_consumer_group_entry(payload),
            MetadataCommand::DeleteTopic { topic_id } => self.delete_topic(index, topic_id),
            MetadataCommand::AlterIsr { .. } if self.bugs.partition_epoch_unchecked => {
                self.metadata.apply(index, &self.with_current_partition_epoch(command.clone()))
            }
            _ if command.is_valid() => self.metadata.apply(index, &command),
            _ => rejected_result(ResponseError::InvalidRequest),
        };
        // `INELIGIBLE_REPLICA` raises the partition epoch, to fence duplicates of the request.
        if let CommandResult::Rejected { error_code } = outcome
            && error_code != ResponseError::IneligibleReplica.code()
        {
            assert!(self.state_hash() == hash_before, "the rejected entry {index} had an effect");
        }
        if cfg!(madsim) {
            self.emit_audit(index, &command, payload, &outcome);
        }
        outcome.encode().into()
    }

    fn snapshot(&self) -> Snapshot {
        let mut out = Snapshot::new();
        let groups = self.group_store.with(encoding::encode_groups);
        out.push(
            self.metadata.with_applied_image(|image| encoding::encode_snapshot(image, groups)),
        );
        out
    }

    fn restore(&mut self, image: Chunks) -> io::Result<()> {
        let bytes = RopeReader::new(&image).take(image.len()).unwrap_or_default();
        // The snapshot file was intact, so a decoding failure means an unsupported format, not
        // corruption.
        let (image, groups) = encoding::decode_snapshot(&bytes)
            .ok_or_else(|| unknown_format_error("the metadata in a snapshot"))?;
        if cfg!(madsim) {
            self.host.emit(MetadataAudit::Restored {
                index: image.applied_index,
                image: audit::describe_image(&image),
            });
        }
        self.metadata.replace_image(image);
        self.group_store.with_mut(|store| *store = groups);
        Ok(())
    }

    fn state_hash(&self) -> u64 {
        self.metadata
            .with_applied_image(|image| image.hash())
            .wrapping_add(self.group_store.with(GroupStore::hash))
    }

    fn size(&self) -> u64 {
        self.metadata.with_applied_image(encoding::estimate_snapshot_size)
            + self.group_store.with(GroupStore::approx_encoded_size)
    }

    fn settles(&self) -> bool {
        true
    }

    fn settle(&mut self) -> Option<StateMachineFuture> {
        let uncharged = std::mem::take(&mut self.uncharged_command_sizes);
        let thread = self.thread.clone();
        (!uncharged.is_empty()).then(|| -> StateMachineFuture {
            Box::pin(async move {
                for bytes in uncharged {
                    thread.run_job(Work { kind: "metadata_apply", bytes }, || ()).await;
                }
                Ok(())
            })
        })
    }
}
