//! The rules for merging files, without `docker-compose`, which `differential` needs.

use crate::project;

#[test]
fn an_override_replaces_commands_appends_to_lists_and_merges_maps() {
    let base = "services:
      api: {image: old, command: [a], entrypoint: [b], expose: [80], environment: {A: 1, B: 1}, user: x}";
    let upper = "services:
      api: {image: new, command: [c], entrypoint: [d], expose: [81], environment: [B=2], user: !reset null}";
    let directory = project(&[("base.yaml", base), ("upper.yaml", upper)]);
    let files = ["base.yaml", "upper.yaml"].map(|name| directory.path().join(name));
    let api =
        compose::load(&files, &Default::default(), &Default::default()).unwrap().services.remove(0);
    assert_eq!(api.image, "new");
    assert_eq!(api.command.unwrap(), ["c"]);
    assert_eq!(api.entrypoint.unwrap(), ["d"]);
    assert_eq!(api.tcp_ports, [80, 81]);
    assert_eq!(["A", "B"].map(|name| api.environment[name].as_deref()), [Some("1"), Some("2")]);
    assert_eq!(api.user, None);
}
