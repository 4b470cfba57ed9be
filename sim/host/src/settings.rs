//! Settings that explain and check themselves. A node's configuration, a workload's and a fault's
//! parameters, a profile: each is one `settings!` struct, whose fields carry kind, default, allowed values
//! and a sentence. From that one list come parsing, `explain`, `show` and the errors that name the nearest
//! key. Values arrive as text with units; ranges include both ends.

use std::time::Duration;

use crate::unit::{self, Quantiles, Rate, Ratio, Size, Span};

/// One setting as `explain` prints it.
#[derive(Clone, Debug)]
pub struct Field {
    /// The key.
    pub name: &'static str,
    /// What it means.
    pub about: &'static str,
    /// What kind of value it takes.
    pub kind: &'static str,
    /// The value it has if nobody says otherwise; empty if it must be given.
    pub default: &'static str,
    /// Allowed values: `low..high` or `a|b`; empty if the kind says it all.
    pub allowed: &'static str,
}

/// A struct made by `settings!`.
pub trait Settings: Default + Clone + Send + Sync + 'static {
    /// All fields in order.
    fn fields() -> Vec<Field>;
    /// Sets one field from text; the error says what is wrong with the value.
    ///
    /// # Panics
    /// If there is no such field; look the key up in `fields` first.
    fn set(&mut self, name: &str, text: &str) -> Result<(), String>;
    /// The field's value as text that `set` takes.
    fn get(&self, name: &str) -> Option<String>;
}

/// A kind of value.
pub trait Setting: Sized {
    /// Its name for people.
    const KIND: &'static str;
    /// The values that it has wherever a field allows no fewer: `a|b`; empty if they can't be listed.
    const WORDS: &'static str = "";
    /// Parses and checks against `allowed`.
    fn parse(text: &str, allowed: &'static str) -> Result<Self, String>;
    /// Text that `parse` takes.
    fn show(&self) -> String;
}

/// One of a few words; which, the field's `allowed` says. An enum made by `settings!` says it by its type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Word(pub &'static str);

/// Free text.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Text(pub String);

/// The least and the greatest value that are allowed, if there is a range.
fn bounds<T>(allowed: &str, parse: impl Fn(&str) -> Result<T, String>) -> Option<(T, T)> {
    let (low, high) = allowed.split_once("..")?;
    Some((parse(low).expect("a lower bound"), parse(high).expect("an upper bound")))
}

fn within<T: PartialOrd + Copy>(
    value: T,
    text: &str,
    allowed: &'static str,
    parse: impl Fn(&str) -> Result<T, String>,
) -> Result<T, String> {
    match bounds(allowed, parse) {
        Some((low, high)) if value < low || value > high => {
            let range = allowed.replace("..", " to ");
            Err(format!("`{}` is out of range; allowed: {range}", text.trim()))
        }
        _ => Ok(value),
    }
}

fn count(text: &str) -> Result<u64, String> {
    let clean: String = text.trim().chars().filter(|c| *c != '_').collect();
    clean.parse().map_err(|_| format!("`{}` is not a whole number", text.trim()))
}

impl Setting for Duration {
    const KIND: &'static str = "duration";
    fn parse(text: &str, allowed: &'static str) -> Result<Self, String> {
        let all = (Duration::ZERO, Duration::MAX);
        let fit = bounds(allowed, unit::parse_duration).unwrap_or(all);
        within(unit::parse_duration_for(text, fit)?, text, allowed, unit::parse_duration)
    }
    fn show(&self) -> String {
        unit::show(*self)
    }
}

impl Setting for Span {
    const KIND: &'static str = "duration range";
    fn parse(text: &str, allowed: &'static str) -> Result<Self, String> {
        let span = unit::parse_span(text)?;
        within(span.min, text, allowed, unit::parse_duration)?;
        within(span.max, text, allowed, unit::parse_duration)?;
        Ok(span)
    }
    fn show(&self) -> String {
        unit::show_span(*self)
    }
}

impl Setting for Size {
    const KIND: &'static str = "size";
    fn parse(text: &str, allowed: &'static str) -> Result<Self, String> {
        let fit = bounds(allowed, unit::parse_size).unwrap_or((Size(0), Size(u64::MAX)));
        within(unit::parse_size_for(text, fit)?, text, allowed, unit::parse_size)
    }
    fn show(&self) -> String {
        unit::show_size(*self)
    }
}

/// Quantities that need no advice on their unit: name, how they are read and how shown.
macro_rules! quantities {
    ($($kind:ty: $name:literal, $read:expr, $show:expr;)*) => {
        $(impl Setting for $kind {
            const KIND: &'static str = $name;
            fn parse(text: &str, allowed: &'static str) -> Result<Self, String> {
                within($read(text)?, text, allowed, $read)
            }
            fn show(&self) -> String {
                $show(*self)
            }
        })*
    };
}

quantities! {
    Rate: "rate", unit::parse_rate, unit::show_rate;
    Ratio: "share", unit::parse_ratio, unit::show_ratio;
    u64: "count", count, |n: u64| n.to_string();
}

impl Setting for Quantiles {
    const KIND: &'static str = "quantiles";
    fn parse(text: &str, _: &'static str) -> Result<Self, String> {
        unit::parse_quantiles(text)
    }
    fn show(&self) -> String {
        unit::show_quantiles(self)
    }
}

/// The one of the allowed words, `a|b`, that a text is; the error names the nearest.
pub fn one_of(text: &str, allowed: &'static str) -> Result<&'static str, String> {
    let text = text.trim();
    if let Some(word) = allowed.split('|').find(|w| *w == text) {
        return Ok(word);
    }
    // Another number is not what a number was meant to be: -1 is not 1.
    let misspelt = text.parse::<f64>().is_err();
    let near = nearest(text, allowed.split('|')).filter(|_| misspelt);
    let hint = near.map(|w| format!("; did you mean `{w}`?")).unwrap_or_default();
    Err(format!("`{text}` is not one of {}{hint}", allowed.replace('|', ", ")))
}

/// A switch.
impl Setting for bool {
    const KIND: &'static str = "word";
    const WORDS: &'static str = "on|off";
    fn parse(text: &str, _: &'static str) -> Result<Self, String> {
        one_of(text, Self::WORDS).map(|word| word == "on")
    }
    fn show(&self) -> String {
        (if *self { "on" } else { "off" }).to_string()
    }
}

impl Setting for Word {
    const KIND: &'static str = "word";
    fn parse(text: &str, allowed: &'static str) -> Result<Self, String> {
        one_of(text, allowed).map(Word)
    }
    fn show(&self) -> String {
        self.0.to_string()
    }
}

impl Setting for Text {
    const KIND: &'static str = "text";
    fn parse(text: &str, _: &'static str) -> Result<Self, String> {
        Ok(Text(text.to_string()))
    }
    fn show(&self) -> String {
        self.0.clone()
    }
}

/// From so many characters on, a word may stand for a longer one of which it is a part.
const PART_MIN: usize = 3;

/// The candidate that is closest to `word`, if any is close enough to be meant; else the only one of which it
/// is a part.
pub fn nearest<'a>(word: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let all: Vec<&str> = candidates.into_iter().collect();
    let scored = all.iter().map(|c| (distance(word, c), *c));
    let (d, best) = scored.min_by_key(|(d, c)| (*d, c.len()))?;
    if d <= 1 + word.chars().count().max(best.chars().count()) / 3 {
        return Some(best);
    }
    match longer(word, all)[..] {
        [one] => Some(one),
        _ => None,
    }
}

/// The candidates of which a word is a part: `partition` of `network_partition`. A syllable is none.
pub fn longer<'a>(word: &str, candidates: impl IntoIterator<Item = &'a str>) -> Vec<&'a str> {
    let mut found: Vec<&str> = match word.chars().count() {
        0..PART_MIN => Vec::new(),
        _ => candidates.into_iter().filter(|c| c.contains(word)).collect(),
    };
    found.sort_unstable();
    found.dedup();
    found
}

/// Edit distance with transpositions counted as one.
fn distance(a: &str, b: &str) -> usize {
    let a: String = a.chars().take(64).collect();
    strsim::osa_distance(&a, b)
}

/// Declares settings structs, whose fields each have a sentence, a kind, a default and the allowed values,
/// and enums for settings whose values are words. The first word is the enum's own default; a field may
/// allow fewer. A `bool` is `on` or `off`.
///
/// ```
/// host::settings! {
///     /// Who elects.
///     pub enum Electors { All = "all", Elders = "elders" }
///     /// How the node elects.
///     pub struct Config {
///         /// Time between two heartbeats.
///         heartbeat: std::time::Duration = "75ms", "1ms..1h";
///         /// Who may vote.
///         electors: Electors = "all";
///     }
/// }
/// assert_eq!(Config::default().electors, Electors::All);
/// assert_eq!(Electors::Elders.word(), "elders");
/// ```
#[macro_export]
macro_rules! settings {
    () => {};
    (
        $(#[doc = $about:literal])*
        pub enum $name:ident {
            $( $(#[doc = $doc:literal])* $variant:ident = $word:literal ),+ $(,)?
        }
        $($more:tt)*
    ) => {
        $(#[doc = $about])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $name {
            $( #[doc = concat!("`", $word, "`.")] $(#[doc = $doc])* $variant, )+
        }

        impl $name {
            /// All, in order.
            pub const ALL: [Self; [$( $word ),+].len()] = [$( Self::$variant ),+];

            /// The text that stands for it.
            pub const fn word(self) -> &'static str {
                match self {
                    $( Self::$variant => $word, )+
                }
            }
        }

        impl ::std::default::Default for $name {
            fn default() -> Self {
                Self::ALL[0]
            }
        }

        impl $crate::settings::Setting for $name {
            const KIND: &'static str = "word";
            const WORDS: &'static str = concat!($( "|", $word ),+).split_at(1).1;

            fn parse(text: &str, allowed: &'static str) -> ::std::result::Result<Self, String> {
                let allowed = if allowed.is_empty() { Self::WORDS } else { allowed };
                let word = $crate::settings::one_of(text, allowed)?;
                Ok(*Self::ALL.iter().find(|one| one.word() == word).expect("a word of the enum"))
            }

            fn show(&self) -> String {
                self.word().to_string()
            }
        }

        $crate::settings! { $($more)* }
    };
    (
        $(#[doc = $about:literal])*
        pub struct $name:ident {
            $(
                $(#[doc = $doc:literal])+
                $field:ident : $kind:ty = $default:literal $(, $allowed:literal)? ;
            )*
        }
        $($more:tt)*
    ) => {
        $(#[doc = $about])*
        #[derive(Clone, Debug)]
        pub struct $name {
            $( $(#[doc = $doc])+ pub $field: $kind, )*
        }

        impl ::std::default::Default for $name {
            fn default() -> Self {
                $name {
                    $( $field: <$kind as $crate::settings::Setting>::parse(
                        $default, concat!("" $(, $allowed)?)
                    ).expect(concat!("default of ", stringify!($field))), )*
                }
            }
        }

        impl $crate::settings::Settings for $name {
            fn fields() -> ::std::vec::Vec<$crate::settings::Field> {
                ::std::vec![
                    $( $crate::settings::Field {
                        name: stringify!($field),
                        about: concat!($($doc),+).trim_ascii_start(),
                        kind: <$kind as $crate::settings::Setting>::KIND,
                        default: $default,
                        allowed: match concat!("" $(, $allowed)?) {
                            "" => <$kind as $crate::settings::Setting>::WORDS,
                            fewer => fewer,
                        },
                    }, )*
                ]
            }

            fn set(&mut self, name: &str, text: &str) -> ::std::result::Result<(), String> {
                match name {
                    $( stringify!($field) => {
                        self.$field = <$kind as $crate::settings::Setting>::parse(
                            text, concat!("" $(, $allowed)?)
                        )?;
                        Ok(())
                    } )*
                    other => panic!("no field {other}: {text}"),
                }
            }

            fn get(&self, name: &str) -> ::std::option::Option<String> {
                match name {
                    $( stringify!($field) => {
                        Some($crate::settings::Setting::show(&self.$field))
                    } )*
                    _ => None,
                }
            }
        }

        $crate::settings! { $($more)* }
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    settings! {
        /// A thread.
        pub enum Thread { Raft = "raft", Wal = "wal", Apply = "apply" }

        /// For the tests.
        pub struct Sample {
            /// Time between
            /// two heartbeats.
            heartbeat: Duration = "75ms", "1ms..1h";
            /// Who.
            thread: Thread = "wal";
            /// Who else.
            other: Thread = "raft", "raft|apply";
            /// The same for programs that compare texts.
            word: Word = "raft", "raft|wal|apply";
            /// Whether at all.
            starts: bool = "on";
            /// How many.
            hosts: u64 = "5", "1..64";
        }
    }

    #[test]
    fn a_setting_knows_its_range_and_words() {
        let mut s = Sample::default();
        s.set("heartbeat", "80ms").unwrap();
        assert_eq!(s.get("heartbeat").unwrap(), "80ms");
        let message = s.set("hosts", "5000000000").unwrap_err();
        assert!(message.contains("allowed: 1 to 64"), "{message}");
        assert_eq!(Sample::fields()[0].about, "Time between two heartbeats.");
    }

    #[test]
    fn an_enum_is_read_and_explained_as_its_words() {
        let mut s = Sample::default();
        assert_eq!(
            (s.thread, s.other, Thread::default()),
            (Thread::Wal, Thread::Raft, Thread::Raft)
        );
        s.set("thread", " apply ").unwrap();
        assert_eq!((s.thread, s.get("thread").unwrap()), (Thread::Apply, "apply".to_string()));
        let why = "`raf` is not one of raft, wal, apply; did you mean `raft`?";
        assert_eq!(
            [s.set("thread", "raf"), s.set("word", "raf")],
            [Err(why.into()), Err(why.into())]
        );
        assert_eq!(s.set("other", "wal").unwrap_err(), "`wal` is not one of raft, apply");
        let told: Vec<_> = Sample::fields().iter().map(|f| (f.kind, f.allowed)).collect();
        let all = ("word", "raft|wal|apply");
        assert_eq!(told[1..5], [all, ("word", "raft|apply"), all, ("word", "on|off")]);
        s.set("starts", "off").unwrap();
        assert_eq!((s.starts, s.get("starts").unwrap()), (false, "off".to_string()));
    }

    #[test]
    fn the_nearest_key_is_found_and_nonsense_is_not() {
        assert_eq!(nearest("heartbaet", ["hosts", "heartbeat"]), Some("heartbeat"));
        assert_eq!(nearest("zzzzzzzz", ["hosts", "heartbeat"]), None);
        assert_eq!(nearest("partition", ["pause", "network_partition"]), Some("network_partition"));
        assert_eq!(nearest("timeout", ["election_timeout", "request_timeout"]), None);
        assert_eq!(
            longer("disk", ["disk_full", "pause", "leader_disk"]),
            ["disk_full", "leader_disk"]
        );
        assert!(longer("di", ["disk_full"]).is_empty());
    }
}
