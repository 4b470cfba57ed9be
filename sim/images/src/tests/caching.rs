//! Reuse and repair of the cache.

use std::fs;
use std::process::Command;

use super::fixture::*;
use crate::digest::Digest;
use crate::engine::Engine;

#[test]
fn a_warm_open_imports_nothing() {
    let sandbox = Sandbox::new();
    let cold = sandbox.open_archive(&gzip(&archive(&["a=1"]))).unwrap();
    fs::remove_file(sandbox.path("cache/lock")).unwrap();
    assert_eq!(sandbox.open("app.tar").unwrap().nodes, cold.nodes);
    assert!(!sandbox.path("cache/lock").exists());
    assert_eq!(listing(&sandbox.open_archive(&archive(&["a=2"])).unwrap()), "a=2");
}

#[test]
fn damage_and_interruption_are_repaired() {
    let sandbox = Sandbox::new();
    let id = sandbox.open_archive(&archive(&["a=1"])).unwrap().id.try_into().unwrap();
    let directory = sandbox.loader.cache.layer(&Digest::of(&layer("a=1")));
    for index in [sandbox.loader.cache.tree(&id), directory.join("index")] {
        let mut bytes = fs::read(&index).unwrap();
        *bytes.iter_mut().rfind(|byte| **byte == b'a').unwrap() = b'b';
        fs::write(index, bytes).unwrap();
    }
    sandbox.write("cache/staging/layer/1", b"unfinished");
    assert_eq!(listing(&sandbox.open("app.tar").unwrap()), "a=1");
    fs::remove_dir_all(directory).unwrap();
    assert_eq!(listing(&sandbox.open("app.tar").unwrap()), "a=1");
}

#[test]
fn concurrent_opens_agree() {
    let sandbox = Sandbox::new();
    sandbox.write("app.tar", &gzip(&archive(&["a=1", "b=2"])));
    std::thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| assert_eq!(listing(&sandbox.open("app.tar").unwrap()), "a=1 b=2"));
        }
    });
}

#[test]
fn an_engine_saves_an_image_once() {
    let mut sandbox = Sandbox::new();
    sandbox.write("stored", &archive(&["a=1"]));
    let script = r#"#!/bin/sh
        case "$*" in
            "image inspect "*" api:1") printf 'sha256:%064d\n' 1 ;;
            "save -o "*) mv "${0%/*}/stored" "$3" ;;
            *) echo No such image >&2; exit 1 ;;
        esac"#;
    sandbox.write("script", script.as_bytes());
    // If this process wrote the executable, a fork by another test could cause ETXTBSY.
    let program = sandbox.path("docker");
    assert!(
        Command::new("install")
            .arg(sandbox.path("script"))
            .arg(&program)
            .status()
            .unwrap()
            .success()
    );
    sandbox.loader.engines.push(Engine { name: "docker", program });
    for _ in 0..2 {
        let image = sandbox.open("api:1").unwrap();
        assert_eq!(image.source, "docker");
        assert_eq!(listing(&image), "a=1");
    }
    assert_fails(sandbox.open("api:2"), "No such image");
}
