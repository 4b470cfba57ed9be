//! How layers are merged, and the queries on the result.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use super::fixture::*;
use crate::{NodeKind, ROOT};

fn merged(layers: &[&str]) -> String {
    listing(&Sandbox::new().open_archive(&archive(layers)).unwrap())
}

#[test]
fn whiteouts_hide_only_lower_layers() {
    assert_eq!(merged(&["a/b=1 c=2 d=3", ".wh.a= c=4 .wh.c= .wh.none= .wh..="]), "c=4 d=3");
    assert_eq!(merged(&["a/b/c=1 a/d=2", "a/b/e=3 a/.wh..wh..opq="]), "a/ a/b/ a/b/e=3");
    assert_eq!(merged(&["a->b b/c=1", "a/ a/.wh..wh..opq="]), "a/ b/ b/c=1");
}

#[test]
fn an_entry_replaces_one_of_another_type() {
    assert_eq!(merged(&["a/b=1 c=2 d=3", "a=4 a/.wh.b= c/ d| e=>d"]), "a=4 c/");
}

#[test]
fn paths_stay_inside_the_image() {
    assert_eq!(merged(&["../a=1 up->../.. up/b=2"]), "a=1 b=2 up->../..");
    let sandbox = Sandbox::new();
    let outside = sandbox.path("outside");
    let entries = format!("link->{0} link/a=1 {0}/b=2", outside.display());
    let image = sandbox.open_archive(&archive(&[&entries])).unwrap();
    assert_eq!(image.read(&outside.join("a")).unwrap(), b"1");
    assert!(!outside.exists());
}

#[test]
fn hard_links_share_a_node_across_layers() {
    let sandbox = Sandbox::new();
    let image = sandbox.open_archive(&archive(&["a=1", "b=>a d/c=>./a", "a=2"])).unwrap();
    assert_eq!(listing(&image), "a=2 b=1 d/ d/c=1");
    let id = image.resolve(Path::new("/b")).unwrap();
    assert_eq!(image.resolve(Path::new("/d/c")), Some(id));
    let node = image.node(id);
    assert_eq!((node.permissions, node.uid, node.gid, node.link_count), (0o4750, 70, 71, 2));
    assert_eq!(image.node(ROOT).link_count, 3);
    let NodeKind::File { contents, .. } = &node.kind else { panic!("{node:?}") };
    assert_eq!(contents.metadata().unwrap().mode() & 0o7777, 0o555);
}

#[test]
fn symlinks_are_followed_inside_the_image() {
    let sandbox = Sandbox::new();
    let image = sandbox.open_archive(&archive(&["usr/bin/sh=1 bin->usr/bin loop->loop"])).unwrap();
    assert_eq!(image.resolve(Path::new("/bin/sh/.")), None);
    assert_eq!(image.resolve(Path::new("/../..")), Some(ROOT));
    assert_eq!(image.read(Path::new("/bin/sh")).unwrap(), b"1");
    assert_eq!(image.resolve(Path::new("/bin/..")), image.resolve(Path::new("/usr")));
    assert_eq!(image.resolve(Path::new("/loop")), None);
}
