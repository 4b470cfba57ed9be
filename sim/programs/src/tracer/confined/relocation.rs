//! Undoes the randomisation of a program that has not executed an instruction yet. At that point only
//! its registers, its initial stack and the kernel hold addresses, so the executable, the dynamic
//! loader and the vDSO can move with `mremap`. `PR_SET_MM_MAP`, which needs no privilege, moves the
//! heap.

use std::fs::File;
use std::ops::Range;

use object::elf::{ET_DYN, FileHeader64, PT_LOAD};
use object::read::elf::FileHeader;
use object::{LittleEndian as LE, ReadCache};
use syscalls::Sysno;

use crate::abi::{Errno, PAGE_BYTES, SysResult};
use crate::tracer::maps::{self, Mapping};
use crate::tracer::placement::{Placement, USER_SPACE};
use crate::tracer::{Memory, Tracee, vdso};

/// `ELF_ET_DYN_BASE`: where a position-independent executable is loaded.
const PIE_BASE: u64 = USER_SPACE.end / 3 * 2;
/// Mappings move by way of this unused area, because their old and new places may overlap.
const STAGING_AREA: u64 = 1 << 46;
/// The size of a new stack, apart from its strings.
const STACK_ROOM_BYTES: u64 = 128 << 10;
const STACK_ALIGNMENT: u64 = 16;
const WORD_BYTES: usize = size_of::<u64>();
const PLATFORM: &[u8] = b"x86_64\0";
/// The entries of the auxiliary vector that are addresses.
const AUXV_ADDRESSES: [u64; 7] = [
    libc::AT_SYSINFO_EHDR,
    libc::AT_PHDR,
    libc::AT_BASE,
    libc::AT_ENTRY,
    libc::AT_RANDOM,
    libc::AT_EXECFN,
    libc::AT_PLATFORM,
];

/// Moves a process that has just called `execve`, with `stack_limit` as its soft `RLIMIT_STACK`.
pub fn relocate(tracee: &Tracee, stack_limit: u64) -> SysResult {
    let placement = Placement::new(stack_limit);
    let mappings = maps::read(tracee.host_tid);
    let registers = tracee.registers()?;
    let stack = InitialStack::read(Memory(tracee.host_tid), registers.rsp, &mappings)?;
    let executable = Executable::read(tracee, &stack).ok_or(Errno::ENOEXEC)?;
    let mut moves = plan(&mappings, &executable, placement).ok_or(Errno::ENOMEM)?;

    let instruction = vdso::borrow_syscall_instruction(tracee, stack.auxv(libc::AT_SYSINFO_EHDR))?;
    tracee.inject(Sysno::munmap, &[stack.mapping.range.start, len(&stack.mapping.range)])?;
    remap(tracee, &moves, instruction)?;

    moves.extend(stack.moves());
    let code_start = translate(&moves, executable.range.start);
    let code = code_start..code_start + len(&executable.range);
    // A static PIE is among the other mappings, where a heap could not grow.
    let is_static_pie = executable.is_position_independent && !executable.has_interpreter;
    let heap = if is_static_pie { PIE_BASE.next_multiple_of(PAGE_BYTES) } else { code.end };
    stack.rebuild(tracee, &moves, stack_limit, code, heap)?;
    tracee.set_start(translate(&moves, registers.rip), translate(&moves, registers.rsp));
    Ok(())
}

struct Move {
    from: Range<u64>,
    to: u64,
}

fn translate(moves: &[Move], address: u64) -> u64 {
    let moved = moves.iter().find(|it| it.from.contains(&address));
    moved.map_or(address, |it| it.to + (address - it.from.start))
}

fn len(range: &Range<u64>) -> u64 {
    range.end - range.start
}

fn align_down(address: u64, alignment: u64) -> u64 {
    address - address % alignment
}

struct Executable {
    /// Where it is loaded now.
    range: Range<u64>,
    alignment: u64,
    is_position_independent: bool,
    has_interpreter: bool,
}

impl Executable {
    fn read(tracee: &Tracee, stack: &InitialStack) -> Option<Executable> {
        let file = ReadCache::new(File::open(maps::executable_of(tracee.host_tid)).ok()?);
        let header = FileHeader64::<LE>::parse(&file).ok()?;
        let headers = header.program_headers(LE, &file).ok()?;
        let segments = || headers.iter().filter(|it| it.p_type.get(LE) == PT_LOAD);
        let bias = stack.auxv(libc::AT_ENTRY).wrapping_sub(header.e_entry.get(LE));
        let start = segments().map(|it| it.p_vaddr.get(LE)).min()?.wrapping_add(bias);
        let ends = segments().map(|it| it.p_vaddr.get(LE).wrapping_add(it.p_memsz.get(LE)));
        let end = ends.max()?.wrapping_add(bias);
        let alignments = segments().map(|it| it.p_align.get(LE)).filter(|it| it.is_power_of_two());
        Some(Executable {
            range: align_down(start, PAGE_BYTES)..end.next_multiple_of(PAGE_BYTES),
            alignment: alignments.fold(PAGE_BYTES, u64::max),
            is_position_independent: header.e_type.get(LE) == ET_DYN,
            has_interpreter: stack.auxv(libc::AT_BASE) != 0,
        })
    }
}

/// Finds the place of each mapping but the stack, in the order in which Linux loads them.
fn plan(mappings: &[Mapping], executable: &Executable, placement: Placement) -> Option<Vec<Move>> {
    let mut own = Vec::new();
    let mut interpreter = Vec::new();
    let mut vdso = Vec::new();
    for mapping @ Mapping { range, name, .. } in mappings {
        match name.as_str() {
            "[stack]" | "[vsyscall]" => {}
            _ if mapping.is_part_of_vdso() => vdso.push(range.clone()),
            _ if executable.range.contains(&range.start) => own.push(range.clone()),
            _ => interpreter.push(range.clone()),
        }
    }
    let move_together = |ranges: Vec<Range<u64>>, to: u64| {
        let start = ranges.first().map_or(0, |first| first.start);
        ranges.into_iter().map(move |from| Move { to: to + (from.start - start), from })
    };
    let mut moves = Vec::new();
    if executable.is_position_independent {
        let to = if executable.has_interpreter {
            PIE_BASE
        } else {
            placement.find(&[], len(&executable.range))?
        };
        moves.extend(move_together(own, align_down(to, executable.alignment)));
    }
    for ranges in [interpreter, vdso] {
        let Some((first, last)) = ranges.first().zip(ranges.last()) else { continue };
        let mut used: Vec<_> = moves.iter().map(|it| it.to..it.to + len(&it.from)).collect();
        used.sort_by_key(|range| range.start);
        let to = placement.find(&used, last.end - first.start)?;
        moves.extend(move_together(ranges, to));
    }
    Some(moves)
}

/// Moves the mappings. One of them has `instruction`, with which the syscalls are injected.
fn remap(tracee: &Tracee, moves: &[Move], mut instruction: u64) -> SysResult {
    let mut outward = Vec::new();
    let mut back = Vec::new();
    let mut staged = STAGING_AREA;
    for Move { from, to } in moves {
        outward.push(Move { from: from.clone(), to: staged });
        back.push(Move { from: staged..staged + len(from), to: *to });
        staged += len(from) + PAGE_BYTES;
    }
    let flags = (libc::MREMAP_MAYMOVE | libc::MREMAP_FIXED) as u64;
    for step in outward.into_iter().chain(back) {
        let size = len(&step.from);
        tracee.inject(Sysno::mremap, &[step.from.start, size, size, flags, step.to])?;
        instruction = translate(&[step], instruction);
        tracee.set_syscall_instruction(instruction);
    }
    Ok(())
}

/// From the stack pointer up, a new stack has `argc`, `argv`, `envp`, the auxiliary vector, the bytes
/// of `AT_RANDOM` and `AT_PLATFORM`, a gap of random size, and the strings.
struct InitialStack {
    mapping: Mapping,
    pointer: u64,
    /// Everything from `pointer` up.
    words: Vec<u64>,
    /// The indices of the auxiliary vector, with its terminator.
    auxv: Range<usize>,
}

impl InitialStack {
    fn read(memory: Memory, pointer: u64, mappings: &[Mapping]) -> SysResult<InitialStack> {
        let mapping = mappings.iter().find(|it| it.range.contains(&pointer));
        let mapping = mapping.ok_or(Errno::ENOEXEC)?.clone();
        let bytes = memory.read_bytes(pointer, (mapping.range.end - pointer) as usize)?;
        let words: Vec<u64> = bytemuck::pod_collect_to_vec(&bytes);
        let end_of_array = |start: usize, stride: usize| {
            let terminator = (start..words.len()).step_by(stride).find(|index| words[*index] == 0);
            terminator.map(|index| index + stride).ok_or(Errno::ENOEXEC)
        };
        let envp = end_of_array(1, 1)?;
        let auxv_start = end_of_array(envp, 1)?;
        let auxv = auxv_start..end_of_array(auxv_start, 2)?.min(words.len());
        Ok(InitialStack { mapping, pointer, words, auxv })
    }

    /// The value of an entry of the auxiliary vector, or 0.
    fn auxv(&self, kind: u64) -> u64 {
        let (entries, _) = self.words[self.auxv.clone()].as_chunks();
        entries.iter().find(|[key, _]| *key == kind).map_or(0, |[_, value]| *value)
    }

    /// The address of the first string that the words from `index` on point to.
    fn first_string(&self, index: usize) -> u64 {
        let pointer = self.words[index..self.auxv.start].iter().find(|word| **word != 0);
        pointer.copied().unwrap_or(self.auxv(libc::AT_EXECFN))
    }

    /// How the parts below and above the gap move.
    fn moves(&self) -> [Move; 2] {
        let tables = self.pointer..self.auxv(libc::AT_PLATFORM) + PLATFORM.len() as u64;
        let strings = self.first_string(1)..self.mapping.range.end;
        let strings_start = USER_SPACE.end - len(&strings);
        [
            Move { to: align_down(strings_start, STACK_ALIGNMENT) - len(&tables), from: tables },
            Move { to: strings_start, from: strings },
        ]
    }

    /// Creates the new stack, and tells the kernel where the stack, `code` and `heap` now are.
    fn rebuild(
        &self,
        tracee: &Tracee,
        moves: &[Move],
        limit: u64,
        code: Range<u64>,
        heap: u64,
    ) -> SysResult {
        let memory = Memory(tracee.host_tid);
        let [tables, strings] = self.moves();
        let bottom = (strings.to - STACK_ROOM_BYTES).max(USER_SPACE.end.saturating_sub(limit));
        let bottom = align_down(bottom.min(tables.to), PAGE_BYTES);
        let execute = if self.mapping.is_executable() { libc::PROT_EXEC } else { 0 };
        let prot = (libc::PROT_READ | libc::PROT_WRITE | execute) as u64;
        let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_GROWSDOWN | libc::MAP_FIXED;
        tracee.inject(Sysno::mmap, &[bottom, USER_SPACE.end - bottom, prot, flags as u64])?;

        let mut words = self.words.clone();
        let auxv_addresses =
            self.auxv.clone().step_by(2).filter(|at| AUXV_ADDRESSES.contains(&self.words[*at]));
        for index in (1..self.auxv.start).chain(auxv_addresses.map(|at| at + 1)) {
            words[index] = translate(moves, words[index]);
        }

        // A `struct prctl_mm_map` and the vector that it points to borrow the bottom of the stack.
        const MAP_WORDS: usize = 13;
        const MAP_BYTES: u64 = (MAP_WORDS * WORD_BYTES) as u64;
        const KEEP_EXE_FD: u64 = u64::MAX << 32;
        let auxv = &words[self.auxv.clone()];
        let env_start = translate(moves, self.first_string(self.words[0] as usize + 2));
        let env_end = translate(moves, self.auxv(libc::AT_EXECFN));
        #[rustfmt::skip]
        let map: [u64; MAP_WORDS] = [
            code.start, code.end,
            heap, heap, // The data segment, which only bounds `brk`.
            heap, heap,
            tables.to,
            strings.to, env_start,
            env_start, env_end,
            bottom + MAP_BYTES, size_of_val(auxv) as u64 | KEEP_EXE_FD,
        ];
        let argument = [&map, auxv].concat();
        memory.write_bytes(bottom, bytemuck::cast_slice(&argument))?;
        let args = [libc::PR_SET_MM as u64, libc::PR_SET_MM_MAP as u64, bottom, MAP_BYTES];
        tracee.inject(Sysno::prctl, &args)?;
        memory.write_bytes(bottom, &vec![0; argument.len() * WORD_BYTES])?;

        let bytes: &[u8] = bytemuck::cast_slice(&words);
        for Move { from, to } in [tables, strings] {
            let part = &bytes[(from.start - self.pointer) as usize..][..len(&from) as usize];
            memory.write_bytes(to, part)?;
        }
        Ok(())
    }
}
