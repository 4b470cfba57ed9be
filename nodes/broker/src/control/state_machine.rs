//! The Raft state machine, made up of the metadata image and the consumer group store. Commands are
//! applied to the broker's shared state in log order, and tasks that wait for a change are woken.
//! Each command is charged once as `metadata_apply` work on the apply thread.
//!
//! No decisions are made here. They are made by the proposer or in `image`.

use std::io;

use bytes::Bytes;
use host::{Chunks, Thread, Work};
use raft_driver::rope::Reader;
use raft_driver::{Image as Snapshot, Settling, StateMachine, foreign};

use super::command::{Command, CommandResult};
use super::encoding;
use super::groups::SharedGroupStore;
use super::image::{Image, rejected};
use super::metadata::Metadata;
use crate::groups::entry::Entry;
use crate::groups::store::GroupStore;
use crate::rules::Plants;
use kafka_protocol::ResponseError;

/// The state machine of the metadata Raft group.
pub(crate) struct MetadataStateMachine {
    metadata: Metadata,
    group_store: SharedGroupStore,
    bugs: Plants,
    /// The apply thread.
    thread: Thread,
    /// The sizes, in bytes, of applied commands whose CPU cost has not been charged yet.
    uncharged: Vec<u64>,
}

impl MetadataStateMachine {
    /// Creates a state machine that updates the given metadata and group store.
    pub(super) fn new(
        (metadata, group_store): (Metadata, SharedGroupStore),
        thread: Thread,
        bugs: Plants,
    ) -> MetadataStateMachine {
        MetadataStateMachine { metadata, group_store, bugs, thread, uncharged: Vec::new() }
    }

    /// Applies an encoded consumer group entry.
    fn apply_group_entry(&self, payload: &[u8]) -> CommandResult {
        let Some(mut entry) = Entry::decode(payload) else {
            return rejected(ResponseError::InvalidRequest);
        };
        if let Entry::Commit { offsets, .. } = &mut entry {
            // A topic may have been deleted since the commit was proposed.
            let exists = |image: &Image, topic: &str| image.topics.contains_key(topic);
            self.metadata.with(|image| offsets.0.retain(|offset| exists(image, &offset.topic)));
        }
        match self.group_store.with_mut(|store| store.apply(&entry, self.bugs)) {
            Ok(()) => CommandResult::Done { changed: true },
            Err(why) => rejected(why),
        }
    }

    /// Deletes a topic and all committed offsets for it.
    fn delete_topic(&self, index: u64, topic: u64) -> CommandResult {
        let name = self.metadata.with(|image| image.topic_name(topic).cloned());
        let outcome = self.metadata.apply(index, &Command::Delete { topic });
        if let Some(name) = name {
            self.group_store.with_mut(|store| store.remove_topic_offsets(&name));
        }
        outcome
    }
}

impl StateMachine for MetadataStateMachine {
    fn knows(&self, context: &[u8]) -> bool {
        Command::decode(context).is_some_and(|command| command.is_known())
    }

    fn apply(&mut self, index: u64, _: u64, context: &Bytes, payload: &Bytes) -> Bytes {
        self.uncharged.push((context.len() + payload.len()) as u64);
        let command =
            Command::decode(context).expect("Raft only applies commands that `knows` accepted");
        let outcome = match command {
            Command::Group { .. } => self.apply_group_entry(payload),
            Command::Delete { topic } => self.delete_topic(index, topic),
            _ if command.is_valid() => self.metadata.apply(index, &command),
            _ => rejected(ResponseError::InvalidRequest),
        };
        outcome.encode().into()
    }

    fn snapshot(&self) -> Snapshot {
        let mut out = Snapshot::new();
        let groups = self.group_store.with(encoding::encode_groups);
        out.push(self.metadata.with(|image| encoding::encode(image, groups)));
        out
    }

    fn restore(&mut self, image: Chunks) -> io::Result<()> {
        let bytes = Reader::new(&image).take(image.len()).unwrap_or_default();
        // The snapshot file was intact, so a decoding failure means an unsupported format, not
        // corruption.
        let (image, groups) =
            encoding::decode(&bytes).ok_or_else(|| foreign("the metadata in a snapshot"))?;
        self.metadata.replace(image);
        self.group_store.with_mut(|store| *store = groups);
        Ok(())
    }

    fn state_hash(&self) -> u64 {
        self.metadata
            .with(|image| image.hash())
            .wrapping_add(self.group_store.with(GroupStore::hash))
    }

    fn size(&self) -> u64 {
        self.metadata.with(encoding::size) + self.group_store.with(GroupStore::size)
    }

    fn settles(&self) -> bool {
        true
    }

    fn settle(&mut self) -> Option<Settling> {
        let uncharged = std::mem::take(&mut self.uncharged);
        let thread = self.thread.clone();
        (!uncharged.is_empty()).then(|| -> Settling {
            Box::pin(async move {
                for bytes in uncharged {
                    thread.run(Work { kind: "metadata_apply", bytes }, || ()).await;
                }
                Ok(())
            })
        })
    }
}
