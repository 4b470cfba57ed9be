//! Rewrites the auxiliary vector of a new program, so that it shows neither the real user nor the
//! real kernel's version. Source: getauxval(3).

use super::Thread;
use super::credentials::Credentials;
use crate::abi::{Errno, Ptr, SysResult};

const WORD_BYTES: u64 = size_of::<u64>() as u64;
/// The types from this one on came after Linux 5.9, apart from those that are named below. Each entry
/// that a later kernel adds would move the whole stack.
const AT_RSEQ_FEATURE_SIZE: u64 = 27;
/// The size of a signal frame on a CPU with AMX. Runtimes size their signal stacks by it, so the
/// value of the real CPU would move their later mappings.
const SIGNAL_FRAME_BYTES: u64 = 11_952;

/// `thread` is about to execute its first instruction. Returns the address of the vDSO.
pub(super) fn rewrite(thread: &Thread, ids: &Credentials) -> SysResult<u64> {
    let process = &thread.process;
    let memory = process.memory();
    let registers = thread.tracee.registers()?;
    // `argc` and the null-terminated arrays of arguments and environment variables come first.
    let argc: u64 = memory.read(Ptr::new(registers.rsp))?;
    let arrays_bytes = (1 + (argc + 1) + (process.image().env.len() as u64 + 1)) * WORD_BYTES;
    let mut end = registers.rsp + arrays_bytes;
    let mut entries = Vec::new();
    let mut signal_frame_bytes = SIGNAL_FRAME_BYTES;
    let mut vdso = None;
    loop {
        let [kind, mut value] = memory.read(Ptr::<[u64; 2]>::new(end))?;
        end += 2 * WORD_BYTES;
        match kind {
            libc::AT_NULL => break,
            libc::AT_RANDOM => memory.write_bytes(value, &process.random_bytes(16))?,
            libc::AT_EXECFN => {
                let len = memory.read_c_string(value, libc::PATH_MAX as usize)?.len();
                let mut path = process.image().path.clone().into_bytes();
                path.resize(len, 0);
                memory.write_bytes(value, &path)?;
            }
            libc::AT_UID => value = ids.user.real.into(),
            libc::AT_EUID => value = ids.user.effective.into(),
            libc::AT_GID => value = ids.group.real.into(),
            libc::AT_EGID => value = ids.group.effective.into(),
            libc::AT_SECURE if ids.is_set_id() => value = 1,
            libc::AT_SYSINFO_EHDR => vdso = Some(value),
            libc::AT_MINSIGSTKSZ => {
                signal_frame_bytes = signal_frame_bytes.max(value);
                continue;
            }
            AT_RSEQ_FEATURE_SIZE.. => continue,
            _ => {}
        }
        entries.push([kind, value]);
    }
    entries.extend([[libc::AT_MINSIGSTKSZ, signal_frame_bytes], [libc::AT_NULL, 0]]);

    let mut stack = memory.read_bytes(registers.rsp, arrays_bytes as usize)?;
    stack.extend_from_slice(bytemuck::cast_slice(&entries));
    // An entry has 16 bytes, so the stack stays aligned.
    let start = end - stack.len() as u64;
    memory.write_bytes(start, &stack)?;
    thread.tracee.set_start(registers.rip, start);
    vdso.ok_or(Errno::ENOEXEC)
}
