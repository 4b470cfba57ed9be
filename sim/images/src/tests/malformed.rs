//! Damaged and oversized input.

use proptest::prelude::*;
use proptest::sample::Index;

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

/// Overwrites bytes other than padding, and repairs the tar checksums so that parsing continues.
fn mutate(mut tar: Vec<u8>, edits: &[(Index, u8)]) -> Vec<u8> {
    let positions: Vec<_> = (0..tar.len()).filter(|&at| tar[at] != 0).collect();
    for (index, byte) in edits {
        tar[*index.get(&positions)] = *byte;
    }
    for block in tar.chunks_exact_mut(512).filter(|block| block[257..].starts_with(b"ustar")) {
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
