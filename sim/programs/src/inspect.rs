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
use object::{Architecture, Object, ObjectSection, ObjectSymbol, SectionKind, elf};

use crate::call::{entries, int, name};
use crate::filter::NATIVE;

/// Where libraries lie, after the folders that a program names itself. Source: ld.so(8).
const FOLDERS: &[&str] = &[
    "/lib/x86_64-linux-gnu",
    "/usr/lib/x86_64-linux-gnu",
    "/usr/local/lib",
    "/lib64",
    "/lib",
    "/usr/lib",
];
/// How far calls between functions of C's library are followed.
const DEPTH: usize = 2;
/// Bytes before a call's instruction in which its number is looked for.
const BEFORE: usize = 40;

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

/// A program's file, or why it cannot run here. A script counts as its interpreter.
pub fn readable(path: &Path) -> Result<(PathBuf, Vec<u8>), String> {
    let shown = path.display();
    let bytes = std::fs::read(path).map_err(|error| format!("{shown}: {error}"))?;
    if let Some(line) = bytes.strip_prefix(b"#!") {
        let line = String::from_utf8_lossy(&line[..line.len().min(255)]).into_owned();
        let mut words = line.lines().next().unwrap_or_default().split_whitespace();
        let first = words.next().ok_or_else(|| format!("{shown} has no interpreter after `#!`"))?;
        let named = if first.ends_with("/env") { words.next().unwrap_or(first) } else { first };
        let interpreter = crate::command::find(named).map_err(|why| format!("{shown}: {why}"))?;
        return if interpreter == path {
            Err(format!("{shown} names itself as its `#!` interpreter"))
        } else {
            readable(&interpreter)
        };
    }
    let file = object::File::parse(bytes.as_slice());
    let file =
        file.map_err(|_| format!("{shown} is neither a Linux executable nor a script with `#!`"))?;
    if file.architecture() != Architecture::X86_64 {
        let other = format!("{:?}", file.architecture()).to_lowercase();
        return Err(format!("{shown} is built for {other}; only x86_64 programs are supported"));
    }
    Ok((path.to_path_buf(), bytes))
}

/// Scans a program and its libraries for unsupported syscalls.
pub fn inspect(program: &Path) -> Result<Report, String> {
    let answered: BTreeSet<i64> =
        entries().map(|entry| entry.number).chain(NATIVE.iter().copied()).collect();
    let gap = |number: &i64| !answered.contains(number) && *number != libc::SYS_mmap;
    let mut report = Report::default();
    let (first, bytes) = readable(program)?;
    let mut waiting = vec![(first, bytes)];
    let mut imported = BTreeMap::<String, PathBuf>::new();
    let mut library = None;
    while let Some((path, bytes)) = waiting.pop() {
        if report.files.contains(&path) {
            continue;
        }
        report.files.push(path.clone());
        let (needed, folders) = needs(&path, &bytes)?;
        for name in needed {
            let places = folders.iter().cloned().chain(FOLDERS.iter().map(PathBuf::from));
            let found = places.map(|folder| folder.join(&name)).find(|file| file.exists());
            let found = found.ok_or_else(|| {
                format!("{} needs the library {name}, which was not found", path.display())
            })?;
            waiting.push(readable(&found.canonicalize().unwrap_or(found))?);
        }
        let file = object::File::parse(bytes.as_slice()).map_err(|error| error.to_string())?;
        let name_of = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if name_of.starts_with("libc.so") || name_of.starts_with("libc-") {
            library = Some(bytes);
            continue;
        }
        for symbol in file.dynamic_symbols().filter(|symbol| symbol.is_undefined()) {
            if let Ok(name) = symbol.name() {
                imported.entry(name.to_string()).or_insert(path.clone());
            }
        }
        // The loader arranges things before a program begins; what it needs it gets.
        if !name_of.starts_with("ld-") {
            for number in own_calls(&file).iter().filter(|n| gap(n)) {
                report.gaps.insert(Gap { call: name(*number), by: None, file: path.clone() });
            }
        }
    }
    report.functions = imported.len();
    if let Some(library) = &library {
        let library = Library::read(library)?;
        for (function, file) in &imported {
            for number in library.calls(function).iter().filter(|n| gap(n)) {
                let by = Some(function.clone());
                report.gaps.insert(Gap { call: name(*number), by, file: file.clone() });
            }
        }
    }
    Ok(report)
}

/// The libraries that a file asks for, and where it says that they lie.
fn needs(path: &Path, bytes: &[u8]) -> Result<(Vec<String>, Vec<PathBuf>), String> {
    let bad = |error: object::Error| format!("{}: {error}", path.display());
    let header = elf::FileHeader64::<object::Endianness>::parse(bytes).map_err(bad)?;
    let endian = header.endian().map_err(bad)?;
    let sections = header.sections(endian, bytes).map_err(bad)?;
    let mut needed = Vec::new();
    let mut folders = Vec::new();
    for segment in header.program_headers(endian, bytes).map_err(bad)? {
        let Some(entries) = segment.dynamic(endian, bytes).map_err(bad)? else { continue };
        let Some((_, link)) = sections.dynamic(endian, bytes).map_err(bad)? else { continue };
        let strings = sections.strings(endian, bytes, link).map_err(bad)?;
        for entry in entries {
            let tag = entry.tag(endian);
            let Ok(text) = entry.string(endian, strings) else { continue };
            let text = String::from_utf8_lossy(text).into_owned();
            match tag {
                elf::DT_NEEDED => needed.push(text),
                elf::DT_RPATH | elf::DT_RUNPATH => {
                    let origin = path.parent().unwrap_or(Path::new("/")).display().to_string();
                    let text = text.replace("$ORIGIN", &origin).replace("${ORIGIN}", &origin);
                    folders.extend(text.split(':').map(PathBuf::from));
                }
                _ => {}
            }
        }
    }
    Ok((needed, folders))
}

/// The calls that a file makes by instructions of its own.
fn own_calls(file: &object::File<'_>) -> BTreeSet<i64> {
    let code = file.sections().filter(|section| section.kind() == SectionKind::Text);
    code.filter_map(|section| section.data().ok()).flat_map(calls_in).collect()
}

/// Numbers that are loaded shortly before the instruction `syscall`.
fn calls_in(code: &[u8]) -> BTreeSet<i64> {
    let mut found = BTreeSet::new();
    let instruction = |(_, two): &(usize, &[u8])| *two == [0x0f, 0x05];
    for (at, _) in code.windows(2).enumerate().filter(instruction) {
        let before = &code[at.saturating_sub(BEFORE)..at];
        // mov eax, number
        let load = (0..before.len().saturating_sub(4)).rev().find(|i| before[*i] == 0xb8);
        if let Some(i) = load {
            let number = int(&before[i + 1..i + 5]) as i32;
            if (0..512).contains(&number) {
                found.insert(i64::from(number));
            }
        }
    }
    found
}

/// C's library: its functions by name and by place.
struct Library<'a> {
    code: Vec<(u64, &'a [u8])>,
    functions: BTreeMap<String, (u64, u64)>,
    sizes: BTreeMap<u64, u64>,
}

impl<'a> Library<'a> {
    fn read(bytes: &'a [u8]) -> Result<Library<'a>, String> {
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
        Ok(Library { code, functions, sizes })
    }

    fn bytes(&self, at: u64, len: u64) -> &'a [u8] {
        let inside =
            self.code.iter().find(|(from, code)| (*from..from + code.len() as u64).contains(&at));
        let Some((from, code)) = inside else { return &[] };
        let (from, end) = ((at - from) as usize, (at - from + len) as usize);
        &code[from..end.min(code.len())]
    }

    /// The calls that a function makes, and those that it calls for that.
    fn calls(&self, function: &str) -> BTreeSet<i64> {
        let Some(first) = self.functions.get(function) else { return BTreeSet::new() };
        let mut found = BTreeSet::new();
        let mut seen = BTreeSet::from([first.0]);
        let mut level = vec![*first];
        for _ in 0..=DEPTH {
            let mut next = Vec::new();
            for (at, len) in level {
                let code = self.bytes(at, len);
                found.extend(calls_in(code));
                for (i, five) in code.windows(5).enumerate().filter(|(_, five)| five[0] == 0xe8) {
                    let by = int(&five[1..]) as i32;
                    let to = (at + i as u64 + 5).wrapping_add_signed(i64::from(by));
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
    fn a_call_is_found_by_the_number_before_it() {
        // mov edi, 1; mov eax, 60; syscall
        let code = [0xbf, 1, 0, 0, 0, 0xb8, 60, 0, 0, 0, 0x0f, 0x05];
        assert_eq!(calls_in(&code), BTreeSet::from([60]));
        assert_eq!(calls_in(&code[..11]), BTreeSet::new());
    }

    #[test]
    fn shells_have_all_that_they_ask_for() {
        let report = inspect(Path::new("/bin/sh")).expect("a program");
        assert!(report.functions > 20 && report.files.len() >= 2, "{report:?}");
        assert_eq!(report.gaps, BTreeSet::new());
    }

    #[test]
    fn what_is_no_program_is_refused_in_a_sentence() {
        let here = Path::new(env!("CARGO_MANIFEST_DIR")).join("Cargo.toml");
        assert!(inspect(&here).unwrap_err().contains("neither a Linux executable nor a script"));
    }
}
