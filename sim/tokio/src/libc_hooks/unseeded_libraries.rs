//! Makes two libraries replay that have no way to be seeded. foldhash, which is the default hasher of
//! hashbrown, takes its keys from addresses. `Uuid::now_v7` keeps its last time and a counter in a static.
//!
//! A process has only one of each address, so the runs of a test that uses either take turns.

use std::sync::{Condvar, Mutex, OnceLock};

use corosensei::stack::{Stack, StackPointer};
use harness::local_statics::{self, LocalStatic};

use super::{fork, statics};

/// The thread-local that foldhash updates for each map. The linker keeps it only if code creates one.
const FOLDHASH_SYMBOL: &str = "PER_HASHER_NONDETERMINISM";
const UUID_CONTEXT: &str = "uuid::CONTEXT_V7";

/// Far from where Linux puts executables, heaps and mappings.
const STACK_LIMIT: usize = 0x2000_0000_0000;
const STACK_BYTES: usize = 16 << 20;
const GUARD_BYTES: usize = 64 << 10;
/// The number of places at which a run's stack begins, and so of orders that a map can have.
const STACK_OFFSETS: u64 = 1 << 13;
/// A frame with a cache-padded local rounds the stack pointer to this, which would merge closer places.
const STACK_OFFSET_BYTES: usize = 128;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Turn {
    Free,
    Taken,
    /// The run that has it will never end.
    Lost,
}

static TURN: Mutex<Turn> = Mutex::new(Turn::Free);
static TURN_ENDED: Condvar = Condvar::new();
static UUID_CONTEXTS: OnceLock<Vec<LocalStatic>> = OnceLock::new();

/// foldhash derives one key for the whole process from addresses and the time. It can be replaced only
/// before `main`, when no map exists.
#[used]
#[unsafe(link_section = ".init_array")]
static FIX_FOLDHASH_KEYS: extern "C" fn() = {
    extern "C" fn fix_keys() {
        // SAFETY: both keys are in an `UnsafeCell`, and there is no other thread and no other reference.
        unsafe {
            let key =
                std::hint::black_box(std::ptr::from_ref(foldhash::SharedSeed::global_random()));
            key.cast_mut().write_volatile(foldhash::SharedSeed::from_u64(1));
            let key =
                std::hint::black_box(std::ptr::from_ref(foldhash_0_1::SharedSeed::global_random()));
            key.cast_mut().write_volatile(foldhash_0_1::SharedSeed::from_u64(1));
        }
    }
    fix_keys
};

/// Call it once, before the first run.
pub(crate) fn prepare_process(load_address: usize) {
    let Some(executable) = statics::map_executable() else { return };
    let contexts = local_statics::find_named(&executable, load_address, UUID_CONTEXT);
    if contexts.is_empty() && !local_statics::has_symbol(&executable, FOLDHASH_SYMBOL) {
        return;
    }
    let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_FIXED_NOREPLACE;
    let start = std::ptr::without_provenance_mut(STACK_LIMIT);
    // SAFETY: the flags replace no other mapping.
    unsafe {
        let stack =
            libc::mmap(start, STACK_BYTES, libc::PROT_READ | libc::PROT_WRITE, flags, -1, 0);
        assert_eq!(stack, start, "cannot map a stack: {}", std::io::Error::last_os_error());
        libc::mprotect(stack, GUARD_BYTES, libc::PROT_NONE);
    }
    UUID_CONTEXTS.get_or_init(|| contexts);
    seed::run::simulate::wrap_executors(take_turn);
}

/// Lets the other tests continue after a run has hung. Their seeds may then not replay.
pub(crate) fn give_up_turns() {
    *TURN.lock().unwrap() = Turn::Lost;
    TURN_ENDED.notify_all();
}

fn take_turn(seed: u64, run: &mut dyn FnMut()) {
    struct EndsTurn;

    impl Drop for EndsTurn {
        fn drop(&mut self) {
            statics::end_for_libraries();
            if !fork::is_copy() {
                let mut turn = TURN.lock().unwrap();
                *turn = if *turn == Turn::Taken { Turn::Free } else { *turn };
                TURN_ENDED.notify_one();
            }
        }
    }

    // A copy of the process has no other run, although one may have had the turn at the fork.
    if !fork::is_copy() {
        let mut turn =
            TURN_ENDED.wait_while(TURN.lock().unwrap(), |it| *it == Turn::Taken).unwrap();
        if *turn == Turn::Lost {
            drop(turn);
            return run();
        }
        *turn = Turn::Taken;
    }
    let _ends_turn = EndsTurn;
    statics::begin_for_libraries(UUID_CONTEXTS.get().into_iter().flatten().collect());
    let offset = (seed % STACK_OFFSETS) as usize * STACK_OFFSET_BYTES;
    corosensei::on_stack(FixedStack { offset }, run);
}

struct FixedStack {
    offset: usize,
}

// SAFETY: it is mapped and aligned, has a guard, and is used only by the run that has the turn.
unsafe impl Stack for FixedStack {
    fn base(&self) -> StackPointer {
        StackPointer::new(STACK_LIMIT + STACK_BYTES - self.offset).expect("it is not null")
    }

    fn limit(&self) -> StackPointer {
        StackPointer::new(STACK_LIMIT).expect("it is not null")
    }
}
