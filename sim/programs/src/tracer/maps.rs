//! The real mappings of a traced process. Source: proc_pid_maps(5).

use std::ops::Range;

use super::HostPid;

/// One line of `/proc/PID/maps`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mapping {
    pub range: Range<u64>,
    /// Such as `r-xp`.
    pub permissions: String,
    /// The offset in the file.
    pub offset: u64,
    /// The inode number on the real machine.
    pub inode: u64,
    /// A real path, a name in brackets, or nothing.
    pub name: String,
}

impl Mapping {
    pub fn parse(line: &str) -> Option<Mapping> {
        let hex = |text: &str| u64::from_str_radix(text, 16).ok();
        let mut fields = line.splitn(6, ' ');
        let (start, end) = fields.next()?.split_once('-')?;
        Some(Mapping {
            range: hex(start)?..hex(end)?,
            permissions: fields.next()?.to_string(),
            offset: hex(fields.next()?)?,
            inode: fields.nth(1)?.parse().ok()?,
            name: fields.next().unwrap_or_default().trim_start().to_string(),
        })
    }

    pub fn is_executable(&self) -> bool {
        self.permissions.contains('x')
    }

    /// Whether this is a private copy of a file's code, which the program does not change.
    pub fn is_code_of_file(&self) -> bool {
        self.inode != 0 && self.permissions == "r-xp"
    }

    /// Whether this is the vDSO or its data, whose number and sizes depend on the real kernel.
    pub fn is_part_of_vdso(&self) -> bool {
        self.name == "[vdso]" || self.name.starts_with("[vvar")
    }

    pub fn is_shared(&self) -> bool {
        self.permissions.ends_with('s')
    }

    /// The offset in the file that is mapped at `address`.
    pub fn offset_of(&self, address: u64) -> u64 {
        self.offset + (address - self.range.start)
    }

    /// Whether this and the mapping before it could be one.
    pub fn continues(&self, last: &Mapping) -> bool {
        self.range.start == last.range.end
            && (&self.permissions, self.inode, &self.name)
                == (&last.permissions, last.inode, &last.name)
            && (self.inode == 0 || self.offset == last.offset_of(self.range.start))
    }

    /// Whether `name` is the path of a file that still exists.
    pub fn is_file(&self) -> bool {
        self.name.starts_with('/') && !self.name.ends_with(" (deleted)")
    }
}

/// The name of the file in memory from which a program on the simulated disk is executed.
pub const EXECUTABLE_COPY: &str = "wavetank-executable";
/// The same for its ELF interpreter.
pub const INTERPRETER_COPY: &str = "wavetank-interpreter";

/// A real path of the process's executable, even if that is only in memory.
pub fn executable_of(process: HostPid) -> String {
    format!("/proc/{process}/exe")
}

/// The process's mappings in order of address. Empty if the process is gone.
pub fn read(process: HostPid) -> Vec<Mapping> {
    read_matching(process, "")
}

/// Like [`read`], but parses only the lines that contain `text`.
pub fn read_matching(process: HostPid, text: &str) -> Vec<Mapping> {
    let maps = std::fs::read(format!("/proc/{process}/maps")).unwrap_or_default();
    let finder = memchr::memmem::Finder::new(text);
    let lines = maps.split(|byte| *byte == b'\n').filter(|line| finder.find(line).is_some());
    let mut mappings: Vec<Mapping> =
        lines.filter_map(|line| Mapping::parse(&String::from_utf8_lossy(line))).collect();
    for mapping in &mut mappings {
        if mapping
            .name
            .strip_prefix("/memfd:")
            .is_some_and(|name| name.starts_with(EXECUTABLE_COPY))
        {
            mapping.name = executable_of(process);
        }
    }
    mappings
}
