//! A recorded history. Each operation spans two positions in a total order of events. Only that
//! order matters, so there are no timestamps. The `line` module parses histories from JSON, and the
//! simulator's check builds them from a run.

use serde_json::Value;

use crate::datum::Datum;

/// The outcome of an operation, as seen by its client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// The operation took effect and returned a result.
    Ok,
    /// The operation did not take effect, and never will.
    Fail,
    /// The operation may take effect at any time after its invocation, or never.
    Unknown,
}

/// An operation's type, arguments and result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// A read and its result. `None` matches any value.
    Read(Option<Datum>),
    /// A write that replaces the value.
    Write(Datum),
    /// An append of an item, and the zero-based position returned for it.
    Append(Datum, Option<u64>),
    /// A compare-and-set: expected value, new value, and whether it succeeded. With `None`, it
    /// succeeds if the expected value matches.
    Cas(Datum, Datum, Option<bool>),
}

/// One operation in a history. By default it acts on a single object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Op<A = Action> {
    /// The operation's id in the history.
    pub id: Value,
    /// The invoking client. Without one, no per-client order is assumed.
    pub client: Option<String>,
    /// The operation's type, arguments and result.
    pub action: A,
    /// The position of the invocation in the event order.
    pub call: i64,
    /// The position of the completion, if the operation returned.
    pub ret: Option<i64>,
    /// The operation's outcome.
    pub status: Status,
}

impl<A> Op<A> {
    /// Returns the position by which the operation must have taken effect, or `None` unless its
    /// status is `Ok`.
    pub fn end(&self) -> Option<i64> {
        if self.status == Status::Ok { self.ret } else { None }
    }
}

impl std::fmt::Display for Action {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Action::Read(None) => f.write_str("read -> anything"),
            Action::Read(Some(found)) => write!(f, "read -> {found}"),
            Action::Write(value) => write!(f, "write {value}"),
            Action::Append(item, None) => write!(f, "append {item}"),
            Action::Append(item, Some(at)) => write!(f, "append {item} -> {at}"),
            Action::Cas(old, new, None) => write!(f, "cas {old} {new}"),
            Action::Cas(old, new, Some(done)) => write!(f, "cas {old} {new} -> {done}"),
        }
    }
}

/// The subhistory of one object: a register, a key or a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subhistory {
    /// The object's key, if the history has several objects.
    pub key: Option<String>,
    /// The value before all operations.
    pub init: Datum,
    /// The object's operations, in no particular order.
    pub ops: Vec<Op>,
}

/// Returns the prefix of a history up to and including position `last`. Operations that return
/// later become pending, with an unknown outcome, unless they failed.
pub fn prefix(part: &Subhistory, last: i64) -> Subhistory {
    let ops = part.ops.iter().filter(|op| op.call <= last).map(|op| {
        let mut op = op.clone();
        if op.ret.is_some_and(|ret| ret > last) && op.status != Status::Fail {
            op.ret = None;
            op.status = Status::Unknown;
        }
        op
    });
    Subhistory { key: part.key.clone(), init: part.init.clone(), ops: ops.collect() }
}
