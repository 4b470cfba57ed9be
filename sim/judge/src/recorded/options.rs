//! Options for checking a recorded history: its model, initial value and consistency level, and the
//! meaning of a failure and of nil. The defaults match most recorders: a failed operation did not
//! take effect, and nil means no value.

use crate::datum::Datum;

/// The data type that defines the semantics of the operations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Model {
    /// Reads and writes of one value.
    Register,
    /// A register that also supports compare-and-set.
    CasRegister,
    /// Atomic reads and writes of several registers.
    MultiRegister,
    /// A grow-only set.
    Set,
    /// A counter with adds and reads.
    Counter,
    /// A FIFO queue.
    Queue,
    /// A lock.
    Mutex,
    /// A list that is appended to and read whole.
    Log,
    /// Kafka-style partitions with sends and polls.
    Kafka,
    /// A key-value store with single-key operations and range reads.
    Kv,
    /// Transactions on lists.
    ListAppend,
    /// Transactions on registers.
    RwRegister,
}

impl Model {
    /// Every model, with its name.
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

    /// The model's name.
    pub fn as_str(self) -> &'static str {
        variant_name(Model::ALL, self)
    }
}

/// The consistency level to check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consistency {
    /// A total order consistent with real time. For transactions, strict serializability.
    Linearizable,
    /// A total order of transactions.
    Serializable,
    /// Transactions read from snapshots, and those that overlap write different keys.
    SnapshotIsolation,
    /// Transactions see only committed writes.
    ReadCommitted,
    /// The final state has no lost and no unexpected values.
    Eventual,
    /// The `ok` reads marked `:final?` reflect every acknowledged write. Other reads are not
    /// judged.
    Durable,
    /// A read may return a state of any age, but only one that the writes can produce. Every model
    /// supports this level.
    StaleReads,
}

impl Consistency {
    /// Every level, with its name.
    pub const ALL: &[(&str, Consistency)] = &[
        ("linearizable", Consistency::Linearizable),
        ("strict-serializable", Consistency::Linearizable),
        ("serializable", Consistency::Serializable),
        ("snapshot-isolation", Consistency::SnapshotIsolation),
        ("read-committed", Consistency::ReadCommitted),
        ("eventual", Consistency::Eventual),
        ("durable", Consistency::Durable),
        ("stale-reads", Consistency::StaleReads),
    ];

    /// The level's name.
    pub fn as_str(self) -> &'static str {
        variant_name(Consistency::ALL, self)
    }
}

fn variant_name<T: PartialEq>(all: &[(&'static str, T)], one: T) -> &'static str {
    all.iter().find(|(_, each)| *each == one).map_or("", |(word, _)| word)
}

/// Options for checking a history.
#[derive(Clone, Debug)]
pub struct Options {
    /// The model. If `None`, it is inferred from the operations.
    pub model: Option<Model>,
    /// The initial value of every key.
    pub init: Option<Datum>,
    /// The level to check. If `None`, the level of the model's usual checker.
    pub consistency: Option<Consistency>,
    /// Whether a failed compare-and-set means that it ran and found a different value.
    pub failed_cas_compared: bool,
    /// Whether a read of nil matches any value.
    pub nil_reads_any: bool,
    /// The search budget, in visits to entries of the event list.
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
