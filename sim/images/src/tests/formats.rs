//! Archive formats, references and the configuration.

use serde_json::json;

use super::fixture::*;

#[test]
fn layers_and_archives_may_be_compressed() {
    let layers = [layer("a=1"), layer("b=2"), layer("c=3")];
    let blobs = [gzip(&layers[0]), zstd::encode_all(&*layers[1], 1).unwrap(), layers[2].clone()];
    let archive = gzip(&archive_with(&config(&layers), &blobs));
    assert_eq!(listing(&Sandbox::new().open_archive(&archive).unwrap()), "a=1 b=2 c=3");
}

#[test]
fn a_tag_selects_among_the_images_of_a_legacy_archive() {
    let mut layout = Layout::default();
    layout.file("one/layer.tar", layer("a=1"));
    append(&mut layout.0, tar::EntryType::Symlink, "two/layer.tar", b"../one/layer.tar");
    layout.file("1.json", config(&[layer("a=1")]).to_string());
    layout.file("2.json", config(&[]).to_string());
    let manifest = json!([
        {"Config": "1.json", "RepoTags": ["docker.io/library/api:1"], "Layers": ["two/layer.tar"]},
        {"Config": "2.json", "RepoTags": ["empty:latest"], "Layers": null},
    ]);
    layout.file("manifest.json", manifest.to_string());
    let sandbox = Sandbox::new();
    assert_fails(sandbox.open_archive(&layout.0), "several images");
    assert_fails(sandbox.open("app.tar:3"), "empty:latest");
    for (reference, expected) in
        [("app.tar:1", "a=1"), ("app.tar:api:1", "a=1"), ("app.tar:empty", "")]
    {
        assert_eq!(listing(&sandbox.open(reference).unwrap()), expected);
    }
}

#[test]
fn a_nested_index_yields_amd64() {
    let open = |platforms: &[(&str, &str)]| {
        let mut layout = Layout::default();
        let mut manifests = Vec::new();
        for (os, architecture) in platforms {
            let layers = [layer(architecture)];
            let mut image = layout.image("", &config(&layers), &layers);
            image["platform"] = json!({"os": os, "architecture": architecture});
            manifests.push(image);
        }
        let index = layout.blob("index.v1+json", json!({"manifests": manifests}).to_string());
        Sandbox::new().open_archive(&layout.finish(&[index]))
    };
    let platforms = [("unknown", "unknown"), ("linux", "arm64"), ("linux", "amd64")];
    assert_eq!(listing(&open(&platforms).unwrap()), "amd64/");
    assert_fails(open(&platforms[..2]), "is for linux/arm64;");
}

#[test]
fn names_are_found_in_the_images_directory() {
    let sandbox = Sandbox::new();
    sandbox.write("api/Dockerfile", b"");
    assert_fails(sandbox.open("api"), "images/api.tar api:latest");
    assert_fails(sandbox.open("--help"), "expected an archive's path");
    sandbox.write("images/api.tar", &archive(&["a=1"]));
    sandbox.write_layout("images/team_db_1.2", &archive(&["b=2"]));
    for (name, expected) in [("api", "a=1"), ("api:latest", "a=1"), ("team/db:1.2", "b=2")] {
        assert_eq!(listing(&sandbox.open(name).unwrap()), expected);
    }
}

#[test]
fn the_configuration_has_dockers_extensions() {
    let mut document = config(&[]);
    document["config"] = json!({
        "Entrypoint": null, "Cmd": ["serve"], "Volumes": {"/data": {}},
        "ExposedPorts": {"443/tcp": {}, "53/udp": {}, "80": {}},
        "Healthcheck": {"Test": ["CMD-SHELL", "ready || exit 1"]},
    });
    let config = Sandbox::new().open_archive(&archive_with(&document, &[])).unwrap().config;
    assert_eq!(config.cmd, ["serve"]);
    assert_eq!(config.volumes, ["/data"]);
    assert_eq!(config.exposed_tcp_ports, [80, 443]);
    assert_eq!(config.healthcheck.unwrap(), ["/bin/sh", "-c", "ready || exit 1"]);
    document["architecture"] = json!("arm64");
    assert_fails(Sandbox::new().open_archive(&archive_with(&document, &[])), "linux/arm64");
}

#[test]
fn a_modern_archive_falls_back_to_its_index() {
    for (architecture, expected) in [("amd64", ""), ("arm64", "from-index/")] {
        let mut layout = Layout::default();
        let mut listed = config(&[]);
        listed["architecture"] = json!(architecture);
        let descriptor = layout.blob("config.v1+json", listed.to_string());
        let member = descriptor["digest"].as_str().unwrap().replace("sha256:", "blobs/sha256/");
        layout.file("manifest.json", json!([{"Config": member, "RepoTags": null}]).to_string());
        let layers = [layer("from-index/")];
        let image = layout.image("latest", &config(&layers), &layers);
        let archive = layout.finish(&[image]);
        assert_eq!(listing(&Sandbox::new().open_archive(&archive).unwrap()), expected);
    }
}
