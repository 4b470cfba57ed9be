//! Tests whether the cluster serves a newly started built-in client. It writes a fresh key, so that
//! no earlier loss is overwritten, and reads it. After the read-back, it also writes and perhaps deletes
//! an old one.

use std::collections::BTreeSet;
use std::time::Duration;

use host::unit::show_duration;
use seed::service::{ProbeStage, ServiceEvent};
use seed::workload::Client;
use util::failure_counts::FailureCounts;
use util::{Invalid, invalid};

use super::client::{SendOutcome, WireClient};
use super::keys::KeyId;
use super::value::{abbreviate, label};
use super::{RETRY_PAUSE, WirePutParams};
use crate::workloads::reporter::HistoryRecorder;
use crate::workloads::wire::{ServiceRequest, ServiceResponse};

const RETRY_PAUSE_MAX: Duration = Duration::from_millis(500);

/// The test of one client.
pub(super) struct Probe<'a> {
    params: &'a WirePutParams,
    client: &'a Client,
    stage: ProbeStage,
    /// The keys whose last put got no response. They are read first, because the server may still
    /// hold their locks.
    interrupted_keys: BTreeSet<String>,
    /// That of the client's last write. A small one could sync what a large one has left unsynced,
    /// just before the final power loss.
    value_size: u64,
    /// The value of the fresh key, once it is written. A read of it may lag.
    acknowledged_value: Option<String>,
    /// The other host that has acknowledged the marker, if the client's own is a replica.
    primary: Option<&'a str>,
    next_use: KeyUse,
}

/// The requests that follow the write of the fresh key. A retry resumes at the one that failed,
/// because a rate-limited server may never serve all of them in a row.
#[derive(Clone, Copy, PartialEq, Eq)]
enum KeyUse {
    ReadFresh,
    WriteOld,
    DeleteOld,
}

impl<'a> Probe<'a> {
    pub fn new(
        params: &'a WirePutParams,
        client: &'a Client,
        stage: ProbeStage,
        interrupted_keys: BTreeSet<String>,
        value_size: u64,
    ) -> Probe<'a> {
        let next_use = KeyUse::ReadFresh;
        Probe {
            params,
            client,
            stage,
            interrupted_keys,
            value_size,
            acknowledged_value: None,
            next_use,
            primary: None,
        }
    }

    /// The host of an attempt. While a minority is cut off, any of the others will do.
    fn host(&self, attempt: u64) -> &'a str {
        let Probe { params, client, .. } = *self;
        if self.stage != ProbeStage::WithMinorityCutOff {
            return params.home_host(client);
        }
        let hosts = (0..client.members.all.len()).map(|it| params.host_after_home(client, it));
        let majority: Vec<&str> =
            hosts.filter(|host| client.cut_off_hosts().iter().all(|it| it != host)).collect();
        majority[attempt as usize % majority.len()]
    }

    /// Returns the value of the fresh key, if its write was acknowledged.
    pub async fn run(mut self) -> Option<String> {
        self.seek_service().await;
        self.acknowledged_value
    }

    async fn seek_service(&mut self) {
        let clock = self.client.host.clock();
        let wait = self.params.recovery_timeout(self.client);
        let deadline = clock.now() + wait;
        let recorder = HistoryRecorder::start_probe(self.client, self.stage);
        let Probe { params, client, .. } = *self;
        let connect = |host| WireClient::new(client, recorder.clone(), params, host);
        let mut connection = connect(self.host(0));
        let mut pause = RETRY_PAUSE;
        let mut errors = FailureCounts::default();
        for attempt in 0.. {
            let moves = attempt > 0 && self.host(attempt) != self.host(attempt - 1);
            if moves && self.acknowledged_value.is_none() {
                let timeout = connection.timeout;
                connection = connect(self.host(attempt));
                connection.timeout = timeout;
            }
            let Err(error) = self.attempt(&mut connection, &recorder, attempt).await else {
                return self.client.host.emit(ServiceEvent::Served);
            };
            errors.add(error.clone().into());
            let last_timeout = self.params.within.max(self.client.settle_timeout());
            if clock.now() >= deadline && connection.timeout < last_timeout {
                // A slow write is service too.
                connection.timeout = last_timeout;
            } else if clock.now() >= deadline {
                self.client.record_blocked_threads();
                let error = errors.summary_ending_with(error.into());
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
    ) -> Result<(), Invalid> {
        while let Some(key) = self.interrupted_keys.first() {
            let outcome = connection.get(attempt, key).await;
            if !outcome.has_response() {
                return Err(invalid!("{} (reading {key:?})", connection.describe(&outcome)));
            }
            self.interrupted_keys.pop_first();
        }
        let key = KeyId::of_probe(self.params.keys, self.stage).name(self.client);
        if let Some(value) = self.acknowledged_value.clone() {
            return self.use_keys(connection, attempt, &key, &value).await;
        }
        // A replica that lags is no outage, so the client records no further refusal while it waits.
        if self.primary.is_some() {
            let result = self.test_as_replica(connection, recorder, attempt, false).await;
            return result.map_err(|detail| invalid!("{} refuses writes{detail}", connection.host));
        }
        let value = label(format!("new{attempt}-{}", self.client.host.name()), self.value_size);
        let outcome = connection.put(attempt, &key, &value).await;
        if outcome.is_success() {
            self.acknowledged_value = Some(value.clone());
            return self.use_keys(connection, attempt, &key, &value).await;
        }
        let refusal = connection.describe(&outcome);
        if self.stage == ProbeStage::WithMinorityCutOff || !outcome.may_be_from_replica() {
            return Err(refusal.into());
        }
        let result =
            self.test_as_replica(connection, recorder, attempt, outcome.is_redirect()).await;
        result.map_err(|detail| invalid!("{refusal}{detail}"))
    }

    /// Reads the fresh key, and writes an old one, which a store that never overwrites may refuse.
    async fn use_keys(
        &mut self,
        connection: &mut WireClient,
        attempt: u64,
        key: &str,
        value: &str,
    ) -> Result<(), Invalid> {
        let is_before_final_fault = self.stage != ProbeStage::AfterReadBack;
        if self.next_use == KeyUse::ReadFresh && self.params.reads.0 > 0 {
            match connection.get(attempt, key).await {
                SendOutcome::Response(ServiceResponse::Value(Some(found)))
                    if abbreviate(&found) == value => {}
                outcome if outcome.is_redirect() => {}
                // The final fault must follow the write closely, so a read that lags is not repeated.
                outcome if is_before_final_fault && outcome.is_success() => {}
                outcome if outcome.is_success() => {
                    return Err(invalid!("a read of {key:?} does not return the new value"));
                }
                outcome => {
                    return Err(invalid!("{} (reading {key:?})", connection.describe(&outcome)));
                }
            }
            self.next_use = KeyUse::WriteOld;
        }
        if is_before_final_fault {
            return Ok(());
        }
        let old_key = KeyId::Own(0).name(self.client);
        if self.next_use != KeyUse::DeleteOld {
            let outcome = connection.put(attempt, &old_key, value).await;
            if outcome.may_be_from_replica() {
                return Ok(());
            }
            if !outcome.is_success() {
                return Err(invalid!("{} (writing {old_key:?})", connection.describe(&outcome)));
            }
            self.next_use = KeyUse::DeleteOld;
        }
        if self.params.deletes.0 > 0 && !self.params.doubts_deletes {
            let outcome = connection.delete(attempt, &old_key).await;
            if outcome.may_be_from_replica() {
                // If the host has just become a replica, the next write shows that.
                self.next_use = KeyUse::WriteOld;
            }
            if !outcome.is_success() {
                return Err(invalid!("{} (deleting {old_key:?})", connection.describe(&outcome)));
            }
        }
        Ok(())
    }

    /// Tests that the client's host follows another host that accepts writes, as after a failover.
    /// These requests are not recorded, because a replica may lag. The error continues a sentence.
    async fn test_as_replica(
        &mut self,
        connection: &mut WireClient,
        recorder: &HistoryRecorder,
        attempt: u64,
        has_redirected: bool,
    ) -> Result<(), Invalid> {
        let key = &KeyId::of_marker(self.params.keys, 0).name(self.client);
        let value = &format!("stage{}", self.stage as u8);
        let put = ServiceRequest::Put { key, value };
        let home = self.params.home_host(self.client);
        // A write may push the one before it, but one at every attempt would keep a slow replica behind.
        self.primary = self.primary.filter(|_| !attempt.is_power_of_two());
        for member in self.client.members.all.iter().filter(|member| member.name != home) {
            let mut other =
                WireClient::new(self.client, recorder.clone(), self.params, &member.name);
            if self.primary.is_none() && other.send(put).await.is_success() {
                self.primary = Some(&member.name);
            }
        }
        if let Some(name) = self.primary {
            return match connection.send(ServiceRequest::Get { key }).await {
                SendOutcome::Response(ServiceResponse::Value(Some(found))) if found == *value => {
                    Ok(())
                }
                outcome if outcome.is_redirect() => Ok(()),
                outcome if outcome.is_success() => {
                    Err(invalid!(", and a write that {name} acknowledged has not reached it"))
                }
                _ => {
                    // The next attempt shows what the host says now.
                    self.primary = None;
                    Err(invalid!(
                        ". {name} accepts writes, but {home} neither serves nor redirects a read of them"
                    ))
                }
            };
        }
        // A shard redirects the keys of others, and may own this one.
        if has_redirected && connection.send(put).await.is_success() {
            Ok(())
        } else {
            Err(String::new().into())
        }
    }
}
