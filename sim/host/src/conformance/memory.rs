//! Conformance cases for memory accounting. Reservations count as used memory, released memory is
//! freed by the next garbage collection at the latest, and handles from an ended boot have no
//! effect. Costs, and the timing of automatic collections, depend on the backend.

use std::sync::Arc;

use super::{Bench, Outcome, PATIENCE, Said, ask, ensure};

const MB: u64 = 1_000_000;

pub(super) async fn claims_count_and_go(bench: Arc<dyn Bench>) -> Outcome {
    let clock = bench.host("n1").clock();
    let memory = bench.host("n1").memory();
    let before = memory.used();
    let mut claim = memory.claim("table", MB).said("claim")?;
    let held = memory.used() - before;
    ensure!(held == MB, "a reservation of {MB} bytes is counted as {held}");
    claim.set(3 * MB).said("set")?;
    let held = memory.used() - before;
    ensure!(
        held == 3 * MB && claim.bytes() == 3 * MB,
        "a reservation that grew to 3 MB is counted as {held}"
    );
    claim.set(2 * MB).said("set")?;
    let other = memory.claim("buffer", 10).said("claim")?;
    ensure!(
        clock.within(PATIENCE, memory.collect()).await.is_some(),
        "garbage collection timed out"
    );
    let held = memory.used() - before;
    ensure!(
        held == 2 * MB + 10,
        "reservations of 2 MB (after shrinking) and 10 bytes are counted as {held}"
    );
    drop((claim, other));
    ensure!(
        clock.within(PATIENCE, memory.collect()).await.is_some(),
        "garbage collection timed out"
    );
    let after = memory.used();
    ensure!(
        after == before,
        "{before} bytes were used before the reservations, but {after} after releasing them"
    );
    Ok(())
}

pub(super) async fn a_collection_leaves_what_is_claimed(bench: Arc<dyn Bench>) -> Outcome {
    let clock = bench.host("n1").clock();
    let memory = bench.host("n1").memory();
    let before = memory.used();
    let kept = memory.claim("table", 5 * MB).said("claim")?;
    for n in 1..20 {
        memory.allocate("request", n * MB / 10).said("allocate")?;
        let brief = memory.claim("reply", n).said("claim")?;
        let low = memory.used() - before;
        ensure!(
            low >= 5 * MB + n,
            "only {low} bytes are used, although 5 MB and {n} bytes are reserved"
        );
        drop(brief);
    }
    for _ in 0..2 {
        let collected = clock.within(PATIENCE, memory.collect()).await;
        ensure!(collected.is_some(), "garbage collection timed out");
        let held = memory.used() - before;
        ensure!(held == 5 * MB, "{held} bytes are used after a collection, but 5 MB are reserved");
    }
    drop(kept);
    Ok(())
}

pub(super) async fn claims_of_an_ended_boot_do_nothing(bench: Arc<dyn Bench>) -> Outcome {
    let clock = bench.host("n1").clock();
    let old = bench.host("n2");
    let memory = old.memory();
    let claims = ask(&old, "the first boot", async move {
        let kept = memory.claim("table", 7 * MB).said("claim")?;
        Ok((kept, memory.claim("index", 2 * MB).said("claim")?))
    });
    let (mut kept, dropped) = claims.get(&clock).await?;
    let new = bench.reboot("n2").await;
    let memory = new.memory();
    let fresh = memory.used();
    let other = bench.host("n1").memory().used();
    ensure!(fresh == other, "a new boot uses {fresh} bytes, but an idle host uses {other}");
    let own = memory.claim("table", MB).said("claim")?;
    // A backend may or may not return errors to the old boot's handles, but their calls must have
    // no effect.
    let late = old.memory().claim("table", MB);
    let _ = old.memory().allocate("request", MB);
    let _ = kept.set(9 * MB);
    drop((dropped, late));
    let _ = kept.set(0);
    let held = memory.used() - fresh;
    ensure!(
        held == MB,
        "the old boot's reservations are counted: {held} bytes are used, but {MB} are reserved"
    );
    drop((kept, own));
    Ok(())
}
