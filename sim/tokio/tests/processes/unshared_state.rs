//! A test that counts on memory that its hosts share must not pass.

use std::cell::Cell;
use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, LazyLock, Mutex, Once};

use wavetank_tokio::sim::{Host, HostResult, Sim};

use crate::support::{assert_fails, ms};

fn on_two_hosts<F>(main: impl Fn(Host) -> F + Send + Sync + 'static) -> Sim
where
    F: Future<Output: HostResult> + 'static,
{
    let sim = Sim::new().hosts(2, main).seeds(0..1);
    sim.script(|_| async {
        wavetank_tokio::time::sleep(ms(10)).await;
        Ok(())
    })
}

static LEADERS: Mutex<Vec<u64>> = Mutex::new(Vec::new());

async fn become_only_leader(host: Host) {
    let mut leaders = LEADERS.lock().unwrap();
    leaders.push(host.id);
    assert_eq!(leaders.len(), 1);
}

#[test]
fn static_that_several_hosts_change_is_an_error_unless_it_is_allowed() {
    on_two_hosts(become_only_leader).allow_unshared_state().run();
    assert_fails(on_two_hosts(become_only_leader), &["`static` LEADERS", "allow_unshared_state"]);
}

#[test]
fn static_that_the_test_reads_afterwards_is_an_error() {
    static VIOLATIONS: AtomicU64 = AtomicU64::new(0);
    let main = |host: Host| async move { _ = VIOLATIONS.fetch_add(host.id - 1, Relaxed) };
    assert_fails(on_two_hosts(main), &["n2", "`static` VIOLATIONS"]);
    assert_eq!(VIOLATIONS.load(Relaxed), 0);
}

#[test]
fn thread_local_is_an_error() {
    thread_local!(static IS_GRANTED: Cell<bool> = const { Cell::new(false) });
    let main = |_| async {
        wavetank_tokio::spawn(async { assert!(!IS_GRANTED.replace(true)) }).await.unwrap();
        std::future::pending::<()>().await
    };
    assert_fails(on_two_hosts(main), &["`thread_local!` IS_GRANTED"]);
}

#[test]
fn captured_value_that_changes_is_an_error() {
    let leaders = Arc::new(Mutex::new(Vec::new()));
    let main = move |host: Host| {
        leaders.lock().unwrap().push(host.id);
        async {}
    };
    assert_fails(on_two_hosts(main), &["has captured"]);
}

#[test]
fn captured_value_behind_further_pointers_is_an_error() {
    let flags = Arc::new(Mutex::new(vec![false; 3]));
    let context = Arc::new((7_777u64, flags));
    let main = move |host: Host| {
        context.1.lock().unwrap()[host.id as usize] = true;
        async {}
    };
    assert_fails(on_two_hosts(main), &["has captured"]);
}

#[test]
fn captured_channel_is_an_error() {
    let (violations, _receiver) = std::sync::mpsc::channel();
    let main = move |host: Host| std::future::ready(violations.send(host.id));
    assert_fails(on_two_hosts(main), &["has captured"]);
}

#[test]
fn captured_reference_is_an_error() {
    let count: &AtomicU64 = Box::leak(Box::default());
    let main = move |_| async move { _ = count.fetch_add(1, Relaxed) };
    assert_fails(on_two_hosts(main), &["has captured"]);
}

#[test]
fn lazy_static_that_changes_as_it_is_initialised_is_an_error() {
    static TERMS: LazyLock<Mutex<Vec<u64>>> = LazyLock::new(Mutex::default);
    let main = |host: Host| async move { TERMS.lock().unwrap().push(host.id) };
    assert_fails(on_two_hosts(main), &["`static` TERMS"]);
}

#[test]
fn script_that_exits_has_not_passed() {
    let sim = Sim::new().hosts(1, |_| std::future::pending::<()>()).seeds(0..1);
    assert_fails(sim.script(|_| async { std::process::exit(0) }), &["exit(0)"]);
}

#[test]
fn constants_and_private_counters_are_no_error() {
    static LOGGER: Once = Once::new();
    static PEERS: LazyLock<Vec<u64>> = LazyLock::new(|| vec![1, 2]);
    LazyLock::force(&PEERS);
    let config = Arc::new(vec!["a".to_string()]);
    let ports: HashMap<_, _> = (33..66u64).map(|id| (id, id)).collect();
    let name = String::from("a name");
    let main = move |_| {
        let config = config.clone();
        assert_eq!((ports.clone().len(), name.clone().len()), (33, 6));
        async move {
            static NEXT_ID: AtomicU64 = AtomicU64::new(0);
            LOGGER.call_once(|| {});
            assert_eq!((NEXT_ID.fetch_add(1, Relaxed), PEERS.len(), config.len()), (0, 2, 1));
        }
    };
    on_two_hosts(main).run();
}

#[test]
fn counter_of_a_generic_function_is_private() {
    fn next_id<T>() -> u64 {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        NEXT_ID.fetch_add(size_of::<T>() as u64, Relaxed)
    }
    trait Numbered: Sized {
        fn next() -> u64 {
            static NEXT: AtomicU64 = AtomicU64::new(0);
            NEXT.fetch_add(size_of::<Self>() as u64, Relaxed)
        }
    }
    impl Numbered for u8 {}
    impl Numbered for u16 {}
    let main = |host: Host| async move {
        if host.id == 1 {
            assert_eq!((next_id::<u8>(), next_id::<u16>()), (0, 1));
            assert_eq!((u8::next(), u16::next()), (0, 1));
        }
    };
    on_two_hosts(main).run();
}

#[test]
fn static_that_two_impls_of_a_trait_use_is_shared() {
    static GRANTS: AtomicU64 = AtomicU64::new(0);
    trait Handle<M> {
        fn handle(self, message: M) -> u64;
    }
    impl Handle<u8> for Host {
        fn handle(self, count: u8) -> u64 {
            GRANTS.fetch_add(count.into(), Relaxed)
        }
    }
    impl Handle<()> for Host {
        fn handle(self, (): ()) -> u64 {
            GRANTS.load(Relaxed)
        }
    }
    let main = |host: Host| async move {
        let grants = if host.id == 1 { host.handle(1_u8) } else { host.handle(()) };
        assert_eq!(grants, 0);
    };
    assert_fails(on_two_hosts(main), &["changed its `static` GRANTS"]);
}
