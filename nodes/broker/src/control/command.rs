//! What lies in the log of the metadata's group: one decision of the controller, or one wish of a
//! broker that the image grants or refuses; and what the image answers. Whatever a decision rests
//! on beside the image travels with the command, settings too, so that every broker comes to the
//! same image by the same log.
//!
//! What is released stays as it is: a command with more to say gets a kind of its own. A broker that does not
//! know one ends over it, and refuses one that it knows and that asks for what cannot be.

use std::sync::Arc;

use super::settings::{self, Settings};
use crate::coding::{Coded, coded};
use crate::groups::entry::Entry;

/// The most hosts of a cluster, hence replicas of a partition.
pub(crate) const MAX_HOSTS: usize = 64;
/// The longest name of a topic, in bytes.
pub(crate) const MAX_NAME: usize = 249;

/// The most partitions that `Command::Create` may ask for: as many as a topic had in the first version.
pub(crate) const MAX_PLAIN: u32 = 64;
/// The most high watermarks of one command.
pub(crate) const MAX_NOTES: usize = 1024;

/// Whom the controller may make a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Election {
    /// A replica that is in sync.
    Clean,
    /// Another only if none that is in sync lives.
    Unclean,
    /// Any that lives, and rather one that is not in sync; a defect.
    Any,
}

impl Coded for Election {
    fn put(&self, out: &mut Vec<u8>) {
        out.push(*self as u8);
    }

    fn take(from: &mut &[u8]) -> Option<Election> {
        [Election::Clean, Election::Unclean, Election::Any]
            .get(usize::from(u8::take(from)?))
            .copied()
    }
}

coded! {
    /// An entry of the log.
    Command {
        /// A boot of a broker makes itself known. Its `incarnation` was drawn at the boot, so that a
        /// repetition is known for one. If it `keeps`, which is a defect, it goes on leading what it led
        /// before, in the epoch that it had; if `empty`, it found no log on its disk.
        1 Register { broker: i32, incarnation: u128, election: Election, keeps: bool, empty: bool }
        /// A broker is gone.
        2 Fence { broker: i32, epoch: i64, election: Election }
        /// It is there again.
        3 Unfence { broker: i32, epoch: i64, election: Election }
        /// A topic is wanted; its replicas go to hosts among 1 to `hosts`.
        4 Create { hosts: u8, partitions: u32, replication: u8, name: Arc<str> }
        /// A leader wants other in-sync replicas. The epochs are those that it knows.
        5 Alter {
            topic: u64, partition: u32, broker: i32, broker_epoch: i64, leader_epoch: i32,
            partition_epoch: i32, isr: Vec<i32>
        }
        /// The high watermarks of these partitions, by topic and number, are at least that.
        6 Watermarks { ends: Vec<(u64, u32, i64)> }
        /// A broker needs ids for producers; if `afresh`, they count from 0 again, which is a defect.
        7 Ids { broker: i32, epoch: i64, count: u32, afresh: bool }
        /// Something about consumer groups, of that kind (`groups::entry`); what it is comes beside it.
        8 Group { kind: u8 }
        /// A topic is gone, with all that was in it.
        9 Delete { topic: u64 }
        /// A topic is wanted that has settings of its own, or more partitions than `Create` may ask for.
        10 CreateWith { hosts: u8, partitions: u32, replication: u8, settings: Settings, name: Arc<str> }
        /// A topic is to have so many partitions; new ones go to hosts among 1 to `hosts`.
        11 Extend { topic: u64, hosts: u8, partitions: u32 }
        /// Settings of a topic change.
        12 Configure { topic: u64, changes: Vec<settings::Change> }
        /// From now on brokers are not trusted after an unclean stop, and nothing becomes visible while fewer
        /// replicas than that are in sync.
        13 Distrust { needs: u8 }
    }
}

coded! {
    /// What a proposer is told.
    Answer {
        /// It is so now; `changed` if it was not before.
        1 Done { changed: bool }
        /// The broker is known under this epoch.
        2 Registered { epoch: i64 }
        /// The topic is there.
        3 Created { topic: u64 }
        /// The partition is so now.
        4 Altered { leader: i32, leader_epoch: i32, partition_epoch: i32, isr: Vec<i32> }
        /// These ids are the broker's, from the first on.
        5 Ids { first: i64 }
        /// Nothing was done, for the reason that Kafka's error code tells.
        6 Refused { code: i16 }
    }
}

/// Whether a host can have that number.
pub(super) fn is_host(id: i32) -> bool {
    (1..=MAX_HOSTS as i32).contains(&id)
}

impl Command {
    /// Whether this version knows all of it.
    pub(crate) fn is_known(&self) -> bool {
        !matches!(self, Command::Group { kind } if !Entry::knows(*kind))
    }

    /// Whether it asks for what can be, and does not name more than there can be.
    pub(crate) fn is_sound(&self) -> bool {
        match self {
            Command::Register { broker, .. }
            | Command::Fence { broker, .. }
            | Command::Unfence { broker, .. }
            | Command::Ids { broker, .. } => is_host(*broker),
            Command::Create { name, .. } | Command::CreateWith { name, .. } => {
                name.len() <= MAX_NAME
            }
            Command::Alter { broker, isr, .. } => {
                is_host(*broker) && isr.len() <= MAX_HOSTS && isr.iter().all(|id| is_host(*id))
            }
            Command::Watermarks { ends } => ends.len() <= MAX_NOTES,
            Command::Group { .. } => true,
            Command::Configure { changes, .. } => changes.len() <= settings::MAX_CHANGES,
            Command::Delete { .. } | Command::Extend { .. } | Command::Distrust { .. } => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::sample::Index;

    fn retention() -> Settings {
        let mut settings = Settings::default();
        settings.change(&[(4, true, u64::MAX)]);
        settings
    }

    /// One command of each kind, as released versions wrote it.
    fn commands() -> Vec<(Command, Vec<u8>)> {
        let election = Election::Unclean;
        let epoch = 1 << 40;
        let isr = vec![64, 2];
        let keeps = false;
        let empty = true;
        let afresh = true;
        let topic = 9;
        let partition = 5;
        let broker_epoch = epoch;
        let leader_epoch = i32::MAX;
        let partition_epoch = 256;
        let fenced = [&[3, 0, 0, 0][..], &[0, 0, 0, 0, 0, 1, 0, 0, 1]].concat();
        let incarnation = 7 << 120 | 8;
        let ends = vec![(9, 5, 513), (u64::MAX, 0, 0)];
        let broker = 3;
        vec![
            (
                Command::Register { broker, incarnation, election, keeps, empty },
                [&[1, 3, 0, 0, 0, 8][..], &[0; 14], &[7, 1, 0, 1]].concat(),
            ),
            (Command::Fence { broker, epoch, election }, [&[2][..], &fenced].concat()),
            (Command::Unfence { broker, epoch, election }, [&[3][..], &fenced].concat()),
            (
                Command::Create { hosts: 4, partitions: 258, replication: 3, name: "a.b".into() },
                b"\x04\x04\x02\x01\0\0\x03a.b".to_vec(),
            ),
            (
                Command::Alter {
                    topic,
                    partition,
                    broker,
                    broker_epoch,
                    leader_epoch,
                    partition_epoch,
                    isr,
                },
                b"\x05\x09\0\0\0\0\0\0\0\x05\0\0\0\x03\0\0\0\0\0\0\0\0\x01\0\0\xff\xff\xff\x7f\0\x01\0\0\
                  \x40\0\0\0\x02\0\0\0"
                    .to_vec(),
            ),
            (
                Command::Watermarks { ends },
                b"\x06\x09\0\0\0\0\0\0\0\x05\0\0\0\x01\x02\0\0\0\0\0\0\
                  \xff\xff\xff\xff\xff\xff\xff\xff\0\0\0\0\0\0\0\0\0\0\0\0"
                    .to_vec(),
            ),
            (
                Command::Ids { broker, epoch, count: 1000, afresh },
                b"\x07\x03\0\0\0\0\0\0\0\0\x01\0\0\xe8\x03\0\0\x01".to_vec(),
            ),
            (Command::Group { kind: 3 }, b"\x08\x03".to_vec()),
            (Command::Distrust { needs: 2 }, b"\x0d\x02".to_vec()),
            (Command::Delete { topic }, b"\x09\x09\0\0\0\0\0\0\0".to_vec()),
            (
                Command::CreateWith {
                    hosts: 4,
                    partitions: 258,
                    replication: 3,
                    settings: retention(),
                    name: "a.b".into(),
                },
                b"\x0a\x04\x02\x01\0\0\x03\x01\x04\xff\xff\xff\xff\xff\xff\xff\xffa.b".to_vec(),
            ),
            (
                Command::Extend { topic, hosts: 4, partitions: 258 },
                b"\x0b\x09\0\0\0\0\0\0\0\x04\x02\x01\0\0".to_vec(),
            ),
            (
                Command::Configure { topic, changes: vec![(4, true, 258), (1, false, 0)] },
                b"\x0c\x09\0\0\0\0\0\0\0\x04\x01\x02\x01\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\0\0".to_vec(),
            ),
        ]
    }

    fn answers() -> [(Answer, &'static [u8]); 6] {
        let leader = 2;
        let leader_epoch = 3;
        let partition_epoch = 4;
        [
            (Answer::Done { changed: true }, b"\x01\x01"),
            (Answer::Registered { epoch: 258 }, b"\x02\x02\x01\0\0\0\0\0\0"),
            (Answer::Created { topic: u64::MAX }, b"\x03\xff\xff\xff\xff\xff\xff\xff\xff"),
            (
                Answer::Altered { leader, leader_epoch, partition_epoch, isr: vec![2, 1] },
                b"\x04\x02\0\0\0\x03\0\0\0\x04\0\0\0\x02\0\0\0\x01\0\0\0",
            ),
            (Answer::Ids { first: 1000 }, b"\x05\xe8\x03\0\0\0\0\0\0"),
            (Answer::Refused { code: -1 }, b"\x06\xff\xff\xff\xff"),
        ]
    }

    #[test]
    fn commands_and_answers_lie_in_bytes_as_they_always_did() {
        for (command, bytes) in commands() {
            assert!(command.is_sound());
            assert_eq!(command.encode(), bytes, "{command:?}");
            assert_eq!(Command::decode(&bytes), Some(command));
        }
        for (answer, bytes) in answers() {
            assert_eq!(answer.encode(), bytes, "{answer:?}");
            assert_eq!(Answer::decode(bytes), Some(answer));
        }
    }

    proptest! {
        #[test]
        fn other_bytes_are_refused_or_are_what_they_encode_to(
            which in any::<Index>(), changes in prop::collection::vec(any::<(Index, u8)>(), 1..9),
            more in prop::collection::vec(any::<u8>(), 0..40),
        ) {
            let change = |bytes: &mut Vec<u8>| {
                let len = bytes.len();
                changes.iter().for_each(|(at, to)| bytes[at.index(len)] = *to);
            };
            let commands = commands();
            let mut bytes = [&commands[which.index(commands.len())].1[..], &more].concat();
            change(&mut bytes);
            if let Some(command) = Command::decode(&bytes) {
                prop_assert_eq!(command.encode(), bytes);
            }
            let mut bytes = [answers()[which.index(6)].1, &more].concat();
            change(&mut bytes);
            if let Some(answer) = Answer::decode(&bytes) {
                prop_assert_eq!(answer.encode(), bytes);
            }
        }
    }

    #[test]
    fn what_cannot_be_is_known_and_not_sound() {
        let name = "x".repeat(MAX_NAME + 1).into();
        let long = Command::Create { hosts: 3, partitions: 1, replication: 1, name };
        let many = Command::Watermarks { ends: vec![(1, 1, 1); MAX_NOTES + 1] };
        let stranger = Command::Fence { broker: 65, epoch: 1, election: Election::Clean };
        let changes = vec![(1, false, 0); settings::MAX_CHANGES + 1];
        let varied = Command::Configure { topic: 1, changes };
        for wrong in [long, many, stranger, varied] {
            assert!(!wrong.is_sound());
            assert_eq!(Command::decode(&wrong.encode()), Some(wrong));
        }
    }
}
