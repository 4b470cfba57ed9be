//! The history that a client records.

use std::sync::Arc;

use testkit::protocol::{Assignment, Call, Completion, Link, Reply, Request};

/// The context of a client, through which it records its operations.
#[derive(Clone)]
pub struct Client {
    /// The client's index, starting at 0.
    pub number: u64,
    /// The names of the cluster's hosts.
    pub hosts: Vec<String>,
    /// Whether all hosts have been power-cycled. The client must now read every key that it may have
    /// written, before it writes to that key again.
    pub after: bool,
    /// The number of earlier runs of this client. Each run has a new runtime.
    pub run: u64,
    pub(super) link: Arc<dyn Link>,
}

impl Client {
    pub(super) fn new(assignment: Assignment, link: Arc<dyn Link>) -> Client {
        let Assignment { number, hosts, after, run, .. } = assignment;
        Client { number, hosts, after, run, link }
    }

    /// Returns the address of the first host as `name:port`.
    pub fn first_host_address(&self, port: u16) -> String {
        format!("{}:{port}", self.hosts[0])
    }

    /// Records the start of a write. Call it before sending the request.
    pub fn invoke_write(&self, key: &str, value: &str) -> Operation {
        self.invoke(key, Call::Write(value.into()))
    }

    /// Records the start of a read. Complete it with [`Operation::found`].
    pub fn invoke_read(&self, key: &str) -> Operation {
        self.invoke(key, Call::Read)
    }

    /// Records the start of a compare-and-set. If it does not swap, complete it with
    /// [`Operation::fail`].
    pub fn invoke_cas(&self, key: &str, expected: Option<&str>, new: &str) -> Operation {
        self.invoke(key, Call::Cas { expected: expected.map(Into::into), new: new.into() })
    }

    fn invoke(&self, key: &str, call: Call) -> Operation {
        let is_read = matches!(call, Call::Read);
        match self.link.call(Request::Invoke { key: key.into(), call }) {
            Reply::Id(id) => Operation { link: self.link.clone(), id, is_read, completion: None },
            other => unreachable!("an invocation has got {other:?}"),
        }
    }
}

/// An operation in progress. If it is dropped, for example after a timeout or by `?`, its outcome
/// is unknown: it may take effect at any later time, or never.
#[must_use = "an operation that is dropped has an unknown outcome"]
pub struct Operation {
    link: Arc<dyn Link>,
    id: u64,
    is_read: bool,
    /// What the drop records.
    completion: Option<Completion>,
}

impl Operation {
    /// Records that the service acknowledged the write or the swap.
    #[track_caller]
    pub fn ok(mut self) {
        assert!(!self.is_read, "complete a read with `found`, not with `ok`");
        self.completion = Some(Completion::Ok);
    }

    /// Records the value that the read returned, or `None` if the key is missing.
    #[track_caller]
    pub fn found(mut self, value: Option<&str>) {
        assert!(self.is_read, "complete a write with `ok`, not with `found`");
        self.completion = Some(Completion::Found(value.map(Into::into)));
    }

    /// Records that the operation definitely had no effect.
    pub fn fail(mut self) {
        self.completion = Some(Completion::Fail);
    }
}

impl Drop for Operation {
    fn drop(&mut self) {
        let completion = self.completion.take().unwrap_or(Completion::Dropped);
        self.link.call(Request::Complete { id: self.id, completion });
    }
}
