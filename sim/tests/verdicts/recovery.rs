//! A service must work again after its faults. `recovery/service.c` fails to in several ways, and
//! `recovery/client.bash` reports in several styles.

use std::path::PathBuf;
use std::sync::LazyLock;

use crate::c_compiler::compile_c;
use crate::programs::syscalls::require_tool;
use crate::seeds::search_from_recorded_seed;
use crate::test_dir::{CommandOutput, TestDir};

static SERVICE: LazyLock<PathBuf> =
    LazyLock::new(|| compile_c("sim/tests/verdicts/recovery/service.c", &["-O1"]));

const BUILT_IN: &str = "--speaks http --port 8080";
const CRASH: &str = "[[fault]]\nkind = 'crash'\nwhen = '1s'\nlasts = '100ms'\n";

/// A directory with `service` and `client`.
fn project(name: &str) -> TestDir {
    let dir = TestDir::new(&format!("recovery_{name}"));
    dir.write_file("client", include_str!("recovery/client.bash"));
    // A copy would be open for writing while another test forks, and could not be executed.
    std::fs::hard_link(&*SERVICE, dir.0.join("service")).unwrap();
    dir
}

impl TestDir {
    /// Runs `storm` with the built-in clients, or with `client` in a style.
    fn storm(&self, style: Option<&str>, options: &str, service: &str) -> CommandOutput {
        let client = style.map(|style| format!("./client {style}"));
        let mut arguments = vec!["storm", "--jobs", "1"];
        match &client {
            Some(client) => arguments.extend(["--client", client]),
            None => arguments.extend(BUILT_IN.split(' ')),
        }
        arguments.extend(
            options.split_whitespace().chain(["--", "./service"]).chain(service.split(' ')),
        );
        self.run_with_arguments(&arguments)
    }

    /// Writes a scenario with one client, and runs it with `options`.
    fn run_service(
        &self,
        service: &str,
        style: &str,
        tables: &str,
        options: &str,
    ) -> CommandOutput {
        let text = format!(
            "title = 'test'\nprofile = 'ssd_lan'\nduration = '3s'\nsettle = '3s'\n{}\n[cluster]\nhosts = 1\n\
             program = './service {service}'\n[[workload]]\nkind = 'program'\nrun = './client {style}'\n\
             count = 1000\nthink = '200ms'\nwithin = '3s'\n{tables}",
            if tables.contains("eventually") { "recovery = '6s'" } else { "" },
        );
        self.write_file("test.toml", &text).run_wavetank(format!("run test.toml {options}").trim())
    }
}

const CALM: &str = "--calm --seed 0 --duration 1s";
/// A report for people replays a stuck service for two more minutes, which is slow with a client in bash.
const WITHOUT_REPLAYS: &str = "--format json";

#[test]
#[ignore = "slow tier"]
fn every_service_that_stays_broken_fails_a_storm_in_some_seed() {
    let dir = project("broken");
    let one_host = [
        ("leaked_pool", "replies `HTTP 50"),
        ("lock_not_released", "in futex() since"),
        ("breaker_never_closes", "replies `HTTP 50"),
        ("lease_on_wall_clock", "replies `HTTP 50"),
        ("stale_lock_file", "in clock_nanosleep() since"),
        ("stale_pid_file", "n1 has no process"),
        ("read_only_after_crash", "replies `HTTP 50"),
        ("stays_draining", "replies `HTTP 50"),
    ];
    let two_hosts = [
        ("call_without_timeout", "in read(TCP peer n2:9000) since"),
        ("never_reconnects", "replies `HTTP 50"),
        ("never_rejoins", "n2 service[] in pause() since"),
    ];
    let one_host = one_host.map(|(mode, phrase)| (1, mode.to_string(), phrase));
    let two_hosts = two_hosts.map(|(mode, phrase)| (2, format!("{mode} 0 {{peers}}"), phrase));
    for (hosts, service, phrase) in one_host.into_iter().chain(two_hosts) {
        let mut last_output = None;
        let fails = |seed| {
            let options = format!("--hosts {hosts} --duration 2s --seed {seed}");
            last_output.insert(dir.storm(None, &options, &service)).exit_code != 0
        };
        // The rarest, `call_without_timeout`, shows in about one seed of 150.
        search_from_recorded_seed(
            &format!("recovery/{}", service.split(' ').next().unwrap()),
            0..600,
            fails,
        );
        let mut failure = last_output.unwrap();
        // Pids vary by seed.
        let parts = failure.collapsed_text.split_inclusive("service[");
        failure.collapsed_text = parts.map(|it| it.trim_start_matches(char::is_numeric)).collect();
        failure.assert_exit_and_phrases(2, &[phrase, "More time does not help"]);
    }
}

#[test]
#[ignore = "slow tier"]
fn healthy_and_slow_services_pass_a_storm() {
    let dir = project("healthy");
    dir.storm(None, "--duration 2s --seeds 0..6", "healthy")
        .assert_exit_and_phrases(0, &["48 new clients served"]);
    dir.storm(None, "--hosts 2 --duration 2s --seeds 0..6", "healthy 0 {peers}")
        .assert_exit_and_phrases(0, &[]);
    for service in ["restarts_slowly 25", "warms_up 25"] {
        dir.storm(None, "--seeds 0..4 --vacuous-max 100%", service).assert_exit_and_phrases(0, &[]);
    }
    for style in ["short", "steady", "exit_code", "stock"] {
        dir.storm(Some(style), "--duration 2s --seeds 0..3", "warms_up 1")
            .assert_exit_and_phrases(0, &["6 new clients served"]);
    }
}

#[test]
#[ignore = "slow tier"]
fn more_time_is_advised_only_if_it_helps() {
    let dir = project("advice");
    for style in [None, Some("short")] {
        let slow = dir.storm(style, CALM, "restarts_slowly 45");
        slow.assert_exit_and_phrases(
            2,
            &["the service is down", "only slow: with `--set settle=120s` the seed passes"],
        );
        dir.storm(style, &format!("{CALM} --set settle=120s"), "restarts_slowly 45")
            .assert_exit_and_phrases(0, &[]);
        let stuck = dir.storm(style, CALM, "stale_lock_file");
        stuck.assert_exit_and_phrases(
            2,
            &["n1:8080 accepts no connection", "More time does not help"],
        );
        assert!(!stuck.raw_text.contains("Raise"), "{}", stuck.raw_text);
    }
}

#[test]
#[ignore = "slow tier"]
fn an_outage_is_a_liveness_failure_and_a_loss_is_a_safety_failure() {
    let dir = project("classes");
    for extra in ["", "--set check.service_recovers=off"] {
        let options = format!("{CALM} --set clients=1 {extra}");
        dir.storm(None, &options, "corrupts_one_key")
            .assert_exit_and_phrases(1, &["gave up on \"c1-0\""]);
        dir.storm(None, &options, "warms_up 1000")
            .assert_exit_and_phrases(2, &["the service is down"]);
        let options = format!("{options} {WITHOUT_REPLAYS}");
        for style in ["short", "exit_code"] {
            dir.storm(Some(style), &options, "loses_table")
                .assert_exit_and_phrases(1, &["a client failed"]);
            dir.storm(Some(style), &options, "warms_up 1000")
                .assert_exit_and_phrases(2, &["replies `HTTP 503`"]);
        }
    }
}

#[test]
#[ignore = "slow tier"]
fn the_final_fault_follows_the_last_write_after_50_ms() {
    let dir = project("timing");
    for style in ["short", "steady"] {
        let tables =
            format!("{CRASH}[check]\nalways = ['acked_durable']\nservice_recovers = true\n");
        let output =
            dir.run_service("restarts_slowly 3", style, &tables, "--trace full --set settle=10s");
        let seconds = |phrase: &str| {
            let mut lines = output.raw_text.lines().rev().filter(|line| line.contains(phrase));
            let line = if phrase == "blackout" { lines.next() } else { lines.nth(1) };
            line.unwrap()
                .trim_start_matches([' ', '!'])
                .split(' ')
                .next()
                .unwrap()
                .parse::<f64>()
                .unwrap()
        };
        let delay = seconds("blackout") - seconds("c1 is served");
        assert!((delay - 0.050).abs() < 0.0015, "{delay}\n{}", output.raw_text);
    }
}

#[test]
#[ignore = "slow tier"]
fn a_client_without_more_writes_differs_from_one_that_hides_errors() {
    let dir = project("idle");
    let tables = format!("{CRASH}[check]\nalways = ['linearizable']\nservice_recovers = true\n");
    dir.run_service("healthy", "writes_twice", &tables, "")
        .assert_exit_and_phrases(0, &["not checked: whether writes work again"]);
    dir.run_service("read_only_after_crash", "hides_errors", &tables, "")
        .assert_exit_and_phrases(2, &["had no write acknowledged within 3s"]);
}

const CANNOT_RESTART: &str = "a second start of the command on c1 fails even without faults";

#[test]
#[ignore = "slow tier"]
fn a_client_that_cannot_start_twice_is_the_fault_of_the_test() {
    let dir = project("once");
    let tables = format!("{CRASH}[check]\nalways = ['acked_durable']\nservice_recovers = true\n");
    let options = "--set duration=1500ms within=200ms settle=500ms";
    dir.run_service("healthy", "once_409", &tables, options)
        .assert_exit_and_phrases(0, &["not checked: whether writes work", CANNOT_RESTART]);
    let options = format!("{options} {WITHOUT_REPLAYS}");
    dir.run_service("read_only_after_crash", "once_409", &tables, &options)
        .assert_exit_and_phrases(2, &["no service after all faults were healed"]);
}

const SHORT_RUN: &str = "--set duration=1300ms within=200ms settle=300ms";
const RECOVERS: &str = "[check]\nalways = ['acked_durable']\nservice_recovers = true\n";

#[test]
fn a_client_that_its_own_files_keep_from_starting_tests_recovery_without_them() {
    let dir = project("once_fresh");
    let (tables, options) =
        (format!("{CRASH}{RECOVERS}"), format!("{SHORT_RUN} {WITHOUT_REPLAYS}"));
    dir.run_service("read_only_after_busy_crash", "once_impatient", &tables, &options)
        .assert_exit_and_phrases(2, &["faults were healed", "with its files reset"]);
}

#[test]
#[ignore = "slow tier"]
fn one_refused_write_blames_no_server_although_the_client_exits_at_it() {
    let options = format!("{SHORT_RUN} {WITHOUT_REPLAYS}");
    project("once_impatient")
        .run_service("fails_first_write", "once_impatient", &format!("{CRASH}{RECOVERS}"), &options)
        .assert_exit_and_phrases(0, &[CANNOT_RESTART, "served once its files are reset"]);
}

#[test]
#[ignore = "slow tier"]
fn a_client_that_cannot_start_twice_tests_recovery_from_the_final_fault() {
    let options = format!("{SHORT_RUN} {WITHOUT_REPLAYS}");
    project("once_final")
        .run_service("read_only_after_crash", "once_locally", RECOVERS, &options)
        .assert_exit_and_phrases(2, &["after the read-back", "with its files reset"]);
}

#[test]
#[ignore = "slow tier"]
fn a_client_that_registers_once_tests_recovery_with_a_late_start() {
    let dir = project("once_late");
    let tables = format!("{CRASH}[check]\nservice_recovers = true\n");
    let options = format!("{SHORT_RUN} {WITHOUT_REPLAYS}");
    let phrases = ["repeated before its first start", "no write acknowledged"];
    dir.run_service("refuses_after_crash", "once_409", &tables, &options)
        .assert_exit_and_phrases(2, &phrases);
    // The first copy is refused to the end here too, but only because the server is still down.
    dir.run_service("healthy", "once_409", &tables.replace("100ms", "10s"), &options)
        .assert_exit_and_phrases(0, &[CANNOT_RESTART]);

    // This bug needs the load of the other client.
    let tables = format!("clients = 2\n{tables}");
    dir.run_service("read_only_after_busy_crash", "once_each", &tables, &options)
        .assert_exit_and_phrases(2, &phrases);
    dir.run_service("fails_first_write", "once_each", &tables.replace("100ms", "10s"), &options)
        .assert_exit_and_phrases(0, &[CANNOT_RESTART]);
}

#[test]
#[ignore = "slow tier"]
fn a_client_that_saves_a_hint_for_its_next_start_blames_no_server() {
    let tables = format!("{CRASH}[check]\nservice_recovers = true\n");
    // The server refuses only the key that the client tries without its hint.
    project("once_hint")
        .run_service("refuses_after_crash", "saves_hint", &tables, SHORT_RUN)
        .assert_exit_and_phrases(0, &[CANNOT_RESTART]);
}

#[test]
#[ignore = "slow tier"]
fn other_clients_do_not_hide_what_a_first_start_shows() {
    let dir = project("once_mixed");
    let tables = format!("clients = 2\n{CRASH}[check]\nservice_recovers = true\n");
    for (styles, phrase) in [
        ("once_both once_locally", "with its files reset"),
        ("once_409 reader", "repeated before its first start"),
    ] {
        dir.run_service(
            "refuses_after_crash",
            styles,
            &tables,
            &format!("{SHORT_RUN} {WITHOUT_REPLAYS}"),
        )
        .assert_exit_and_phrases(2, &[phrase]);
    }
}

#[test]
fn a_late_first_start_that_never_works_blames_no_server() {
    let dir = project("once_late_idle");
    let pause = "[[fault]]\nkind = 'pause'\nwhen = '200ms'\nlasts = '10s'\n";
    let tables = format!("{pause}[check]\nalways = ['acked_durable']\nservice_recovers = true\n");
    dir.run_service(
        "expires_when_idle",
        "once_409",
        &tables,
        "--set duration=1500ms within=200ms settle=500ms",
    )
    .assert_exit_and_phrases(0, &[CANNOT_RESTART]);
}

#[test]
fn a_client_that_cannot_start_to_read_back_is_a_mistake() {
    let dir = project("once_in_any_phase");
    let tables =
        format!("{CRASH}[check]\nalways = ['command_succeeds']\nservice_recovers = true\n");
    let options = format!("{SHORT_RUN} {WITHOUT_REPLAYS}");
    dir.run_service("healthy", "once_in_any_phase", &tables, &options)
        .assert_exit_and_phrases(6, &["nothing was read back", "make it restartable"]);
    // Without a server, what cannot restart is the system under test.
    dir.run_service("healthy", "embedded", &tables, &options)
        .assert_exit_and_phrases(1, &["command_succeeds"]);
}

#[test]
#[ignore = "slow tier"]
fn a_client_that_cannot_start_twice_is_excused_however_it_fails() {
    let dir = project("once_styles");
    let tables = format!("{CRASH}[check]\nalways = ['acked_durable']\nservice_recovers = true\n");
    for (style, note) in [
        ("once_500", "not checked: whether writes work"),
        ("once_locally", "not checked: whether a client can restart"),
    ] {
        dir.run_service("healthy", style, &tables, "")
            .assert_exit_and_phrases(0, &[note, CANNOT_RESTART]);
    }
    let unjudged = format!("{CRASH}[check]\nservice_recovers = true\nmin_acks = 0\n");
    dir.run_service("healthy", "once_silent", &unjudged, "")
        .assert_exit_and_phrases(0, &[CANNOT_RESTART]);
    // That excuses no other mistake.
    dir.run_service("healthy", "once_unread", &tables, "").assert_exit_and_phrases(6, &[]);
    dir.storm(Some("once_409"), &format!("{CALM} --set within=2s settle=2s"), "healthy")
        .assert_exit_and_phrases(0, &[CANNOT_RESTART]);
}

#[test]
#[ignore = "slow tier"]
fn a_broken_service_fails_with_a_client_that_cannot_start_twice() {
    let dir = project("once_broken");
    let tables = format!("{CRASH}[check]\nservice_recovers = true\n");
    for (service, style) in [
        ("stale_lock_file", "once_500"),
        // This one also breaks without faults, but does so under the first copy of the client.
        ("runs_out_of_writes", "once_500"),
        ("runs_out_of_writes", "steady"),
        ("runs_out_of_writes", "short"),
        ("runs_out_of_quota", "once_409"),
        ("runs_out_of_quota", "steady"),
    ] {
        dir.run_service(service, style, &tables, WITHOUT_REPLAYS)
            .assert_exit_and_phrases(2, &["no service after all faults were healed"]);
    }
    // The wait for the new client outlasts the periodic flush.
    let checks = "[check]\nalways = ['acked_durable']\nservice_recovers = true\n";
    dir.run_service("flushes_late", "once_409", checks, "")
        .assert_exit_and_phrases(1, &["writes lost", "which mask it"]);
}

#[test]
#[ignore = "slow tier"]
fn a_scenario_without_checks_gets_a_warning() {
    let dir = project("warning");
    dir.run_service("read_only_after_crash", "steady", CRASH, "").assert_exit_and_phrases(
        0,
        &["warning: no write was acknowledged from", "service_recovers = true"],
    );
    let options = format!("--set check.service_recovers=true {WITHOUT_REPLAYS}");
    dir.run_service("read_only_after_crash", "steady", CRASH, &options)
        .assert_exit_and_phrases(2, &["no service after all faults were healed"]);
}

#[test]
#[ignore = "slow tier"]
fn a_client_that_stays_blocked_is_a_warning_and_fails_requests_succeed() {
    let dir = project("blocked");
    // The server loses power between a request and its reply, so the client gets no reset.
    let power_loss = "[[fault]]\nkind = 'power_loss'\non = 'there'\nlasts = '100ms'\n\
                      when = { event = 'renamed', nth = 5 }\n[check]\nservice_recovers = true\n";
    dir.run_service("healthy", "no_timeout", power_loss, "").assert_exit_and_phrases(
        0,
        &["warning: a client stays blocked", "in read(TCP peer n1:8080) since"],
    );
    let output = dir.run_service("healthy", "steady", power_loss, "");
    assert!(output.exit_code == 0 && !output.raw_text.contains("warning"), "{}", output.raw_text);
    let tables = format!("{power_loss}eventually = ['requests_succeed(1s)']\n");
    dir.run_service("healthy", "no_timeout", &tables, "")
        .assert_exit_and_phrases(2, &["took longer than 1s"]);
    for style in ["steady", "short"] {
        dir.run_service("healthy", style, &tables, "")
            .assert_exit_and_phrases(0, &["served in time"]);
    }
}

#[test]
fn an_operation_that_never_returns_fails_requests_succeed() {
    let tables = "[check]\neventually = ['requests_succeed(1s)']\n";
    project("hangs")
        .run_service("healthy", "hangs", tables, WITHOUT_REPLAYS)
        .assert_exit_and_phrases(2, &["= 2` of c1 took longer than 1s"]);
    // This one waits for no server, so only the list of open operations shows it.
    project("hangs_silently")
        .run_service(
            "healthy",
            "hangs_silently",
            &format!("{tables}min_acks = 0\n"),
            WITHOUT_REPLAYS,
        )
        .assert_exit_and_phrases(2, &["hangs_silently` of c1 took longer than 1s"]);
}

#[test]
#[ignore = "slow tier"]
fn goodput_that_never_returns_fails_without_a_baseline() {
    let dir = project("goodput");
    let tables = format!("{CRASH}[check]\neventually = ['goodput_back(80%)']\n");
    dir.run_service("stale_lock_file", "steady", &tables, "")
        .assert_exit_and_phrases(2, &["had no acknowledgement"]);
    dir.run_service("healthy", "steady", &tables, "")
        .assert_exit_and_phrases(6, &["none of the checks compared anything: goodput_back"]);
}

#[test]
#[ignore = "slow tier"]
fn a_sweep_does_not_resume_after_a_script_has_changed() {
    let cases = [
        ("final", "[check]\nfinal_command = './script'\n"),
        ("drawn", "[cluster.draw]\npre_start = ['true', './script']\n"),
        ("variable", "[vars]\nv = ['true', './script']\n[cluster.config]\npre_start = 'env {v}'\n"),
        ("group", "[cluster.group.all]\nhosts = 'n1'\npre_start = './script'\n"),
    ];
    for (name, table) in cases {
        let dir = project(&format!("resume_{name}"));
        // Each link that another test makes to the service sets its ctime, which a running sweep takes
        // for a change. Another process makes the copy, so this one never has it open for writing.
        let mut copy = std::process::Command::new("cp");
        std::fs::remove_file(dir.0.join("service")).unwrap();
        assert!(copy.arg(&*SERVICE).arg(dir.0.join("service")).status().unwrap().success());
        dir.write_file("script", "#!/bin/sh\nexit 0\n");
        dir.run_service("healthy", "short", &format!("{CRASH}{table}"), "")
            .assert_exit_and_phrases(0, &[]);
        let sweep = "sweep test.toml --seeds 0..2 --out out";
        let resume = || {
            // As if the sweep had been interrupted after its first seed.
            let results = std::fs::read_to_string(dir.0.join("out/results.jsonl")).unwrap();
            dir.write_file("out/results.jsonl", results.split_inclusive('\n').next().unwrap());
            dir.run_wavetank(&format!("{sweep} --resume"))
        };
        dir.run_wavetank(sweep).assert_exit_and_phrases(0, &[]);
        resume().assert_exit_and_phrases(0, &[]);
        dir.write_file("script", "#!/bin/sh\nexit 1\n");
        resume().assert_exit_and_phrases(65, &["program"]);
    }
}

#[test]
#[ignore = "slow tier"]
fn a_final_command_and_a_log_pattern_can_fail() {
    let dir = project("plain");
    dir.write_file(
        "audit",
        "#!/bin/sh\necho order 7 was charged twice\necho order 9 was never charged\nexit $1\n",
    );
    let check = |key: &str| format!("{CRASH}[check]\n{key}\n");
    dir.run_service("healthy", "short", &check("final_command = './audit 0'"), "")
        .assert_exit_and_phrases(0, &["1 final command passed"]);
    let failure = dir.run_service("healthy", "short", &check("final_command = './audit 3'"), "");
    failure.assert_exit_and_phrases(
        1,
        &["exits with 3: order 7 was charged twice order 9 was never charged"],
    );
    dir.write_file("ping", "#!/bin/bash\nexec 3<> /dev/tcp/n1/8080\n");
    dir.run_service("stale_lock_file", "short", &check("final_command = './ping'"), "")
        .assert_exit_and_phrases(2, &["n1:8080 accepts no connection"]);

    let never = check("never_printed = 'ERROR|panic'");
    dir.run_service("healthy", "short", &never, "")
        .assert_exit_and_phrases(0, &["2 lines of output"]);
    dir.run_service(
        "healthy",
        "short",
        &never,
        "--set fault.0.kind=disk_stall fault.0.lasts=900ms",
    )
    .assert_exit_and_phrases(1, &["n1 printed: ERROR slow write"]);
    dir.storm(None, &format!("{CALM} --never-printed listen"), "healthy")
        .assert_exit_and_phrases(1, &["n1 printed: listening"]);
    let never = check("never_printed = '^panic$'");
    for options in ["", "--set fault.0.chance=0%"] {
        dir.run_service("omits_newline", "short", &never, options)
            .assert_exit_and_phrases(1, &["n1 printed: panic"]);
    }
    dir.run_service("omits_newline", "short", &check("never_printed = '^pan$'"), "")
        .assert_exit_and_phrases(0, &[]);
    dir.storm(None, &format!("{CALM} --never-printed ("), "healthy")
        .assert_exit_and_phrases(65, &["not a regular expression"]);
}

#[test]
#[ignore = "slow tier"]
fn hosts_that_do_not_replicate_are_named_and_fail_with_spread_clients() {
    let dir = project("spread");
    dir.storm(None, &format!("{CALM} --hosts 3"), "healthy")
        .assert_exit_and_phrases(0, &["no client contacted n2, n3", "--spread-clients"]);
    dir.storm(None, &format!("{CALM} --hosts 3 --spread-clients"), "healthy")
        .assert_exit_and_phrases(1, &["acknowledged writes lost", "also violated: linearizable"]);
    let stale = format!("{CALM} --hosts 3 --spread-clients --allow-stale-reads");
    dir.storm(None, &stale, "healthy")
        .assert_exit_and_phrases(2, &["do not converge", "--set compare=false"]);
    let output = dir.storm(None, &format!("{stale} --set compare=false"), "healthy");
    assert!(output.exit_code == 0 && !output.raw_text.contains("contacted"), "{}", output.raw_text);
}

#[test]
#[ignore = "slow tier"]
fn a_key_may_have_an_initial_value_but_not_return_to_it() {
    let dir = project("initial");
    dir.storm(Some("stock"), CALM, "healthy").assert_exit_and_phrases(0, &[]);
    dir.storm(Some("stock"), CALM, "forgets")
        .assert_exit_and_phrases(1, &["acknowledged writes lost"]);
    for flag in ["", "--allow-stale-reads"] {
        let options = format!("{CALM} {flag}");
        dir.storm(Some("stock"), &options, "invents")
            .assert_exit_and_phrases(1, &["-> 777", "which no client wrote"]);
    }
}

#[test]
#[ignore = "slow tier"]
fn only_a_value_that_is_there_without_faults_is_initial() {
    let dir = project("junk");
    let tables = format!("{CRASH}[check]\nalways = ['linearizable']\n");
    dir.run_service("healthy", "fresh", &tables, "").assert_exit_and_phrases(0, &[]);
    dir.run_service("junk_after_restart", "fresh", &tables, "")
        .assert_exit_and_phrases(1, &["-> 777", "which no client wrote"]);
}

#[test]
#[ignore = "slow tier"]
fn new_clients_do_not_mask_a_loss() {
    let dir = project("masking");
    let checks =
        "[check]\nalways = ['acked_durable', 'command_succeeds']\nservice_recovers = true\n";
    let tables = format!("{CRASH}{checks}");
    for (style, phrase) in [("short", "writes lost"), ("imports", "a client failed")] {
        dir.run_service("healthy", style, &tables, "--set think=5s")
            .assert_exit_and_phrases(0, &[]);
        dir.run_service("wipes_once", style, &tables, "--set think=5s")
            .assert_exit_and_phrases(1, &[phrase, "which mask it"]);
    }
    dir.run_service("flushes_late", "writes_twice", checks, "--set count=2")
        .assert_exit_and_phrases(1, &["writes lost", "which mask it"]);
}

#[test]
#[ignore = "slow tier"]
fn a_failure_that_the_server_reports_is_not_service() {
    let dir = project("errors");
    let tables = format!("{CRASH}[check]\nservice_recovers = true\n");
    for (service, style) in [("runs_out_of_writes", "cas"), ("loses_table", "lock")] {
        dir.run_service("healthy", style, &tables, "")
            .assert_exit_and_phrases(0, &["1 new client"]);
        dir.run_service(service, style, &tables, WITHOUT_REPLAYS)
            .assert_exit_and_phrases(2, &["`HTTP 500`"]);
    }
    for (service, phrase) in [
        ("busy_after_restart", "429"),
        ("drops_writes", "does not return the new value"),
        ("never_overwrites", "(writing \"c1-0\")"),
    ] {
        dir.storm(None, &format!("{CALM} --hosts 2 --set clients=1"), service)
            .assert_exit_and_phrases(2, &[phrase]);
    }
    dir.storm(None, CALM, "writes_slowly 3").assert_exit_and_phrases(0, &[]);
}

#[test]
#[ignore = "slow tier: needs redis"]
fn consumers_and_clients_that_cannot_restart_pass_on_a_correct_server() {
    require_tool(&["redis-server", "--version"]);
    let dir = TestDir::new("recovery_redis");
    dir.write_file("client", include_str!("recovery/redis_client.bash"));
    for (style, clients, phrase) in [
        ("blocks", 3, "6 new clients served"),
        ("polls", 3, "6 new clients served"),
        ("appends", 1, "read back"),
    ] {
        let options = format!("{CALM} --clients {clients} --set think=200ms settle=4s within=4s");
        let server = "-- redis-server --protected-mode no --appendonly yes --appendfsync always";
        let client = format!("./client {style}");
        let mut arguments = vec!["storm", "--client", &client];
        arguments.extend(options.split(' ').chain(server.split(' ')));
        dir.run_with_arguments(&arguments).assert_exit_and_phrases(0, &[phrase]);
    }
}

#[test]
fn a_service_that_stays_read_only_after_a_crash_fails() {
    let dir = project("short");
    let tables = format!("{CRASH}[check]\nservice_recovers = true\n");
    let options = format!("--set duration=1300ms within=200ms settle=300ms {WITHOUT_REPLAYS}");
    dir.run_service("healthy", "short", &tables, &options).assert_exit_and_phrases(0, &[]);
    dir.run_service("read_only_after_crash", "short", &tables, &options)
        .assert_exit_and_phrases(2, &["no service after all faults were healed"]);
}

#[test]
fn an_unserved_client_reports_what_most_requests_got() {
    let dir = project("most_requests");
    let phrases = ["HTTP 500", "times), and finally n1:8080 does not reply"];
    let options = format!("--set final_fault=none {WITHOUT_REPLAYS}");
    dir.run_service("fails_then_hangs 4", "short", &format!("{CRASH}{RECOVERS}"), &options)
        .assert_exit_and_phrases(2, &phrases);
    let built_in = std::fs::read_to_string(dir.0.join("test.toml")).unwrap();
    let built_in = built_in
        .replace("'program'\nrun = './client short'", "'wire_put'\nprotocol = 'http'\nport = 8080");
    // A built-in client tries for 30 s.
    dir.write_file("test.toml", &built_in.replace("hangs 4", "hangs 28"))
        .run_wavetank(&format!("run test.toml {options}"))
        .assert_exit_and_phrases(2, &phrases);
}
