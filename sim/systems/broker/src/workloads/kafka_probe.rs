//! Clients that run the scripts of `broker::client::probe`, one after another. They reach what
//! well-behaved clients never do: superseded senders, invalid requests, limits and deadlines.
//! `responses_conform` checks their results. Random choices are keyed by client and step.

use std::sync::Arc;
use std::time::Duration;

use broker::client::probe::{ProbeSettings, ProtocolProbe};
use generic_workloads::common::per_run::PerRunWorkload;
use generic_workloads::common::timing;
use host::unit::DurationRange;
use record::event::OpOutcome;
use seed::workload::{Client, ClientFuture, Workload, WorkloadRun};
use util::Invalid;

use crate::workloads::kafka;

host::settings! {
    /// The parameters of `kafka_probe`.
    pub struct KafkaProbeParams {
        /// The number of clients.
        clients: u64 = "1", "1..100";
        /// How late a response may be. It must exceed a few fsyncs and the brokers'
        /// `replica_fetch_wait`. The brokers must accept sessions from 3 to 900 times this, and a
        /// script takes up to about 15 times this.
        tolerance: Duration = "2s", "100ms..1min";
        /// The brokers' setting of this name, which must be 1 to 2 times `tolerance`.
        group_initial_delay: Duration = "3s", "1ms..1min";
        /// The brokers' setting of this name, which must be at least 5 times `tolerance`. Expiry is
        /// tested if it is at most 20 times `tolerance`.
        offsets_retention: Duration = "7d", "1s..3650d";
        /// The brokers' setting of this name. Eviction is tested if it is at most 16.
        max_producers: u64 = "10000", "1..1000000";
        /// The pause after each script.
        think: DurationRange = "50ms..200ms", "1ms..1h";
    }
}

pub const WORKLOAD_DESCRIPTION: &str = "\
    Clients run scripted conversations on groups and topics of their own, in which Kafka's \
    protocol determines every response. Each script is one operation. The brokers must not \
    delete old records.";

pub fn make_workload(params: KafkaProbeParams) -> Result<impl Workload, Invalid> {
    let KafkaProbeParams {
        clients,
        tolerance,
        group_initial_delay,
        offsets_retention,
        max_producers,
        think,
    } = params;
    if !(tolerance..=tolerance * 2).contains(&group_initial_delay) {
        return Err("`group_initial_delay` must be 1 to 2 times `tolerance`".into());
    }
    if offsets_retention < tolerance * 5 {
        return Err("`offsets_retention` must be at least 5 times `tolerance`".into());
    }
    let settings =
        ProbeSettings { tolerance, group_initial_delay, offsets_retention, max_producers };
    Ok(PerRunWorkload {
        client_count: clients,
        new_load: move || KafkaProbeLoad { settings, think },
    })
}

struct KafkaProbeLoad {
    settings: ProbeSettings,
    think: DurationRange,
}

impl WorkloadRun for KafkaProbeLoad {
    fn load(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            let thread = client.host.thread(kafka::IO_THREAD);
            let mut probe =
                ProtocolProbe::new(&client.host, &thread, &client.members, self.settings);
            for op in 0..u64::MAX {
                if !client.skips_op(op) {
                    client.record_invocation(op, "script", "", 0);
                    let passed = probe.run_script(op).await;
                    client.record_return(
                        op,
                        if passed { OpOutcome::Ok } else { OpOutcome::Unknown },
                        0,
                        0,
                    );
                }
                let pause = timing::sample_duration(self.think, &mut client.host.rng("load", op));
                client.host.clock().sleep(pause).await;
            }
        })
    }

    fn read_back(self: Arc<Self>, _: Client) -> ClientFuture {
        Box::pin(async {})
    }
}
