//! The workload, also written for madsim-tokio. Clients put random keys, each at the shard that
//! owns it, and read all keys back after the final power loss. A put without a reply is recorded as
//! unknown and is not retried, because a retry would hide whether the first attempt was lost.

use std::sync::Arc;

use host::{DeliveryMode, IoClass};
use kernel::event::OpOutcome;
use kernel::registry::{Definition, define_workload};
use kernel::workload::{Client, ClientFuture, Workload, WorkloadRun};
use madsim::rand::{Rng, thread_rng};
use tokio::time::{Duration, sleep, timeout};

use crate::message::VersionedValue;

host::settings! {
    /// The parameters of `shard_put`.
    pub struct ShardPutParams {
        /// The number of concurrent clients.
        clients: u64 = "6", "1..1000";
        /// The number of puts per client.
        puts: u64 = "100", "1..1000000";
        /// The number of keys.
        keys: u64 = "300", "1..1000000";
    }
}

const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);

/// Returns the registry entry of the `shard_put` workload.
pub fn registry_entry() -> Definition<Arc<dyn Workload>> {
    let about = "Clients write numbers to random keys and read them back at the end.";
    define_workload("shard_put", about, |params: ShardPutParams| Ok(params))
}

impl Workload for ShardPutParams {
    fn clients(&self) -> u64 {
        self.clients
    }

    fn start(&self) -> Arc<dyn WorkloadRun> {
        Arc::new(self.clone())
    }
}

impl WorkloadRun for ShardPutParams {
    fn load(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            for op in (0..self.puts).filter(|op| !client.skips_op(*op)) {
                // The key depends only on `op`, so that `shrink` can drop one put without changing
                // the others.
                let key = client.host.rng("key", op).below(self.keys);
                let value = (client.number + 1) << 32 | op;
                client.record_invocation(op, "put", &format!("k{key}"), value);
                match call_shard(&client, VersionedValue { key, version: 0, value }).await {
                    Some(record) => client.record_return(op, OpOutcome::Ok, record.version, value),
                    None => client.record_return(op, OpOutcome::Unknown, 0, value),
                }
                let pause = Duration::from_millis(thread_rng().gen_range(5..40));
                sleep(pause).await;
            }
        })
    }

    fn read_back(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            for key in (client.index..self.keys).step_by(self.clients as usize) {
                let name = format!("k{key}");
                match get_with_retries(&client, key).await {
                    Some(VersionedValue { version: 0, .. }) => client.record_read_back(&name, None),
                    Some(record) => {
                        client.record_read_back(&name, Some((record.version, record.value)))
                    }
                    None => client.record_failed_read_back(&name),
                }
            }
        })
    }
}

/// Reads a key, and retries while its shard may still be booting.
async fn get_with_retries(client: &Client, key: u64) -> Option<VersionedValue> {
    for _ in 0..20 {
        if let Some(record) =
            call_shard(client, VersionedValue { key, ..VersionedValue::default() }).await
        {
            return Some(record);
        }
        sleep(Duration::from_millis(50)).await;
    }
    None
}

/// Sends a request to the shard that owns its key. Returns `None` if no reply arrives in time.
async fn call_shard(client: &Client, request: VersionedValue) -> Option<VersionedValue> {
    let shards = &client.members.all;
    let addr = &shards[request.key as usize % shards.len()].client_addr;
    let exchange = async {
        let conn =
            client.host.net().dial(addr, REQUEST_TIMEOUT, DeliveryMode::Stream).await.ok()?;
        let (mut tx, mut rx) = conn.split();
        tx.send(IoClass("request"), request.encode().into()).await.ok()?;
        VersionedValue::decode(&rx.recv().await.ok()??.to_bytes())
    };
    timeout(REQUEST_TIMEOUT, exchange).await.ok()?
}
