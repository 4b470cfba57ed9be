//! What each crash model leaves of a Rust node's files.

use std::collections::BTreeSet;
use std::time::Duration;

use host::{Host, IoClass, OpenMode};

use super::{NodeReports, idle_scenario_text, parse_scenario, registry_with_node, with_world};
use crate::run::{Hooks, Options, leak, run_seed};

const CLASS: IoClass = IoClass("test");

/// Runs `before` on the first boot and cuts the power. Returns the distinct states that the next boot
/// finds, each as `NAME=FIRST_BYTES` of its files, with one byte for each 4 KiB.
fn states_after<F>(model: &str, before: fn(Host) -> F) -> BTreeSet<String>
where
    F: Future<Output = std::io::Result<()>> + Send + 'static,
{
    states_with_table(&format!("[cluster.config]\ncrash_model = \"{model}\""), before)
}

fn states_with_table<F>(table: &str, before: fn(Host) -> F) -> BTreeSet<String>
where
    F: Future<Output = std::io::Result<()>> + Send + 'static,
{
    let states = NodeReports::<String>::default();
    let reports = states.clone();
    let node = move |host: Host, _| {
        let reports = reports.clone();
        async move {
            if with_world(|world| world.env.hosts[0].boot_number()) == 1 {
                before(host.clone()).await?;
                with_world(|world| {
                    let mut rng = world.env.rng_streams.stream("test", 0, 0);
                    world.power_loss(0, &mut rng, Default::default());
                    world.boot_host(0);
                });
                return std::future::pending().await;
            }
            let mut files = Vec::new();
            for name in host.disk().list("").await? {
                let file = host.disk().open(&name, OpenMode::Existing).await?;
                let data = file.read_at(0, u64::MAX).await?.to_bytes();
                let pages: String = data.iter().step_by(4096).map(u8::to_string).collect();
                files.push(format!("{name}={pages}"));
            }
            reports.lock().unwrap().push(files.join(" "));
            host.clock().sleep(Duration::from_secs(600)).await;
            Ok(())
        }
    };
    let registry = leak(registry_with_node(node));
    let text = idle_scenario_text("40s", 1) + table;
    let scenario = parse_scenario(registry, &text);
    (0..150).for_each(|seed| {
        drop(run_seed(&scenario, registry, &Options::seed(seed), Hooks::default()).unwrap())
    });
    std::mem::take(&mut *states.lock().unwrap()).into_iter().collect()
}

fn set(states: &[&str]) -> BTreeSet<String> {
    states.iter().map(|state| state.to_string()).collect()
}

#[test]
fn only_the_linux_models_reorder_overwrites() {
    let overwrite = |host: Host| async move {
        let file = host.disk().open("f", OpenMode::Fresh).await?;
        file.append(CLASS, vec![1; 8192].into()).await?;
        file.sync(CLASS).await?;
        host.disk().sync_dir().await?;
        file.write_at(CLASS, vec![(0, vec![2; 512].into()), (4096, vec![2; 512].into())]).await
    };
    assert_eq!(states_after("strict", overwrite), set(&["f=11", "f=21", "f=22"]));
    assert_eq!(states_after("ext4", overwrite), set(&["f=11", "f=12", "f=21", "f=22"]));
    let drawn = "[cluster.draw]\ncrash_model = [\"strict\", \"ext4\"]";
    assert!(states_with_table(drawn, overwrite).contains("f=12"));
}

#[test]
fn an_fsync_persists_the_name_of_its_file_on_ext4_only() {
    let create = |host: Host| async move {
        let file = host.disk().open("dir/f", OpenMode::Fresh).await?;
        file.append(CLASS, vec![1; 10].into()).await?;
        file.sync(CLASS).await
    };
    assert_eq!(states_after("ext4", create), set(&["dir/f=1"]));
    assert_eq!(states_after("strict", create), set(&["", "dir/f=1"]));
    assert_eq!(states_after("posix", create), set(&["", "dir/f=1"]));
}

#[test]
fn only_the_strict_model_never_persists_in_the_background() {
    let wait = |host: Host| async move {
        host.disk().open("f", OpenMode::Fresh).await?.append(CLASS, vec![1; 10].into()).await?;
        host.clock().sleep(Duration::from_secs(35)).await;
        Ok(())
    };
    assert_eq!(states_after("posix", wait), set(&["f=1"]));
    assert_eq!(states_after("strict", wait), set(&["", "f=", "f=1"]));
}

#[test]
fn ext4_commits_the_size_of_a_truncated_and_closed_file_before_its_data() {
    let replace = |host: Host| async move {
        let file = host.disk().open("f", OpenMode::Fresh).await?;
        file.append(CLASS, vec![1; 10].into()).await?;
        file.sync(CLASS).await?;
        drop(file);
        host.disk().open("f", OpenMode::Fresh).await?.append(CLASS, vec![2; 10].into()).await?;
        host.disk().sync_dir().await
    };
    assert_eq!(states_after("ext4", replace), set(&["f=0", "f=2"]));
}

#[test]
fn a_directory_is_renamed_atomically_in_every_model() {
    let rename = |host: Host| async move {
        let disk = host.disk();
        disk.open("a/x", OpenMode::Fresh).await?;
        disk.open("a/y", OpenMode::Fresh).await?;
        disk.sync_dir().await?;
        disk.rename("a/", "b/").await?;
        disk.open("b/z", OpenMode::Fresh).await.map(drop)
    };
    for model in ["strict", "ext4", "btrfs", "posix"] {
        let expected = set(&["a/x= a/y=", "b/x= b/y=", "b/x= b/y= b/z="]);
        assert_eq!(states_after(model, rename), expected, "{model}");
    }
}
