//! Errors, notes and ignored keys.

use std::collections::BTreeMap;

use crate::{load, project};

#[track_caller]
fn assert_fails(yaml: &str, expected: &[&str]) {
    let message = load(&[("compose.yaml", yaml)]).unwrap_err().to_string();
    assert!(expected.iter().all(|part| message.contains(part)), "{message}");
    assert_eq!(message.lines().count(), expected.len(), "{message}");
}

#[test]
fn all_refused_keys_are_reported_together() {
    let yaml = "services:
      api:
        image: api
        network_mode: host
        enviroment: {}
        platform: linux/amd64
        volumes: [data:/data, ./engine.sock:/engine.sock]
      db: {image: db, platform: linux/arm64, volumes: ['data:/data:ro']}
      disabled: {image: tool, pid: host, profiles: [debug]}\nvolumes: {data: {}}";
    assert_fails(
        yaml,
        &[
            "compose.yaml:4: services.api.network_mode: not supported",
            "compose.yaml:5: services.api.enviroment: unknown key; did you mean `environment`?",
            "compose.yaml:7: services.api.volumes: cannot copy",
            "compose.yaml:8: services.db.platform",
            "`data` is shared by `api` and `db`",
        ],
    );
}

#[test]
fn invalid_services_are_explained() {
    for (keys, expected) in [
        ("scale: 2, volumes: [data:/data]", "2 replicas of `api`"),
        ("volumes: [dta:/data]", "did you mean `data`?"),
        ("depends_on: [api]", "api -> api"),
        ("depends_on: [db]", "no service `db`"),
        ("extends: api", "remove the cycle"),
        ("image: other", "appears twice"),
        ("user: '${ID:?see the README}'", "set ID in the environment or in .env: see the README"),
        ("ports: [70000]", "not `70000`"),
        ("healthcheck: {interval: 5}", "healthcheck.interval: expected a duration"),
        ("env_file: missing", "services.api.env_file: cannot read"),
        ("profiles: [debug]", "COMPOSE_PROFILES"),
        ("command: a 192.0.2.1, networks: {a: {ipv4_address: 192.0.2.1}}", "uses 192.0.2.1"),
    ] {
        let yaml = format!("services: {{api: {{image: api, {keys}}}}}\nvolumes: {{data: {{}}}}");
        assert_fails(&yaml, &[expected]);
    }
}

#[test]
fn expansion_is_limited() {
    let aliases = (1..40).map(|it| format!("x-{it}: &a{it} [*a{0}, *a{0}]\n", it - 1));
    assert_fails(&format!("x-0: &a0 a\n{}", String::from_iter(aliases)), &["expands to over"]);
    assert_fails("x-a: &a [*a]", &["no complete anchor"]);
    assert_fails(&"- ".repeat(10_000), &["levels deep"]);
    assert_fails(&format!("x-a: {}{}", "${A-".repeat(99), "}".repeat(99)), &["levels deep"]);
    assert_fails("include: [compose.yaml]", &["remove the cycle"]);
    let error = load(&[(".env", &"A=a$A$A\n".repeat(60))]).unwrap_err();
    assert!(error.to_string().contains("expands to over"));
}

#[test]
fn harmless_differences_are_listed_once() {
    let yaml = "services:
      web: {image: web, tty: true, volumes: [.:/app], command: a 192.0.2.10}
      api: {image: api, tty: true, volumes: [.:/app], networks: {a: {ipv4_address: 192.0.2.1}}}";
    let directory = project(&[("compose.yaml", yaml), ("compose.override.yaml", "[")]);
    let project =
        compose::load(&[directory.path().join("compose.yaml")], &BTreeMap::new()).unwrap();
    assert_eq!(project.services[0].name, "web");
    assert_eq!(project.ignored_keys, ["networks.ipv4_address", "tty"]);
    let [unread, shared] = &project.notes[..] else { panic!("{:?}", project.notes) };
    assert!(unread.contains("compose.override.yaml is not read"));
    assert!(shared.contains("mounted by `web` and `api`"));
}
