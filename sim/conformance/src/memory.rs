//! Conformance cases for memory accounting. Reservations count as used memory, released memory is
//! freed by the next garbage collection at the latest, and handles from an ended boot have no
//! effect. Costs, and the timing of automatic collections, depend on the backend.

use std::sync::Arc;

use super::{CaseResult, ConformanceEnv, ErrorContext, WAIT_TIMEOUT, ensure, spawn_on_main_thread};

const MB: u64 = 1_000_000;

pub(super) async fn reservations_are_counted_and_released(
    env: Arc<dyn ConformanceEnv>,
) -> CaseResult {
    let clock = env.host("n1").clock();
    let memory = env.host("n1").memory();
    let before = memory.used();
    let mut reservation = memory.reserve("table", MB).context("claim")?;
    let used = memory.used() - before;
    ensure!(used == MB, "a reservation of {MB} bytes is counted as {used}");
    reservation.resize(3 * MB).context("set")?;
    let used = memory.used() - before;
    ensure!(
        used == 3 * MB && reservation.bytes() == 3 * MB,
        "a reservation that grew to 3 MB is counted as {used}"
    );
    reservation.resize(2 * MB).context("set")?;
    let other = memory.reserve("buffer", 10).context("claim")?;
    ensure!(
        clock.timeout(WAIT_TIMEOUT, memory.collect()).await.is_some(),
        "garbage collection timed out"
    );
    let used = memory.used() - before;
    ensure!(
        used == 2 * MB + 10,
        "reservations of 2 MB (after shrinking) and 10 bytes are counted as {used}"
    );
    drop((reservation, other));
    ensure!(
        clock.timeout(WAIT_TIMEOUT, memory.collect()).await.is_some(),
        "garbage collection timed out"
    );
    let after = memory.used();
    ensure!(
        after == before,
        "{before} bytes were used before the reservations, but {after} after releasing them"
    );
    Ok(())
}

pub(super) async fn collection_preserves_reservations(env: Arc<dyn ConformanceEnv>) -> CaseResult {
    let clock = env.host("n1").clock();
    let memory = env.host("n1").memory();
    let before = memory.used();
    let kept = memory.reserve("table", 5 * MB).context("claim")?;
    for n in 1..20 {
        memory.allocate_transient("request", n * MB / 10).context("allocate")?;
        let short_lived = memory.reserve("reply", n).context("claim")?;
        let used_before_gc = memory.used() - before;
        ensure!(
            used_before_gc >= 5 * MB + n,
            "only {used_before_gc} bytes are used, although 5 MB and {n} bytes are reserved"
        );
        drop(short_lived);
    }
    for _ in 0..2 {
        let collected = clock.timeout(WAIT_TIMEOUT, memory.collect()).await;
        ensure!(collected.is_some(), "garbage collection timed out");
        let used = memory.used() - before;
        ensure!(used == 5 * MB, "{used} bytes are used after a collection, but 5 MB are reserved");
    }
    drop(kept);
    Ok(())
}

pub(super) async fn reservations_from_old_boot_have_no_effect(
    env: Arc<dyn ConformanceEnv>,
) -> CaseResult {
    let clock = env.host("n1").clock();
    let old = env.host("n2");
    let memory = old.memory();
    let reservations = spawn_on_main_thread(&old, "the first boot", async move {
        let kept = memory.reserve("table", 7 * MB).context("claim")?;
        Ok((kept, memory.reserve("index", 2 * MB).context("claim")?))
    });
    let (mut kept, dropped) = reservations.wait(&clock).await?;
    let new = env.reboot("n2").await;
    let memory = new.memory();
    let baseline = memory.used();
    let other = env.host("n1").memory().used();
    ensure!(baseline == other, "a new boot uses {baseline} bytes, but an idle host uses {other}");
    let current = memory.reserve("table", MB).context("claim")?;
    // A backend may or may not return errors to the old boot's handles, but their calls must have
    // no effect.
    let late = old.memory().reserve("table", MB);
    let _ = old.memory().allocate_transient("request", MB);
    let _ = kept.resize(9 * MB);
    drop((dropped, late));
    let _ = kept.resize(0);
    let used = memory.used() - baseline;
    ensure!(
        used == MB,
        "the old boot's reservations are counted: {used} bytes are used, but {MB} are reserved"
    );
    drop((kept, current));
    Ok(())
}
