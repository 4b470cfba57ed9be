//! Repeats the read-back on the other hosts, so that a diverged replica shows. A host need not serve
//! reads, but the report says which hosts were not compared.

use std::time::Duration;

use host::NoteKind;
use seed::workload::Client;

use super::client::WireClient;
use super::{RETRY_PAUSE, WirePutParams};
use crate::workloads::reporter::HistoryRecorder;

/// How long a read is retried, from the host's last successful one.
const RETRY_TIME: Duration = Duration::from_secs(2);

/// Reads `keys` from each host except `done`.
pub(super) async fn read_from_others(
    client: &Client,
    params: &WirePutParams,
    recorder: &HistoryRecorder,
    keys: &[String],
    done: &str,
) {
    let hosts: Vec<_> = client.members.all.iter().filter(|member| member.name != done).collect();
    for member in &hosts {
        // Silent hosts must not add up to the timeout of the whole phase.
        let timeout = params.recovery_timeout(client) / hosts.len() as u32;
        let connection = WireClient::new(client, recorder.clone(), params, &member.name);
        let read_count = read_from(client, connection, keys, timeout).await;
        if read_count < keys.len() {
            let what =
                if read_count == 0 { "its data was not" } else { "only a part of its data was" };
            let text =
                format!("{} did not answer every read at the end, so {what} compared", member.name);
            client.host.note(NoteKind::Unchecked, &text);
        }
    }
}

/// Returns the number of keys that were read. Gives up after `timeout` without a successful read.
async fn read_from(
    client: &Client,
    mut connection: WireClient,
    keys: &[String],
    timeout: Duration,
) -> usize {
    let clock = client.host.clock();
    let mut read_count = 0;
    let mut progress_at = clock.now();
    // The keys that are written only once come last, and are the likeliest to show a gap.
    for (key, id) in keys.iter().rev().zip(0..) {
        while clock.now() < progress_at + timeout {
            if connection.get(id, key).await.is_success() {
                read_count += 1;
                progress_at = clock.now();
                client.record_read_back_progress();
                break;
            }
            if clock.now() >= progress_at + RETRY_TIME {
                break;
            }
            clock.sleep(5 * RETRY_PAUSE).await;
        }
        if read_count == 0 {
            break;
        }
    }
    read_count
}
