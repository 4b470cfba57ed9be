//! Tests the files of programs across faults and reboots.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::program::{SYSTEM_PATH, scratch_dir, wavetank_command};
use crate::programs::syscalls::require_python;

/// Prints the result of each expression in `attempts`, or the name of its error.
const PRELUDE: &str = "from os import *
import errno, mmap, time
def new(name): return open(name, O_RDWR | O_CREAT)
def show(*attempts):
    def result(attempt):
        try: return attempt()
        except OSError as error: return errno.errorcode[error.errno]
    print(*map(result, attempts), flush=True)
";

/// Writes a scenario in which the Python `script` runs at each boot, for 10 s.
fn write_scenario(name: &str, script: &str, faults: &str) -> PathBuf {
    let directory = scratch_dir(name);
    fs::write(directory.join("node.py"), format!("{PRELUDE}{script}\ntime.sleep(1000)\n")).unwrap();
    let faults = if faults.is_empty() { String::new() } else { format!("fault = [{faults}]") };
    let scenario = format!(
        "title = 'test'\nprofile = 'ssd_lan'\nduration = '20s'\n{faults}\n\
         [cluster]\nhosts = 1\nprogram = 'python3 -S node.py'\n\
         [[workload]]\nkind = 'program'\nrun = 'sleep 10'\ncount = 1\n\
         [tolerates]\ndamages = '1'\nforgets = '1'\n"
    );
    fs::write(directory.join("node.toml"), scenario).unwrap();
    directory
}

const RUN: [&str; 4] = ["run", "node.toml", "--trace", "full"];

fn report_of(mut command: Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn printed_lines(directory: &Path) -> Vec<String> {
    let report = report_of(wavetank_command(directory, &RUN));
    let trace = report.lines().skip_while(|line| !line.starts_with("  trace"));
    let lines = trace.filter_map(|line| Some(line.split_once("n1 prints: ")?.1));
    lines.map(|line| line.trim_end_matches([' ', '.', '~']).into()).collect()
}

#[test]
fn a_full_disk_spares_reserved_space_and_memory() {
    let script = "log, reserved = new('log'), new('reserved'); posix_fallocate(reserved, 0, 20000)
time.sleep(2.5)
show(*[lambda fd=fd: write(fd, bytes(20000)) for fd in [log, log, reserved, new('/dev/shm/a'), memfd_create('a')]])";
    let fault = "{ kind = 'disk_full', leaves = '8KiB', when = '1s', lasts = '1s' }";
    require_python();
    assert_eq!(
        printed_lines(&write_scenario("files_full", script, fault)),
        ["8192 ENOSPC 20000 20000 20000"]
    );
}

#[test]
fn a_full_disk_has_an_effect_on_a_program_that_only_asks_for_the_free_space() {
    let has_effect = |leaves: &str| {
        let fault = format!("{{ kind = 'disk_full', leaves = '{leaves}', when = '1s' }}");
        let directory = write_scenario("files_statfs", "time.sleep(2.5); statvfs('.')", &fault);
        !report_of(wavetank_command(&directory, &RUN)).contains("no effect")
    };
    require_python();
    assert!(has_effect("8KiB"));
    assert!(!has_effect("5GB"));
}

#[test]
fn a_failed_fsync_is_reported_once_to_each_description_and_its_data_is_lost() {
    let script = "first, second = new('log'), new('log'); sync()
show(lambda: stat('log').st_size)
time.sleep(2.5); write(first, b'data'); show(lambda: fsync(first), lambda: fsync(new('/run/a')))
time.sleep(1); show(*[lambda fd=fd: fsync(fd) for fd in [first, second, second, new('log')]])";
    let faults = "{ kind = 'sync_error', share = '100%', when = '1s', lasts = '1s' }, \
                  { kind = 'power_loss', when = '4s', lasts = '100ms' }";
    require_python();
    let lines = printed_lines(&write_scenario("files_fsync_error", script, faults));
    assert_eq!(lines[..4], ["0", "EIO None", "None EIO None None", "0"]);
}

#[test]
fn links_and_attributes_survive_and_open_deleted_files_do_not() {
    let script = "free = lambda: statvfs('.').f_bfree
if not path.exists('a'):
    write(new('a'), b'data'); link('a', 'b'); utime('a', (5, 5)); chmod('a', 0o600); new('/run/pid')
show(lambda: [(it.st_ino, it.st_nlink, it.st_mtime, it.st_mode) for it in map(stat, 'ab')], free)
show(lambda: path.exists('/run/pid'))
write(new('temporary'), bytes(1 << 20)); unlink('temporary'); sync()";
    let faults = "{ kind = 'crash', when = '1s', lasts = '100ms' }, { kind = 'power_loss', when = '3s', lasts = '100ms' }";
    require_python();
    let lines = printed_lines(&write_scenario("files_reboots", script, faults));
    assert!(lines[0].starts_with("[(12, 2, 5.0, 33152), (12, 2, 5.0, 33152)]"), "{lines:?}");
    assert_eq!(lines, [&lines[0], "True", &lines[0], "True", &lines[0], "False"]);
}

#[test]
fn a_program_on_the_simulated_disk_can_be_executed() {
    let script = "import shutil
shutil.copy('/bin/echo', 'say'); system('./say binary')
fd = new('script'); write(fd, b'#!/data/say interpreted\\n'); close(fd); system('./script')
chmod('say', 0o644); show(lambda: execv('./say', ['say']))";
    require_python();
    assert_eq!(
        printed_lines(&write_scenario("files_exec", script, "")),
        ["binary", "interpreted ./script", "EACCES"]
    );
}

#[test]
fn stores_to_a_mapping_precede_an_exec_and_a_rename() {
    let script = "import builtins
def store(name, data):
    fd = new(name); ftruncate(fd, len(data)); view = mmap.mmap(fd, 0); view[:] = data; view.close(); close(fd)
if not path.exists('db'):
    store('say', builtins.open('/bin/echo', 'rb').read()); system('./say executed')
    new('db'); store('next', b'new'); rename('next', 'db'); fsync(open('.', O_RDONLY))
show(lambda: read(new('db'), 9))";
    let faults =
        [1, 2, 3].map(|at| format!("{{ kind = 'power_loss', when = '{at}s', lasts = '100ms' }}"));
    require_python();
    let lines = printed_lines(&write_scenario("files_stores", script, &faults.join(", ")));
    assert_eq!(lines, ["executed", "b'new'", "b'new'", "b'new'", "b'new'"]);
}

#[test]
fn a_writable_mapping_shows_bit_rot_and_does_not_undo_it() {
    let script = "fd = new('table'); write(fd, bytes(8192)); fsync(fd); view = mmap.mmap(fd, 0)
for _ in range(30): time.sleep(0.1)
show(lambda: any(view[:]), lambda: pread(fd, 8192, 0) == view[:])";
    let fault = "{ kind = 'bit_rot', shows = 'now', end = 'hit', under = 'data/', when = '1s' }";
    require_python();
    assert_eq!(printed_lines(&write_scenario("files_rot", script, fault)), ["True True"]);
}

#[test]
fn state_exports_the_cached_or_the_durable_files() {
    require_python();
    let directory = write_scenario(
        "files_export",
        "fd = new('log'); write(fd, b'synced'); fsync(fd); write(fd, b' cached')",
        "",
    );
    for (name, flags, expected) in
        [("cached", &[][..], "synced cached"), ("durable", &["--durable"], "synced")]
    {
        let arguments = [&["state", "node.toml", "--at", "2s", "--export", name], flags].concat();
        report_of(wavetank_command(&directory, &arguments));
        assert_eq!(fs::read_to_string(directory.join(name).join("n1/data/log")).unwrap(), expected);
    }
}

/// Makes `userfaultfd` fail with `EPERM`, as Docker does, and executes its arguments.
const WITHOUT_USERFAULTFD: &str = "import ctypes, os, struct, sys
instructions = [(0x20, 0, 0, 0), (0x15, 0, 1, 323), (0x06, 0, 0, 0x50001), (0x06, 0, 0, 0x7fff0000)]
code = ctypes.create_string_buffer(b''.join(struct.pack('HBBI', *it) for it in instructions))
libc = ctypes.CDLL(None)
assert libc.prctl(38, 1, 0, 0, 0) == 0 and libc.prctl(22, 2, struct.pack('HP', 4, ctypes.addressof(code)), 0, 0) == 0
assert libc.syscall(323, 1) == -1
os.execv(sys.argv[1], sys.argv[1:])";

#[test]
fn stores_to_mappings_are_found_alike_with_and_without_userfaultfd() {
    require_python();
    let script = "import random, zlib
fd = new('table'); ftruncate(fd, 1 << 20); view = mmap.mmap(fd, 0)
for round in range(60):
    view[random.randrange(1 << 20)] = round
    if round % 9 == 0: view.flush(random.randrange(128) << 12, 1 << 19)
    if round % 20 == 0: view = mmap.mmap(fd, 0)
    assert pread(fd, 1 << 20, 0) == view[:]
    time.sleep(0.07)
show(lambda: zlib.crc32(view))";
    let directory = write_scenario(
        "files_mapped",
        script,
        "{ kind = 'power_loss', when = '2s', lasts = '100ms' }",
    );
    let mut tracked = wavetank_command(&directory, &RUN);
    tracked.env("PATH", SYSTEM_PATH);
    let mut compared = Command::new("python3");
    compared
        .args(["-c", WITHOUT_USERFAULTFD, env!("CARGO_BIN_EXE_wavetank")])
        .args(RUN)
        .current_dir(&directory);
    compared.env("PATH", SYSTEM_PATH).env("NO_COLOR", "1");
    let report = report_of(tracked);
    assert!(report.contains("n1 prints: "), "{report}");
    assert_eq!(report_of(compared), report);
}
