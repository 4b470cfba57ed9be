//! Errors, notes and the keys that are not modelled.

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
        network_mode: 'service:db'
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
        ],
    );
}

#[test]
fn invalid_services_are_explained() {
    for (keys, expected) in [
        ("volumes: [/var/run/docker.sock:/var/run/docker.sock]", "--scale api=0"),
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
fn unmodelled_keys_are_listed_once() {
    let yaml = "services:
      web: {image: web, mem_limit: 1g, labels: {a: b}, volumes: [.:/app]}
      api: {image: api, mem_limit: 2g, volumes: [.:/app]}";
    let directory = project(&[("compose.yaml", yaml), ("compose.override.yaml", "[")]);
    let files = [directory.path().join("compose.yaml")];
    let project = compose::load(&files, &BTreeMap::new(), &BTreeMap::new()).unwrap();
    assert_eq!(project.services[0].name, "web");
    assert_eq!(project.unmodelled_keys, ["mem_limit"]);
    let [unread] = &project.notes[..] else { panic!("{:?}", project.notes) };
    assert!(unread.contains("compose.override.yaml is not read"));
}

#[test]
fn a_service_that_is_left_out_is_not_checked() {
    let yaml = "services:
      web: {image: web, depends_on: [proxy]}
      proxy: {image: proxy, pid: host, volumes: [/var/run/docker.sock:/var/run/docker.sock]}";
    let directory = project(&[("compose.yaml", yaml)]);
    let load = |name: &str, count| {
        let scales = BTreeMap::from([(name.to_string(), count), ("web".into(), 3)]);
        compose::load(&[directory.path().into()], &BTreeMap::new(), &scales)
    };
    let [web] = &load("proxy", 0).unwrap().services[..] else { panic!("the proxy is left") };
    assert_eq!(web.replicas, 3);
    assert!(load("proxy", 1).unwrap_err().to_string().contains("--scale proxy=0"));
    assert!(load("prxy", 0).unwrap_err().to_string().contains("prxy"));
}

#[test]
fn files_load_in_the_encodings_that_compose_reads() {
    let text = "\u{feff}services: {api: {image: caf\u{e9}, env_file: latin.env}}";
    let utf16 = |encode: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(encode).collect();
    for bytes in [text.as_bytes().to_vec(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
        let directory = project(&[]);
        std::fs::write(directory.path().join("compose.yaml"), bytes).unwrap();
        std::fs::write(directory.path().join("latin.env"), b"# caf\xe9\nA=1\n").unwrap();
        let loaded = compose::load(&[directory.path().into()], &BTreeMap::new(), &BTreeMap::new());
        let api = loaded.unwrap().services.remove(0);
        assert_eq!(api.image, "caf\u{e9}");
        assert_eq!(api.environment["A"].as_deref(), Some("1"));
    }
}
