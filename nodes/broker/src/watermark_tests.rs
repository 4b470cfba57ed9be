//! Tests the updates that each `watermark_update` mode sends to the metadata. They run on a real
//! host, against a mock store that responds only when the test allows it.
#![allow(clippy::disallowed_methods)]

use host::real::Machine;
use tokio::sync::Semaphore;

use super::*;
use crate::config::settings_with;

#[derive(Default)]
struct RecordedStoreCalls {
    set_local_args: Vec<(PartitionId, i64)>,
    propose_args: Vec<Vec<(PartitionId, i64)>>,
}

/// A mock metadata store. Each proposal waits for a permit, and the next `rejections_left`
/// proposals fail. Partition n is in leader epoch 10 + n.
#[derive(Clone)]
struct MockWatermarkStore {
    calls: Arc<Mutex<RecordedStoreCalls>>,
    proposal_permits: Arc<Semaphore>,
    rejections_left: Arc<Mutex<u64>>,
}

impl WatermarkMetadataStore for MockWatermarkStore {
    fn raise_in_memory(&self, partition_id: &PartitionId, end: i64) {
        self.calls.lock().set_local_args.push((partition_id.clone(), end));
    }

    async fn propose(&self, ends: Vec<(PartitionId, i64)>) -> io::Result<Vec<i32>> {
        let epochs =
            ends.iter().map(|(partition_id, _)| 10 + partition_id.partition as i32).collect();
        self.calls.lock().propose_args.push(ends);
        self.proposal_permits.acquire().await.expect("the semaphore is open").forget();
        let mut rejections = self.rejections_left.lock();
        if *rejections > 0 {
            *rejections -= 1;
            return Err(io::ErrorKind::TimedOut.into());
        }
        Ok(epochs)
    }
}

struct WatermarkFixture {
    machine: Machine,
    store: MockWatermarkStore,
    updater: WatermarkPropagator<MockWatermarkStore>,
}

impl WatermarkFixture {
    fn new(settings: &[(&str, &str)]) -> WatermarkFixture {
        let machine = Machine::diskless("n1").start().unwrap();
        let own = settings_with(settings);
        let proposal_permits = Arc::new(Semaphore::new(0));
        let store = MockWatermarkStore {
            calls: Arc::default(),
            proposal_permits,
            rejections_left: Arc::default(),
        };
        let updater = WatermarkPropagator::start(&machine.host(), &own, store.clone());
        WatermarkFixture { machine, store, updater }
    }

    /// Updates the high watermark on the worker thread. The returned receiver yields the result.
    fn update(
        &self,
        partition_id: &PartitionId,
        end: i64,
    ) -> oneshot::Receiver<io::Result<Option<i32>>> {
        let (tx, rx) = oneshot::channel();
        let watermarks = self.updater.clone();
        let partition_id = partition_id.clone();
        let thread = self.machine.host().thread("worker");
        let task_thread = thread.clone();
        thread.spawn("note", async move {
            let _ = tx.send(watermarks.update(&task_thread, &partition_id, end).await);
        });
        rx
    }

    fn wait_until(&self, what: &str, condition: impl Fn(&RecordedStoreCalls) -> bool) {
        for _ in 0..2_000 {
            if condition(&self.store.calls.lock()) {
                return;
            }
            std::thread::sleep(Duration::from_millis(1));
        }
        panic!("timed out waiting for {what}");
    }

    fn proposals(&self) -> Vec<Vec<(PartitionId, i64)>> {
        self.store.calls.lock().propose_args.clone()
    }
}

fn test_partition_id(partition: u32) -> PartitionId {
    PartitionId::new("t", partition)
}

#[test]
fn none_mode_sends_no_update() {
    let fixture = WatermarkFixture::new(&[("watermark_update", "none")]);
    fixture.update(&test_partition_id(0), 5).blocking_recv().unwrap().unwrap();
    assert!(fixture.proposals().is_empty() && fixture.store.calls.lock().set_local_args.is_empty());
}

#[test]
fn direct_mode_updates_memory_and_never_proposes() {
    let fixture = WatermarkFixture::new(&[("watermark_update", "direct")]);
    fixture.update(&test_partition_id(0), 5).blocking_recv().unwrap().unwrap();
    assert_eq!(fixture.store.calls.lock().set_local_args, [(test_partition_id(0), 5)]);
    assert!(fixture.proposals().is_empty());
}

#[test]
fn logged_mode_waits_for_commit_and_batches_pending_updates() {
    let fixture = WatermarkFixture::new(&[("watermark_update", "logged")]);
    let mut first = fixture.update(&test_partition_id(0), 1);
    fixture.wait_until("the first proposal", |calls| calls.propose_args.len() == 1);
    let rest: Vec<_> =
        (2..=9).map(|end| fixture.update(&test_partition_id(end as u32 % 2), end)).collect();
    // The worker is a single thread, so all updates are pending once this marker task has run.
    let (tx, rx) = oneshot::channel::<()>();
    fixture.machine.host().thread("worker").spawn("marker", async move {
        let _ = tx.send(());
    });
    rx.blocking_recv().unwrap();
    assert!(first.try_recv().is_err(), "acknowledged before the metadata commit");
    fixture.store.proposal_permits.add_permits(2);
    first.blocking_recv().unwrap().unwrap();
    for rx in rest {
        rx.blocking_recv().unwrap().unwrap();
    }
    let expected = [
        vec![(test_partition_id(0), 1)],
        vec![(test_partition_id(0), 8), (test_partition_id(1), 9)],
    ];
    assert_eq!(fixture.proposals(), expected);
}

#[test]
fn logged_mode_shares_the_proposal_in_flight_and_returns_the_leader_epoch() {
    let fixture = WatermarkFixture::new(&[("watermark_update", "logged")]);
    let first = fixture.update(&test_partition_id(1), 5);
    fixture.wait_until("the first proposal", |calls| calls.propose_args.len() == 1);
    let covered = fixture.update(&test_partition_id(1), 5);
    let other = fixture.update(&test_partition_id(2), 5);
    let (tx, rx) = oneshot::channel();
    fixture.machine.host().thread("worker").spawn("marker", async move { tx.send(()).unwrap() });
    rx.blocking_recv().unwrap();
    fixture.store.proposal_permits.add_permits(2);
    let epochs = [first, covered, other].map(|rx| rx.blocking_recv().unwrap().unwrap());
    assert_eq!(epochs, [Some(11), Some(11), Some(12)]);
    assert_eq!(fixture.proposals(), [[(test_partition_id(1), 5)], [(test_partition_id(2), 5)]]);
}

#[test]
fn logged_mode_returns_a_failed_proposal_to_the_caller() {
    let fixture = WatermarkFixture::new(&[("watermark_update", "logged")]);
    *fixture.store.rejections_left.lock() = 1;
    fixture.store.proposal_permits.add_permits(2);
    let error = fixture.update(&test_partition_id(0), 1).blocking_recv().unwrap().unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::TimedOut);
    fixture.update(&test_partition_id(0), 2).blocking_recv().unwrap().unwrap();
}

#[test]
fn spawned_mode_proposes_each_batch_without_waiting() {
    let fixture = WatermarkFixture::new(&[("watermark_update", "spawned")]);
    for end in 1..=20 {
        fixture.update(&test_partition_id(0), end).blocking_recv().unwrap().unwrap();
    }
    // No proposal is committed yet, and each has a task that holds memory.
    fixture.wait_until("all proposals", |calls| calls.propose_args.len() == 20);
    assert_eq!(fixture.machine.host().memory().used(), 20 * PROPOSAL_TASK_BYTES);
    assert_eq!(fixture.store.calls.lock().set_local_args.len(), 20);
    fixture.store.proposal_permits.add_permits(20);
    fixture.wait_until("finished tasks to release their memory", |_| {
        fixture.machine.host().memory().used() == 0
    });
}

#[test]
fn background_mode_proposes_the_latest_value_and_retries() {
    let fixture = WatermarkFixture::new(&[
        ("watermark_update", "background"),
        ("watermark_interval", "30ms"),
    ]);
    *fixture.store.rejections_left.lock() = 1;
    for end in 1..=20 {
        fixture.update(&test_partition_id(0), end).blocking_recv().unwrap().unwrap();
    }
    fixture.wait_until("a proposal", |calls| !calls.propose_args.is_empty());
    fixture.store.proposal_permits.add_permits(10);
    fixture.wait_until("a retry after the rejection", |calls| calls.propose_args.len() >= 2);
    let first = fixture.proposals()[0].clone();
    let last = fixture.proposals().pop().unwrap();
    assert!(first.len() == 1 && first[0].1 <= 20, "{first:?}");
    assert_eq!(last, [(test_partition_id(0), 20)]);
}
