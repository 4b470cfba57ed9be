//! Seeds the libraries whose randomness does not come from `getrandom` alone. Cargo gives this crate the
//! same copy of each that the service has.

use std::cell::Cell;
use std::sync::Once;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use ahash::random_state::{RandomSource, set_random_source};
use host::Host;

thread_local! {
    /// The key of the next `ahash::RandomState`. `None` on a thread that has no run.
    static NEXT_HASH_KEY: Cell<Option<usize>> = const { Cell::new(None) };
}

/// Takes the place of ahash's counter, which all seeds would share, and which starts at an address.
struct KeysOfRun;

impl RandomSource for KeysOfRun {
    fn gen_hasher_seed(&self) -> usize {
        static OUTSIDE_OF_RUNS: AtomicUsize = AtomicUsize::new(0);
        let key = NEXT_HASH_KEY.get();
        NEXT_HASH_KEY.set(key.map(|key| key.wrapping_add(1)));
        key.unwrap_or_else(|| OUTSIDE_OF_RUNS.fetch_add(1, Relaxed))
    }
}

/// Initialises the statics that would otherwise take their value from the first run that needs them.
pub(crate) fn prepare_process(load_address: usize) {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        crate::libc_hooks::unseeded_libraries::prepare_process(load_address);
        // This fails if the test has used ahash already, or has its own source.
        _ = set_random_source(KeysOfRun);
        // tokio's signal driver has one real pair of sockets for the whole process.
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build();
        runtime.into_iter().for_each(tokio::runtime::Runtime::shutdown_background);
        // ahash also draws keys once, and inside madsim those are the same in every process. madsim
        // seeds the hash keys of its thread, so it gets a new one.
        let draw_keys =
            || madsim::runtime::Runtime::new().block_on(async { _ = ahash::RandomState::new() });
        std::thread::spawn(draw_keys).join().expect("ahash does not panic");
    });
}

/// Seeds the generators of the run's thread from the stream `libraries` of the first host that asks.
pub(super) fn seed_this_thread(host: &Host) {
    if NEXT_HASH_KEY.get().is_none() {
        let mut rng = host.rng("libraries", 0);
        NEXT_HASH_KEY.set(Some(rng.bits() as usize));
        // Its own seed has the id of the thread.
        fastrand::seed(rng.bits());
    }
}
