//! `run --gdb` with real gdb, including the sessions in `sim/docs/debugging.md`.

use std::fs;
use std::io::{BufRead, BufReader, Read};
use std::net::TcpListener;
use std::process::{Child, Stdio};

use super::notes::CRASHING_SERVER;
use super::project::{Printed, Project};
use crate::pages::code_blocks;
use crate::program::project_root;
use crate::programs::syscalls::require_tool;

/// A run that is killed if a test fails, because it would wait for gdb forever.
struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Runs `wavetank` with the words of `line`, pastes the gdb command that it prints into a shell, and
/// has gdb execute `commands`. Returns the output of the run, in JSON, and that of gdb.
fn debug(project: &Project, line: &str, commands: &[&str]) -> (Printed, Printed) {
    let mut command = project.command(&format!("{line} --format json"));
    let mut run =
        KillOnDrop(command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap());
    let mut messages = BufReader::new(run.0.stderr.take().unwrap());
    let mut stderr = String::new();
    while !stderr.contains("\n  gdb ") {
        assert!(messages.read_line(&mut stderr).unwrap() > 0, "the run never stopped:\n{stderr}");
    }
    let pasted = stderr.lines().last().unwrap();
    assert!(pasted.contains("target remote 127.0.0.1:"), "{pasted}");
    let options: String = commands.iter().map(|command| format!(" -ex '{command}'")).collect();
    let gdb = project.shell(&format!("timeout 120 {pasted} -nx -batch{options} 2>&1"));
    gdb.assert(0, &[]);
    let mut stdout = String::new();
    run.0.stdout.take().unwrap().read_to_string(&mut stdout).unwrap();
    messages.read_to_string(&mut stderr).unwrap();
    (Printed { code: run.0.wait().unwrap().code(), stdout, stderr }, gdb)
}

fn lines_after<'a>(block: &'a str, prompt: &str) -> Vec<&'a str> {
    block.lines().filter_map(|line| line.strip_prefix(prompt)).collect()
}

/// Asserts that gdb printed the source lines that the manual shows, in the same order.
fn assert_source_lines_of(session: &str, gdb: &Printed) {
    let shown = session.lines().filter(|line| line.starts_with(|c: char| c.is_ascii_digit()));
    let shown: Vec<String> =
        shown.map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
    assert!(!shown.is_empty(), "{session}");
    gdb.assert(0, &shown.iter().map(String::as_str).collect::<Vec<_>>());
}

/// Seeds and times depend on the build, so they come from the output and not from the manual.
#[test]
#[ignore = "slow tier"]
fn manual_leads_from_storm_to_a_use_after_free() {
    require_tool(&["gdb", "--version"]);
    let read = |path| fs::read_to_string(project_root().join(path)).unwrap();
    let page = read("sim/docs/debugging.md");
    let blocks = code_blocks(&page, "text");
    let block = |phrase| *blocks.iter().find(|block| block.contains(phrase)).expect(phrase);
    let project = Project::new("manual");
    project.write("heartbeat.c", &read("sim/examples/debugging/heartbeat.c"));

    let storm = project.shell(&lines_after(block("$ wavetank storm"), "$ ").join(" && "));
    let crash = ["killed by SIGSEGV", "on_heartbeat", "heartbeat.c:28"];
    storm.assert(3, &crash);
    let (_, debug_line) = storm.after("  debug ").split_once("wavetank ").unwrap();
    let (run_line, host) = debug_line.split_once(" --gdb ").unwrap();
    let plain = project.run(&format!("{run_line} --format json")).json();

    let session = block("(gdb) backtrace\n#0");
    let (run, gdb) = debug(&project, debug_line, &lines_after(session, "(gdb) "));
    assert_eq!(run.assert(3, &["heartbeat (pid ", "received SIGSEGV at "]).json(), plain);
    gdb.assert(0, &["#0 ", "on_heartbeat", "#1 ", "in main", "{has_lost_peer = 1}", "missed = 6}"]);
    assert_source_lines_of(session, &gdb);

    let logs = project.run(&format!("{run_line} --logs --host {host} --grep lost"));
    let lost = logs.stdout.lines().take_while(|line| line.contains("err | peer lost")).last();
    let lost_at: f64 = lost.unwrap().split_whitespace().next().unwrap().parse().unwrap();
    let session = block("(gdb) break expire");
    let line = format!("{debug_line} --at {:.3}s", lost_at - 0.05);
    let (run, gdb) = debug(&project, &line, &lines_after(session, "(gdb) "));
    assert_eq!(run.assert(3, &["is stopped at "]).json(), plain);
    gdb.assert(0, &["Breakpoint 1, expire", "<history>", "received signal SIGSEGV"]);
    assert_source_lines_of(session, &gdb);

    // Only the storm's faults that cut the hosts off from each other provoke the bug.
    let scenario = fs::read_to_string(project.directory.join("heartbeat.toml")).unwrap();
    let cuts = ["\"network_partition\"", "\"link_half_open\"", "\"link_holds\""];
    let mut tables: Vec<&str> = scenario.split("\n\n").collect();
    tables.retain(|table| !cuts.iter().any(|kind| table.contains(kind)));
    project.write("heartbeat.toml", &tables.join("\n\n"));
    project.run("sweep heartbeat.toml --seeds 0..20").assert(0, &["PASS"]);
}

#[test]
fn stop_at_a_violation_finds_the_crashed_process_and_its_peers() {
    let project = Project::with_c_server("violation", CRASHING_SERVER, "");
    require_tool(&["gdb", "--version"]);
    project.write_scenario("sh -c '[ {id} = 2 ] && exec server; sleep 1000 & tail -f /dev/null'");
    let (run, gdb) = debug(&project, "run test.toml --gdb n2 --at violation", &["print value"]);
    run.assert(3, &["n2: server (pid ", "received SIGSEGV at 1.0"]);
    gdb.assert(0, &["$1 = 42"]);
    let (run, gdb) = debug(&project, "run test.toml --gdb n1:sleep --at violation", &["backtrace"]);
    run.assert(3, &["n1: sleep (pid ", "is stopped", "other processes", "tail (pid "]);
    gdb.assert(0, &["nanosleep"]);
}

#[test]
fn default_stop_is_at_a_sanitizers_report() {
    let source = "#include <stdlib.h>
        #include <unistd.h>
        static int read_freed(int *p, int tag) { free(p); return *p + tag; }
        int main(int argc, char **argv) {
            return atoi(argv[1]) == 1 ? pause() : read_freed(malloc(4), 7);
        }";
    let project = Project::with_c_server("report", source, "-fsanitize=address");
    require_tool(&["gdb", "--version"]);
    project.write_scenario("./server {id}");
    let commands = ["frame function read_freed", "print tag"];
    let (run, gdb) = debug(&project, "run test.toml --gdb n2", &commands);
    run.assert(1, &["is stopped at a sanitizer's report"]);
    gdb.assert(0, &["server.c:3", "$1 = 7"]);
    assert_eq!(run.json(), project.run("run test.toml --format json").json());
}

#[test]
fn gdb_cannot_change_the_run_and_may_take_its_time() {
    let source = "#include <stdio.h>
        #include <unistd.h>
        int ticks;
        int main(void) { for (;;) { fprintf(stderr, \"%d\\n\", ++ticks); sleep(1); } }";
    let project = Project::with_c_server("read_only", source, "");
    require_tool(&["gdb", "--version"]);
    // Longer than the watchdog's time slice, and than the delay before the first progress line.
    let commands = ["set var ticks = 99", "shell sleep 6", "print ticks"];
    let (run, gdb) = debug(&project, "run test.toml --gdb n1 --at 1.5s", &commands);
    gdb.assert(0, &["$1 = 2"]);
    assert_eq!(run.json(), project.run("run test.toml --format json").json());
    assert!(!run.stderr.contains("elapsed"), "{}", run.stderr);
}

#[test]
fn run_that_never_stops_says_why() {
    let project = Project::new("never");
    project.write_scenario("sleep 1000");
    for (flags, why) in [
        ("n1 --at crash", "no process crashed on n1"),
        ("n1 --at violation", "the run has no violation"),
        ("n1:nginx --at 1s", "n1 had no process `nginx` at or after 1.000000 s"),
        ("c1", "no process crashed on c1, and none was running at the end"),
    ] {
        let run = project.run(&format!("run test.toml --gdb {flags}"));
        run.assert(0, &["PASS", &format!("--gdb never stopped: {why}")]);
    }
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap();
    let run =
        project.run(&format!("run test.toml --gdb n1 --at crash --gdb-port {}", address.port()));
    run.assert(74, &[&format!("cannot listen on {address}")]);
}

/// gdb would take the simulator's own `int3` for a breakpoint that the program contains.
#[test]
fn breakpoints_work_on_instructions_that_the_simulator_traps() {
    let source = r#"#include <pthread.h>
        #include <unistd.h>
        static volatile long flag, total;
        static void *set_later(void *unused) { usleep(3000); flag = 1; return unused; }
        int main(void) {
            for (pthread_t thread;; sleep(1)) {
                flag = 0;
                pthread_create(&thread, 0, set_later, 0);
                __asm__ volatile("identify: cpuid" ::: "rax", "rbx", "rcx", "rdx");
                while (!flag)
                    total++;
            }
        }"#;
    let project = Project::with_c_server("traps", source, "");
    require_tool(&["gdb", "--version"]);
    let commands = ["break *identify", "break server.c:11", "c", "x/i $pc", "c", "c", "c"];
    let (run, gdb) = debug(&project, "run test.toml --gdb n1 --at 0.5s", &commands);
    gdb.assert(0, &["Breakpoint 1,", ": cpuid", "Breakpoint 2,", "Breakpoint 2,", "Breakpoint 2,"]);
    assert_eq!(run.json()["digest"], project.run("run test.toml --format json").json()["digest"]);
}
