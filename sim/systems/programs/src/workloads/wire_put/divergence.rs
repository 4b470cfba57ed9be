//! Judges two replicas that still differ at the end of the inspection. Some systems copy nothing until
//! the next write, and some repair old keys in the background. Those get a warning. A replica that
//! neither repairs is stuck.

use std::time::Duration;

use host::NoteKind;
use host::unit::show_duration;
use seed::service::{ProbeStage, ServiceEvent};
use seed::workload::Client;

use super::client::{SendOutcome, WireClient};
use super::keys::KeyId;
use super::{RETRY_PAUSE, WirePutParams};
use crate::workloads::reporter::HistoryRecorder;
use crate::workloads::wire::{ServiceRequest, ServiceResponse};

/// Anti-entropy often runs about once a minute.
const REPAIR_WAIT_MIN: Duration = Duration::from_secs(120);

/// Two hosts that still return different values when their time is up.
#[derive(Clone)]
pub(super) struct Divergence {
    pub hosts: [String; 2],
    pub keys: Vec<String>,
    /// Which values, as a clause.
    pub example: String,
}

/// The requests that decide about a [`Divergence`]. None is part of the history.
struct Trial<'a> {
    params: &'a WirePutParams,
    client: &'a Client,
    recorder: HistoryRecorder,
}

impl Divergence {
    pub async fn judge(self, params: &WirePutParams, client: &Client) {
        let recorder = HistoryRecorder::start_probe(client, ProbeStage::AfterHeal);
        let trial = Trial { params, client, recorder };
        let Divergence { hosts: [first, second], example, .. } = &self;
        let text = format!("the replicas {first} and {second} do not converge; {example}");
        let Some(proof) = trial.prove_stuck(&self).await else {
            let text = format!("a replica stays behind while nothing is written: {text}");
            return client.host.note(NoteKind::Warning, &text);
        };
        let why = format!("{text}. {proof}");
        if params.spread {
            let why = format!("{why}. If the hosts need not agree, pass `--set compare=false`");
            client.host.emit(ServiceEvent::ReplicaStuck { why });
        } else {
            let advice = "That fails a run in which the clients use that host (--spread-clients)";
            client.host.note(NoteKind::Warning, &format!("{why}. {advice}"));
        }
    }
}

impl Trial<'_> {
    fn connect(&self, host: &str) -> WireClient {
        WireClient::new(self.client, self.recorder.clone(), self.params, host)
    }

    /// What shows that new writes do not repair the replicas, as a sentence.
    async fn prove_stuck(&self, divergence: &Divergence) -> Option<String> {
        let wait = self.params.recovery_timeout(self.client);
        // If no host takes a write, the new clients report that.
        if let Some(stuck) = self.write_markers(&divergence.hosts, wait).await?.first() {
            return Some(format!(
                "New writes did not reach {stuck} within {} (`settle` allows more time)",
                show_duration(wait)
            ));
        }
        let wait = wait.max(REPAIR_WAIT_MIN);
        let key = self.await_repair(divergence, wait).await?;
        Some(format!(
            "New writes reach both, but {key:?} still differs {} later (`settle` allows more time)",
            show_duration(wait)
        ))
    }

    /// Writes new keys until they reach `hosts`. Returns the hosts that they have not reached, or `None`
    /// if no write succeeded.
    async fn write_markers<'h>(
        &self,
        hosts: &'h [String],
        wait: Duration,
    ) -> Option<Vec<&'h String>> {
        let Trial { params, client, .. } = *self;
        let clock = client.host.clock();
        let mut lacking: Vec<&String> = hosts.iter().collect();
        let mut written = Vec::new();
        let mut deadline = clock.now() + wait;
        let mut pause = RETRY_PAUSE;
        for number in 1.. {
            // Each write may be what pushes the one before it to a replica.
            let key = KeyId::of_marker(params.keys, number).name(client);
            for offset in 0..client.members.all.len() {
                let mut connection = self.connect(params.host_after_home(client, offset));
                let put = ServiceRequest::Put { key: &key, value: "new" };
                if connection.send(put).await.is_success() {
                    deadline = if written.is_empty() { clock.now() + wait } else { deadline };
                    written.push(key);
                    break;
                }
            }
            clock.sleep(pause).await;
            for host in std::mem::take(&mut lacking) {
                if !self.has_any_marker(host, &written).await {
                    lacking.push(host);
                }
            }
            if lacking.is_empty() || clock.now() >= deadline {
                break;
            }
            pause = (2 * pause).min(wait / 8);
        }
        (!written.is_empty()).then_some(lacking)
    }

    /// Whether the host has the oldest or the newest of the `written` keys.
    async fn has_any_marker(&self, host: &str, written: &[String]) -> bool {
        for key in written.first().into_iter().chain(written.last()) {
            if matches!(self.read(host, key).await, Some(Some(_))) {
                return true;
            }
        }
        false
    }

    /// Returns a key that differs `wait` after the last repair of another.
    async fn await_repair<'d>(
        &self,
        divergence: &'d Divergence,
        wait: Duration,
    ) -> Option<&'d String> {
        let clock = self.client.host.clock();
        let [first, second] = &divergence.hosts;
        for key in &divergence.keys {
            let deadline = clock.now() + wait;
            let mut pause = RETRY_PAUSE;
            // Hosts that never answer prove nothing here.
            let mut differs = false;
            loop {
                let values = self.read(first, key).await.zip(self.read(second, key).await);
                if values.as_ref().is_some_and(|(one, other)| one == other) {
                    break;
                }
                differs |= values.is_some();
                if clock.now() >= deadline {
                    return differs.then_some(key);
                }
                clock.sleep(pause).await;
                pause = (2 * pause).min(wait / 8);
            }
        }
        None
    }

    /// The key's value, if the host answers.
    async fn read(&self, host: &str, key: &str) -> Option<Option<String>> {
        match self.connect(host).send(ServiceRequest::Get { key }).await {
            SendOutcome::Response(ServiceResponse::Value(found)) => Some(found),
            _ => None,
        }
    }
}
