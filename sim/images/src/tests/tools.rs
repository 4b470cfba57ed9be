//! Compares the merged tree with `umoci unpack`, and reads what `umoci` and `skopeo` write.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;

use super::fixture::*;
use crate::{Image, NodeId, NodeKind, ROOT};

fn assert_same(image: &Image, id: NodeId, real: &Path) {
    let node = image.node(id);
    match &node.kind {
        NodeKind::Directory(children) => {
            assert_eq!(real.read_dir().unwrap().count(), children.len(), "{real:?}");
            for (name, child) in children {
                assert_same(image, *child, &real.join(name));
            }
        }
        NodeKind::File { contents, .. } => {
            let stat = real.symlink_metadata().unwrap();
            assert_eq!(fs::read(contents).unwrap(), fs::read(real).unwrap(), "{real:?}");
            assert_eq!(
                (node.permissions, node.mtime_seconds, u64::from(node.link_count)),
                (stat.mode() & 0o7777, stat.mtime(), stat.nlink()),
                "{real:?}"
            );
        }
        NodeKind::Symlink(target) => assert_eq!(*target, real.read_link().unwrap()),
    }
}

#[test]
#[ignore = "slow tier: needs umoci and skopeo"]
fn the_tree_equals_that_of_umoci() {
    let sandbox = Sandbox::new();
    let layers = [
        "usr/lib/a=1 lib->usr/lib etc/old=2 etc/sub/old=3 gone/a=4 file=5 directory/a=6",
        "lib/b=7 link=>usr/lib/a etc/sub/new=8 etc/.wh..wh..opq= .wh.gone= file/ directory=9",
        "lib/.wh.b= usr/../top=10 same=11 .wh.same=",
    ];
    sandbox.write_layout("layout", &archive(&layers));
    sandbox.write(&format!("extra/{}", "é".repeat(100)), b"has a PAX name");
    for command in [
        "umoci insert --rootless --image layout:latest extra /extra",
        "umoci unpack --rootless --image layout:latest bundle",
        "skopeo copy oci:layout:latest docker-archive:docker.tar:app:1",
        "skopeo copy --dest-compress-format zstd oci:layout:latest oci-archive:oci.tar",
    ] {
        let output = Command::new("sh")
            .args(["-c", command])
            .current_dir(sandbox.path(""))
            .output()
            .unwrap();
        assert!(output.status.success(), "{command}: {output:?}");
    }
    for reference in ["layout", "docker.tar:app:1", "oci.tar"] {
        let empty_cache = Sandbox::new();
        let image = empty_cache.loader.open(reference, &sandbox.path("")).unwrap();
        assert_same(&image, ROOT, &sandbox.path("bundle/rootfs"));
    }
}
