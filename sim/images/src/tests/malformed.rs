//! Damaged and oversized input.

use std::fs;
use std::os::unix::fs::symlink;

use proptest::prelude::*;
use proptest::sample::Index;
use rustix::fs::{CWD, FileType, Mode, mknodat};

use super::fixture::*;

#[test]
fn a_layer_with_the_wrong_digest_is_not_cached() {
    let sandbox = Sandbox::new();
    let archive = archive_with(&config(&[layer("a=1")]), &[layer("a=2")]);
    assert_fails(sandbox.open_archive(&archive), "layer 1: the digest is");
    assert_eq!(sandbox.path("cache/layers").read_dir().unwrap().count(), 0);
}

#[test]
fn invalid_and_oversized_layers_are_refused() {
    let truncated = |size| header(tar::EntryType::Regular, size).as_bytes().to_vec();
    for (layers, expected) in [
        (vec![truncated(1 << 40)], "unpacked bytes"),
        (vec![truncated(5000)], "invalid tar archive"),
        (vec![layer(&"a".repeat(2 << 20))], "bytes in a tar header"),
        (vec![layer(&"a".repeat(5000))], "bytes in a path"),
        (vec![layer(&"a".repeat(256))], "bytes in a file name"),
        (vec![layer(&"a/".repeat(257))], "components"),
        (vec![layer(""); 257], "256 layers"),
        (vec![layer("a->a a/b=1")], "symlinks"),
        (vec![layer("a/ a/b=>a")], "is not a file"),
        (vec![layer("a=1 a/b=2")], "not a directory"),
    ] {
        assert_fails(
            Sandbox::new().open_archive(&archive_with(&config(&layers), &layers)),
            expected,
        );
    }
}

#[test]
fn invalid_and_oversized_indexes_are_refused() {
    for (index, expected) in [
        (" ".repeat(9 << 20).as_str(), "bytes in a JSON file"),
        (r#"{"manifests": [{"digest": "sha256:../a"}]}"#, "not a SHA-256 digest"),
    ] {
        let mut layout = Layout::default();
        layout.file("index.json", index);
        assert_fails(Sandbox::new().open_archive(&layout.0), expected);
    }
}

/// A layout `app` without the member or directory `name`, which is moved to `new_path`.
fn layout_without(name: &str, new_path: &str) -> Sandbox {
    let sandbox = Sandbox::new();
    sandbox.write_layout("app", &archive(&["a=1"]));
    fs::rename(sandbox.path("app").join(name), sandbox.path(new_path)).unwrap();
    sandbox
}

/// The index, the manifest, the configuration and the layer of that layout.
fn layout_members() -> Vec<String> {
    let archive = archive(&["a=1"]);
    let mut tar = tar::Archive::new(&archive[..]);
    let names = tar.entries().unwrap().map(|it| it.unwrap().path().unwrap().display().to_string());
    let names: Vec<_> = names.filter(|name| name != "oci-layout").collect();
    assert_eq!(names.len(), 4);
    names
}

#[test]
fn links_in_a_layout_are_followed_only_inside_it() {
    for name in layout_members().into_iter().chain(["blobs".into(), "blobs/sha256".into()]) {
        // The name of the first starts with that of the layout.
        for (target, is_inside) in [("app.other", false), ("app/other", true)] {
            for is_absolute in [false, true] {
                let sandbox = layout_without(&name, target);
                let relative = "../".repeat(name.split('/').count()) + target;
                let target = if is_absolute { sandbox.path(target) } else { relative.into() };
                symlink(target, sandbox.path("app").join(&name)).unwrap();
                // The user's own path to the layout may be a link.
                symlink("app", sandbox.path("current")).unwrap();
                let image = sandbox.open("./current");
                if is_inside {
                    assert_eq!(listing(&image.unwrap()), "a=1");
                } else {
                    assert_fails(image, "leads outside the image's directory");
                }
            }
        }
    }
}

#[test]
fn a_fifo_in_a_layout_is_not_opened() {
    for name in layout_members() {
        let sandbox = layout_without(&name, "unused");
        mknodat(CWD, sandbox.path("app").join(&name), FileType::Fifo, Mode::RUSR, 0).unwrap();
        assert_fails(sandbox.open("./app"), "save the image again");
    }
}

#[test]
fn links_in_an_archive_never_reach_real_files() {
    for name in layout_members() {
        for kind in [tar::EntryType::Symlink, tar::EntryType::Link] {
            let sandbox = layout_without(&name, "outside");
            let mut tar = archive(&["a=1"]);
            // The last entry of a name replaces the earlier ones.
            append(&mut tar, kind, &name, sandbox.path("outside").as_os_str().as_encoded_bytes());
            assert!(sandbox.open_archive(&tar).is_err(), "{name}");
        }
    }
}

/// Overwrites bytes other than padding, and repairs the tar checksums so that parsing continues.
fn mutate(mut tar: Vec<u8>, edits: &[(Index, u8)]) -> Vec<u8> {
    let positions: Vec<_> = (0..tar.len()).filter(|&at| tar[at] != 0).collect();
    for (index, byte) in edits {
        tar[*index.get(&positions)] = *byte;
    }
    let (blocks, _) = tar.as_chunks_mut::<512>();
    for block in blocks.iter_mut().filter(|block| block[257..].starts_with(b"ustar")) {
        let mut header = tar::Header::from_byte_slice(block).clone();
        header.set_cksum();
        block.copy_from_slice(header.as_bytes());
    }
    tar
}

fn edits() -> impl Strategy<Value = Vec<(Index, u8)>> {
    prop::collection::vec((any::<Index>(), prop_oneof![any::<u8>(), b'.'..b'8']), 1..4)
}

proptest! {
    #[test]
    fn a_mutated_archive_is_refused_or_unchanged(edits in edits()) {
        let sandbox = Sandbox::new();
        if let Ok(image) = sandbox.open_archive(&mutate(archive(&["a=1", "b->a"]), &edits)) {
            prop_assert_eq!(listing(&image), "a=1 b->a");
        }
    }

    #[test]
    fn a_mutated_layer_is_refused_or_consistent(
        lower in r"(([abc]/|\.\./){0,2}([abc](/|=1|\||->/?[abc]|=>a)|\.wh\.[ab]=) ){0,6}",
        edits in edits(),
    ) {
        let sandbox = Sandbox::new();
        let layers = [layer(&lower), mutate(layer("a/ a/b=1 c->a d=>c/b .wh..wh..opq="), &edits)];
        if let Ok(image) = sandbox.open_archive(&archive_with(&config(&layers), &layers)) {
            listing(&image);
        }
    }
}
