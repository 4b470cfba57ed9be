//! Tests the faults that applications meet: outages, deployments, upgrades, and kills in the first start
//! and in calls.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use super::clusters::{assert_output, times_of};
use super::compose::assert_storm;
use super::engine::write_services;
use crate::program::scratch_dir;

const STORM: &str = "storm --compose . --client true --duration 2s --jobs 1 --save s.toml";

/// Runs the application with only this fault, and checks its exit code and its output.
#[track_caller]
fn assert_under(directory: &Path, fault: &str, code: i32, texts: &[&str]) -> String {
    assert_storm(directory, &format!("{STORM} --calm --final-fault none --seed 0"), 0, &[]);
    let saved = fs::read_to_string(directory.join("s.toml")).unwrap();
    let keys = fault.replace("; ", "\n");
    fs::write(directory.join("s.toml"), format!("{saved}\n[[fault]]\n{keys}")).unwrap();
    assert_output(directory, "run s.toml --trace full", code, texts)
}

fn rollout(change: &str) -> String {
    format!("kind = 'rollout'; change = '{change}'; when = '1s'; lasts = '1h'; extends_load = true")
}

/// It fails if it finds its marker in the volume, but not its data in `directory`.
fn store_in(directory: &str) -> String {
    format!(
        "if test -e /v/marker; then cat {directory}/data; fi; touch {directory}/data; sync; touch /v/marker"
    )
}

#[test]
fn a_new_container_has_only_the_volumes_of_the_old_one() {
    for keys in ["volumes: ['v:/v']", "volumes: ['v:/v', 'v:/again']"] {
        let write = |path| {
            write_services("deploy_recreate", "volumes: {v: {}}", &[("a", keys, &store_in(path))])
        };
        assert_under(&write("/v"), &rollout("recreate"), 0, &["re-creates n1"]);
        assert_under(&write("/app"), &rollout("restart"), 0, &["restarts n1"]);
        assert_under(&write("/app"), &rollout("recreate"), 3, &["outside its volumes: /app/data"]);
    }
}

#[test]
fn a_new_container_has_a_new_host_name_unless_it_is_fixed() {
    let script = format!("mkdir -p /v/$HOSTNAME; {}", store_in("/v/$HOSTNAME"));
    let write = |keys: &str| {
        let keys = format!("volumes: ['v:/v'], {keys}");
        write_services("deploy_hostname", "volumes: {v: {}}", &[("a", &keys, &script)])
    };
    assert_under(&write(""), &rollout("restart"), 0, &[]);
    assert_under(&write(""), &rollout("recreate"), 3, &["set `hostname`"]);
    assert_under(&write("hostname: store"), &rollout("recreate"), 0, &[]);
    assert_under(&write("network_mode: host"), &rollout("recreate"), 0, &[]);
}

#[test]
fn a_new_host_name_is_the_same_everywhere_and_resolves_until_the_next() {
    let named = "test $(hostname) = $HOSTNAME; test $(cat /etc/hostname) = $HOSTNAME
        grep -q $HOSTNAME /etc/hosts; echo $HOSTNAME >> /v/names";
    let peer = "until test $(grep -c . /v/names) = 3; do sleep 1; done
        set -- $(cat /v/names); echo names $*; echo old $(lookup $2); echo new $(lookup $3)";
    let services =
        [("a", "volumes: ['v:/v']", named), ("b", "volumes: ['v:/v'], depends_on: [a]", peer)];
    let directory = write_services("deploy_hostname_dns", "volumes: {v: {}}", &services);
    let first = format!("{}; on = 'n1'", rollout("recreate"));
    let faults = format!("{first}; [[fault]]; {}", first.replace("'1s'", "'1900ms'"));
    let names = |trace: &str| {
        let line = trace.split_once("prints: names n1 ").unwrap().1;
        line.split_whitespace().take(2).map(String::from).collect::<Vec<_>>()
    };
    let trace = assert_under(&directory, &faults, 0, &["new lookup found 10.0.0.1"]);
    assert!(!trace.contains("old lookup"), "{trace}");
    let drawn = names(&trace);
    assert!(
        drawn.iter().all(|it| it.len() == 12 && u64::from_str_radix(it, 16).is_ok()),
        "{drawn:?}"
    );
    let of_seed = |seed| {
        names(&assert_output(&directory, &format!("run s.toml --trace full --seed {seed}"), 0, &[]))
    };
    assert_eq!(of_seed(0), drawn);
    assert_ne!(of_seed(1), drawn);
}

#[test]
fn a_rollout_waits_for_each_replica_to_be_healthy() {
    let keys = "scale: 2, tmpfs: /tmp, healthcheck: {test: test -e /tmp/up, interval: 1s, start_period: 1m}";
    let directory =
        write_services("deploy_rolling", "", &[("a", keys, "echo begins; sleep 8; touch /tmp/up")]);
    let trace = assert_under(&directory, &rollout("restart"), 0, &[]);
    let [.., first, second] = times_of(&trace, "begins")[..] else { panic!("{trace}") };
    assert!((9.0..14.0).contains(&(second - first)), "{trace}");
}

#[test]
fn a_migration_must_survive_a_kill() {
    let api = ("api", "depends_on: {migrate: {condition: service_completed_successfully}}", "");
    let write = |lock: &str| {
        let script = format!("{lock}; echo migrating; sleep 1; rm -r /app/lock; exit");
        write_services("deploy_migration", "", &[("migrate", "", &script), api])
    };
    let kill = "kind = 'crash'; on = 'there'; when.printed = 'migrating'; lasts = '100ms'";
    let in_boot = format!("{kill}; during = 'boot'");
    assert_under(&write("mkdir -p /app/lock"), &in_boot, 0, &[]);
    assert_under(&write("mkdir /app/lock"), &in_boot, 3, &["File exists"]);
    assert_under(&write("mkdir /app/lock"), kill, 6, &["during"]);
}

#[test]
fn a_search_can_lose_a_request_or_kill_its_server_silently() {
    let calls =
        "sleep 6; for _ in 1 2 3; do peer call api:80 && echo answered || echo broken; done";
    let services = [("api", "", "peer serve 0.0.0.0:80"), ("worker", "", calls)];
    let directory = write_services("deploy_calls", "", &services);
    // The entries that the search copies, and a trigger that makes requests sites.
    let faults = "kind = 'connection_reset'; on = 'one'; when = '1s'; lasts = '1us'; chance = '0.01%'; \
        [[fault]]; kind = 'power_loss'; on = 'one'; when = '1s'; lasts = '100ms'; chance = '0.01%'; [[fault]]; \
        kind = 'pause'; on = 'there'; when.request = 'PUT'; lasts = '1us'";
    let counts = |logs: &str| {
        ["served", "answered", "broken"].map(|line| logs.matches(&format!("out | {line}")).count())
    };
    assert_under(&directory, faults, 0, &[]);
    let aim = |kind: &str, site| {
        let site = record::site::SiteId::of(site);
        let run = format!("run s.toml --logs --seed 0/1:{kind}@{site}.1");
        counts(&assert_output(&directory, &run, 0, &[]))
    };
    // A service has no sites before its first message, so these hit the second call.
    assert_eq!(aim("connection_reset", "send a request to port 80 PUT job"), [2, 2, 1]);
    assert_eq!(aim("power_loss", "serve a request on port 80 PUT job")[1..], [1, 0]);
}

/// It stops serving for good once a write has failed.
const GIVES_UP_ON_FULL_DISK: (&str, &str) = (
    "tmpfs: /tmp, healthcheck: {test: test -e /tmp/up, interval: 2s}",
    "touch /tmp/up; while echo x >> /v/log; do sleep 1; done; echo gave up; rm /tmp/up",
);

#[test]
fn a_storm_fills_only_private_volumes_of_own_services() {
    let (keys, script) = GIVES_UP_ON_FULL_DISK;
    let keys = format!("volumes: ['v:/v'], {keys}");
    let services = [
        ("store", &*keys, script),
        ("api", "volumes: ['shared:/v']", ""),
        ("worker", "volumes: ['shared:/v']", ""),
        ("replicas", "volumes: [/v], scale: 2", ""),
    ];
    let directory = write_services("deploy_full", "volumes: {v: {}, shared: {}}", &services);
    assert_storm(&directory, &format!("{STORM} --seed 0 --set swarm.kinds_off=100%"), 0, &[]);
    let saved = fs::read_to_string(directory.join("s.toml")).unwrap();
    let entry = saved.split("[[fault]]\n").find(|it| it.contains("disk_full")).unwrap();
    let keys: Vec<_> =
        entry.lines().filter(|it| it.starts_with("on =") || it.starts_with("third_")).collect();
    assert_eq!(keys, [r#"on = "{store}|{store}""#, r#"third_party = "0%""#]);
    let fault = format!("{FULL_DISK}; {}", keys.join("; "));
    assert_under(&directory, &fault, 0, &["gave up"]);
    for exemption in ["fault_free", "third_party"] {
        let run = format!("run s.toml --logs --set cluster.group.store.{exemption}=on");
        let logs = assert_output(&directory, &run, 0, &["matched no host"]);
        assert!(!logs.contains("gave up"), "{logs}");
    }
}

#[test]
fn a_search_spares_exempt_hosts_in_a_choice_of_names() {
    let (keys, script) = GIVES_UP_ON_FULL_DISK;
    let keys = format!("volumes: ['v:/v'], {keys}");
    let services = [("store", &*keys, script), ("api", "", "")];
    let directory = write_services("deploy_aimed_choice", "volumes: {v: {}}", &services);
    let fault = format!("{FULL_DISK}; on = '{{store}}|{{store}}'; chance = '0.01%'");
    assert_under(&directory, &fault, 0, &[]);
    let site = record::site::SiteId::of("write v/log (append) in the first boot");
    let run = format!("run s.toml --logs --seed 0/1:disk_full@{site}.1");
    assert_output(&directory, &run, 0, &["gave up"]);
    let exempt = format!("{run} --set cluster.group.store.fault_free=on");
    let logs = assert_output(&directory, &exempt, 0, &["matched no host"]);
    assert!(!logs.contains("gave up"), "{logs}");
}

const FULL_DISK: &str = "kind = 'disk_full'; when = '1s'; lasts = '1500ms'; may_exit = true; then_restart = true; \
     copy_on_write = true";

#[test]
fn a_full_disk_ends_with_a_restart_of_all_that_share_it() {
    let (keys, script) = GIVES_UP_ON_FULL_DISK;
    let keys = format!("volumes: ['v:/v'], {keys}");
    let services = [("api", "volumes: ['v:/v']", ""), ("worker", &*keys, script)];
    let directory = write_services("deploy_full_shared", "volumes: {v: {}}", &services);
    assert_under(&directory, &format!("{FULL_DISK}; on = '{{api}}'"), 0, &["gave up"]);
    // The appends fit into the block that the file has.
    let logs = assert_output(&directory, "run s.toml --logs --set copy_on_write=off", 0, &[]);
    assert!(!logs.contains("gave up"), "{logs}");
}

/// A worker that stops for good after `tries` failed calls, a second apart.
fn write_worker(name: &str, tries: u32) -> std::path::PathBuf {
    let script = format!(
        "touch /tmp/up; failures=0
         while test $failures -lt {tries}; do
             sleep 1; if peer dial db:80; then failures=0; else failures=$((failures + 1)); fi
         done; rm /tmp/up"
    );
    let worker = ("worker", "healthcheck: {test: test -e /tmp/up, interval: 1s}", &*script);
    write_services(name, "", &[("db", "", "peer listen 0.0.0.0:80"), worker])
}

#[test]
#[ignore = "slow tier"]
fn the_default_faults_have_outages_that_outlast_retries() {
    assert_storm(
        &write_worker("deploy_outage", 12),
        &format!("{STORM} --seeds 0..40"),
        2,
        &["not ready again"],
    );
    assert_storm(&write_worker("deploy_outage", 9999), &format!("{STORM} --seeds 0..40"), 0, &[]);
}

#[test]
fn a_failure_inside_a_dependency_comes_with_the_setting_that_spares_it() {
    let script = "test -s /app/pid || not test -e /app/pid; sleep 6; echo 1 > /app/new; sync /app; mv /app/new /app/pid; sync /app";
    let directory =
        write_services("deploy_third_party", "", &[("db", "", script), ("api", "", "")]);
    let fault = "kind = 'power_loss'; on = '{db}'; when = '2s'; lasts = '100ms'";
    assert_storm(
        &directory,
        &format!("{STORM} --calm --final-fault none --seed 0 --crash-model posix"),
        0,
        &[],
    );
    let saved = fs::read_to_string(directory.join("s.toml")).unwrap();
    fs::write(
        directory.join("s.toml"),
        format!("{saved}\n[[fault]]\n{}", fault.replace("; ", "\n")),
    )
    .unwrap();
    let sweep = "sweep s.toml --seeds 0..6 --jobs 1 --set cluster.group.db.third_party=true";
    assert_output(&directory, &format!("{sweep} --out a --failed-seeds failed"), 3, &[]);
    let failed = fs::read_to_string(directory.join("failed")).unwrap();
    let run = format!(
        "run s.toml --seed {} --set cluster.group.db.third_party=true",
        failed.lines().next().unwrap()
    );
    let setting = "cluster.group.db.battery_backed=true";
    assert_output(&directory, &run, 3, &["inside the dependency `db`", setting]);
    assert_output(&directory, &format!("{sweep} {setting} --out b"), 0, &[]);
}

#[test]
fn a_proxy_that_waits_for_another_service_is_not_blamed() {
    let proxy =
        ("proxy", "healthcheck: {test: 'peer dial api:80', interval: 2s}, depends_on: [api]", "");
    let api = "test -e /app/ran || { touch /app/ran; peer listen 0.0.0.0:80; }";
    let directory = write_services("deploy_proxy", "", &[proxy, ("api", "", api)]);
    assert_under(&directory, "kind = 'crash'; on = '{api}'; when = '1s'; lasts = '100ms'", 2, &[]);
    let run = "run s.toml --set cluster.group.proxy.third_party=true";
    let report = assert_output(&directory, run, 2, &["proxy"]);
    assert!(!report.contains("inside the dependency"), "{report}");
}

#[test]
fn seeds_share_the_first_start_of_a_dependency_unless_a_fault_could_hit_it() {
    let script = "test -e /app/id || { cat /proc/sys/kernel/random/uuid > /app/id; cat /lib/*/libc.so.6 > /app/data; }
        echo has $(cat /app/id); exec peer listen 0.0.0.0:80";
    let directory = write_services("deploy_shared_start", "", &[("db", "", script)]);
    assert_under(
        &directory,
        "kind = 'crash'; on = 'one'; when = '1s'; lasts = '1s'; during = 'boot'; chance = '0%'; third_party = '0%'",
        0,
        &[],
    );
    let ids = |settings: &str| {
        let id = |seed| {
            let logs = assert_output(
                &directory,
                &format!("run s.toml --logs --seed {seed} --set {settings}"),
                0,
                &[],
            );
            logs.rsplit_once("| has ").unwrap().1[..36].to_string()
        };
        [1, 2].map(id)
    };
    let [first, second] = ids("cluster.group.db.third_party=true");
    assert_eq!(first, second);
    for settings in [
        "cluster.group.db.third_party=false",
        "cluster.group.db.third_party=true fault.0.third_party=1%",
    ] {
        let [first, second] = ids(settings);
        assert_ne!(first, second);
    }
    assert_output(
        &directory,
        "verify s.toml --seeds 0..2 --set cluster.group.db.third_party=true",
        0,
        &[],
    );
}

#[test]
fn an_upgrade_meets_old_data_and_mixed_versions() {
    let directory = scratch_dir("deploy_upgrade");
    let write = |name: &str, accepted: &str| {
        let script = format!(
            "#!/bin/sh\necho $1 runs {name}\ntest ! -e format || grep -E '{accepted}' format || exit 1\n\
             echo {name} > format; sync; exec sleep 9999"
        );
        fs::write(directory.join(name), script).unwrap();
        fs::set_permissions(directory.join(name), fs::Permissions::from_mode(0o755)).unwrap();
    };
    write("old", "old");
    write("new", "old|new");
    let storm = |options| {
        format!(
            "storm --hosts 2 --client true --calm --seed 0 --save s.toml {options} -- ./new {{host}}"
        )
    };
    assert_output(&directory, &storm("--previous ./old"), 0, &[]);
    let trace = assert_output(&directory, "run s.toml --trace full --set stops_at=100%", 0, &[]);
    let [old, first, second] =
        ["n2 runs old", "n1 runs new", "n2 runs new"].map(|it| times_of(&trace, it)[0]);
    assert!(old < 1.0 && first > 2.0 && second > first + 1.0, "{trace}");
    write("new", "new");
    assert_output(&directory, &storm(""), 0, &[]);
    assert_output(&directory, &storm("--previous ./old"), 3, &["upgrades n1"]);
}

/// The new version of `db` stops serving the old one of `api`, until that is upgraded too.
#[test]
#[ignore = "slow tier"]
fn versions_must_work_together_while_an_upgrade_is_halfway() {
    let listens_if_old = |port| {
        format!(
            "if test -e /v/old; then peer listen 0.0.0.0:{port}; else touch /v/old; sync; peer listen 0.0.0.0:80; fi"
        )
    };
    for (new_port, settings, code, text) in [
        (81, "stops_at=50%", 2, "the previous version still on n2"),
        (81, "stops_at=100%", 0, "PASS"),
        (80, "stops_at=50%", 0, "the new version on the last hosts"),
    ] {
        let api = format!(
            "port=80; test -e /v/old && port={new_port}; touch /v/old; sync
             while sleep 4; do if peer dial db:$port; then touch /tmp/up; else rm -f /tmp/up; fi; done"
        );
        let api_keys = "volumes: ['a:/v'], depends_on: [db], healthcheck: {test: test -e /tmp/up, interval: 5s}";
        let services =
            [("db", "volumes: ['d:/v']", &*listens_if_old(new_port)), ("api", api_keys, &*api)];
        let directory = write_services("deploy_mixed", "volumes: {a: {}, d: {}}", &services);
        let storm = format!(
            "{STORM} --calm --final-fault none --seed 0 --previous db=images/test.tar \
             --previous api=images/test.tar --set {settings}"
        );
        assert_storm(&directory, &storm, code, &[text]);
    }
}

#[test]
fn an_application_is_upgraded_from_its_previous_image() {
    let api = "if test -e /v/old; then test ! -e /app/mine; else touch /v/old /app/mine; sync; fi";
    let services = [
        (
            "api",
            "volumes: ['v:/v'], depends_on: {migrate: {condition: service_completed_successfully}}",
            api,
        ),
        ("migrate", "", "echo migrates; exit"),
    ];
    let directory = write_services("deploy_previous", "volumes: {v: {}}", &services);
    let storm = format!("{STORM} --calm --final-fault none --seed 0 --previous");
    assert_storm(&directory, &format!("{storm} images/test.tar"), 0, &["migrate: upgraded from"]);
    let trace = assert_output(&directory, "run s.toml --trace full", 0, &["upgrades n2/migrate"]);
    assert_eq!(times_of(&trace, "migrates").len(), 2, "{trace}");
    assert_storm(&directory, &format!("{storm} web=images/test.tar"), 64, &["no service `web`"]);
}

#[test]
fn independent_services_are_upgraded_in_either_order() {
    let services = [("api", "", ""), ("worker", "", ""), ("web", "depends_on: [api, worker]", "")];
    let directory = write_services("deploy_order", "", &services);
    let previous =
        services.map(|(name, ..)| format!("--previous {name}=images/test.tar")).join(" ");
    assert_storm(
        &directory,
        &format!("{STORM} --calm --final-fault none --seed 0 {previous}"),
        0,
        &[],
    );
    let saved = fs::read_to_string(directory.join("s.toml")).unwrap();
    assert!(saved.contains("{api},{worker},{web}|{worker},{api},{web}"), "{saved}");
}

#[test]
fn an_upgrade_that_compose_would_give_up_on_fails() {
    let completed = ("service_completed_successfully", "");
    let healthy = ("service_healthy", "healthcheck: {test: test -e /app/up, interval: 1s}");
    for ((condition, keys), on_old_data, code, text) in [
        (completed, "sleep 20", 0, "PASS"),
        (completed, "sleep 9999", 2, "did not complete"),
        (completed, "mkdir /v/tried && exit 1", 3, "exited with 1"),
        (healthy, "sleep 1", 0, "PASS"),
        (healthy, "sleep 20", 2, "became unhealthy"),
    ] {
        let end = if keys.is_empty() { "exit" } else { "" };
        let script =
            format!("if test -e /v/old; then {on_old_data}; fi; touch /v/old /app/up; {end}");
        let services = [
            ("first", &*format!("volumes: ['v:/v'], {keys}"), &*script),
            (
                "api",
                &*format!("restart: always, depends_on: {{first: {{condition: {condition}}}}}"),
                "",
            ),
        ];
        let directory = write_services("deploy_stuck_upgrade", "volumes: {v: {}}", &services);
        let storm = format!(
            "{STORM} --calm --final-fault none --seed 0 --previous images/test.tar --set stops_at=100%"
        );
        assert_storm(&directory, &storm, code, &[text]);
    }
}

#[test]
fn an_upgrade_runs_a_fault_free_migration_and_names_what_it_skips() {
    let waits = "depends_on: {migrate: {condition: service_completed_successfully}}";
    for (migrate, upgraded, exempt, code, text) in [
        ("mkdir /v/old; exit", &["api", "mock"][..], "migrate", 3, "n1/migrate gave up"),
        ("exit", &["api", "mock"], "mock", 0, "the new version of n3"),
        ("exit", &["mock"], "mock", 6, "only `fault_free` hosts"),
    ] {
        let services =
            [("migrate", "volumes: ['v:/v']", migrate), ("api", waits, ""), ("mock", "", "")];
        let directory = write_services("deploy_exempt", "volumes: {v: {}}", &services);
        // `--previous` applies to all services with the same image.
        let compose = fs::read_to_string(directory.join("compose.yaml")).unwrap();
        let compose = compose.replace("mock: {image: test", "mock: {image: images/test.tar");
        fs::write(directory.join("compose.yaml"), compose).unwrap();
        let previous = upgraded.iter().map(|name| format!("--previous {name}=images/test.tar "));
        let previous: String = previous.collect();
        let exempt = format!("--set stops_at=100% cluster.group.{exempt}.fault_free=on");
        let storm = format!("{STORM} --calm --final-fault none --seed 0 {previous}{exempt}");
        assert_storm(&directory, &storm, code, &[text]);
    }
}

#[test]
fn a_slow_upgrade_names_the_keys_that_complete_it() {
    let migrate = "if test -e /v/old; then sleep 150; fi; touch /v/old; exit";
    let waits = "depends_on: {migrate: {condition: service_completed_successfully}}";
    let services = [("migrate", "volumes: ['v:/v']", migrate), ("api", waits, "")];
    let directory = write_services("deploy_slow_upgrade", "volumes: {v: {}}", &services);
    let storm = format!("{STORM} --calm --final-fault none --seed 0 --previous images/test.tar");
    let storm = format!("{storm} --set settle=4min fault.0.stops_at=");
    assert_storm(&directory, &format!("{storm}50%"), 0, &["fault.0.stops_at=100%"]);
    assert_storm(&directory, &format!("{storm}100%"), 6, &["fault.0.within"]);
    assert_storm(&directory, &format!("{storm}100% fault.0.within=5min"), 0, &[]);
}

#[test]
fn a_fault_that_would_keep_its_phase_from_ending_is_refused() {
    let directory = write_services("deploy_endless", "", &[("a", "", "")]);
    for key in ["during = 'boot'", "extends_load = true"] {
        let fault = format!(
            "kind = 'crash'; when.event = 'booted'; when.nth = 'each'; lasts = '1s'; {key}"
        );
        assert_under(&directory, &fault, 65, &["needs a limit"]);
    }
}
