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

use host::unit::{Span, nanos};
use host::{Class, Mono, Receiver, Sender, Style};
use kernel::event::OpEnd;
use kernel::registry::{Definition, workload};
use kernel::workload::{Client, ClientFuture, Load, Workload};

use crate::node::{decode, encode, opcode};

host::settings! {
    /// The parameters of `pair_put`.
    pub struct Params {
        /// The number of concurrent clients.
        clients: u64 = "4", "1..1000";
        /// The total number of puts, across all clients.
        count: u64 = "400", "1..1000000";
        /// The number of keys, which all clients share.
        keys: u64 = "20", "1..1000000";
        /// The pause after each put.
        think: Span = "10ms..30ms", "0ns..1h";
        /// The timeout of a put.
        within: Duration = "2s", "1ms..1h";
    }
}

/// Returns the registry entry of the `pair_put` workload.
pub fn registry_entry() -> Definition<Arc<dyn Workload>> {
    let about = "Clients write numbers to a few keys and read them back after a final power loss.";
    workload("pair_put", about, |params: Params| Ok(PairPut { params }))
}

struct PairPut {
    params: Params,
}

impl Workload for PairPut {
    fn clients(&self) -> u64 {
        self.params.clients
    }
    fn start(&self) -> Arc<dyn Load> {
        Arc::new(PairPut { params: self.params.clone() })
    }
}

impl Load for PairPut {
    fn load(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            let mut connections = Connections::new(&client);
            let ops = (client.index..self.params.count).step_by(self.params.clients as usize);
            for op in ops.filter(|op| !client.skips(*op)) {
                let mut rng = client.host.rng("load", op);
                let key = rng.below(self.params.keys);
                let value = client.number << 32 | op;
                connections.target = rng.below(client.members.all.len() as u64) as usize;
                client.invoked(op, "put", &format!("k{key}"), value);
                let deadline = client.host.clock().now() + self.params.within;
                let (end, version) = match connections
                    .request(&[opcode::PUT, key, value], deadline)
                    .await
                {
                    RequestOutcome::Response(response) if response[..1] == [opcode::OK] => {
                        (OpEnd::Ok, response[1])
                    }
                    RequestOutcome::Response(_) | RequestOutcome::NoResponse => (OpEnd::Unknown, 0),
                    RequestOutcome::NotAccepted => (OpEnd::Fail, 0),
                };
                client.returned(op, end, version, value);
                let Span { min, max } = self.params.think;
                let pause = rng.between(nanos(min), nanos(max));
                client.host.clock().sleep(Duration::from_nanos(pause)).await;
            }
        })
    }

    fn read_back(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            let mut connections = Connections::new(&client);
            for key in (client.index..self.params.keys).step_by(self.params.clients as usize) {
                let deadline = client.host.clock().now() + self.params.within * 3;
                let name = format!("k{key}");
                loop {
                    match connections.request(&[opcode::GET, key], deadline).await {
                        RequestOutcome::Response(response) => {
                            let found =
                                (response[0] == opcode::OK).then(|| (response[1], response[2]));
                            client.read_back(&name, found);
                        }
                        RequestOutcome::NoResponse if client.host.clock().now() < deadline => {
                            continue;
                        }
                        _ => client.read_back_failed(&name),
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
struct Connections {
    target: usize,
    by_node: Vec<Option<(Sender, Receiver)>>,
    client: Client,
}

impl Connections {
    fn new(client: &Client) -> Connections {
        let by_node = client.members.all.iter().map(|_| None).collect();
        Connections { target: 0, by_node, client: client.clone() }
    }

    async fn request(&mut self, message: &[u64], deadline: Mono) -> RequestOutcome {
        let clock = self.client.host.clock();
        while clock.now() < deadline {
            let remaining = deadline.since(clock.now());
            if self.by_node[self.target].is_none() {
                let addr = &self.client.members.all[self.target].client_addr;
                let connect_timeout = remaining.min(Duration::from_millis(100));
                let connected =
                    self.client.host.net().dial(addr, connect_timeout, Style::Stream).await;
                self.by_node[self.target] = connected.ok().map(|conn| conn.split());
            }
            if let Some((mut tx, mut rx)) = self.by_node[self.target].take() {
                let exchange = async {
                    tx.send(Class("client"), encode(message)).await.ok()?;
                    Some(decode(&rx.recv().await.ok()??))
                };
                match clock.within(remaining, exchange).await.flatten() {
                    Some(response) => {
                        self.by_node[self.target] = Some((tx, rx));
                        if !response.is_empty() && response[..] != [opcode::UNAVAILABLE] {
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
        self.target = (self.target + 1) % self.client.members.all.len();
    }
}
