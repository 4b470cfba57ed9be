//! The workload. Each client writes numbers to a few shared keys, one put at a time. After the
//! final power loss, the clients read all keys back.
//!
//! Clients do not track the primary: each put starts at a random node, as it would behind a load
//! balancer. A put without a response is recorded as unknown and is not retried, because a retry
//! would hide whether the first attempt was lost.
//!
//! Not supported: reads during the load phase.

use std::sync::Arc;
use std::time::Duration;

use host::unit::{DurationRange, nanos};
use host::{DeliveryMode, IoClass, Mono, Receiver, Sender};
use kernel::event::OpOutcome;
use kernel::registry::{Definition, define_workload};
use kernel::workload::{Client, ClientFuture, Workload, WorkloadRun};

use crate::node::{decode_u64s, encode_u64s, opcode};

host::settings! {
    /// The parameters of `pair_put`.
    pub struct PairPutParams {
        /// The number of concurrent clients.
        clients: u64 = "4", "1..1000";
        /// The total number of puts, across all clients.
        count: u64 = "400", "1..1000000";
        /// The number of keys, which all clients share.
        keys: u64 = "20", "1..1000000";
        /// The pause after each put.
        think: DurationRange = "10ms..30ms", "0ns..1h";
        /// The timeout of a put.
        within: Duration = "2s", "1ms..1h";
    }
}

/// Returns the registry entry of the `pair_put` workload.
pub fn registry_entry() -> Definition<Arc<dyn Workload>> {
    let about = "Clients write numbers to a few keys and read them back after a final power loss.";
    define_workload("pair_put", about, |params: PairPutParams| Ok(PairPutWorkload { params }))
}

struct PairPutWorkload {
    params: PairPutParams,
}

impl Workload for PairPutWorkload {
    fn clients(&self) -> u64 {
        self.params.clients
    }
    fn start(&self) -> Arc<dyn WorkloadRun> {
        Arc::new(PairPutWorkload { params: self.params.clone() })
    }
}

impl WorkloadRun for PairPutWorkload {
    fn load(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            let mut connections = ConnectionsToNodes::new(&client);
            let ops = (client.index..self.params.count).step_by(self.params.clients as usize);
            for op in ops.filter(|op| !client.skips_op(*op)) {
                let mut rng = client.host.rng("load", op);
                let key = rng.below(self.params.keys);
                let value = client.number << 32 | op;
                connections.target_node = rng.below(client.members.all.len() as u64) as usize;
                client.record_invocation(op, "put", &format!("k{key}"), value);
                let deadline = client.host.clock().now() + self.params.within;
                let (outcome, version) = match connections
                    .request(&[opcode::OP_PUT, key, value], deadline)
                    .await
                {
                    RequestOutcome::Response(response) if response[..1] == [opcode::STATUS_OK] => {
                        (OpOutcome::Ok, response[1])
                    }
                    RequestOutcome::Response(_) | RequestOutcome::NoResponse => {
                        (OpOutcome::Unknown, 0)
                    }
                    RequestOutcome::NotAccepted => (OpOutcome::Fail, 0),
                };
                client.record_return(op, outcome, version, value);
                let DurationRange { min, max } = self.params.think;
                let pause = rng.between(nanos(min), nanos(max));
                client.host.clock().sleep(Duration::from_nanos(pause)).await;
            }
        })
    }

    fn read_back(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            let mut connections = ConnectionsToNodes::new(&client);
            for key in (client.index..self.params.keys).step_by(self.params.clients as usize) {
                let deadline = client.host.clock().now() + self.params.within * 3;
                let name = format!("k{key}");
                loop {
                    match connections.request(&[opcode::OP_GET, key], deadline).await {
                        RequestOutcome::Response(response) => {
                            let found = (response[0] == opcode::STATUS_OK)
                                .then(|| (response[1], response[2]));
                            client.record_read_back(&name, found);
                        }
                        RequestOutcome::NoResponse if client.host.clock().now() < deadline => {
                            continue;
                        }
                        _ => client.record_failed_read_back(&name),
                    }
                    break;
                }
            }
        })
    }
}

/// The outcome of a request.
enum RequestOutcome {
    /// The primary responded.
    Response(Vec<u64>),
    /// The request was sent, but no response arrived. It may have taken effect.
    NoResponse,
    /// No node accepted the request before the deadline, so it had no effect.
    NotAccepted,
}

/// A client's connections to the nodes, and the node that it tries next.
struct ConnectionsToNodes {
    target_node: usize,
    by_node: Vec<Option<(Sender, Receiver)>>,
    client: Client,
}

impl ConnectionsToNodes {
    fn new(client: &Client) -> ConnectionsToNodes {
        let by_node = client.members.all.iter().map(|_| None).collect();
        ConnectionsToNodes { target_node: 0, by_node, client: client.clone() }
    }

    async fn request(&mut self, message: &[u64], deadline: Mono) -> RequestOutcome {
        let clock = self.client.host.clock();
        while clock.now() < deadline {
            let remaining = deadline.since(clock.now());
            if self.by_node[self.target_node].is_none() {
                let addr = &self.client.members.all[self.target_node].client_addr;
                let connect_timeout = remaining.min(Duration::from_millis(100));
                let connected =
                    self.client.host.net().dial(addr, connect_timeout, DeliveryMode::Stream).await;
                self.by_node[self.target_node] = connected.ok().map(|conn| conn.split());
            }
            if let Some((mut tx, mut rx)) = self.by_node[self.target_node].take() {
                let exchange = async {
                    tx.send(IoClass("client"), encode_u64s(message)).await.ok()?;
                    Some(decode_u64s(&rx.recv().await.ok()??))
                };
                match clock.timeout(remaining, exchange).await.flatten() {
                    Some(response) => {
                        self.by_node[self.target_node] = Some((tx, rx));
                        if !response.is_empty() && response[..] != [opcode::STATUS_UNAVAILABLE] {
                            return RequestOutcome::Response(response);
                        }
                    }
                    None => {
                        self.switch_node();
                        return RequestOutcome::NoResponse;
                    }
                }
            }
            self.switch_node();
            clock.sleep(Duration::from_millis(10)).await;
        }
        RequestOutcome::NotAccepted
    }

    /// Makes the other node the target of the next attempt.
    fn switch_node(&mut self) {
        self.target_node = (self.target_node + 1) % self.client.members.all.len();
    }
}
