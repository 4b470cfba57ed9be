//! What a recorded history does not say of itself: its model, if the operations leave doubt, its first
//! value, how much was promised, and what its recorder meant by a failure and by nil. The defaults are those
//! under which most recorders write: what failed did not happen, and nil is the absence of a value.

use crate::datum::Datum;

/// What the operations mean.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Model {
    /// Reads and writes of one value.
    Register,
    /// Also compare-and-set.
    CasRegister,
    /// Reads and writes of several values in one step.
    MultiRegister,
    /// A set that only grows.
    Set,
    /// A number that is added to.
    Counter,
    /// First in, first out.
    Queue,
    /// A lock.
    Mutex,
    /// A list that is appended to and read whole.
    Log,
    /// Partitions that are sent to and polled.
    Kafka,
    /// Keys, one by one or in ranges.
    Kv,
    /// Transactions on lists.
    ListAppend,
    /// Transactions on registers.
    RwRegister,
}

impl Model {
    /// All, with their names.
    pub const ALL: &[(&str, Model)] = &[
        ("register", Model::Register),
        ("cas-register", Model::CasRegister),
        ("multi-register", Model::MultiRegister),
        ("set", Model::Set),
        ("counter", Model::Counter),
        ("queue", Model::Queue),
        ("mutex", Model::Mutex),
        ("log", Model::Log),
        ("kafka", Model::Kafka),
        ("kv", Model::Kv),
        ("list-append", Model::ListAppend),
        ("rw-register", Model::RwRegister),
    ];

    /// Its name.
    pub fn word(self) -> &'static str {
        named(Model::ALL, self)
    }
}

/// How much a system promises.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Consistency {
    /// One order that keeps to real time; of transactions, strict serializability.
    Linearizable,
    /// One order of transactions.
    Serializable,
    /// Transactions read from snapshots, and those that overlap write different keys.
    SnapshotIsolation,
    /// Transactions see only what was committed.
    ReadCommitted,
    /// In the end nothing is lost, and nothing made up.
    Eventual,
    /// The `ok` reads marked `:final?` reflect every acknowledged write. Other reads are not judged.
    Durable,
}

impl Consistency {
    /// All, with their names.
    pub const ALL: &[(&str, Consistency)] = &[
        ("linearizable", Consistency::Linearizable),
        ("strict-serializable", Consistency::Linearizable),
        ("serializable", Consistency::Serializable),
        ("snapshot-isolation", Consistency::SnapshotIsolation),
        ("read-committed", Consistency::ReadCommitted),
        ("eventual", Consistency::Eventual),
        ("durable", Consistency::Durable),
    ];

    /// Its name.
    pub fn word(self) -> &'static str {
        named(Consistency::ALL, self)
    }
}

fn named<T: PartialEq>(all: &[(&'static str, T)], one: T) -> &'static str {
    all.iter().find(|(_, each)| *each == one).map_or("", |(word, _)| word)
}

/// How a history is to be judged.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    /// Without one the operations tell it.
    pub model: Option<Model>,
    /// The value of every key before all operations.
    pub init: Option<Datum>,
    /// Without one, what the model's usual checker asks for.
    pub consistency: Option<Consistency>,
    /// Whether a compare-and-set that failed was carried out, and found another value.
    pub failed_cas_compared: bool,
    /// Whether a read of nil says nothing.
    pub nil_reads_any: bool,
    /// In looks at a list of events.
    pub budget: u64,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            model: None,
            init: None,
            consistency: None,
            failed_cas_compared: false,
            nil_reads_any: false,
            budget: crate::BUDGET,
        }
    }
}
