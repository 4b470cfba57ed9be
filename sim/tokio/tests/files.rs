//! Files, compared with those of the real tokio, and what survives of them.

use std::io::{self, SeekFrom};
use std::path::Path;

use proptest::prelude::*;
use tokio::io::{AsyncReadExt, AsyncSeekExt, AsyncWriteExt};
use wavetank_tokio::fs;
use wavetank_tokio::sim::{Fault, Sim};

use crate::support::{assert_fails, ms, on_host, really, with_echo};

const PATHS: [&str; 7] = ["a", "b", "d", "d/a", "d/e", "d/e/a", "d/./b"];

/// The kind of operation, two paths and a number.
type Step = (u8, &'static str, &'static str, u8);

/// Defines a function that runs steps in a directory, and returns the result of each.
macro_rules! define_interpreter {
    ($name:ident, $tokio:ident) => {
        async fn $name(root: &Path, steps: &[Step]) -> Vec<Result<String, io::ErrorKind>> {
            use $tokio::fs;

            fn show(value: impl std::fmt::Debug) -> String {
                format!("{value:?}")
            }

            fs::create_dir(root).await.unwrap();
            let root = &fs::canonicalize(root).await.unwrap();
            let mut file = fs::File::create_new(root.join("a")).await.unwrap();
            let mut run = async |&(kind, path, other, number): &Step| -> io::Result<String> {
                let target = other;
                let [path, other] = [path, other].map(|name| root.join(name));
                let data = vec![number; usize::from(number % 8)];
                let bit = |index: u8| number >> index & 1 == 1;
                Ok(match kind {
                    0 | 1 => show(fs::write(path, data).await?),
                    2 => show(fs::read(path).await?),
                    3 => show(fs::create_dir(path).await?),
                    4 => show(fs::create_dir_all(path).await?),
                    5 => show(fs::rename(path, other).await?),
                    6 => show(fs::remove_file(path).await?),
                    7 => show(fs::remove_dir(path).await?),
                    8 => show(fs::remove_dir_all(path).await?),
                    9 => show(fs::hard_link(path, other).await?),
                    10 => show(fs::symlink(target, path).await?),
                    11 => show(fs::copy(path, other).await?),
                    12 => show(fs::canonicalize(path).await?.strip_prefix(root)),
                    13 => show(fs::metadata(path).await.map(|it| it.is_file().then(|| it.len()))?),
                    14 => {
                        let mut listing = fs::read_dir(path).await?;
                        let mut entries = std::collections::BTreeMap::new();
                        while let Some(entry) = listing.next_entry().await? {
                            entries.insert(entry.file_name(), entry.file_type().await?.is_dir());
                        }
                        show(entries)
                    }
                    15..=17 => {
                        let mut options = fs::OpenOptions::new();
                        options.read(bit(0)).write(bit(1)).append(bit(2)).truncate(bit(3));
                        options.create(bit(4)).create_new(bit(5) && bit(6));
                        let opened = options.open(path).await?;
                        if opened.metadata().await?.is_file() {
                            file = opened;
                        }
                        String::new()
                    }
                    // Only the flush reports the error of the write.
                    18 | 19 => show((
                        file.write_all(&data).await.is_ok(),
                        file.metadata().await?.len(),
                        file.sync_data().await.is_ok(),
                        file.flush().await.is_ok(),
                    )),
                    20 => {
                        let mut buffer = [0; 5];
                        show((file.read(&mut buffer).await?, buffer))
                    }
                    21 => show(file.seek(SeekFrom::End(i64::from(number % 16) - 12)).await?),
                    22 => show(file.stream_position().await?),
                    23 => show(file.set_len(u64::from(number % 16)).await?),
                    _ => show(fs::symlink_metadata(path).await?.is_dir()),
                })
            };
            let mut results = Vec::new();
            for step in steps {
                results.push(run(step).await.map_err(|error| error.kind()));
            }
            fs::remove_dir_all(root).await.unwrap();
            results
        }
    };
}

define_interpreter!(run_real, tokio);
define_interpreter!(run_simulated, wavetank_tokio);

fn step() -> impl Strategy<Value = Step> {
    let path = || prop::sample::select(&PATHS[..]);
    (0..25u8, path(), path(), any::<u8>())
}

proptest! {
    #![proptest_config(ProptestConfig { max_shrink_iters: 200, failure_persistence: None, ..ProptestConfig::with_cases(100) })]

    #[test]
    #[ignore = "slow tier"]
    fn files_behave_like_real_ones(steps in prop::collection::vec(step(), 1..120)) {
        assert_same_as_real("random", steps.leak());
    }
}

fn assert_same_as_real(name: &str, steps: &'static [Step]) {
    let root = std::env::temp_dir().join(format!("tokio-files-{name}-{}", std::process::id()));
    let expected: &'static [_] = really(run_real(&root, steps)).leak();
    with_echo(move |_| async move {
        let results = run_simulated(Path::new("root"), steps).await;
        for ((step, result), expected) in steps.iter().zip(results).zip(expected) {
            assert_eq!(result, *expected, "{step:?}");
        }
        Ok(())
    })
    .seeds(0..1)
    .run();
}

#[test]
fn trailing_slashes_behave_like_real_ones() {
    let mut steps =
        vec![(3, "d", "", 0), (10, "to_d", "d", 0), (10, "to_a", "a", 0), (10, "to_x", "x", 0)];
    for path in ["a/", "a/.", "to_d/", "to_a/", "to_x/", "x/"] {
        steps.extend([0, 2, 6, 7, 10, 12, 13, 14, 24].map(|kind| (kind, path, "a", 1)));
        steps.extend([(9, "a", path, 0), (5, "a", path, 0), (5, path, "b", 0), (3, path, "", 0)]);
    }
    assert_same_as_real("slashes", steps.leak());
}

#[test]
fn write_without_a_flush_can_be_overtaken() {
    let sim = on_host(|| async {
        fs::File::create("log").await.unwrap().write_all(b"entry").await.unwrap();
        assert_eq!(fs::read("log").await.unwrap(), b"entry", "not written yet");
    });
    assert_fails(sim, &["not written yet"]);
}

/// Writes a file with these flags at the first boot, and expects it after `fault`.
fn survival(flags: i32, fault: fn() -> Fault) -> Sim {
    thread_local!(static IS_WRITTEN: std::cell::Cell<bool> = const { std::cell::Cell::new(false) });
    let main = move |_| async move {
        if IS_WRITTEN.replace(true) {
            assert_eq!(fs::read("log").await.unwrap_or_default(), b"entry", "the entry is gone");
        }
        let mut file =
            fs::File::options().append(true).create(true).custom_flags(flags).open("log").await?;
        file.write_all(b"entry").await?;
        crate::support::echo().await
    };
    Sim::new().host("server", main).script(move |cluster| async move {
        cluster.fault(fault().on("server").lasts(ms(10)));
        tokio::time::sleep(ms(500)).await;
        Ok(())
    })
}

#[test]
fn unsynced_data_survives_a_crash_and_not_a_power_loss() {
    survival(0, Fault::crash).run();
    survival(libc::O_DSYNC, Fault::power_loss).run();
    assert_fails(survival(0, Fault::power_loss), &["the entry is gone"]);
}

#[test]
fn write_in_flight_completes_when_main_returns() {
    let main = |_| async {
        if let Ok(contents) = fs::read("state").await {
            assert_eq!(contents, b"saved");
            return crate::support::echo().await;
        }
        fs::File::create("state").await?.write_all(b"saved").await
    };
    let sim = Sim::new().host("server", main).script(|cluster| async move {
        cluster.restart("server").await;
        Ok(wavetank_tokio::net::TcpStream::connect("server:7").await.map(drop)?)
    });
    sim.run();
}

#[test]
fn exit_on_a_full_disk_fails_unless_the_fault_allows_it() {
    let main = |_| async {
        tokio::time::sleep(ms(1_500)).await;
        fs::write("log", [1; 9_000]).await?;
        crate::support::echo().await
    };
    let sim = |may_exit: &'static str| {
        Sim::new().host("server", main).script(move |cluster| async move {
            let connect = || wavetank_tokio::net::TcpStream::connect("server:7");
            let full = Fault::new("disk_full").set("may_exit", may_exit);
            cluster.fault(full.on("server").lasts(ms(1_000)));
            tokio::time::sleep(ms(1_000)).await;
            assert!(connect().await.is_err());
            tokio::time::sleep(ms(5_000)).await;
            Ok(connect().await.map(drop)?)
        })
    };
    sim("on").run();
    assert_fails(sim("off"), &["n1 gave up", "StorageFull"]);
}
