//! Static analysis that lists the unsupported syscalls a program may make. It scans the libc
//! functions that the program and its libraries import, and direct syscalls in their own code, as
//! in Go and statically linked programs.
//!
//! The scan is a heuristic: a constant loaded into `eax` shortly before a `syscall` instruction
//! counts as that syscall. It may report syscalls that are never made, and it misses those whose
//! number is computed. Only a run shows which syscalls are really used.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use object::read::elf::{Dyn, FileHeader, ProgramHeader};
use object::{Architecture, Object, ObjectSection, ObjectSymbol, ReadRef, SectionKind, elf};
use util::{Invalid, invalid};

use crate::abi::structs::FromUser;
use crate::launch::{Shebang, find_executable};
use crate::syscall::{name, table};

/// Where libraries are searched, after the directories that a program names itself. Source: ld.so(8).
const LIBRARY_DIRECTORIES: &[&str] = &[
    "/lib/x86_64-linux-gnu",
    "/usr/lib/x86_64-linux-gnu",
    "/usr/local/lib",
    "/lib64",
    "/lib",
    "/usr/lib",
];
/// How many levels of calls within the C library are followed.
const CALL_DEPTH: usize = 2;
/// How far before a `syscall` instruction its number is looked for.
const LOOKBACK_BYTES: usize = 40;
/// How many scripts may name another script as their interpreter.
const INTERPRETER_DEPTH_MAX: usize = 5;
/// Prefixes of the symbols of well-known just-in-time compilers: the JVM's launcher, V8, LuaJIT,
/// PCRE2, Ruby, PyPy and LLVM.
const JIT_SYMBOLS: &[&str] =
    &["JLI_Launch", "_ZN2v8", "luaJIT_", "pcre2_jit_compile", "rb_yjit_", "pypy_", "LLVMOrc"];

/// An unsupported syscall and the code that may make it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Gap {
    /// The syscall's name.
    pub call: &'static str,
    /// The libc function that makes the syscall, or `None` if `file` makes it directly.
    pub by: Option<String>,
    /// The program or library.
    pub file: PathBuf,
}

/// The result of [`inspect`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// The program and its libraries.
    pub files: Vec<PathBuf>,
    /// The number of functions that the program and its libraries import.
    pub functions: usize,
    pub gaps: BTreeSet<Gap>,
}

/// Reads the ELF file that runs for `path`, which for a script is its interpreter. Commands are
/// looked up as from `directory`. The error says why the program cannot run.
pub fn read_executable(path: &Path, directory: &Path) -> Result<(PathBuf, Vec<u8>), Invalid> {
    let mut path = path.to_path_buf();
    for _ in 0..INTERPRETER_DEPTH_MAX {
        let shown = path.display();
        let bytes = std::fs::read(&path).map_err(|error| invalid!("{shown}: {error}"))?;
        if !bytes.starts_with(b"#!") {
            check_architecture(&path, &bytes)?;
            return Ok((path, bytes));
        }
        let shebang =
            Shebang::parse(&bytes).ok_or(format!("{shown} has no interpreter after `#!`"))?;
        if shebang.interpreter.ends_with('\r')
            || shebang.argument.as_ref().is_some_and(|word| word.ends_with('\r'))
        {
            return Err(invalid!("{shown} has Windows line endings, which break its `#!` line"));
        }
        path = find_executable(shebang.command(), directory)
            .map_err(|why| invalid!("{shown}: {why}"))?;
    }
    Err(invalid!("the `#!` lines that lead to {} form a loop", path.display()))
}

fn check_architecture(path: &Path, bytes: &[u8]) -> Result<(), Invalid> {
    let shown = path.display();
    let file = object::File::parse(bytes);
    let file =
        file.map_err(|_| invalid!("{shown} is neither a Linux executable nor a script with `#!`"))?;
    if file.architecture() != Architecture::X86_64 {
        let other = format!("{:?}", file.architecture()).to_lowercase();
        return Err(invalid!("{shown} is built for {other}; only x86_64 programs are supported"));
    }
    Ok(())
}

pub(crate) fn generated_code_warning(program: &str) -> String {
    format!(
        "{program} generates machine code at run time, where `rdrand` and `cpuid` are not \
         intercepted; seeds replay unless that code uses them, which `verify` tests"
    )
}

/// Returns a sentence for each known reason why runs of the inspected program may not replay.
pub fn replay_risks(report: &Report) -> Vec<String> {
    let has_jit = |path: &PathBuf| {
        let bytes = std::fs::read(path).unwrap_or_default();
        let Ok(file) = object::File::parse(bytes.as_slice()) else { return false };
        let mut names = file.dynamic_symbols().filter_map(|symbol| symbol.name().ok());
        names.any(|name| JIT_SYMBOLS.iter().any(|prefix| name.starts_with(prefix)))
    };
    // A library such as PCRE2 has a compiler that most programs never call.
    let program = report.files.first().filter(|program| has_jit(program));
    let name = program.and_then(|program| program.file_name());
    name.map(|name| generated_code_warning(&name.to_string_lossy())).into_iter().collect()
}

/// Scans a program and its libraries for unsupported syscalls.
pub fn inspect(program: &Path) -> Result<Report, Invalid> {
    let is_unsupported = |number: &u64| table::support(*number).is_none();
    let directory = std::env::current_dir().unwrap_or_default();
    let mut report = Report::default();
    let mut unscanned = vec![read_executable(program, &directory)?];
    let mut imported = BTreeMap::<String, PathBuf>::new();
    let mut c_library = None;
    while let Some((path, bytes)) = unscanned.pop() {
        if report.files.contains(&path) {
            continue;
        }
        report.files.push(path.clone());
        let (needed, search_path) = dependencies(&path, bytes.as_slice())?;
        for name in needed {
            let candidates =
                search_path.iter().cloned().chain(LIBRARY_DIRECTORIES.iter().map(PathBuf::from));
            let found =
                candidates.map(|directory| directory.join(&name)).find(|file| file.exists());
            let found = found.ok_or_else(|| {
                invalid!("{} needs the library {name}, which was not found", path.display())
            })?;
            unscanned.push(read_executable(&found.canonicalize().unwrap_or(found), &directory)?);
        }
        let file = object::File::parse(bytes.as_slice()).map_err(|error| error.to_string())?;
        let file_name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if file_name.starts_with("libc.so") || file_name.starts_with("libc-") {
            c_library = Some(bytes);
            continue;
        }
        for symbol in file.dynamic_symbols().filter(|symbol| symbol.is_undefined()) {
            if let Ok(name) = symbol.name() {
                imported.entry(name.to_string()).or_insert(path.clone());
            }
        }
        // The dynamic loader is known to work, although it contains syscalls that it never makes.
        if !file_name.starts_with("ld-") {
            for number in direct_syscalls(&file).into_iter().filter(is_unsupported) {
                report.gaps.insert(Gap { call: name(number), by: None, file: path.clone() });
            }
        }
    }
    report.functions = imported.len();
    if let Some(bytes) = &c_library {
        let library = CLibrary::parse(bytes)?;
        for (function, file) in &imported {
            for number in library.syscalls_of(function).into_iter().filter(is_unsupported) {
                let by = Some(function.clone());
                report.gaps.insert(Gap { call: name(number), by, file: file.clone() });
            }
        }
    }
    Ok(report)
}

/// The libraries that a file needs, and the directories in its `RPATH` or `RUNPATH`.
pub(crate) fn dependencies<'a>(
    path: &Path,
    bytes: impl ReadRef<'a>,
) -> Result<(Vec<String>, Vec<PathBuf>), Invalid> {
    let invalid = |error: object::Error| format!("{}: {error}", path.display());
    let header = elf::FileHeader64::<object::Endianness>::parse(bytes).map_err(invalid)?;
    let endian = header.endian().map_err(invalid)?;
    let sections = header.sections(endian, bytes).map_err(invalid)?;
    let mut needed = Vec::new();
    let mut search_path = Vec::new();
    for segment in header.program_headers(endian, bytes).map_err(invalid)? {
        let Some(entries) = segment.dynamic(endian, bytes).map_err(invalid)? else { continue };
        let Some((_, link)) = sections.dynamic(endian, bytes).map_err(invalid)? else { continue };
        let strings = sections.strings(endian, bytes, link).map_err(invalid)?;
        for entry in entries {
            let tag = entry.tag(endian);
            let Ok(text) = entry.string(endian, strings) else { continue };
            let text = String::from_utf8_lossy(text).into_owned();
            match tag {
                elf::DT_NEEDED => needed.push(text),
                elf::DT_RPATH | elf::DT_RUNPATH => {
                    let origin = path.parent().unwrap_or(Path::new("/")).display().to_string();
                    let text = text.replace("$ORIGIN", &origin).replace("${ORIGIN}", &origin);
                    search_path.extend(text.split(':').map(PathBuf::from));
                }
                _ => {}
            }
        }
    }
    Ok((needed, search_path))
}

/// The syscalls that a file makes with its own `syscall` instructions.
fn direct_syscalls(file: &object::File<'_>) -> BTreeSet<u64> {
    let code = file.sections().filter(|section| section.kind() == SectionKind::Text);
    code.filter_map(|section| section.data().ok()).flat_map(syscalls_in).collect()
}

/// The numbers that are loaded shortly before a `syscall` instruction.
fn syscalls_in(code: &[u8]) -> BTreeSet<u64> {
    let mut found = BTreeSet::new();
    let instruction = |(_, two): &(usize, &[u8])| *two == [0x0f, 0x05];
    for (at, _) in code.windows(2).enumerate().filter(instruction) {
        let before = &code[at.saturating_sub(LOOKBACK_BYTES)..at];
        // mov eax, number
        let load = (0..before.len().saturating_sub(4)).rev().find(|i| before[*i] == 0xb8);
        let number = load.and_then(|i| u32::from_prefix(&before[i + 1..]));
        found.extend(number.map(u64::from).filter(|number| *number < 512));
    }
    found
}

/// The code and the exported functions of the C library.
struct CLibrary<'a> {
    /// The text sections, with their addresses.
    code: Vec<(u64, &'a [u8])>,
    /// The address and size of each function.
    functions: BTreeMap<String, (u64, u64)>,
    /// The sizes of the functions, by address.
    sizes: BTreeMap<u64, u64>,
}

impl<'a> CLibrary<'a> {
    fn parse(bytes: &'a [u8]) -> Result<CLibrary<'a>, Invalid> {
        let file = object::File::parse(bytes).map_err(|error| error.to_string())?;
        let code = file.sections().filter(|section| section.kind() == SectionKind::Text);
        let code =
            code.filter_map(|section| Some((section.address(), section.data().ok()?))).collect();
        let named =
            file.dynamic_symbols().filter(|symbol| symbol.is_definition() && symbol.size() > 0);
        let functions: BTreeMap<String, (u64, u64)> = named
            .filter_map(|symbol| {
                Some((symbol.name().ok()?.to_string(), (symbol.address(), symbol.size())))
            })
            .collect();
        let sizes = functions.values().copied().collect();
        Ok(CLibrary { code, functions, sizes })
    }

    fn bytes(&self, at: u64, len: u64) -> &'a [u8] {
        let inside =
            self.code.iter().find(|(from, code)| (*from..from + code.len() as u64).contains(&at));
        let Some((from, code)) = inside else { return &[] };
        let rest = &code[(at - from) as usize..];
        &rest[..rest.len().min(len as usize)]
    }

    /// The syscalls that a function makes, directly or through the functions that it calls.
    fn syscalls_of(&self, function: &str) -> BTreeSet<u64> {
        let Some(first) = self.functions.get(function) else { return BTreeSet::new() };
        let mut found = BTreeSet::new();
        let mut seen = BTreeSet::from([first.0]);
        let mut level = vec![*first];
        for _ in 0..=CALL_DEPTH {
            let mut next = Vec::new();
            for (at, len) in level {
                let code = self.bytes(at, len);
                found.extend(syscalls_in(code));
                // call rel32
                for (i, call) in code.windows(5).enumerate().filter(|(_, call)| call[0] == 0xe8) {
                    let distance = i32::from_prefix(&call[1..]).unwrap_or_default();
                    let to = (at + i as u64 + 5).wrapping_add_signed(distance.into());
                    if let Some(len) = self.sizes.get(&to).filter(|_| seen.insert(to)) {
                        next.push((to, *len));
                    }
                }
            }
            level = next;
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn syscall_is_found_by_the_number_loaded_before_it() {
        // mov edi, 1; mov eax, 60; syscall
        let code = [0xbf, 1, 0, 0, 0, 0xb8, 60, 0, 0, 0, 0x0f, 0x05];
        assert_eq!(syscalls_in(&code), BTreeSet::from([60]));
        assert_eq!(syscalls_in(&code[..11]), BTreeSet::new());
    }

    #[test]
    fn the_shell_makes_no_unsupported_syscall() {
        let report = inspect(Path::new("/bin/sh")).expect("a program");
        assert!(report.functions > 20 && report.files.len() >= 2, "{report:?}");
        assert_eq!(report.gaps, BTreeSet::new());
    }

    #[test]
    fn file_that_is_not_a_program_is_rejected() {
        let here = Path::new(env!("CARGO_MANIFEST_DIR")).join("Cargo.toml");
        assert!(inspect(&here).unwrap_err().contains("neither a Linux executable nor a script"));
    }
}
