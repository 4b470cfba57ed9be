//! Writes an ELF core file of a stopped process. The real kernel's would go wherever the machine's
//! `core_pattern` says, and would have the real pids. Source: core(5), fs/binfmt_elf.c.

use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

use bytemuck::{Pod, Zeroable, bytes_of, cast_slice};
use object::elf;

use crate::abi::structs::{Elf64_Ehdr, Elf64_Phdr, FromUser, ToUser};
use crate::abi::{PAGE_BYTES, SigInfo};
use crate::process::{Process, Thread};
use crate::tracer::maps::Mapping;
use crate::tracer::{Memory, Registers, sys};

/// Larger mappings are reservations, such as a sanitizer's shadow memory, and are omitted.
const MAPPING_BYTES_MAX: u64 = 4 << 30;
const COPY_BYTES: usize = 1 << 20;
/// The size of the `FXSAVE` area.
const FPREGSET_BYTES: usize = 512;
const NT_PRSTATUS: u32 = 1;
const NT_FPREGSET: u32 = 2;
const NT_AUXV: u32 = 6;
const NT_SIGINFO: u32 = 0x5349_4749;
const NT_FILE: u32 = 0x4649_4c45;

/// `struct elf_prstatus`.
#[derive(Clone, Copy, Default, Pod, Zeroable)]
#[repr(C)]
struct ThreadStatus {
    pr_info: [i32; 3],
    pr_cursig: i32,
    signal_sets: [u64; 2],
    pr_pid: u32,
    relatives: [u32; 3],
    times: [u64; 8],
    pr_reg: [u64; 27],
    pr_fpvalid: u64,
}

/// Writes the core file of the process of `crashed`, which has received the signal in `info`.
pub fn write(path: &Path, crashed: &Thread, info: &SigInfo) -> io::Result<()> {
    let process = &crashed.process;
    let mappings = mappings_with_dumped_bytes(process)?;
    let notes = notes(crashed, info, &mappings)?;
    let notes_offset =
        (size_of::<Elf64_Ehdr>() + (1 + mappings.len()) * size_of::<Elf64_Phdr>()) as u64;
    let mut headers = vec![Elf64_Phdr {
        p_type: libc::PT_NOTE,
        p_offset: notes_offset,
        p_filesz: notes.len() as u64,
        p_align: 4,
        ..Elf64_Phdr::all_zero()
    }];
    let mut end = (notes_offset + notes.len() as u64).next_multiple_of(PAGE_BYTES);

    std::fs::create_dir_all(path.parent().unwrap_or(Path::new(".")))?;
    // Memory has the environment and other secrets. A file that exists already may be open to others.
    _ = std::fs::remove_file(path);
    let file = File::options().write(true).create(true).truncate(true).mode(0o600).open(path)?;
    for (mapping, dumped_bytes) in &mappings {
        let flags = [('r', libc::PF_R), ('w', libc::PF_W), ('x', libc::PF_X)];
        headers.push(Elf64_Phdr {
            p_type: libc::PT_LOAD,
            p_flags: flags
                .iter()
                .filter(|(letter, _)| mapping.permissions.contains(*letter))
                .map(|(_, flag)| flag)
                .sum(),
            p_offset: end,
            p_vaddr: mapping.range.start,
            p_paddr: 0,
            p_filesz: *dumped_bytes,
            p_memsz: mapping.range.end - mapping.range.start,
            p_align: PAGE_BYTES,
        });
        copy_sparsely(process.memory(), mapping.range.start, *dumped_bytes, &file, end)?;
        end += dumped_bytes;
    }
    let mut header = Elf64_Ehdr {
        e_type: libc::ET_CORE,
        e_machine: libc::EM_X86_64,
        e_version: libc::EV_CURRENT,
        e_phoff: size_of::<Elf64_Ehdr>() as u64,
        e_ehsize: size_of::<Elf64_Ehdr>() as u16,
        e_phentsize: size_of::<Elf64_Phdr>() as u16,
        e_phnum: u16::try_from(headers.len()).map_err(io::Error::other)?,
        ..Elf64_Ehdr::all_zero()
    };
    let identification =
        [&elf::ELFMAG[..], &[libc::ELFCLASS64, libc::ELFDATA2LSB, libc::EV_CURRENT as u8]].concat();
    header.e_ident[..identification.len()].copy_from_slice(&identification);
    let table: Vec<u8> = headers.into_iter().flat_map(ToUser::to_bytes).collect();
    file.write_all_at(&[header.to_bytes(), table, notes].concat(), 0)?;
    file.set_len(end)
}

/// The process's mappings, each with the number of its bytes that go into the file: all of memory
/// that the process has written, and the header of an ELF file, by which gdb identifies it.
fn mappings_with_dumped_bytes(process: &Process) -> io::Result<Vec<(Mapping, u64)>> {
    let smaps = std::fs::read(format!("/proc/{}/smaps", process.host_pid))?;
    let mut mappings: Vec<(Mapping, u64)> = Vec::new();
    for line in String::from_utf8_lossy(&smaps).lines() {
        if let Some(mapping) = Mapping::parse(line) {
            let has_header = mapping.is_file() && mapping.offset == 0;
            mappings.push((mapping, if has_header { PAGE_BYTES } else { 0 }));
        } else if let Some((mapping, dumped_bytes)) = mappings.last_mut() {
            let len = mapping.range.end - mapping.range.start;
            // In a file's code, only the simulator's patches are anonymous.
            let counter = if mapping.is_file() { "Anonymous:" } else { "Rss:" };
            let is_used = line.strip_prefix(counter).is_some_and(|size| size.trim() != "0 kB");
            let is_file_code = mapping.is_file() && mapping.is_executable();
            if is_used && !is_file_code && len <= MAPPING_BYTES_MAX {
                *dumped_bytes = len;
            } else if line.starts_with("VmFlags:") && line.contains(" dd") {
                *dumped_bytes = 0;
            }
        }
    }
    Ok(mappings)
}

/// Copies memory to the file, leaving holes for pages of zeros.
fn copy_sparsely(
    memory: Memory,
    address: u64,
    len: u64,
    file: &File,
    offset: u64,
) -> io::Result<()> {
    let mut buffer = vec![0; COPY_BYTES];
    for start in (0..len).step_by(COPY_BYTES) {
        let wanted = COPY_BYTES.min((len - start) as usize);
        let copied = memory.read_into(address + start, &mut buffer[..wanted]);
        let pages = (offset + start..)
            .step_by(PAGE_BYTES as usize)
            .zip(buffer[..copied].chunks(PAGE_BYTES as usize));
        for (offset, page) in pages.filter(|(_, page)| **page != [0; PAGE_BYTES as usize]) {
            file.write_all_at(page, offset)?;
        }
    }
    Ok(())
}

fn notes(crashed: &Thread, info: &SigInfo, mappings: &[(Mapping, u64)]) -> io::Result<Vec<u8>> {
    let process = &crashed.process;
    // gdb takes the first thread for the one that crashed.
    let mut threads = process.threads();
    threads.sort_by_key(|thread| thread.tid != crashed.tid);
    let mut notes = Vec::new();
    for thread in threads {
        let status = ThreadStatus {
            pr_info: [info.si_signo, 0, 0],
            pr_cursig: info.si_signo,
            pr_pid: thread.tid,
            pr_reg: register_array(&thread.tracee.registers()?),
            pr_fpvalid: 1,
            ..ThreadStatus::default()
        };
        notes.extend(note(NT_PRSTATUS, bytes_of(&status)));
        notes.extend(note(
            NT_FPREGSET,
            &sys::vector_registers(thread.tracee.host_tid)?[..FPREGSET_BYTES],
        ));
        notes.extend(note(NT_SIGINFO, bytes_of(info)));
    }
    notes.extend(note(NT_AUXV, &std::fs::read(format!("/proc/{}/auxv", process.host_pid))?));
    let files: Vec<&Mapping> =
        mappings.iter().map(|(mapping, _)| mapping).filter(|mapping| mapping.is_file()).collect();
    let ranges =
        files.iter().flat_map(|file| [file.range.start, file.range.end, file.offset / PAGE_BYTES]);
    let numbers: Vec<u64> = [files.len() as u64, PAGE_BYTES].into_iter().chain(ranges).collect();
    let names: String = files.iter().map(|file| format!("{}\0", file.name)).collect();
    notes.extend(note(NT_FILE, &[cast_slice(&numbers), names.as_bytes()].concat()));
    Ok(notes)
}

fn note(kind: u32, content: &[u8]) -> Vec<u8> {
    let header = [5, content.len() as u32, kind];
    let mut note = [cast_slice(&header), b"CORE\0\0\0\0", content].concat();
    note.resize(note.len().next_multiple_of(4), 0);
    note
}

/// The registers in the order of `user_regs_struct`.
fn register_array(r: &Registers) -> [u64; 27] {
    [
        r.r15, r.r14, r.r13, r.r12, r.rbp, r.rbx, r.r11, r.r10, r.r9, r.r8, r.rax, r.rcx, r.rdx,
        r.rsi, r.rdi, r.orig_rax, r.rip, r.cs, r.eflags, r.rsp, r.ss, r.fs_base, r.gs_base, r.ds,
        r.es, r.fs, r.gs,
    ]
}
