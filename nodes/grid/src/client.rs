//! The grid client: upserts batches of rows, builds an index and scans partitions. It keeps one
//! connection per node. It sends each request to the partition's primary, or sends all to one node,
//! which forwards them. A request with an unknown outcome is retried up to the configured limit.
//! Existing rows are not added twice.
//!
//! Source: GridGain's client, `RetryLimitPolicy`.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use host::{Host, Members, Mutex, Thread};

use crate::link::ConnectionPool;
use crate::rows::Rows;
use crate::wire::{GridRequest, Reply};

pub use crate::wire::Refusal;

/// The delay before a retry.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// A client of the grid. Clones share connections and the cached list of primaries.
#[derive(Clone)]
pub struct Client {
    host: Host,
    connection_pool: Arc<ConnectionPool>,
    /// The nodes that the client may contact.
    node_ids: Vec<u64>,
    primaries: Arc<Mutex<Vec<u64>>>,
    options: ClientOptions,
}

/// A client's routing and retry options.
#[derive(Clone, Copy, Debug)]
pub struct ClientOptions {
    /// Whether the client contacts all nodes, or only the first.
    pub all: bool,
    /// The maximum number of retries per request.
    pub retries: u32,
    /// Whether to retry after [`Refusal::NotPrimary`] too, not only when the outcome is unknown.
    pub insists: bool,
}

/// The result of a request, after any retries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestOutcome {
    /// `Ok` if the request succeeded, otherwise the reason it failed.
    pub done: Result<(), Refusal>,
    /// The number of times the request was sent.
    pub attempts: u32,
}

impl Client {
    /// Creates a client that reads responses on `thread`.
    pub fn new(host: &Host, thread: &Thread, members: &Members, options: ClientOptions) -> Client {
        let count = if options.all { members.all.len() } else { 1 };
        let node_ids = members.all.iter().take(count).map(|m| m.id).collect();
        let connection_pool = ConnectionPool::new(host, thread, members);
        Client { host: host.clone(), connection_pool, node_ids, primaries: Arc::default(), options }
    }

    /// Returns the node to send a request for `partition` to.
    fn pick_node(&self, partition: u32, attempt: u32) -> u64 {
        let primaries = self.primaries.lock();
        let primary =
            primaries.get(partition as usize).copied().filter(|n| self.node_ids.contains(n));
        primary.unwrap_or(self.node_ids[(partition + attempt) as usize % self.node_ids.len()])
    }

    /// Refreshes the cached list of primaries. Returns whether every partition has one.
    pub async fn refresh_primaries(&self) -> bool {
        for node in &self.node_ids {
            if let Ok(Reply::Primaries(all)) =
                self.connection_pool.request(*node, &GridRequest::GetPrimaries, Bytes::new()).await
            {
                let complete = !all.is_empty() && !all.contains(&0);
                *self.primaries.lock() = all;
                return complete;
            }
        }
        false
    }

    /// Waits until every partition has a primary, then returns the number of partitions.
    pub async fn wait_for_primaries(&self) -> u32 {
        while !self.refresh_primaries().await {
            self.host.clock().sleep(RETRY_DELAY).await;
        }
        self.primaries.lock().len() as u32
    }

    async fn send_with_retries(
        &self,
        partition: u32,
        request: &GridRequest,
        body: Bytes,
    ) -> (Reply, u32) {
        let mut attempts = 0;
        loop {
            let node = self.pick_node(partition, attempts);
            attempts += 1;
            let reply = self.connection_pool.request(node, request, body.clone()).await;
            let reply = reply.unwrap_or(Reply::Refused(Refusal::Unknown));
            let retryable = match &reply {
                Reply::Refused(Refusal::Unknown) => true,
                Reply::Refused(Refusal::NotPrimary) => self.options.insists,
                _ => false,
            };
            if !retryable || attempts > self.options.retries {
                return (reply, attempts);
            }
            self.host.clock().sleep(RETRY_DELAY).await;
            self.refresh_primaries().await;
        }
    }

    fn reply_to_outcome((reply, attempts): (Reply, u32)) -> RequestOutcome {
        let done = match reply {
            Reply::Done => Ok(()),
            Reply::Refused(refusal) => Err(refusal),
            _ => Err(Refusal::Nonsense),
        };
        RequestOutcome { done, attempts }
    }

    /// Adds rows to a partition. `body` holds their contents, or placeholder zeroes.
    pub async fn upsert(&self, partition: u32, rows: &Rows, body: Bytes) -> RequestOutcome {
        let request = GridRequest::Upsert { partition, lease_token: 0, rows: rows.clone() };
        Client::reply_to_outcome(self.send_with_retries(partition, &request, body).await)
    }

    /// Builds a partition's secondary index.
    pub async fn build_index(&self, partition: u32) -> RequestOutcome {
        Client::reply_to_outcome(
            self.send_with_retries(partition, &GridRequest::BuildIndex { partition }, Bytes::new())
                .await,
        )
    }

    /// Returns all rows of a partition, or `None` if the scan failed.
    pub async fn scan(&self, partition: u32) -> Option<Vec<Rows>> {
        match self
            .send_with_retries(partition, &GridRequest::Scan { partition }, Bytes::new())
            .await
            .0
        {
            Reply::Rows(batches) => Some(batches),
            _ => None,
        }
    }
}
