//! Tests hosts as services: names and their faults, start order, restart policies and initial files.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::PathBuf;

use super::clusters::{assert_output, times_of, write_cluster};

const TRACE: &str = "run s.toml --trace full";

/// The groups `db` (n1) and `api` (n2 and n3), which run shell scripts and have the given keys.
fn write_services(name: &str, top: &str, db: (&str, &str), api: (&str, &str)) -> PathBuf {
    let directory = write_cluster(
        name,
        &format!(
            "{top}\n[cluster]\nnode = 'program'\nhosts = 3\n\
         [cluster.group.db]\nhosts = ['n1']\nrun = 'sh db.sh'\n{}\n\
         [cluster.group.api]\nhosts = ['n2', 'n3']\nrun = 'sh api.sh'\n{}",
            db.1, api.1
        ),
    );
    fs::write(directory.join("db.sh"), db.0).unwrap();
    fs::write(directory.join("api.sh"), api.0).unwrap();
    directory
}

const IDLE: (&str, &str) = ("exec sleep 9999", "");

#[test]
fn groups_aliases_and_clients_resolve() {
    let script = "sleep 1
        for name in db API api-3 store.internal c1 nowhere; do
            echo $name = $(getent ahostsv4 $name | cut -d' ' -f1 | sort -u) .
        done
        echo $(hostname) $(getent hosts 10.1.0.1); sleep 99";
    let directory = write_services(
        "service_names",
        "",
        (script, "hostname = 'store.internal'"),
        (IDLE.0, "aliases = 'api-{id}'"),
    );
    let lines = [
        "n1/db out | db = 10.0.0.1 .",
        "API = 10.0.0.2 10.0.0.3 .",
        "api-3 = 10.0.0.3 .",
        "store.internal = 10.0.0.1 .",
        "c1 = 10.1.0.1 .",
        "nowhere = .",
        "store.internal 10.1.0.1 c1",
    ];
    assert_output(&directory, "run s.toml --logs --host db", 0, &lines);
    assert_output(
        &directory,
        "show s.toml --set cluster.group.db.aliases=a/b",
        65,
        &["`a/b` is not a host name"],
    );
}

#[test]
fn lookups_fail_and_slow_down_under_faults() {
    let script = "sleep 2; exec /usr/bin/python3 -uSc '
import socket, time
start = time.time()
try: result = socket.gethostbyname(\"n2\")
except OSError as error: result = error.strerror
print(result, \"after\", round(time.time() - start))
time.sleep(99)'";
    for (fault, result) in [
        ("'dns_error'", "Temporary failure in name resolution after 0"),
        ("'dns_error', response = 'nxdomain'", "Name or service not known after 0"),
        // The resolver asks again after 5 s, when the fault is over.
        ("'dns_error', response = 'none'", "10.0.0.2 after 5"),
        ("'dns_slow', adds = '2s'", "10.0.0.2 after 2"),
    ] {
        let top = format!(
            "boot = '1s'\nfault = [{{ on = 'n1', lasts = '3s', when = '0s', kind = {fault} }}]\nworkload = [{{ kind = 'program', run = 'sleep 8', count = 1 }}]"
        );
        assert_output(
            &write_services("service_dns", &top, (script, ""), IDLE),
            TRACE,
            0,
            &[result],
        );
    }
}

#[test]
fn a_host_returns_with_another_address() {
    let top = "boot = '1s'\nfault = [{ kind = 'address_change', on = 'n1', when = '0s', lasts = '100ms' }]";
    let script = "old=$(getent hosts db | cut -d' ' -f1); sleep 2
        bash -c 'echo > /dev/tcp/db/80'; bash -c \"echo > /dev/tcp/$old/80\"; getent hosts db; sleep 99";
    let directory =
        write_services("service_address", top, ("hostname -i; sleep 99", ""), (script, ""));
    assert_output(
        &directory,
        TRACE,
        0,
        &[
            "n1 prints: 10.2.0.1",
            "db/80: Connection refused",
            "10.0.0.1/80: No route to host",
            "10.2.0.1 db",
        ],
    );
}

#[test]
fn hosts_start_in_order_and_a_job_runs_once() {
    let db = ("echo begins; sleep 2; echo serves; sleep 2", "ready = 'log:serves'");
    let directory =
        write_services("service_order", "", db, ("echo hello; sleep 99", "depends_on = 'db'"));
    for (dependency, seconds) in [("db:started", 0.0), ("db", 2.0), ("db:completed", 4.0)] {
        let trace = assert_output(
            &directory,
            &format!("{TRACE} --set cluster.group.api.depends_on={dependency}"),
            0,
            &[],
        );
        let delay =
            times_of(&trace, "n2 prints: hello")[0] - times_of(&trace, "n1 prints: begins")[0];
        assert_eq!(delay.round(), seconds, "{trace}");
    }
    let once = format!(
        "{TRACE} --set cluster.group.api.depends_on=db:completed check.service_recovers=true"
    );
    assert_eq!(times_of(&assert_output(&directory, &once, 0, &[]), "n1 prints: begins").len(), 1);
}

#[test]
fn a_start_order_that_cannot_hold_is_reported() {
    let directory =
        write_services("service_bad_order", "", IDLE, (IDLE.0, "depends_on = 'db:completed'"));
    assert_output(&directory, "run s.toml", 6, &["n1 was not completed within 60s"]);
    assert_output(
        &directory,
        "show s.toml --set cluster.group.api.depends_on=bd",
        65,
        &["unknown group `bd`"],
    );
    assert_output(
        &directory,
        "show s.toml --set cluster.group.api.depends_on=api",
        65,
        &["a cycle of dependencies"],
    );
}

#[test]
#[ignore = "slow tier"]
fn a_restart_policy_excuses_an_exit_but_no_crash() {
    let top = "boot = '1s'\nworkload = [{ kind = 'program', run = 'sleep 0.5' }]";
    for (policy, end, code) in [
        ("always", "exit 1", 0),
        ("on-failure", "exit 1", 0),
        ("no", "exit 1", 3),
        ("always", "kill -SEGV $$", 3),
        ("always", "sh -c 'kill -SEGV $$'; code=$?; sleep 2; exit $code", 3),
        ("no", "sh -c 'kill -SEGV $$' | cat", 3),
        ("always", "sh -c 'kill -ABRT $$'; exit 1", 3),
        ("always", "sh -c 'kill -SEGV $$'; exit 0", 3),
        ("always", "echo \"thread 'main' panicked at src/main.rs:1:1:\"; exit 101", 3),
        ("always", "echo 'panic: bug'; echo 'goroutine 1 [running]:'; exit 2", 3),
    ] {
        let script =
            format!("[ -e ran ] && echo is back && exec sleep 999; touch ran; sleep 2; {end}");
        let directory = write_services(
            "service_restart",
            top,
            (&script, &format!("restart = '{policy}'")),
            IDLE,
        );
        let death = if end.starts_with("kill -") { "n1/db was killed by" } else { "n1/db gave up" };
        assert_output(&directory, TRACE, code, &[if code == 0 { "is back" } else { death }]);
    }
}

#[test]
fn a_crash_loop_after_the_heal_is_a_liveness_failure() {
    // No client needs the host, and the loop begins only with the heal.
    let top = "fault = [{ kind = 'crash', on = 'n1', when = '1s' }]";
    let db = ("mkdir lock || { sleep 1; exit 1; }; sleep 999", "restart = 'always'");
    let directory = write_services("service_crash_loop", top, db, IDLE);
    assert_output(&directory, "run s.toml", 2, &["n1/db is in a crash loop", "File exists"]);
    assert_output(
        &directory,
        "run s.toml --set cluster.group.db.restart=on-failure:2",
        3,
        &["n1/db gave up"],
    );
    assert_output(&directory, "run s.toml --set fault.0.on=n2", 0, &[]);
}

#[test]
fn on_failure_allows_exactly_its_count_of_restarts() {
    let fails_twice =
        "echo >> starts; [ $(wc -l < starts) -gt 2 ] || exit 1; echo is up; sleep 999";
    for (count, code, text) in [(1, 6, "n1 exited with 1"), (2, 0, "boot 3")] {
        let policy = format!("restart = 'on-failure:{count}'");
        let directory = write_services("service_restart_count", "", (fails_twice, &policy), IDLE);
        assert_output(&directory, TRACE, code, &[text]);
    }
}

#[test]
fn a_fault_free_host_is_never_selected() {
    let top = "fault = [{ kind = 'crash', on = 'each', when = '1s', lasts = '1s' }]\ncheck.always = ['command_succeeds']";
    let script = "echo starts; sleep 999";
    let trace = assert_output(
        &write_services("service_fault_free", top, (script, "fault_free = true"), (script, "")),
        TRACE,
        0,
        &[],
    );
    assert_eq!(
        ["n1", "n2"].map(|host| times_of(&trace, &format!("{host} prints: starts")).len()),
        [1, 3]
    );
}

#[test]
fn initial_files_keep_directories_modes_and_links() {
    let script = "stat -c '%n %a %F' . empty key outside; readlink link absolute; sleep 99";
    let directory = write_services("service_files", "", (script, "files = 'seed:/data'"), IDLE);
    let seed = directory.join("seed");
    fs::create_dir_all(seed.join("empty")).unwrap();
    fs::write(seed.join("key"), "secret").unwrap();
    symlink("key", seed.join("link")).unwrap();
    symlink(seed.join("key"), seed.join("absolute")).unwrap();
    symlink("../db.sh", seed.join("outside")).unwrap();
    for (name, mode) in [(".", 0o700), ("empty", 0o750), ("key", 0o600), ("outside", 0o640)] {
        fs::set_permissions(seed.join(name), fs::Permissions::from_mode(mode)).unwrap();
    }
    assert_output(
        &directory,
        "run s.toml --logs",
        0,
        &[
            ". 700 directory",
            "empty 750 directory",
            "key 600 regular",
            "outside 640 regular",
            "| key ",
            "| /data/key",
        ],
    );
}

#[test]
fn copies_of_read_only_files_are_writable() {
    let script = "echo more >> data && echo more >> /single && touch inner/new && rm inner/old &&
        stat -c '%n %a' . data tool inner inner/new /single; sleep 99";
    let files = "files = 'seed:/data seed/data:/single'";
    let directory = write_services("service_read_only", "", (script, files), IDLE);
    let seed = directory.join("seed");
    fs::create_dir_all(seed.join("inner")).unwrap();
    for name in ["data", "tool", "inner/old"] {
        fs::write(seed.join(name), "text").unwrap();
    }
    let chmod = |modes: &[(&str, u32)]| {
        for (name, mode) in modes {
            fs::set_permissions(seed.join(name), fs::Permissions::from_mode(*mode)).unwrap();
        }
    };
    chmod(&[("data", 0o444), ("tool", 0o550), ("inner", 0o500), (".", 0o555)]);
    let lines = [". 755", "data 644", "tool 750", "inner 700", "inner/new 644", "/single 644"];
    assert_output(&directory, "run s.toml --logs", 0, &lines);
    // The next run of this test must be able to remove the directory.
    chmod(&[(".", 0o755), ("inner", 0o755)]);
}

#[test]
fn a_missing_client_is_the_only_error() {
    let top =
        "workload = [{ kind = 'program', run = './missing' }, { kind = 'setup', run = 'true' }]";
    let output = assert_output(
        &write_services("service_missing_client", top, IDLE, IDLE),
        "show s.toml",
        65,
        &["./missing"],
    );
    assert!(!output.contains("before"), "{output}");
}
