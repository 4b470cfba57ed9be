//! Tests for device lanes and for a host's additional devices. An fsync on an additional device
//! does not wait for the first device and ends with its boot. Files cannot be renamed across
//! devices.

use std::io::ErrorKind;
use std::time::Duration;

use host::{File, Host, IoClass, OpenMode};

use super::{reboot, run_and_collect_reports, with_world};

/// The run's duration, host count, seed and profile constants.
const TEST_RUN_PARAMS: (&str, u64, u64, &str) = ("20s", 1, 0, "");
const WAL_CLASS: IoClass = IoClass("wal");
const FILE_BYTES: usize = 20_000_000;

async fn write_file(host: &Host, name: &str, bytes: usize) -> std::io::Result<File> {
    let file = host.disk().open(name, OpenMode::CreateIfMissing).await?;
    file.append(WAL_CLASS, vec![0; bytes].into()).await?;
    Ok(file)
}

/// Returns the total time of two concurrent fsyncs, on files of `bytes` bytes each, with the given
/// profile constants.
fn time_concurrent_fsyncs(
    [first, second]: [&'static str; 2],
    bytes: usize,
    constants: &str,
) -> Duration {
    let elapsed = run_and_collect_reports(
        (TEST_RUN_PARAMS.0, TEST_RUN_PARAMS.1, TEST_RUN_PARAMS.2, constants),
        move |host: Host, results| async move {
            let files =
                [write_file(&host, first, bytes).await?, write_file(&host, second, bytes).await?];
            let begun = host.clock().now();
            let syncs = files.map(|file| {
                host.thread("main").spawn("sync", async move {
                    file.sync(WAL_CLASS).await.expect("fsync should succeed");
                })
            });
            for sync in syncs {
                sync.join().await;
            }
            results.lock().unwrap().push(host.clock().now().since(begun));
            std::future::pending().await
        },
    );
    elapsed[0]
}

#[test]
fn files_on_different_lanes_are_fsynced_concurrently() {
    let constant = |name: &str, value: &str| {
        format!("[{name}]\nvalue = \"{value}\"\nabout = \"a\"\norigin = \"o\"\nfitted_on = []\n")
    };
    let time_with_lanes = |lanes: &str| {
        let constants = constant("disk_lanes", lanes) + &constant("disk_sync", "p0 5ms, p100 5ms");
        time_concurrent_fsyncs(["a", "b"], 8, &constants).as_nanos()
    };
    let one = time_with_lanes("1");
    let two = time_with_lanes("2");
    assert!((10_000_000..11_000_000).contains(&one), "{one}");
    assert!((5_000_000..5_600_000).contains(&two), "{two}");
}

#[test]
fn devices_do_not_wait_for_each_other() {
    let same = time_concurrent_fsyncs(["wal", "index"], FILE_BYTES, "");
    let separate = time_concurrent_fsyncs(["wal", "volumes/index/segment"], FILE_BYTES, "");
    let same_extra =
        time_concurrent_fsyncs(["volumes/index/segment", "volumes/index/other"], FILE_BYTES, "");
    assert!(separate < same.mul_f64(0.6), "{separate:?} on two devices, {same:?} on one");
    assert!(
        same_extra > same.mul_f64(0.8),
        "{same_extra:?} on one additional device, {same:?} on the first"
    );
}

#[test]
fn fsync_on_an_additional_device_ends_with_its_boot() {
    let boots = run_and_collect_reports(TEST_RUN_PARAMS, |host: Host, results| async move {
        let names = host.disk().list("volumes/").await?;
        results.lock().unwrap().push(names.len());
        let file = write_file(&host, "volumes/index/segment", FILE_BYTES).await?;
        if names.is_empty() {
            host.thread("main").spawn("sync", async move {
                let _ = file.sync(WAL_CLASS).await;
            });
            host.clock().sleep(Duration::from_millis(1)).await;
            with_world(|world| reboot(world, 0));
        } else {
            file.sync(WAL_CLASS).await?;
            results.lock().unwrap().push(99);
        }
        std::future::pending().await
    });
    assert_eq!(boots, [0, 1, 99]);
}

#[test]
fn rename_across_devices_fails() {
    let kinds = run_and_collect_reports(TEST_RUN_PARAMS, |host: Host, results| async move {
        let disk = host.disk();
        drop(disk.open("volumes/a/x", OpenMode::Fresh).await?);
        for to in ["x", "volumes/b/x", "volumes/a/y"] {
            let kind = disk.rename("volumes/a/x", to).await.err().map(|why| why.kind());
            results.lock().unwrap().push(kind);
        }
        std::future::pending().await
    });
    let crosses = Some(ErrorKind::CrossesDevices);
    assert_eq!(kinds, [crosses, crosses, None]);
}
