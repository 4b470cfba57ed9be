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

use super::command::{Answer, Command};
use super::encoding;
use super::groups::Book;
use super::image::{Image, refused};
use super::metadata::Metadata;
use crate::groups::entry::Entry;
use crate::groups::ledger::Ledger;
use crate::rules::Plants;
use kafka_protocol::ResponseError;

/// The state machine of the metadata Raft group.
pub(crate) struct Machine {
    metadata: Metadata,
    book: Book,
    plants: Plants,
    /// The apply thread.
    thread: Thread,
    /// The sizes, in bytes, of applied commands whose CPU cost has not been charged yet.
    owed: Vec<u64>,
}

impl Machine {
    /// Creates a state machine that updates the given metadata and group store.
    pub(super) fn new(
        (metadata, book): (Metadata, Book),
        thread: Thread,
        plants: Plants,
    ) -> Machine {
        Machine { metadata, book, plants, thread, owed: Vec::new() }
    }

    /// Applies an encoded consumer group entry.
    fn group(&self, about: &[u8]) -> Answer {
        let Some(mut entry) = Entry::decode(about) else {
            return refused(ResponseError::InvalidRequest);
        };
        if let Entry::Commit { offsets, .. } = &mut entry {
            // A topic may have been deleted since the commit was proposed.
            let there = |image: &Image, topic: &str| image.topics.contains_key(topic);
            self.metadata.with(|image| offsets.0.retain(|offset| there(image, &offset.topic)));
        }
        match self.book.change(|ledger| ledger.apply(&entry, self.plants)) {
            Ok(()) => Answer::Done { changed: true },
            Err(why) => refused(why),
        }
    }

    /// Deletes a topic and all committed offsets for it.
    fn delete(&self, index: u64, topic: u64) -> Answer {
        let name = self.metadata.with(|image| image.name(topic).cloned());
        let answer = self.metadata.apply(index, &Command::Delete { topic });
        if let Some(name) = name {
            self.book.change(|ledger| ledger.forget_topic(&name));
        }
        answer
    }
}

impl StateMachine for Machine {
    fn knows(&self, context: &[u8]) -> bool {
        Command::decode(context).is_some_and(|command| command.is_known())
    }

    fn apply(&mut self, index: u64, _: u64, context: &Bytes, about: &Bytes) -> Bytes {
        self.owed.push((context.len() + about.len()) as u64);
        let command =
            Command::decode(context).expect("Raft only applies commands that `knows` accepted");
        let answer = match command {
            Command::Group { .. } => self.group(about),
            Command::Delete { topic } => self.delete(index, topic),
            _ if command.is_sound() => self.metadata.apply(index, &command),
            _ => refused(ResponseError::InvalidRequest),
        };
        answer.encode().into()
    }

    fn snapshot(&self) -> Snapshot {
        let mut out = Snapshot::new();
        let groups = self.book.with(encoding::groups);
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
        self.book.change(|ledger| *ledger = groups);
        Ok(())
    }

    fn state_hash(&self) -> u64 {
        self.metadata.with(|image| image.hash()).wrapping_add(self.book.with(Ledger::hash))
    }

    fn size(&self) -> u64 {
        self.metadata.with(encoding::size) + self.book.with(Ledger::size)
    }

    fn settles(&self) -> bool {
        true
    }

    fn settle(&mut self) -> Option<Settling> {
        let owed = std::mem::take(&mut self.owed);
        let thread = self.thread.clone();
        (!owed.is_empty()).then(|| -> Settling {
            Box::pin(async move {
                for bytes in owed {
                    thread.run(Work { kind: "metadata_apply", bytes }, || ()).await;
                }
                Ok(())
            })
        })
    }
}
