//! Finds the `cpuid`, `rdrand`, `rdseed` and `rdpid` instructions in an ELF file.
//!
//! Their opcodes also occur inside other instructions and in data, and patching those would corrupt
//! the program. Each occurrence is therefore confirmed by disassembling from the start of its
//! function. For code without call frame information, such as Go's, disassembly starts at several
//! earlier bytes, and all of them must lead to the instruction.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;

use host::Mutex;
use iced_x86::{Decoder, DecoderOptions, Instruction, Mnemonic};
use object::{Object, ObjectSection, ObjectSegment, SectionKind};

use super::elf::Elf;

/// The opcode of `cpuid`, and that of the group with the other three.
const OPCODES: [[u8; 2]; 2] = [[0x0f, 0xa2], [0x0f, 0xc7]];
/// How far before an opcode disassembly starts if its function is unknown.
pub(super) const LOOKBACK_BYTES: usize = 256;
/// The number of consecutive starting points. One of them is an instruction boundary.
const STARTING_POINTS: usize = 15;
/// The distance after which a disassembly that started inside an instruction is assumed to have
/// found the real boundaries.
const RESYNC_BYTES: usize = 64;

/// What the tracer needs to know about the code in a file.
#[derive(Debug, Default)]
pub struct CodeScan {
    pub is_elf: bool,
    /// The instructions to trap, by their offset in the file.
    pub instructions: BTreeMap<u64, Instruction>,
    /// Whether the file contains the runtime of a sanitizer.
    pub has_sanitizer: bool,
    /// Whether the file contains the runtime of LeakSanitizer, as AddressSanitizer's does.
    pub has_leak_sanitizer: bool,
    pub has_go_runtime: bool,
    pub has_dotnet_runtime: bool,
}

/// Scans the file at `path`. A file that is not ELF has no instructions.
pub fn scan_file(path: &Path) -> Arc<CodeScan> {
    /// The results by device, inode, size and change time. They depend only on the content, so
    /// concurrent runs can share them.
    type Cache = BTreeMap<(u64, u64, u64, i64, i64), Arc<CodeScan>>;
    static CACHE: Mutex<Cache> = Mutex::new(BTreeMap::new());
    let Ok(file) = std::fs::metadata(path) else { return Arc::default() };
    let key = (file.dev(), file.ino(), file.len(), file.ctime(), file.ctime_nsec());
    let mut cache = CACHE.lock();
    let scan = || Arc::new(CodeScan::of(&std::fs::read(path).unwrap_or_default()));
    cache.entry(key).or_insert_with(scan).clone()
}

impl CodeScan {
    pub fn of(bytes: &[u8]) -> CodeScan {
        let Some(elf) = Elf::parse(bytes) else { return CodeScan::default() };
        let mut instructions = BTreeMap::new();
        for Code { offset, address, bytes } in code_regions(&elf) {
            let opcodes =
                OPCODES.iter().flat_map(|opcode| memchr::memmem::find_iter(bytes, opcode));
            for index in opcodes.filter(|index| is_trapped(&decode_at(bytes, *index))) {
                let function = elf.function_at(address + index as u64);
                let start = function.and_then(|f| f.initial_address().checked_sub(address));
                let found = match start {
                    Some(start) => instruction_covering(bytes, start as usize, 0, index),
                    None => instruction_by_consensus(bytes, index),
                };
                let found = found.filter(is_trapped);
                instructions
                    .extend(found.map(|instruction| (offset + instruction.ip(), instruction)));
            }
        }
        // A stripped file has no symbols, but it has the messages of the runtime.
        let constants = elf.file.section_by_name(".rodata").and_then(|section| section.data().ok());
        let contains = |text: &str| {
            memchr::memmem::find(constants.unwrap_or(bytes), text.as_bytes()).is_some()
        };
        let has_sanitizer = contains("SUMMARY: %s: %s");
        let has_leak_sanitizer = has_sanitizer && contains("LeakSanitizer has encountered");
        let has_go_runtime = elf.file.section_by_name(".go.buildinfo").is_some();
        let has_dotnet_runtime = contains("System.GC.Concurrent");
        CodeScan {
            is_elf: true,
            instructions,
            has_sanitizer,
            has_leak_sanitizer,
            has_go_runtime,
            has_dotnet_runtime,
        }
    }
}

struct Code<'a> {
    offset: u64,
    address: u64,
    bytes: &'a [u8],
}

/// The executable sections, or the executable segments if the section table was stripped.
fn code_regions<'a>(elf: &Elf<'a>) -> Vec<Code<'a>> {
    let sections = elf.file.sections().filter(|section| section.kind() == SectionKind::Text);
    let sections: Vec<Code<'a>> = sections
        .filter_map(|section| {
            let offset = section.file_range()?.0;
            Some(Code { offset, address: section.address(), bytes: section.data().ok()? })
        })
        .collect();
    if !sections.is_empty() {
        return sections;
    }
    let segments = elf.file.segments().filter(|segment| segment.permissions().executable());
    segments
        .filter_map(|segment| {
            let offset = segment.file_range().0;
            Some(Code { offset, address: segment.address(), bytes: segment.data().ok()? })
        })
        .collect()
}

fn is_trapped(instruction: &Instruction) -> bool {
    use Mnemonic::{Cpuid, Rdpid, Rdrand, Rdseed};
    matches!(instruction.mnemonic(), Cpuid | Rdrand | Rdseed | Rdpid)
}

fn decoder_at(code: &[u8], index: usize) -> Decoder<'_> {
    Decoder::with_ip(64, &code[index..], index as u64, DecoderOptions::NONE)
}

fn decode_at(code: &[u8], index: usize) -> Instruction {
    decoder_at(code, index).decode()
}

/// Disassembles from `start`, and returns the instruction that contains the byte at `index`.
/// Returns `None` if the bytes from `start + unchecked_bytes` on do not look like a program's code.
fn instruction_covering(
    code: &[u8],
    start: usize,
    unchecked_bytes: usize,
    index: usize,
) -> Option<Instruction> {
    let mut position = start;
    loop {
        let instruction = decode_at(code, position);
        let is_plausible = !instruction.is_invalid()
            && (!instruction.is_privileged() || instruction.mnemonic() == Mnemonic::Hlt);
        if !is_plausible && position >= start + unchecked_bytes {
            return None;
        }
        position += if instruction.is_invalid() { 1 } else { instruction.len() };
        if position > index {
            return Some(instruction);
        }
    }
}

/// Returns the instruction that contains the byte at `index`, if all starting points agree on it.
pub(super) fn instruction_by_consensus(code: &[u8], index: usize) -> Option<Instruction> {
    let Some(first) = index.checked_sub(LOOKBACK_BYTES) else {
        return instruction_covering(code, 0, 0, index);
    };
    let mut candidates = (first..first + STARTING_POINTS)
        .map(|start| instruction_covering(code, start, RESYNC_BYTES, index));
    let instruction = candidates.next()??;
    candidates.all(|other| other.is_some_and(|o| o.ip() == instruction.ip())).then_some(instruction)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `mov rax, [rsp + 8]`, 60 times.
    fn ordinary_code() -> Vec<u8> {
        [0x48, 0x8b, 0x44, 0x24, 0x08].repeat(60)
    }

    #[test]
    fn instruction_is_found_with_its_prefix() {
        let code = [ordinary_code(), vec![0x48, 0x0f, 0xc7, 0xf0]].concat();
        let found = instruction_by_consensus(&code, 301).unwrap();
        assert_eq!((found.mnemonic(), found.ip(), found.len()), (Mnemonic::Rdrand, 300, 4));
    }

    #[test]
    fn opcode_inside_an_immediate_is_not_trapped() {
        // mov eax, 0xa20f
        let code = [ordinary_code(), vec![0xb8, 0x0f, 0xa2, 0, 0]].concat();
        assert!(!is_trapped(&instruction_by_consensus(&code, 301).unwrap()));
    }

    #[test]
    fn opcode_in_a_table_of_random_constants_is_not_trapped() {
        let mut rng = host::Rng::from_key([1; 32]);
        for _ in 0..2000 {
            let mut table = [0; 320];
            rng.fill(&mut table);
            table[300..302].copy_from_slice(&OPCODES[0]);
            assert!(!instruction_by_consensus(&table, 300).is_some_and(|found| is_trapped(&found)));
        }
    }

    #[test]
    fn the_dynamic_loader_uses_cpuid() {
        let scan = scan_file(Path::new("/lib64/ld-linux-x86-64.so.2"));
        assert!(scan.instructions.values().any(|found| found.mnemonic() == Mnemonic::Cpuid));
    }
}
