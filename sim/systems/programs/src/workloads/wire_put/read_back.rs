//! Reads every key back after the final fault. A slow or rate-limited service may need any time for
//! that, and may serve the other clients first, so a client gives up only when none makes progress.

use std::sync::atomic::Ordering;
use std::time::Duration;

use seed::service::ServiceEvent;
use seed::workload::Client;
use util::failure_counts::FailureCounts;

use super::client::{SendOutcome, WireClient};
use super::{RETRY_PAUSE, WirePutLoad, replicas, value};
use crate::workloads::reporter::HistoryRecorder;
use crate::workloads::wire::{ServiceRequest, ServiceResponse};

const CATCH_UP_PAUSE_MAX: Duration = Duration::from_secs(1);
/// The value of `from` that reads from all hosts.
const EACH_HOST: &str = "each";

impl WirePutLoad {
    /// The hosts to read back from. The client moves to the next when one redirects it.
    fn read_back_hosts<'a>(&'a self, client: &'a Client) -> Vec<&'a str> {
        let params = &self.params;
        if !params.spread {
            return vec![if ["", EACH_HOST].contains(&&*params.from.0) {
                &params.to.0
            } else {
                &params.from.0
            }];
        }
        let mut hosts: Vec<&str> = client.members.all.iter().map(|it| it.name.as_str()).collect();
        let home = client.index as usize % hosts.len();
        hosts.rotate_left(home);
        hosts
    }

    fn should_give_up(&self, client: &Client) -> bool {
        self.has_unreadable_key.load(Ordering::Relaxed)
            || client.time_since_read_back_progress() >= self.params.recovery_timeout(client)
    }

    /// A replica that may serve stale reads has lost nothing just because it lags. The client therefore
    /// waits, without recording anything, until its last write has arrived there.
    async fn await_last_write(&self, client: &Client, connection: &mut WireClient) {
        let Some((key, expected)) = self.with_state(client, |it| it.last_write.clone()) else {
            return;
        };
        let clock = client.host.clock();
        let deadline = clock.now() + self.params.recovery_timeout(client);
        let mut pause = RETRY_PAUSE;
        loop {
            let outcome = connection.send(ServiceRequest::Get { key: &key }).await;
            let is_behind = match outcome {
                SendOutcome::Response(ServiceResponse::Value(ref found)) => {
                    found.as_deref().map(value::abbreviate) != expected
                }
                ref failure => !failure.may_be_from_replica(),
            };
            if !is_behind || clock.now() >= deadline {
                // The wait must not use up the time of a service that answers.
                if outcome.is_success() {
                    client.record_read_back_progress();
                }
                return;
            }
            clock.sleep(pause).await;
            pause = (2 * pause).min(CATCH_UP_PAUSE_MAX);
        }
    }

    pub(super) async fn read_keys_back(&self, client: &Client) {
        let params = &self.params;
        let recorder = HistoryRecorder::start_run(client, true);
        let hosts = self.read_back_hosts(client);
        let connect =
            |n: usize| WireClient::new(client, recorder.clone(), params, hosts[n % hosts.len()]);
        let mut redirects = 0;
        let mut connection = connect(redirects);
        let may_be_replica = params.spread || hosts[0] != params.to.0;
        if may_be_replica && !client.requires_fresh_reads() {
            self.await_last_write(client, &mut connection).await;
        }
        let keys = self.written_keys(client);
        let mut readable_key = None;
        for (key, index) in keys.iter().zip(0..) {
            let mut errors = FailureCounts::default();
            // A service that is still starting rejects requests, or is not listening yet.
            let outcome = loop {
                let outcome = connection.get(index, key).await;
                if outcome.is_success() || self.should_give_up(client) {
                    break outcome;
                }
                errors.add(connection.describe(&outcome));
                if outcome.may_be_from_replica() && hosts.len() > 1 {
                    redirects += 1;
                    connection = connect(redirects);
                }
                client.host.clock().sleep(RETRY_PAUSE).await;
            };
            if outcome.is_success() {
                client.record_read_back_progress();
                readable_key = Some(key);
                continue;
            }
            self.has_unreadable_key.store(true, Ordering::Relaxed);
            client.record_blocked_threads();
            if !outcome.has_response() {
                let why = errors.summary_ending_with(connection.describe(&outcome));
                client.host.emit(ServiceEvent::Unanswered { why });
                return client.record_failed_read_back(key);
            }
            // The other keys show whether the service is down, or has lost this one.
            client.record_failed_read_back(key);
            if let Some(readable_key) = readable_key.take() {
                connection.get(index, readable_key).await;
            }
        }
        if params.from.0 == EACH_HOST && !self.has_unreadable_key.load(Ordering::Relaxed) {
            let done = hosts[redirects % hosts.len()];
            replicas::read_from_others(client, params, &recorder, &keys, done).await;
        }
    }
}
