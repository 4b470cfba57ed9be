//! A workload for nodes that generate their own load. Its single client sends no requests, and
//! keeps the run going for its full duration. It records one operation, so that the run is not
//! vacuous.
//!
//! Not supported: reading data back. Each test verifies its node's guarantees with its own checks.

use std::sync::Arc;
use std::time::Duration;

use record::event::OpOutcome;
use seed::registry::{Definition, NoParams, define_workload};
use seed::workload::{Client, ClientFuture, Workload, WorkloadRun};

/// Returns the registry entry of the `bystander` workload.
pub fn bystander_registry_entry() -> Definition<Arc<dyn Workload>> {
    define_workload("bystander", "Nothing.", |_: NoParams| Ok(IdleClientWorkload))
}

struct IdleClientWorkload;

impl Workload for IdleClientWorkload {
    fn clients(&self) -> u64 {
        1
    }
    fn start(&self) -> Arc<dyn WorkloadRun> {
        Arc::new(IdleClientWorkload)
    }
}

impl WorkloadRun for IdleClientWorkload {
    fn load(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            client.record_invocation(0, "nothing", "", 0);
            client.record_return(0, OpOutcome::Ok, 0, 0);
            client.host.clock().sleep(Duration::from_secs(3_600)).await;
        })
    }
    fn read_back(self: Arc<Self>, _: Client) -> ClientFuture {
        Box::pin(async {})
    }
}
