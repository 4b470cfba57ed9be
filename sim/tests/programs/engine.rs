//! Tests that containers have the volumes, the networks and the health checks that Docker gives them.

use std::fs;
use std::path::PathBuf;

use super::clusters::{assert_output, times_of};
use super::compose::{assert_storm, write_project};

const CALM: &str = "storm --compose . --client true --calm --final-fault none --seed 0 --duration 2s --save s.toml";

/// Services of the test image, each with a name, more keys and a script. The first command of a script
/// that fails makes its service exit.
pub fn write_services(name: &str, top: &str, services: &[(&str, &str, &str)]) -> PathBuf {
    let mut compose = format!("name: p\n{top}\nservices:\n");
    for (name, keys, script) in services {
        let script = format!("not() {{ if \"$@\"; then exit 9; fi; }}\n{script}\nexec sleep 9999");
        let script = serde_json::to_string(&script.replace('$', "$$")).unwrap();
        compose += &format!(
            "  {name}: {{image: test, init: true, command: [sh, -ec, {script}], {keys}}}\n"
        );
    }
    write_project(name, &compose)
}

#[track_caller]
fn assert_all_succeed(name: &str, top: &str, services: &[(&str, &str, &str)]) {
    let scripts: Vec<_> =
        services.iter().map(|it| format!("{}\necho reached the end", it.2)).collect();
    let services: Vec<_> =
        services.iter().zip(&scripts).map(|(it, script)| (it.0, it.1, &**script)).collect();
    let directory = write_services(name, top, &services);
    fs::create_dir_all(directory.join("files/inner")).unwrap();
    fs::write(directory.join("files/inner/given"), "given\n").unwrap();
    assert_storm(&directory, CALM, 0, &[]);
    let logs = assert_output(&directory, "run s.toml --logs", 0, &[]);
    for (name, ..) in services {
        assert!(logs.contains(&format!("/{name} out | reached the end")), "{name}: {logs}");
    }
}

#[test]
fn a_shared_volume_has_one_set_of_files_locks_sockets_and_pages() {
    let first = "echo one > /app/cache/new; echo own > /tmp/own
        peer lock /app/cache/lock 2 & peer listen /app/cache/socket & peer lock /tmp/lock 9 &
        sleep 2; peer store /app/cache/page &";
    let second = "sleep 1; grep one /mnt/new; grep original /mnt/file; not test -e /tmp/own
        not peer lock /mnt/lock 0; peer lock /tmp/lock 0; peer dial /mnt/socket
        peer await /mnt/page; sleep 1; peer lock /mnt/lock 0; cd /mnt; test $(pwd -P) = /mnt";
    assert_all_succeed(
        "engine_volume",
        "volumes: {v: {}}",
        &[("a", "volumes: ['v:/app/cache']", first), ("b", "volumes: ['v:/mnt']", second)],
    );
}

#[test]
fn a_futex_in_a_shared_file_wakes_a_waiter_in_another_container() {
    let first = "peer hold /v/mutex 1; peer post /v/semaphore";
    let second = "sleep 0.5; peer wait /mnt/semaphore 2 & peer take /mnt/mutex 2; wait $!";
    // The same offset of another file is another futex.
    let third = "not peer wait /v/other 2";
    let volume = "volumes: ['v:/v']";
    let services =
        [("a", volume, first), ("b", "volumes: ['v:/mnt']", second), ("c", volume, third)];
    assert_all_succeed("engine_futex", "volumes: {v: {}}", &services);
}

#[test]
fn a_killed_container_releases_its_robust_mutex_and_stops_waiting() {
    let volume = "volumes: ['v:/v']";
    let services = [
        ("a", volume, "test -e /v/mutex || peer hold /v/mutex 9999"),
        ("b", volume, "test -e /v/b || { touch /v/b; sleep 0.2; peer take /v/mutex 9999; }"),
        ("c", volume, "sleep 0.4; peer take /v/mutex 9999"),
    ];
    let directory = write_services("engine_robust", "volumes: {v: {}}", &services);
    assert_storm(&directory, CALM, 0, &[]);
    let crash =
        |name, when| format!("[[fault]]\nkind = 'crash'\non = '{{{name}}}'\nwhen = '{when}'\n");
    let saved = fs::read_to_string(directory.join("s.toml")).unwrap();
    let faults = crash("b", "1s") + &crash("a", "1.5s");
    fs::write(directory.join("s.toml"), format!("{saved}\n{faults}")).unwrap();
    assert_output(&directory, "run s.toml --logs", 0, &["/c out | the owner died"]);
}

#[test]
fn overlapping_binds_and_volumes_from_are_shared_between_users() {
    assert_all_succeed(
        "engine_binds",
        "",
        &[
            (
                "a",
                "volumes: ['./files:/f', '/f/own', './missing:/app/cache']",
                "sleep 1; grep app /f/inner/given; echo a > /f/own/x; not test -e /app/cache/file",
            ),
            ("b", "user: app, volumes: ['./files/inner:/i']", "echo app >> /i/given; touch /i/new"),
            (
                "c",
                "volumes_from: ['a:ro']",
                "sleep 2; grep a /f/own/x; ls /f/inner/new; not touch /f/x",
            ),
            ("d", "volumes: ['./files:/f:ro']", "sleep 2; not test -e /f/own/x"),
        ],
    );
}

#[test]
fn containers_that_share_a_volume_lose_power_together() {
    let start = "echo start; test -e /v/$0 || { touch /v/$0; sync; }";
    let services = [
        ("a", "volumes: ['v:/v']", start),
        ("b", "volumes: ['v:/v']", start),
        ("c", "", "echo start"),
    ];
    let directory = write_services("engine_power", "volumes: {v: {}}", &services);
    assert_storm(&directory, CALM, 0, &[]);
    let saved = fs::read_to_string(directory.join("s.toml")).unwrap();
    for (kind, expected) in [("crash", [2, 1, 1]), ("power_loss", [2, 2, 1])] {
        let fault = format!("[[fault]]\nkind = '{kind}'\non = '{{a}}'\nwhen = '1s'\nlasts = '1s'");
        fs::write(directory.join("s.toml"), format!("{saved}\n{fault}")).unwrap();
        let logs = assert_output(&directory, "run s.toml --logs", 0, &[]);
        let count = |name| logs.matches(&format!("/{name} out | start")).count();
        assert_eq!(["a", "b", "c"].map(count), expected, "{logs}");
    }
}

#[test]
fn the_first_container_to_start_finds_the_files_of_a_later_one() {
    let job = "grep original /mnt/file; echo reached the end; exit";
    let waits = "depends_on: {a: {condition: service_completed_successfully}}";
    let later = format!("volumes: ['v:/app/cache'], {waits}");
    assert_all_succeed(
        "engine_populate",
        "volumes: {v: {}}",
        &[("a", "volumes: ['v:/mnt']", job), ("b", &later, "")],
    );
}

#[test]
#[ignore = "slow tier"]
fn a_spared_container_does_not_spare_those_on_its_disk() {
    let store = "if test -e /app/marker; then grep data /app/unsynced; grep data /v/shared; fi
        touch /app/marker; sleep 6; echo data > /app/unsynced; echo data > /v/shared";
    let mock =
        "echo mock starts; exec 3> /v/log; while sleep 0.1; do echo line >&3; sync /v/log; done";
    let services = [("store", "volumes: ['v:/v']", store), ("mock", "volumes: ['v:/v']", mock)];
    let directory = write_services("engine_spared", "volumes: {v: {}}", &services);
    let storm =
        "storm --compose . --client true --calm --seeds 0..4 --duration 2s --save s.toml --set";
    for key in ["fault_free", "battery_backed"] {
        let spare_mock = format!("{storm} cluster.group.mock.{key}=true");
        assert_storm(&directory, &spare_mock, 3, &["n1/store"]);
        assert_storm(
            &directory,
            &format!("{spare_mock} cluster.group.store.battery_backed=true"),
            0,
            &[],
        );
    }
}

/// Cuts the power of `api`, which shares a directory with the `fault_free` host `mock`.
#[track_caller]
fn assert_after_power_loss(name: &str, api: &str, mock: (&str, &str), code: i32, text: &str) {
    let services = [("api", "volumes: ['./files:/v']", api), ("mock", mock.0, mock.1)];
    let directory = write_services(name, "", &services);
    fs::create_dir_all(directory.join("files/inner/deep")).unwrap();
    fs::write(directory.join("files/inner/given"), "given\n").unwrap();
    assert_storm(&directory, CALM, 0, &[]);
    let saved = fs::read_to_string(directory.join("s.toml")).unwrap();
    let fault = "[[fault]]\nkind = 'power_loss'\non = '{api}'\nwhen = '2s'\nlasts = '100ms'";
    fs::write(directory.join("s.toml"), format!("{saved}\n{fault}")).unwrap();
    // A power loss may also keep everything.
    let seeds = if code == 0 { "0..2" } else { "0..4" };
    let exempt = "--set cluster.group.mock.fault_free=on";
    assert_storm(
        &directory,
        &format!("sweep s.toml --seeds {seeds} --jobs 1 {exempt}"),
        code,
        &[text],
    );
}

/// Writes /v/data in the load, and needs it after a restart.
fn writer(then: &str) -> String {
    format!(
        "if test -e /app/marker; then grep saved /v/data; exec sleep 9999; fi
         touch /app/marker /v/data; sleep 6; echo saved > /v/data; {then}"
    )
}

#[test]
#[ignore = "slow tier"]
fn a_mock_does_not_hide_a_missing_fsync_in_a_volume_that_it_mounts() {
    for keys in ["volumes: ['./files:/v:ro']", "volumes: ['.:/src'], working_dir: /src/files"] {
        let mock = (keys, "sleep 6.5; ls -lR /v /src > /dev/null 2>&1 || true");
        assert_after_power_loss("engine_mounted", &writer(""), mock, 3, "n1/api gave up");
        assert_after_power_loss("engine_mounted", &writer("sync /v/data"), mock, 0, "PASS");
    }
}

#[test]
fn a_mock_keeps_what_it_has_opened_and_changed_when_its_neighbour_loses_power() {
    let keys = "volumes: ['./files:/v', './files/inner:/i:ro'], working_dir: /v/inner/deep";
    let script =
        "sleep 6.5; exec 3< /v/data; mkdir /v/new; echo mine > /v/new/log; mv /v/new/log here
        sleep 3; grep saved <&3; grep saved /v/data; grep mine here; grep given /i/given
        not test -e /v/new/log; test $(pwd -P) = /v/inner/deep";
    let unchecked = "missing fsyncs of /volumes/";
    assert_after_power_loss("engine_opened", &writer(""), (keys, script), 0, unchecked);
}

#[test]
#[ignore = "slow tier"]
fn a_mock_reads_synced_data_through_a_descriptor_that_predates_it() {
    let api = "test -e /app/marker || { touch /app/marker; sleep 6; exec 4>> /v/inner/given; echo new >&4; sync; }";
    let mock = ("volumes: ['./files:/v:ro']", "exec 3< /v/inner/given; sleep 9; grep new <&3");
    assert_after_power_loss("engine_lower", api, mock, 0, "PASS");
}

#[test]
#[ignore = "slow tier"]
fn an_exiting_container_does_not_write_its_mappings_back_after_a_power_loss() {
    let api = r#"if test -e /app/marker; then sleep 1; grep -a "$(printf '\001')" /v/page; exec sleep 9999; fi
        touch /app/marker; printf %4096s > /v/page; sleep 6; peer store /v/page"#;
    let mock = ("volumes: ['./files:/v:ro']", "");
    assert_after_power_loss("engine_mapped", api, mock, 3, "n1/api gave up");
}

#[test]
fn networks_separate_services_and_have_names_of_their_own() {
    let networks = "networks: {front: {}, back: {ipam: {config: [{subnet: 192.0.2.0/24}]}}}";
    let api = "sleep 1; peer dial store:80; peer dial 192.0.2.7:80; peer dial db.p_back:80
        peer dial p-web-2:80; not lookup job; grep 192.0.2.9 /etc/hosts";
    let web = "peer listen 0.0.0.0:80 & sleep 1; lookup api; not lookup db; not lookup store
        not peer dial 192.0.2.7:80";
    assert_all_succeed(
        "engine_networks",
        networks,
        &[
            (
                "db",
                "networks: {back: {aliases: [store], ipv4_address: 192.0.2.7}}",
                "peer listen 192.0.2.7:80 & sleep 1; grep '070200C0:0050 00000000:0000 0A' /proc/net/tcp",
            ),
            ("api", "networks: [front, back], extra_hosts: ['bank=192.0.2.9']", api),
            ("web", "networks: [front], scale: 2", web),
            ("job", "networks: [back]", "echo reached the end; exit"),
        ],
    );
}

#[test]
fn a_container_has_the_environment_and_the_limits_of_its_file() {
    let keys = "user: app, group_add: ['99'], environment: [GREETING], tmpfs: ['/small:size=8k', '/app/old'],
      configs: [{source: c, target: /etc/c, mode: 0o400, uid: '70'}]";
    let script = "test -e /.dockerenv; test -z ${GREETING+set}; id -G | grep 99; grep 'a, b: {c|d} 5%' /etc/c
        cat /etc/passwd > /small/x; not touch /app/old/x; not test -e /app/old/nested
        touch /tmp/y; cat /bin/sh > /tmp/y; if cat /bin/sh > /small/y; then exit 9; fi";
    assert_all_succeed(
        "engine_process",
        "configs: {c: {content: 'a, b: {c|d} 5%'}}",
        &[("a", keys, script)],
    );
}

/// A database that takes 45 s for each start, with the given options of its health check.
fn write_slow_database(name: &str, options: &str) -> PathBuf {
    let keys = format!("tmpfs: /tmp, healthcheck: {{test: test -e /tmp/up, {options}}}");
    let api = ("api", "depends_on: {db: {condition: service_healthy}}", "echo api starts");
    write_services(name, "", &[("db", &keys, "sleep 45; touch /tmp/up"), api])
}

#[test]
fn a_health_check_has_its_own_timing_in_each_start() {
    let directory = write_slow_database(
        "engine_health",
        "start_period: 180s, start_interval: 20s, interval: 1s",
    );
    assert_storm(&directory, &CALM.replace("--final-fault none", ""), 0, &[]);
    let trace = assert_output(&directory, "run s.toml --trace full", 0, &[]);
    assert!((60.0..61.0).contains(&times_of(&trace, "api starts")[0]), "{trace}");
}

#[test]
fn a_rare_health_check_does_not_keep_the_run_waiting() {
    assert_storm(&write_slow_database("engine_rare_check", "interval: 2h"), CALM, 0, &[]);
}

#[test]
fn compose_gives_up_on_an_unhealthy_dependency() {
    let directory = write_slow_database("engine_unhealthy", "interval: 10s, retries: 4");
    assert_storm(&directory, CALM, 6, &["unhealthy"]);
    assert_storm(&directory, &format!("{CALM} --set cluster.group.db.ready_retries=5"), 0, &[]);
}
