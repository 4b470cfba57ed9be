//! Gives servers their own statics, by exchanging the bytes whenever another process is entered. Each
//! copy starts with the static's initial value, so no two own the same allocation.
//!
//! All threads see that, so no other run may be in progress. The statics of the service are separated
//! for a control run, in a copy of the process. Those of libraries are while a run has the turn.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::OnceLock;

use harness::local_statics::{self, LocalStatic};
use harness::mode::StaticScope;
use host::Mutex;

use crate::machine::Machine;

static SEPARATION: OnceLock<Mutex<Separation>> = OnceLock::new();

thread_local! {
    static LIBRARIES: RefCell<Option<Separation>> = const { RefCell::new(None) };
}

/// The host and the boot that a copy is for, as far as the scope tells them apart.
type Owner = (Option<Ipv4Addr>, Option<u64>);

struct Separation {
    statics: Vec<&'static LocalStatic>,
    scope: StaticScope,
    /// The entry of `current` has the real values, because its own are in place.
    copies: BTreeMap<Owner, Vec<Vec<u8>>>,
    current: Option<Owner>,
}

/// The statics of the test's crate and of its workspace.
pub(crate) fn find(load_address: usize, test_crate: &str) -> &'static [LocalStatic] {
    static STATICS: OnceLock<Vec<LocalStatic>> = OnceLock::new();
    STATICS.get_or_init(|| {
        map_executable().map_or(Vec::new(), |it| local_statics::find(&it, load_address, test_crate))
    })
}

pub(super) fn map_executable() -> Option<memmap2::Mmap> {
    // SAFETY: nothing can write to the file of a running program.
    unsafe { memmap2::Mmap::map(&std::fs::File::open("/proc/self/exe").ok()?).ok() }
}

/// Starts this thread's run with the initial `statics`, and gives each boot of a server its own. They
/// must own no allocation.
pub(super) fn begin_for_libraries(statics: Vec<&'static LocalStatic>) {
    for place in &statics {
        let bytes: *mut u8 = std::ptr::with_exposed_provenance_mut(place.address);
        // SAFETY: it is a writable symbol of this length.
        unsafe { bytes.copy_from(place.initial.as_ptr(), place.initial.len()) };
    }
    let scope = StaticScope::Boot;
    LIBRARIES.set(Some(Separation { statics, scope, copies: BTreeMap::new(), current: None }));
}

pub(super) fn end_for_libraries() {
    LIBRARIES.set(None);
}

pub(crate) fn separate(statics: Vec<&'static LocalStatic>, scope: StaticScope) {
    assert!(super::fork::is_copy(), "the statics of the real process must not change");
    let separation = Separation { statics, scope, copies: BTreeMap::new(), current: None };
    assert!(SEPARATION.set(Mutex::new(separation)).is_ok(), "a copy makes one control run");
}

/// Puts the statics of `machine` in place, or the real ones for a client and for the simulator.
#[inline]
pub(crate) fn switch_to(machine: Option<&Machine>) {
    if let Some(separation) = SEPARATION.get() {
        separation.lock().switch_to(machine);
    }
    // A task may be dropped while the thread ends.
    _ = LIBRARIES.try_with(|it| it.borrow_mut().as_mut().map(|it| it.switch_to(machine)));
}

impl Separation {
    fn switch_to(&mut self, machine: Option<&Machine>) {
        let server = machine.and_then(|it| Some((it.ip, it.server.as_ref()?.number)));
        let next = server.map(|(ip, boot)| match self.scope {
            StaticScope::AllServers => (None, None),
            StaticScope::Host => (Some(ip), None),
            StaticScope::Boot => (Some(ip), Some(boot)),
        });
        if next == self.current {
            return;
        }
        for owner in [std::mem::replace(&mut self.current, next), next].into_iter().flatten() {
            let initial = || self.statics.iter().map(|it| it.initial.clone()).collect();
            for (place, copy) in
                self.statics.iter().zip(self.copies.entry(owner).or_insert_with(initial))
            {
                let bytes = std::ptr::with_exposed_provenance_mut(place.address);
                // SAFETY: it is a writable symbol of this length. A reference into it that the test has
                // captured becomes invalid, which can crash only a copy of the process.
                unsafe { std::ptr::swap_nonoverlapping(bytes, copy.as_mut_ptr(), copy.len()) };
            }
        }
    }
}
