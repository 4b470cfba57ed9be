//! What lies in the log about groups: a generation with its members, what the leader of a generation gave
//! each of them, offsets that were committed, and what was deleted. An entry says under which conditions it
//! holds (the generation that it follows, the member that commits), and `ledger` refuses it where they do
//! not: so a coordinator that was deposed can at worst propose in vain.
//!
//! What is released stays as it is: whatever has more to say gets a kind of its own. Left out: who waits for
//! what, and until when. That is the coordinator's memory (`group`).

use bytes::Bytes;

use crate::coding::{Coded, Label, List, coded, coded_fields};

/// The most entries of one kind that an entry may bring: members, parts, offsets.
pub(crate) const MAX_ITEMS: usize = 32_768;

/// A member, as it named itself when it joined.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Seat {
    /// Its id, which a coordinator gave it.
    pub(crate) id: Label,
    /// The name under which it comes back after a restart, if it has one (KIP-345).
    pub(crate) instance: Option<Label>,
    /// What its software calls itself.
    pub(crate) client: Label,
    /// Where it is.
    pub(crate) host: Label,
    /// How long it may be silent.
    pub(crate) session_ms: u32,
    /// How long it may take to join again.
    pub(crate) rebalance_ms: u32,
    /// The ways of assigning that it knows, the one that it likes best first, each with what it says there.
    pub(crate) protocols: List<(Label, Bytes)>,
    /// What it was given.
    pub(crate) assignment: Bytes,
}

impl Seat {
    /// Bytes that it says of itself.
    pub(crate) fn said(&self) -> usize {
        self.protocols.0.iter().map(|(name, said)| name.len() + said.len()).sum()
    }
}

coded_fields! {
    Seat { id, instance, client, host, session_ms, rebalance_ms, protocols, assignment }
}

/// A generation of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Roster {
    /// Its number. Each is given once.
    pub(crate) generation: i32,
    /// The kind of group: `consumer` for consumers.
    pub(crate) kind: Label,
    /// The way of assigning that all members know.
    pub(crate) protocol: Label,
    /// The member that assigns.
    pub(crate) leader: Label,
    /// All members, by id.
    pub(crate) seats: List<Seat>,
}

coded_fields! { Roster { generation, kind, protocol, leader, seats } }

/// How far a group has come in a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Offset {
    /// The topic.
    pub(crate) topic: Label,
    /// The partition.
    pub(crate) partition: u32,
    /// The next record.
    pub(crate) offset: i64,
    /// One more than the epoch of the record before that; 0 if it is not known.
    pub(crate) epoch: u32,
    /// What the client wrote beside it.
    pub(crate) note: Label,
}

coded_fields! { Offset { topic, partition, offset, epoch, note } }

coded! {
    /// An entry.
    Entry {
        /// The group has a new generation, the one after the last.
        1 Generation { group: Label, roster: Roster }
        /// The leader of that generation gave each member its part.
        2 Parts { group: Label, generation: i32, parts: List<(Label, Bytes)> }
        /// The group has come so far. Whoever is in a group commits as that member of that generation;
        /// nobody else commits while it has members.
        3 Commit { group: Label, by: Option<(Label, i32)>, offsets: List<Offset> }
        /// A member came back under another id, in the same generation, and keeps its part.
        4 Reseat { group: Label, generation: i32, from: Label, seat: Seat }
        /// The group is deleted, if it has no members.
        5 Delete { group: Label }
        /// How far it had come in these partitions is forgotten.
        6 Forget { group: Label, places: List<(Label, u32)> }
        /// Groups without members have been so for that much longer. Those beyond `most_ms` are forgotten.
        7 Age { by_ms: u64, most_ms: u64 }
    }
}

impl Entry {
    /// Whether it brings no more than there can be.
    pub(crate) fn is_sound(&self) -> bool {
        let count = match self {
            Entry::Generation { roster, .. } => roster.seats.0.len(),
            Entry::Parts { parts, .. } => parts.0.len(),
            Entry::Commit { offsets, .. } => offsets.0.len(),
            Entry::Forget { places, .. } => places.0.len(),
            Entry::Reseat { .. } | Entry::Delete { .. } | Entry::Age { .. } => 0,
        };
        count <= MAX_ITEMS
    }

    /// Whether an entry that begins with that byte is known to this version.
    pub(crate) fn knows(kind: u8) -> bool {
        (1..=7).contains(&kind)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn label(text: &str) -> Label {
        text.into()
    }

    /// One entry of each kind, as released versions wrote it.
    fn entries() -> Vec<(Entry, &'static [u8])> {
        let group = label("g");
        let note = label("");
        let seat = Seat {
            id: label("m"),
            instance: Some(label("i")),
            session_ms: 258,
            rebalance_ms: 1,
            protocols: List(vec![(label("p"), Bytes::from_static(b"xy"))]),
            ..Seat::default()
        };
        let roster = Roster {
            generation: 3,
            kind: label("c"),
            protocol: label("p"),
            leader: label("m"),
            seats: List(vec![seat.clone()]),
        };
        let offset = Offset { topic: label("t"), partition: 2, offset: 258, epoch: 0, note };
        let offsets = List(vec![offset]);
        let by = Some((label("m"), 3));
        vec![
            (
                Entry::Generation { group: group.clone(), roster },
                b"\x01\x01\0g\x03\0\0\0\x01\0c\x01\0p\x01\0m\x01\0\0\0\
                  \x01\0m\x01\x01\0i\0\0\0\0\x02\x01\0\0\x01\0\0\0\x01\0\0\0\x01\0p\x02\0\0\0xy\0\0\0\0",
            ),
            (
                Entry::Parts {
                    group: group.clone(),
                    generation: 3,
                    parts: List(vec![(label("m"), Bytes::from_static(b"z"))]),
                },
                b"\x02\x01\0g\x03\0\0\0\x01\0\0\0\x01\0m\x01\0\0\0z",
            ),
            (
                Entry::Commit { group: group.clone(), by, offsets },
                b"\x03\x01\0g\x01\x01\0m\x03\0\0\0\x01\0\0\0\x01\0t\x02\0\0\0\
                  \x02\x01\0\0\0\0\0\0\0\0\0\0\0\0",
            ),
            (
                Entry::Reseat {
                    group: group.clone(),
                    generation: 3,
                    from: label("o"),
                    seat: Seat { instance: None, protocols: List::default(), ..seat },
                },
                b"\x04\x01\0g\x03\0\0\0\x01\0o\x01\0m\0\0\0\0\0\x02\x01\0\0\x01\0\0\0\0\0\0\0\0\0\0\0",
            ),
            (Entry::Delete { group: group.clone() }, b"\x05\x01\0g"),
            (
                Entry::Forget { group, places: List(vec![(label("t"), 1)]) },
                b"\x06\x01\0g\x01\0\0\0\x01\0t\x01\0\0\0",
            ),
            (Entry::Age { by_ms: 1, most_ms: 2 }, b"\x07\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0"),
        ]
    }

    #[test]
    fn entries_lie_in_bytes_as_they_always_did() {
        for (number, (entry, bytes)) in (1..).zip(entries()) {
            assert_eq!(entry.encode(), bytes, "{entry:?}");
            assert_eq!(Entry::decode(bytes), Some(entry.clone()));
            assert!(entry.is_sound() && Entry::knows(number) && bytes[0] == number);
            for cut in 0..bytes.len() {
                assert_eq!(Entry::decode(&bytes[..cut]), None, "{entry:?} {cut}");
            }
        }
        assert!(!Entry::knows(0) && !Entry::knows(8));
    }
}
