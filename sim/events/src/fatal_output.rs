//! Recognises what language runtimes print when a program dies, and the frames of a backtrace that
//! belong to the program's own code.

/// The starts of the lines with which Go and Java explain an exit, before a stack trace.
const FATAL_LINE_STARTS: &[&str] = &[
    "panic: ",
    "fatal error: ",
    "SIGABRT: ",
    "SIGBUS: ",
    "SIGFPE: ",
    "SIGILL: ",
    "SIGSEGV: ",
    "Exception in thread ",
    "Caused by: ",
];
/// The starts of the lines that Rust and Node.js print after the message of an error.
const TRAILER_STARTS: &[&str] = &[
    "note: run with `RUST_BACKTRACE",
    "note: Some details",
    "stack backtrace:",
    "    at ",
    "Node.js v",
];

/// Parts of the paths of standard libraries and runtimes.
const RUNTIME_PATHS: &[&str] = &[
    " in libc.",
    " in libc-",
    " in libstdc++",
    "/sysdeps/",
    "/rustc/",
    " at library/",
    "/usr/include/",
    "/usr/local/go/src/",
    "/usr/lib/go",
    " at ./nptl/",
    " at ./libio/",
    " at ./stdlib/",
    " at ./assert/",
    " at ./malloc/",
    " at ./stdio-common/",
    " at ./csu/",
];
/// The starts of their function names.
const RUNTIME_FUNCTIONS: &[&str] = &[
    "std::",
    "core::",
    "alloc::",
    "tokio::",
    "parking_lot",
    "blocking::",
    "_IO_",
    "__",
    "_start ",
    "syscall.",
    "os.",
    "runtime.",
    "runtime/",
    "internal/",
    "bufio.",
    "io.",
    "fmt.",
    "start_thread ",
    "clone3 ",
];
/// Parts of the paths where Cargo and Go keep dependencies.
const DEPENDENCY_PATHS: &[&str] = &["/registry/src/", "/git/checkouts/", "/pkg/mod/"];

/// Whether the line states a fatal error, and a stack trace follows it.
pub fn is_fatal_message(line: &str) -> bool {
    FATAL_LINE_STARTS.iter().any(|start| line.starts_with(start))
}

/// Whether the line is the place of a Rust panic. The message follows it.
pub fn is_rust_panic(line: &str) -> bool {
    line.starts_with("thread '") && line.contains(" panicked at ")
}

/// Whether the line comes after the message of an error, and says less than it.
pub fn is_trailer(line: &str, follows_trailer: bool) -> bool {
    TRAILER_STARTS.iter().any(|start| line.starts_with(start))
        || follows_trailer && (line.starts_with(' ') || line == "}")
}

/// Whose code a frame runs. The program's own sorts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum FrameOwner {
    Program,
    Dependency,
    Runtime,
}

/// Whether the frame is like `<[u8]>::fill` or `<u8 as core::fmt::Display>::fmt`. Rust names a method
/// after its type, and the methods of a type without a path are almost all in the standard library.
fn is_method_of_builtin_type(frame: &str) -> bool {
    let Some(rest) = frame.strip_prefix('<') else { return false };
    let rest = rest.trim_start_matches(['<', '&']);
    let self_type = rest.trim_start_matches("mut ").trim_start_matches("dyn ");
    let has_path =
        self_type.trim_start_matches(|c: char| c.is_alphanumeric() || c == '_').starts_with("::");
    let is_of_runtime =
        |name: &str| RUNTIME_FUNCTIONS.iter().any(|prefix| name.starts_with(prefix));
    !has_path && rest.split_once(" as ").is_none_or(|(_, name)| is_of_runtime(name))
}

fn owner_of(frame: &str) -> FrameOwner {
    let function = frame.trim_start_matches(['<', '&']);
    let is_named = frame.contains(" in ") || frame.contains(" at ");
    if !is_named
        || RUNTIME_PATHS.iter().any(|part| frame.contains(part))
        || RUNTIME_FUNCTIONS.iter().any(|prefix| function.starts_with(prefix))
        || !frame.contains(" at ") && is_method_of_builtin_type(frame)
    {
        FrameOwner::Runtime
    } else if DEPENDENCY_PATHS.iter().any(|part| frame.contains(part)) {
        FrameOwner::Dependency
    } else {
        FrameOwner::Program
    }
}

/// The innermost frame of the program's own code, or else of a dependency other than its runtime.
/// A frame is `FUNCTION at FILE:LINE` or `FUNCTION in BINARY`.
pub fn innermost_own_frame<F: ToString>(frames: &[F]) -> Option<&F> {
    let owner = |frame: &&F| owner_of(&frame.to_string());
    frames.iter().min_by_key(owner).filter(|frame| owner(frame) != FrameOwner::Runtime)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_code_is_preferred_to_dependencies_and_runtimes() {
        let frames = [
            "write in libc.so.6",
            "<&std::fs::File as std::io::Write>::write in kv",
            "<tokio::runtime::blocking::task::BlockingTask<T> as core::future::Future>::poll in kv",
            "sled::io::write at /c/registry/src/index/sled-0.34.7/src/io.rs:7",
            "kv::save at ./src/main.rs:12",
            "kv::main at ./src/main.rs:30",
        ];
        let chosen = |count: usize| innermost_own_frame(&frames[..count]).copied();
        assert_eq!([chosen(6), chosen(4), chosen(3)], [Some(frames[4]), Some(frames[3]), None]);
    }

    #[test]
    fn methods_of_builtin_types_belong_to_their_traits() {
        for (frame, owner) in [
            ("<[u8]>::copy_from_slice in kv", FrameOwner::Runtime),
            ("<fn() as core::ops::function::FnOnce<()>>::call_once in kv", FrameOwner::Runtime),
            ("<u64 as kv::Encode>::encode in kv", FrameOwner::Program),
            ("<&mut kv::Log as std::io::Write>::write in kv", FrameOwner::Program),
            ("<dyn kv::Table>::get in kv", FrameOwner::Program),
            ("<u64 as core::convert::From<kv::Id>>::from at ./src/id.rs:3", FrameOwner::Program),
        ] {
            assert_eq!(owner_of(frame), owner, "{frame}");
        }
    }
}
