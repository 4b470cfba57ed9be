//! Settings of topics: which there are, what values they may have, and those that a topic has of its own.
//! They have Kafka's names and are numbers in Kafka's units. In the log each lies under a key; one that this
//! version does not know is kept as it is, so a later version may add some.
//!
//! What Kafka lets people choose and this broker does one way only is taken where the value names that way:
//! many clients send it with every topic. Left out: compaction, transactions, settings for logs on other
//! machines.

use std::collections::BTreeMap;

use crate::coding::Coded;
use crate::config::Own;

/// No limit, in Kafka's settings.
const NONE: i64 = -1;

/// What the broker has as 0 where Kafka has no limit.
fn unless_zero(value: u64) -> i64 {
    if value == 0 { NONE } else { value as i64 }
}

/// A setting that topics may have of their own.
pub(crate) struct Known {
    /// How it is called in the log.
    key: u8,
    pub(crate) name: &'static str,
    /// What Kafka calls the broker's setting that holds where a topic has none.
    pub(crate) of_broker: &'static str,
    /// Its bounds.
    pub(crate) least: i64,
    pub(crate) most: i64,
    /// What the broker is set to.
    pub(crate) usual: fn(&Own) -> i64,
    pub(crate) about: &'static str,
}

macro_rules! known {
    ($($about:literal $key:literal $name:literal $of:literal $least:tt..$most:tt $usual:expr;)+) => {
        /// All of them, by name.
        pub(crate) static KNOWN: &[Known] = &[$(Known {
            key: $key,
            name: $name,
            of_broker: $of,
            least: $least,
            most: $most,
            usual: $usual,
            about: $about,
        }),+];
    };
}

known! {
    "The longest batch that is taken, in bytes, compressed as it is."
        1 "max.message.bytes" "message.max.bytes" 1024..33_554_432
        |own| own.message_max.0 as i64;
    "How many replicas have to be in sync for acks=all; fewer if the topic has not so many copies."
        2 "min.insync.replicas" "min.insync.replicas" 1..64
        |own| own.min_insync_replicas as i64;
    "How many bytes of a partition are kept at least; -1: all."
        3 "retention.bytes" "log.retention.bytes" NONE..(i64::MAX)
        |own| unless_zero(own.retention_bytes.0);
    "How long records are kept at least, in ms; -1: for ever."
        4 "retention.ms" "log.retention.ms" NONE..(i64::MAX)
        |own| unless_zero(own.retention.as_millis() as u64);
    "The length of a partition's files, in bytes."
        5 "segment.bytes" "log.segment.bytes" 4096..1_073_741_824
        |own| own.segment.0 as i64;
}

/// What is so for every topic, and which value of Kafka's setting says that.
pub(crate) struct Fixed {
    pub(crate) name: &'static str,
    pub(crate) value: fn(&Own) -> &'static str,
    /// Whether it is a list.
    pub(crate) list: bool,
    pub(crate) about: &'static str,
}

/// All of them, by name.
pub(crate) static FIXED: &[Fixed] = &[
    Fixed {
        name: "cleanup.policy",
        value: |_| "delete",
        list: true,
        about: "Old records are deleted; none are compacted.",
    },
    Fixed {
        name: "compression.type",
        value: |_| "producer",
        list: false,
        about: "Batches are kept as their producer compressed them.",
    },
    Fixed {
        name: "message.timestamp.type",
        value: |_| "CreateTime",
        list: false,
        about: "Records have the time that their producer gave them.",
    },
    Fixed {
        name: "preallocate",
        value: |_| "false",
        list: false,
        about: "Files grow as they are written.",
    },
    Fixed {
        name: "unclean.leader.election.enable",
        value: |own| if own.unclean_election { "true" } else { "false" },
        list: false,
        about: "Whether a replica that is not in sync may lead if no other is there.",
    },
];

/// What a topic has of its own.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Settings {
    by_key: BTreeMap<u8, i64>,
}

/// A change of one setting: its key, whether there is to be a value, and that value's bits.
pub(crate) type Change = (u8, bool, u64);

/// The most of them at once.
pub(super) const MAX_CHANGES: usize = 64;

impl Settings {
    /// The value of a setting that holds for the topic on a broker with these settings.
    pub(crate) fn in_force(&self, name: &str, own: &Own) -> i64 {
        let known = KNOWN.iter().find(|known| known.name == name);
        known.map_or(NONE, |known| known.of(self).unwrap_or_else(|| (known.usual)(own)))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_key.is_empty()
    }

    /// Their numbers, for a hash.
    pub(super) fn numbers(&self) -> impl Iterator<Item = u64> {
        self.by_key.iter().flat_map(|(key, value)| [u64::from(*key), *value as u64])
    }

    /// Whether these changes would change nothing.
    pub(super) fn has(&self, changes: &[Change]) -> bool {
        let wanted = |(_, has, bits): &Change| has.then_some(*bits as i64);
        changes.iter().all(|change| self.by_key.get(&change.0).copied() == wanted(change))
    }

    /// Carries out changes.
    pub(super) fn change(&mut self, changes: &[Change]) {
        for (key, has, bits) in changes {
            match has {
                true => self.by_key.insert(*key, *bits as i64),
                false => self.by_key.remove(key),
            };
        }
    }
}

/// How many, and each by its key.
impl Coded for Settings {
    fn put(&self, out: &mut Vec<u8>) {
        out.push(self.by_key.len() as u8);
        self.by_key.iter().for_each(|(key, value)| (*key, *value as u64).put(out));
    }

    fn take(from: &mut &[u8]) -> Option<Settings> {
        let mut by_key = BTreeMap::new();
        for _ in 0..u8::take(from)? {
            let (key, bits) = <(u8, u64)>::take(from)?;
            if by_key.last_key_value().is_some_and(|(last, _)| *last >= key) {
                return None;
            }
            by_key.insert(key, bits as i64);
        }
        Some(Settings { by_key })
    }
}

/// What somebody wants of one setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wish<'a> {
    /// It is to have that value.
    Set(&'a str),
    /// It is to be as the broker's is.
    Reset,
    /// That is to join, or to leave, what it lists.
    Join(&'a str),
    Leave(&'a str),
}

/// The change that a wish comes to; `None` if it is so in any case, and why not if it cannot be.
pub(crate) fn change(name: &str, wish: Wish<'_>, own: &Own) -> Result<Option<Change>, String> {
    if let Some(known) = KNOWN.iter().find(|known| known.name == name) {
        return match wish {
            Wish::Set(text) => known.parse(text).map(|value| Some((known.key, true, value as u64))),
            Wish::Reset => Ok(Some((known.key, false, 0))),
            Wish::Join(_) | Wish::Leave(_) => Err(format!("{name} is a number and no list")),
        };
    }
    let fixed = FIXED.iter().find(|fixed| fixed.name == name);
    let fixed = fixed.ok_or_else(|| format!("this broker knows no setting {name} of a topic"))?;
    let value = (fixed.value)(own);
    match wish {
        Wish::Reset => Ok(None),
        Wish::Set(text) if text.trim() == value => Ok(None),
        Wish::Join(text) if fixed.list && text.trim() == value => Ok(None),
        Wish::Join(_) | Wish::Leave(_) if !fixed.list => Err(format!("{name} is no list")),
        _ => Err(format!("{name} is `{value}` for all topics here")),
    }
}

impl Known {
    fn parse(&self, text: &str) -> Result<i64, String> {
        let Known { name, least, most, .. } = self;
        let value = text.trim().parse::<i64>();
        let value = value.map_err(|_| format!("{name} is a whole number, and `{text}` is none"))?;
        match (*least..=*most).contains(&value) {
            true => Ok(value),
            false if *most == i64::MAX => {
                Err(format!("{name} is {least} or more, and not {value}"))
            }
            false => Err(format!("{name} is from {least} to {most}, and not {value}")),
        }
    }

    /// The topic's own value.
    pub(crate) fn of(&self, settings: &Settings) -> Option<i64> {
        settings.by_key.get(&self.key).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(name: &str, value: &str) -> Result<Option<Change>, String> {
        change(name, Wish::Set(value), &Own::default())
    }

    #[test]
    fn numbers_are_taken_within_their_bounds() {
        assert_eq!(set("retention.ms", "-1"), Ok(Some((4, true, u64::MAX))));
        assert_eq!(set("min.insync.replicas", " 2 "), Ok(Some((2, true, 2))));
        let refused = [
            ("retention.ms", "-2", "is -1 or more, and not -2"),
            ("segment.bytes", "4095", "is from 4096 to 1073741824, and not 4095"),
            ("max.message.bytes", "1MB", "is a whole number, and `1MB` is none"),
            ("retention.hours", "1", "knows no setting retention.hours"),
        ];
        for (name, value, words) in refused {
            let why = set(name, value).unwrap_err();
            assert!(why.contains(words), "{why}");
        }
    }

    #[test]
    fn what_is_so_in_any_case_may_be_asked_for() {
        for fixed in FIXED {
            assert_eq!(set(fixed.name, (fixed.value)(&Own::default())), Ok(None));
            assert_eq!(change(fixed.name, Wish::Reset, &Own::default()), Ok(None));
        }
        for value in ["compact", "compact,delete"] {
            let why = set("cleanup.policy", value).unwrap_err();
            assert_eq!(why, "cleanup.policy is `delete` for all topics here");
        }
        let own = Own::default();
        assert_eq!(change("cleanup.policy", Wish::Join("delete"), &own), Ok(None));
        assert!(change("cleanup.policy", Wish::Leave("delete"), &own).is_err());
        for wish in [Wish::Join("1"), Wish::Leave("1")] {
            assert!(change("retention.ms", wish, &own).unwrap_err().ends_with("no list"));
            assert!(change("preallocate", wish, &own).unwrap_err().ends_with("no list"));
        }
    }

    #[test]
    fn a_topic_s_own_value_goes_before_the_broker_s() {
        let own = Own::default();
        let mut settings = Settings::default();
        let name = "max.message.bytes";
        let usual = own.message_max.0 as i64;
        assert_eq!(settings.in_force(name, &own), usual);
        settings.change(&[(1, true, 5000), (200, true, 7)]);
        assert_eq!(settings.in_force(name, &own), 5000);
        let mut bytes = Vec::new();
        settings.put(&mut bytes);
        assert_eq!(Settings::take(&mut &bytes[..]), Some(settings.clone()), "unknown ones too");
        settings.change(&[(1, false, 0)]);
        assert_eq!(settings.in_force(name, &own), usual);
    }
}
