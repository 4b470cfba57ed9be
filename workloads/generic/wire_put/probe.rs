//! Tests whether the cluster serves a newly started built-in client. It writes a fresh key, so that
//! no earlier loss is overwritten. After the read-back, it also reads that key, and writes and
//! perhaps deletes an old one.

use std::collections::BTreeSet;
use std::time::Duration;

use host::unit::show_duration;
use seed::internal::{ProbeStage, ServiceEvent};
use seed::workload::Client;

use super::client::{SendOutcome, WireClient};
use super::script::client_key_name;
use super::{RETRY_PAUSE, WirePutParams};
use crate::generic::reporter::HistoryRecorder;
use crate::generic::wire::{ServiceRequest, ServiceResponse};

const RETRY_PAUSE_MAX: Duration = Duration::from_millis(500);

/// The index of the key that a client writes in `stage`. The keys of the load phase come first.
pub(super) fn probe_key_index(params: &WirePutParams, stage: ProbeStage) -> u64 {
    params.keys.max(1) + u64::from(stage == ProbeStage::AfterReadBack)
}

/// The test of one client.
pub(super) struct Probe<'a> {
    pub params: &'a WirePutParams,
    pub client: &'a Client,
    pub stage: ProbeStage,
    /// The keys whose last put got no response. They are read first, because the server may still
    /// hold their locks.
    pub interrupted_keys: BTreeSet<String>,
    /// The value of the fresh key, once it is written. A read of it may lag.
    pub acknowledged_value: Option<String>,
    pub next_use: KeyUse,
}

/// The requests that follow the write of the fresh key. A retry resumes at the one that failed,
/// because a rate-limited server may never serve all of them in a row.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum KeyUse {
    ReadFresh,
    WriteOld,
    DeleteOld,
}

impl Probe<'_> {
    pub async fn run(mut self) {
        let clock = self.client.host.clock();
        let wait = self.params.recovery_timeout(self.client);
        let deadline = clock.now() + wait;
        let recorder = HistoryRecorder::start_probe(self.client, self.stage);
        let home = self.params.home_host(self.client);
        let mut connection = WireClient::new(self.client, recorder.clone(), self.params, home);
        let mut pause = RETRY_PAUSE;
        for attempt in 0.. {
            let Err(error) = self.attempt(&mut connection, &recorder, attempt).await else {
                return self.client.host.emit(ServiceEvent::Served);
            };
            let last_timeout = self.params.within.max(self.client.settle_timeout());
            if clock.now() >= deadline && connection.timeout < last_timeout {
                // A slow write is service too.
                connection.timeout = last_timeout;
            } else if clock.now() >= deadline {
                self.client.record_blocked_threads();
                let why = format!("was not served within {}: {error}", show_duration(wait));
                return self.client.host.emit(ServiceEvent::Unserved {
                    why,
                    may_be_idle: false,
                    failure: None,
                });
            }
            clock.sleep(pause).await;
            pause = (2 * pause).min(RETRY_PAUSE_MAX);
        }
    }

    async fn attempt(
        &mut self,
        connection: &mut WireClient,
        recorder: &HistoryRecorder,
        attempt: u64,
    ) -> Result<(), String> {
        while let Some(key) = self.interrupted_keys.first() {
            let outcome = connection.get(attempt, key).await;
            if !outcome.has_response() {
                return Err(format!("{} (reading {key:?})", connection.describe(&outcome)));
            }
            self.interrupted_keys.pop_first();
        }
        let key = client_key_name(self.client.number, probe_key_index(self.params, self.stage));
        if let Some(value) = self.acknowledged_value.clone() {
            return self.use_keys(connection, attempt, &key, &value).await;
        }
        let value = format!("new{attempt}-{}", self.client.host.name());
        let outcome = connection.put(attempt, &key, &value).await;
        if outcome.is_success() {
            self.acknowledged_value = Some(value.clone());
            return match self.stage {
                ProbeStage::AfterHeal => Ok(()),
                ProbeStage::AfterReadBack => self.use_keys(connection, attempt, &key, &value).await,
            };
        }
        let is_replica =
            outcome.may_be_from_replica() && self.is_replica(connection, recorder).await;
        if is_replica { Ok(()) } else { Err(connection.describe(&outcome)) }
    }

    /// Reads the fresh key, and writes an old one, which a store that never overwrites may refuse.
    async fn use_keys(
        &mut self,
        connection: &mut WireClient,
        attempt: u64,
        key: &str,
        value: &str,
    ) -> Result<(), String> {
        if self.next_use == KeyUse::ReadFresh && self.params.reads.0 > 0 {
            match connection.get(attempt, key).await {
                SendOutcome::Response(ServiceResponse::Value(Some(found))) if found == value => {}
                outcome if outcome.is_success() => {
                    return Err(format!("a read of {key:?} does not return the new value"));
                }
                outcome => {
                    return Err(format!("{} (reading {key:?})", connection.describe(&outcome)));
                }
            }
            self.next_use = KeyUse::WriteOld;
        }
        let old_key = client_key_name(self.client.number, 0);
        if self.next_use != KeyUse::DeleteOld {
            let outcome = connection.put(attempt, &old_key, value).await;
            if outcome.may_be_from_replica() {
                return Ok(());
            }
            if !outcome.is_success() {
                return Err(format!("{} (writing {old_key:?})", connection.describe(&outcome)));
            }
            self.next_use = KeyUse::DeleteOld;
        }
        if self.params.deletes.0 > 0 {
            let outcome = connection.delete(attempt, &old_key).await;
            if outcome.may_be_from_replica() {
                // If the host has just become a replica, the next write shows that.
                self.next_use = KeyUse::WriteOld;
            }
            if !outcome.is_success() {
                return Err(format!("{} (deleting {old_key:?})", connection.describe(&outcome)));
            }
        }
        Ok(())
    }

    /// Whether the client's host follows another host that accepts writes, as after a failover.
    /// These requests are not recorded, because a replica may lag.
    async fn is_replica(&self, connection: &mut WireClient, recorder: &HistoryRecorder) -> bool {
        let key = &client_key_name(self.client.number, self.params.keys.max(1) + 2);
        let value = &format!("stage{}", probe_key_index(self.params, self.stage));
        let home = self.params.home_host(self.client);
        for member in self.client.members.all.iter().filter(|member| member.name != home) {
            let mut other =
                WireClient::new(self.client, recorder.clone(), self.params, &member.name);
            if other.send(ServiceRequest::Put { key, value }).await.is_success() {
                return match connection.send(ServiceRequest::Get { key }).await {
                    SendOutcome::Response(ServiceResponse::Value(found)) => {
                        found.as_ref() == Some(value)
                    }
                    outcome => outcome.is_redirect(),
                };
            }
        }
        false
    }
}
