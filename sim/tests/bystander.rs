//! A workload for nodes that generate their own load. Its single client sends no requests, and
//! keeps the run going for its full duration. It records one operation, so that the run is not
//! vacuous.
//!
//! Not supported: reading data back. Each test verifies its node's guarantees with its own checks.

use std::sync::Arc;
use std::time::Duration;

use kernel::event::OpEnd;
use kernel::registry::{Definition, NoParams, workload};
use kernel::workload::{Client, ClientFuture, Load, Workload};

/// Returns the registry entry of the `bystander` workload.
pub fn registry_entry() -> Definition<Arc<dyn Workload>> {
    workload("bystander", "Nothing.", |_: NoParams| Ok(Bystander))
}

struct Bystander;

impl Workload for Bystander {
    fn clients(&self) -> u64 {
        1
    }
    fn start(&self) -> Arc<dyn Load> {
        Arc::new(Bystander)
    }
}

impl Load for Bystander {
    fn load(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            client.invoked(0, "nothing", "", 0);
            client.returned(0, OpEnd::Ok, 0, 0);
            client.host.clock().sleep(Duration::from_secs(3_600)).await;
        })
    }
    fn read_back(self: Arc<Self>, _: Client) -> ClientFuture {
        Box::pin(async {})
    }
}
