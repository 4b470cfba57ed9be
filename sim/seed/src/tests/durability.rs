//! Durability as seen through the host interface. A node writes data, fsyncs part of it, loses
//! power, and reads it back after rebooting. A process crash alone loses nothing.

use std::time::Duration;

use host::{Host, IoClass, OpenMode};

use super::{run_and_collect_reports, with_world};

const WAL_CLASS: IoClass = IoClass("wal");
const SYNCED_BYTES: u64 = 10_000;
const UNSYNCED_BYTES: u64 = 6_000;

/// Restarts the host after a power loss or, if `power_loss` is false, after a process crash.
fn reboot_after_failure(power_loss: bool) {
    with_world(|world| {
        if power_loss {
            let mut rng = world.env.rng_streams.stream("test", 0, 0);
            world.power_loss(0, &mut rng, Default::default());
        } else {
            world.crash_process(0);
        }
        world.boot_host(0);
    });
}

async fn write_partly_synced_files(host: &Host) -> std::io::Result<()> {
    let disk = host.disk();
    let file = disk.open("kept", OpenMode::CreateIfMissing).await?;
    file.append(WAL_CLASS, vec![1; SYNCED_BYTES as usize].into()).await?;
    file.sync(WAL_CLASS).await?;
    disk.sync_dir().await?;
    file.append(WAL_CLASS, vec![2; UNSYNCED_BYTES as usize].into()).await?;
    let nameless = disk.open("nameless", OpenMode::CreateIfMissing).await?;
    nameless.append(WAL_CLASS, vec![3; 100].into()).await?;
    nameless.sync(WAL_CLASS).await
}

/// Returns the length of the file `kept`, and whether the file `nameless` exists, after the reboot.
fn state_after_reboot(power_loss: bool, seed: u64) -> (u64, bool) {
    let found =
        run_and_collect_reports(("2s", 1, seed, ""), move |host: Host, reports| async move {
            let names = host.disk().list("").await?;
            if names.is_empty() {
                write_partly_synced_files(&host).await?;
                reboot_after_failure(power_loss);
            } else {
                let file = host.disk().open("kept", OpenMode::Existing).await?;
                let len = file.len().await?;
                let data = file.read_at(0, len).await?.to_bytes();
                assert!(data[..SYNCED_BYTES as usize].iter().all(|b| *b == 1));
                assert!(
                    data[SYNCED_BYTES as usize..].iter().all(|b| *b == 2),
                    "only written data may appear"
                );
                let nameless = names.iter().any(|n| n == "nameless");
                reports.lock().unwrap().push((len, nameless));
            }
            host.clock().sleep(Duration::from_secs(3600)).await;
            Ok(())
        });
    *found.first().expect("the node restarted")
}

#[test]
fn process_crash_loses_no_data() {
    assert_eq!(state_after_reboot(false, 0), (SYNCED_BYTES + UNSYNCED_BYTES, true));
}

#[test]
fn power_loss_keeps_fsynced_data_and_a_prefix_of_the_rest() {
    let all: Vec<(u64, bool)> = (0..40).map(|seed| state_after_reboot(true, seed)).collect();
    assert!(
        all.iter().all(|(len, _)| (SYNCED_BYTES..=SYNCED_BYTES + UNSYNCED_BYTES).contains(len)),
        "{all:?}"
    );
    assert!(all.iter().any(|(len, _)| *len == SYNCED_BYTES), "some seeds lose all unsynced data");
    let torn = |len: u64| len > SYNCED_BYTES && len < SYNCED_BYTES + UNSYNCED_BYTES;
    assert!(all.iter().any(|(len, _)| torn(*len)), "some seeds keep part of the unsynced data");
    assert!(
        all.iter().any(|(_, nameless)| !nameless),
        "a file can vanish if its directory was not fsynced"
    );
}

/// Leaves a value in memory for the next boot when it is dropped.
struct RetainMemoryOnDrop(Host);

impl Drop for RetainMemoryOnDrop {
    fn drop(&mut self) {
        self.0.retain_for_next_boot("a word");
    }
}

#[test]
fn inherited_memory_survives_a_crash_but_not_a_power_loss() {
    for power_loss in [false, true] {
        let found =
            run_and_collect_reports(("2s", 1, 0, ""), move |host: Host, reports| async move {
                let boots = {
                    let mut reports = reports.lock().unwrap();
                    reports.push(host.take_retained::<&'static str>());
                    reports.len()
                };
                let _leaves = RetainMemoryOnDrop(host.clone());
                if boots == 1 {
                    reboot_after_failure(power_loss);
                }
                host.clock().sleep(Duration::from_secs(3600)).await;
                Ok(())
            });
        assert_eq!(found, [None, (!power_loss).then_some("a word")], "{power_loss}");
    }
}
