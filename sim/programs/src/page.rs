//! Clock reads without a syscall (the vDSO). Programs read the clock many times per request, and
//! each syscall costs a ptrace stop. The kernel's vDSO returns real time, so its functions are
//! patched to jump to replacements that read a time written by the simulated host. Virtual time
//! does not advance while a thread runs, so one write each time a thread is scheduled is enough.
//!
//! After a fixed number of reads the replacement makes a real syscall, so that time advances for a
//! thread that spins on the clock. The other vDSO functions become plain syscalls.

use std::sync::OnceLock;
use std::sync::atomic::Ordering::Relaxed;

use object::{Object, ObjectSymbol};

use crate::bell::lock;
use crate::call::{Call, Fields};
use crate::errno::Outcome;
use crate::machine::Machine;
use crate::os;
use crate::process::Process;

/// Where the page lies: far from programs, heaps and libraries.
pub const AT: u64 = 0x2000_0000_0000;
/// Behind three numbers: both clocks, and how many readings are left.
const CODE: u64 = 64;
/// Readings of the clock without a call.
pub const READINGS: u64 = 200;
const LEN: u64 = 4096;

/// The functions of the kernel's page: name, and where ours begins within the code, or else the call.
const FUNCTIONS: &[(&str, Result<u64, i64>)] = &[
    ("__vdso_clock_gettime", Ok(0)),
    ("__vdso_gettimeofday", Ok(128)),
    ("__vdso_time", Ok(256)),
    ("__vdso_clock_getres", Err(libc::SYS_clock_getres)),
    ("__vdso_getcpu", Err(libc::SYS_getcpu)),
    ("__vdso_getrandom", Err(libc::SYS_getrandom)),
];

/// Where each function lies in the kernel's page, which is the same for all processes.
fn places(call: &Call, base: u64) -> &'static [(u64, Result<u64, i64>)] {
    static PLACES: OnceLock<Vec<(u64, Result<u64, i64>)>> = OnceLock::new();
    PLACES.get_or_init(|| {
        let mut image = vec![0; 4 * LEN as usize];
        let len = os::read(call.thread.real(), base, &mut image);
        image.truncate(len);
        let Ok(file) = object::File::parse(image.as_slice()) else { return Vec::new() };
        let find = |name: &str| file.dynamic_symbols().find(|symbol| symbol.name() == Ok(name));
        let found = FUNCTIONS.iter().filter_map(|(name, to)| Some((find(name)?.address(), *to)));
        found.collect()
    })
}

/// Gives a new program its page. The thread stands at its first call.
pub fn install(call: &Call, base: u64) -> Outcome<()> {
    let protection = (libc::PROT_READ | libc::PROT_WRITE | libc::PROT_EXEC) as u64;
    let flags = (libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_FIXED_NOREPLACE) as u64;
    call.make(libc::SYS_mmap, [AT, LEN, protection, flags, u64::MAX, 0])?;
    call.write(AT + CODE, os::clock_code())?;
    for (place, to) in places(call, base) {
        let code = match to {
            // movabs rax, ours; jmp rax
            Ok(at) => [&[0x48, 0xb8][..], &(AT + CODE + at).to_le_bytes(), &[0xff, 0xe0]].concat(),
            // mov eax, number; syscall; ret
            Err(number) => {
                [&[0xb8][..], &(*number as u32).to_le_bytes(), &[0x0f, 0x05, 0xc3]].concat()
            }
        };
        os::patch(call.thread.real(), base + place, &code)?;
    }
    call.process().shown.store(0, Relaxed);
    Ok(())
}

/// Shows a process the time, if it is another one than when it was last shown.
pub fn show(machine: &Machine, process: &Process) {
    if lock(&process.clock_page).is_some() {
        return;
    }
    let clock = machine.host.clock().now().0;
    let wall = machine.host.clock().wall().0;
    // The page is ahead by its readings; it must not go back.
    let last = process.shown.load(Relaxed);
    if clock == last || clock > last && clock - last <= READINGS {
        return;
    }
    process.shown.store(clock, Relaxed);
    os::write(process.real, AT, &Fields::default().long(clock).long(wall).long(READINGS).0);
}
