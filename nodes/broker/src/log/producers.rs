//! What a partition remembers of idempotent producers: the last five batches of each, by the numbers of
//! their records. A batch that is among them is in the log already and is acknowledged again with its
//! offsets; one that comes next is new; anything else is out of order, also what is older: clients take
//! "duplicate" for "stored", and nobody knows that of a batch that is cut otherwise. It follows from the log
//! alone, so every replica that has the same log remembers the same. Source: Kafka's `ProducerStateManager`.
//!
//! Where Kafka takes any number from a producer that it does not know, this one wants the first: a new
//! leader may otherwise take a producer's second batch before its first, which is then refused for
//! ever. To such a batch it says "out of order", after which clients send again what is missing, unless the
//! producer may have been forgotten: "unknown" has them begin anew. Left out: transactions, and forgetting
//! by time. The producer that wrote least recently is forgotten first.

use std::collections::{BTreeMap, VecDeque};

use super::Refusal;
use crate::batch::{Batch, Header};
use crate::rules::Plants;

/// Batches that are remembered of each.
const WINDOW: usize = 5;

/// A batch in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Written {
    sequence: i32,
    count: i32,
    first: i64,
    last: i64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Producer {
    epoch: i16,
    /// The oldest first; never empty.
    window: VecDeque<Written>,
}

/// What is to be done with a batch that is not refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    /// It is appended.
    New,
    /// It is in the log, at these offsets.
    Repeated(i64, i64),
}

/// The producers of a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Producers {
    /// There may have been others before the log's beginning.
    pub(crate) blank: bool,
    most: usize,
    plants: Plants,
    all: BTreeMap<i64, Producer>,
    /// Who wrote last at which offset.
    latest: BTreeMap<i64, i64>,
}

/// The number after so many more; numbers begin anew at 0 after 2^31 - 1.
fn advance(sequence: i32, count: i32) -> i32 {
    ((i64::from(sequence) + i64::from(count)) & i64::from(i32::MAX)) as i32
}

impl Producers {
    /// None, and how many may be remembered.
    pub(crate) fn new(most: u64, plants: Plants) -> Producers {
        let most = usize::try_from(most.max(1)).unwrap_or(usize::MAX);
        Producers { blank: false, most, plants, all: BTreeMap::new(), latest: BTreeMap::new() }
    }

    /// Whether none is known.
    pub(crate) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// The same without any.
    pub(crate) fn emptied(&self) -> Producers {
        Producers { all: BTreeMap::new(), latest: BTreeMap::new(), ..*self }
    }

    /// What is to be done with a producer's batch.
    pub(crate) fn admit(&self, header: &Header) -> Result<Admission, Refusal> {
        if header.producer < 0 {
            return Ok(Admission::New);
        }
        let sequence = header.sequence;
        let Some(known) = self.all.get(&header.producer) else {
            // A table with room has forgotten nobody, if it was there from the beginning.
            return match sequence {
                0 => Ok(Admission::New),
                _ if self.plants.producers_not_rebuilt => Ok(Admission::New),
                _ if self.all.len() < self.most && !self.blank => Err(Refusal::OutOfOrderSequence),
                _ => Err(Refusal::UnknownProducer),
            };
        };
        if header.producer_epoch < known.epoch {
            return Err(Refusal::InvalidProducerEpoch);
        }
        if header.producer_epoch > known.epoch {
            return match sequence {
                0 => Ok(Admission::New),
                _ => Err(Refusal::OutOfOrderSequence),
            };
        }
        let count = header.last_offset_delta + 1;
        let same = |w: &&Written| w.sequence == sequence && w.count == count;
        if let Some(written) = known.window.iter().find(same) {
            return Ok(Admission::Repeated(written.first, written.last));
        }
        let last = known.window.back().expect("a producer is known by what it wrote");
        let next = advance(last.sequence, last.count);
        // Numbers go round, so what lies less than half of the way back is older.
        let ahead = sequence.wrapping_sub(next) & i32::MAX;
        match ahead {
            0 => Ok(Admission::New),
            _ if ahead >= 1 << 30 && self.plants.window_of_one => Ok(Admission::New),
            _ => Err(Refusal::OutOfOrderSequence),
        }
    }

    /// A batch is in the log.
    pub(crate) fn note(&mut self, batch: &Batch) {
        let header = batch.header();
        if header.producer < 0 {
            return;
        }
        let written = Written {
            sequence: header.sequence,
            count: header.last_offset_delta + 1,
            first: batch.first(),
            last: batch.last(),
        };
        self.put(header.producer, header.producer_epoch, written);
        if self.all.len() > self.most
            && let Some((_, oldest)) = self.latest.pop_first()
        {
            self.all.remove(&oldest);
        }
    }

    fn put(&mut self, id: i64, epoch: i16, written: Written) {
        let fresh = Producer { epoch, window: VecDeque::with_capacity(WINDOW) };
        let producer = self.all.entry(id).or_insert(fresh);
        if let Some(last) = producer.window.back() {
            self.latest.remove(&last.last);
        }
        if producer.epoch != epoch {
            (producer.epoch, producer.window) = (epoch, VecDeque::with_capacity(WINDOW));
        }
        let most = if self.plants.window_of_one { 1 } else { WINDOW };
        while producer.window.len() >= most {
            producer.window.pop_front();
        }
        producer.window.push_back(written);
        self.latest.insert(written.last, id);
    }

    /// In bytes: for each its id, its epoch, how many batches, and those.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        out.extend_from_slice(&(self.all.len() as u32).to_be_bytes());
        for (id, producer) in &self.all {
            out.extend_from_slice(&id.to_be_bytes());
            out.extend_from_slice(&producer.epoch.to_be_bytes());
            out.push(producer.window.len() as u8);
            for written in &producer.window {
                out.extend_from_slice(&written.sequence.to_be_bytes());
                out.extend_from_slice(&written.count.to_be_bytes());
                out.extend_from_slice(&written.first.to_be_bytes());
                out.extend_from_slice(&written.last.to_be_bytes());
            }
        }
        out
    }

    /// Takes them off the front of bytes that `encode` made; what was remembered before is forgotten.
    pub(crate) fn decode(&mut self, from: &mut &[u8]) -> Option<()> {
        (self.all, self.latest) = (BTreeMap::new(), BTreeMap::new());
        let count = u32::from_be_bytes(take(from)?);
        for _ in 0..count {
            let id = i64::from_be_bytes(take(from)?);
            let epoch = i16::from_be_bytes(take(from)?);
            let [batches] = take(from)?;
            if batches == 0 {
                return None;
            }
            for _ in 0..batches {
                let sequence = i32::from_be_bytes(take(from)?);
                let count = i32::from_be_bytes(take(from)?);
                let first = i64::from_be_bytes(take(from)?);
                let last = i64::from_be_bytes(take(from)?);
                self.put(id, epoch, Written { sequence, count, first, last });
            }
        }
        // They may have been more when that was written.
        while self.all.len() > self.most {
            let (_, oldest) = self.latest.pop_first()?;
            self.all.remove(&oldest);
        }
        Some(())
    }
}

/// Takes so many bytes off the front.
pub(super) fn take<const N: usize>(from: &mut &[u8]) -> Option<[u8; N]> {
    let (taken, rest) = from.split_first_chunk::<N>()?;
    *from = rest;
    Some(*taken)
}

#[cfg(test)]
#[path = "producers_tests.rs"]
mod tests;
