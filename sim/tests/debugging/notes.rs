//! What a report says about a program: crashes, sanitizer findings, refused syscalls, hints and
//! replay risks.

use serde_json::Value;

use super::project::Project;
use crate::programs::syscalls::require_tool;

/// Crashes in `store`, at line 2, after one second.
pub const CRASHING_SERVER: &str = "#include <unistd.h>
static void store(int *slot, int value) { *slot = value; }
int main(void) { sleep(1); store(0, 42); }
";

fn note_kinds(run: &Value) -> Vec<&str> {
    run["notes"].as_array().unwrap().iter().map(|note| note["kind"].as_str().unwrap()).collect()
}

#[test]
fn crash_has_a_symbolised_backtrace_and_a_core_file() {
    let project = Project::with_c_server("crash", CRASHING_SERVER, "");
    let phrases =
        ["crash on n", "killed by SIGSEGV", "store", "server.c:2", "main", "server.c:3", "--gdb n"];
    let run = project.run("run test.toml");
    run.assert(3, &phrases);
    let json = project.run("run test.toml --format json").json();
    assert_eq!(json["notes"][0]["kind"], "crash", "{json}");
    assert!(json["notes"][0]["text"].as_str().unwrap().contains("server.c:2"), "{json}");
    project
        .run("storm --client true --seed 0 --calm --duration 2s -- ./server")
        .assert(3, &phrases);

    let command = run.after("core file: ");
    assert!(command.contains(project.state.to_str().unwrap()), "{command}");
    let core = std::fs::metadata(command.split_whitespace().last().unwrap()).unwrap();
    assert_eq!(std::os::unix::fs::MetadataExt::mode(&core) & 0o777, 0o600);
    require_tool(&["gdb", "--version"]);
    let gdb = project.shell(&format!("{command} -nx -batch -ex backtrace"));
    gdb.assert(0, &["SIGSEGV", "store (slot=0x0, value=42)", "in main ()"]);
}

#[test]
fn sweep_reports_a_worker_that_crashed_in_passing_seeds() {
    let source = "#include <stdlib.h>
        #include <unistd.h>
        int main(void) { if (fork() == 0) abort(); sleep(1000); }";
    let project = Project::with_c_server("worker", source, "");
    let warning = "a process crashed in 3 of the seeds that did not fail, first in seed 2";
    project.run("sweep test.toml --seeds 2..5").assert(0, &[warning, "SIGABRT"]);
    let json = project.run("sweep test.toml --seeds 2..5 --format json").json();
    assert_eq!(json["summary"]["survived_crashes"]["seeds"], 3, "{json}");
}

#[test]
fn storm_shows_the_backtrace_of_a_crash_at_startup() {
    let source = CRASHING_SERVER.replace("sleep(1);", "");
    let project = Project::with_c_server("startup", &source, "");
    let storm = project.run("storm --client true --seed 0 -- ./server");
    storm.assert(6, &["NOT TESTED", "crash on n1", "store", "server.c:2", "core file: "]);
}

#[test]
fn refusals_and_hints_appear_once_and_only_if_the_run_fails() {
    let source = r#"#include <fcntl.h>
        #include <sys/socket.h>
        #include <unistd.h>
        int main(int argc, char **argv) {
            socket(AF_BLUETOOTH, SOCK_STREAM, 0);
            open("server.c", O_RDONLY);
            sleep(argc > 1 ? 1000 : 1);
            return 1;
        }"#;
    let project = Project::with_c_server("refusals", source, "");
    // Nothing connects the refusal with the exit, a second later.
    assert!(!project.run("run test.toml").stdout.contains("refused"));
    let failed = project.run("run test.toml --trace short");
    let hint = "hint: server did not find `server.c`";
    failed.assert(3, &[hint, "--copy-project", "refused syscalls server socket(", "EAFNOSUPPORT"]);
    assert_eq!(failed.stdout.matches("EAFNOSUPPORT").count(), 1, "{}", failed.stdout);
    assert_eq!(note_kinds(&project.run("run test.toml --format json").json()), ["refusal", "hint"]);

    project.write_scenario("sh -c '{here}/server; echo Address family not supported; exit 1'");
    project.run("run test.toml").assert(3, &["refused syscalls", "EAFNOSUPPORT"]);

    project.write_scenario("./server stay");
    let passed = project.run("run test.toml");
    passed.assert(0, &["PASS"]);
    assert!(!passed.stdout.contains("refused") && !passed.stdout.contains("hint:"));
    assert!(note_kinds(&project.run("run test.toml --format json").json()).is_empty());
}

#[test]
fn generated_code_is_a_replay_risk_in_every_command() {
    let source = "#include <sys/mman.h>
        #include <unistd.h>
        void luaJIT_setmode(void) {}
        int main(void) {
            mmap(0, 4096, PROT_READ | PROT_WRITE | PROT_EXEC, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
            sleep(1000);
        }";
    let project = Project::with_c_server("jit", source, "-rdynamic");
    let warning = "server generates machine code at run time";
    for line in [
        "run test.toml",
        "sweep test.toml --seeds 0..2",
        "storm --client true --seed 0 --calm --duration 1s -- ./server",
        "check-program ./server",
    ] {
        let printed = project.run(line);
        printed.assert(0, &[&format!("may not replay: {warning}")]);
        assert_eq!(printed.stdout.matches("may not replay").count(), 1, "{}", printed.stdout);
    }
    let sweep = project.run("sweep test.toml --seeds 2..5 --format json");
    assert!(
        sweep.stderr.contains(&format!("seed 2 may not replay: {warning}")),
        "{}",
        sweep.stderr
    );
    assert_eq!(sweep.stderr.matches("may not replay").count(), 1, "{}", sweep.stderr);
    let sweep = sweep.json();
    let inspection = project.run("check-program ./server --format json").json();
    for risks in [&sweep["summary"]["replay_risks"], &inspection["replay_risks"]] {
        assert!(risks[0].as_str().unwrap().starts_with(warning), "{risks}");
    }
}

#[test]
#[ignore = "slow tier"]
fn address_sanitizer_reports_are_grouped_by_bug() {
    let source = "#include <stdlib.h>
        #include <sys/random.h>
        #include <unistd.h>
        static int read_freed(int *p) { free(p); return *p; }
        static int read_beyond(int *p) { return p[1]; }
        int main(void) {
            unsigned char dice[2];
            getrandom(dice, 2, 0);
            usleep(dice[0] * 1000);
            return (dice[1] % 2 ? read_freed : read_beyond)(malloc(sizeof(int)));
        }";
    let project = Project::with_c_server("asan", source, "-fsanitize=address");
    let phrases =
        ["FAIL safety", "sanitizer:", "AddressSanitizer: heap-", "server.c:", "crash on n"];
    let run = project.run("run test.toml");
    run.assert(1, &phrases).assert(1, &["not checked: LeakSanitizer"]);
    assert_eq!(run.stdout.matches("SUMMARY: ").count(), 1, "{}", run.stdout);

    let sweep = project.run("sweep test.toml --seeds 0..10 --format json");
    assert!(
        ["n1", "n2"].iter().all(|host| sweep.stdout.contains(&format!("{host}: AddressSanitizer")))
    );
    let summary = &sweep.assert(1, &[]).json()["summary"];
    let kinds = summary["kinds"].as_array().unwrap();
    let places: Vec<&str> = kinds.iter().map(|kind| kind["place"].as_str().unwrap()).collect();
    let expected = [
        "AddressSanitizer: heap-buffer-overflow server.c in read_beyond",
        "AddressSanitizer: heap-use-after-free server.c in read_freed",
    ];
    assert_eq!(places, expected, "{summary}");
    assert_eq!(summary["failed"], 10);
}

#[test]
fn undefined_behaviour_fails_the_run_with_any_options() {
    let source = "#include <unistd.h>
        int main(int argc, char **argv) { volatile int sum = 2147483647; sum += argc; sleep(1000); }";
    let project = Project::with_c_server("ubsan", source, "-fsanitize=undefined");
    for options in ["", "print_stacktrace=1", "print_summary=1", "color=always", "log_path=log"] {
        project.write_scenario(&format!("env UBSAN_OPTIONS={options} ./server"));
        let phrases = ["FAIL safety", "UndefinedBehaviorSanitizer: signed integer", "server.c:2"];
        project.run("run test.toml").assert(1, &phrases);
    }
}

#[test]
fn program_that_prints_like_a_sanitizer_passes() {
    let source = r#"#include <stdio.h>
        #include <unistd.h>
        int main(void) {
            fputs("script.lua:12: runtime error: no such key\n", stderr);
            fputs("ERROR: AddressSanitizer: old\nSUMMARY: AddressSanitizer: old\n", stderr);
            sleep(1000);
        }"#;
    let project = Project::with_c_server("quotes", source, "-fsanitize=address");
    project.run("run test.toml --logs").assert(0, &["runtime error", "PASS"]);
}

#[test]
fn stripped_static_sanitizer_is_recognised() {
    let source = "#include <stdlib.h>
        #include <unistd.h>
        int main(void) { if (fork() == 0) return ((volatile char *)malloc(1))[1]; sleep(1000); }";
    let flags = "-fsanitize=address -static-libasan -s";
    let project = Project::with_c_server("stripped", source, flags);
    project.run("run test.toml").assert(1, &["AddressSanitizer: heap-buffer-overflow"]);
}

/// A shorter run crashes the host while its log is empty, which provokes the other bug.
#[test]
#[ignore = "slow tier"]
fn shrink_does_not_trade_one_bug_for_another() {
    let source = r#"#include <fcntl.h>
        #include <stdlib.h>
        #include <sys/stat.h>
        #include <unistd.h>
        int main(void) {
            struct stat log;
            volatile char *buffer = malloc(8);
            if (stat("log", &log) == 0) return log.st_size ? ORIGINAL : OTHER;
            int fd = open("log", O_CREAT | O_WRONLY, 0600);
            fsync(fd);
            usleep(500000);
            write(fd, "x", 1);
            fsync(fd);
            sleep(1000);
        }"#;
    let cases = [
        ("-DORIGINAL='(abort(), 0)' -DOTHER=2", 3, "killed by SIGABRT"),
        (
            "-fsanitize=address -DORIGINAL='(free(buffer), *buffer)' -DOTHER='buffer[8]'",
            1,
            "heap-use-after-free",
        ),
    ];
    for (flags, code, failure) in cases {
        let name = format!("shrink_{code}");
        let project = Project::with_c_server(&name, source, &format!("-w {flags}"));
        let fault = "[[fault]]\\nkind = 'crash'\\nwhen = '1s..1.5s'\\nlasts = '20ms'\\n";
        let shrunk =
            project.shell(&format!("printf \"{fault}\" >> test.toml; wavetank shrink test.toml"));
        let rerun = shrunk.assert(0, &[failure]).after("rerun ");
        project.run(&rerun[rerun.find("run test.toml").unwrap()..]).assert(code, &[failure]);
    }
}

#[test]
fn data_race_fails_the_run_although_the_program_continues() {
    let source = "#include <pthread.h>
        #include <unistd.h>
        static int counter;
        static void *count(void *unused) { counter++; sleep(1000); return unused; }
        int main(void) {
            pthread_t thread;
            pthread_create(&thread, 0, count, 0);
            count(0);
        }";
    let project = Project::with_c_server("tsan", source, "-fsanitize=thread");
    let phrases = ["FAIL safety", "ThreadSanitizer: data race", "server.c:4 in count", "Previous"];
    project.run("run test.toml").assert(1, &phrases);
    project.run("run test.toml --mute sanitizer").assert(0, &["PASS", "data race"]);
}

#[test]
fn sanitizer_report_at_the_first_request_is_no_setup_mistake() {
    let source = "#include <netinet/in.h>
        #include <unistd.h>
        int main(void) {
            struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(80)};
            int listener = socket(AF_INET, SOCK_STREAM, 0);
            bind(listener, (struct sockaddr *)&address, sizeof address);
            listen(listener, 8);
            char request[4];
            read(accept(listener, 0, 0), request, 100);
        }";
    let project = Project::with_c_server("first", source, "-w -fsanitize=address");
    let storm = project.run("storm --speaks http --port 80 --seed 0 --calm -- ./server");
    storm.assert(1, &["FAIL safety sanitizer", "stack-buffer-overflow"]);
}
