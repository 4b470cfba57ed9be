//! Tests that a power loss at every fsync and rename finds the classic mistakes, in every seed.

use std::io::{Error, Result};

use host::{Host, OpenMode};
use runner::session::Session;
use seed::run::Options;
use storm::crash::scenario::run_at_every_crash_point;

use crate::bench::{IDLE_SCENARIO, TOY_CLASS, TestScenario, ms, registry_with_node};

#[derive(Clone, Copy, Debug)]
enum Save {
    Atomically,
    InPlace,
    RenamingBeforeFsync,
}

/// Repeatedly saves a file, and fails if a boot finds it damaged.
async fn save_repeatedly(host: Host, save: Save) -> Result<()> {
    let disk = host.disk();
    if let Ok(file) = disk.open("state", OpenMode::Existing).await
        && file.len().await? != 2_000
    {
        return Err(Error::other("the state is damaged"));
    }
    for round in 0.. {
        // The first version is always saved correctly.
        let save = if round == 0 { Save::Atomically } else { save };
        let name = if let Save::InPlace = save { "state" } else { "new" };
        let file = disk.open(name, OpenMode::Fresh).await?;
        file.append(TOY_CLASS, vec![7; 2_000].into()).await?;
        if let Save::RenamingBeforeFsync = save {
            disk.rename("new", "state").await?;
        }
        file.sync(TOY_CLASS).await?;
        if let Save::Atomically = save {
            disk.rename("new", "state").await?;
        }
        disk.sync_dir().await?;
        host.clock().sleep(ms(5)).await;
    }
    Ok(())
}

fn failed_count(save: Save, seed: u64) -> u64 {
    let registry = registry_with_node(move |host, _| save_repeatedly(host, save));
    let durations_toml = "boot = \"10ms\"\nduration = \"400ms\"\nsettle = \"200ms\"";
    let scenario =
        TestScenario { durations_toml, host_count: 1, ..IDLE_SCENARIO }.build(registry, "");
    let session = Session::new(registry);
    let options = Options::seed(seed);
    let result =
        run_at_every_crash_point(&session, &scenario, &options, (1_000, 1), &|| false, &mut |_| ());
    let result = result.unwrap();
    assert!(result.tried_count > 100, "{save:?}: {}", result.tried_count);
    result.failed_count()
}

#[test]
#[ignore = "slow tier"]
fn every_seed_finds_a_save_that_is_not_atomic() {
    for seed in 0..4 {
        assert_eq!(failed_count(Save::Atomically, seed), 0);
        assert!(failed_count(Save::InPlace, seed) > 0, "seed {seed}");
        assert!(failed_count(Save::RenamingBeforeFsync, seed) > 0, "seed {seed}");
    }
}
