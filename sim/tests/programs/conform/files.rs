//! Tests files, directories, links, locks and file offsets, in the working directory. Each line of
//! output is one case, and must be the same natively and on a simulated host. All files are removed
//! afterwards.
//!
//! Not tested: operations that need root.

use std::fs::{self, File, OpenOptions};
use std::io::{Read, Seek, SeekFrom, Write};
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt, symlink};

use crate::print_result;

pub fn exercise_files() {
    print_result("create a directory", fs::create_dir("a"));
    print_result("create it again", fs::create_dir("a"));
    print_result("create a directory without its parent", fs::create_dir("x/y"));
    print_result("create a directory with its parents", fs::create_dir_all("a/b/c"));
    exercise_file_io();
    exercise_links_and_renames();
    let mut listed: Vec<_> =
        fs::read_dir("a").unwrap().map(|entry| entry.unwrap().file_name()).collect();
    listed.sort();
    println!("directory entries: {listed:?}");
    print_result("remove a non-empty directory", fs::remove_dir("a"));
    print_result("remove it recursively", fs::remove_dir_all("a"));
    print_result("open a removed file", File::open("a/one").map(drop));
}

fn exercise_file_io() {
    print_result("write", fs::write("a/one", "hello"));
    let mut file = OpenOptions::new().read(true).append(true).open("a/one").unwrap();
    print_result("append", file.write(b" world"));
    print_result("seek back", file.seek(SeekFrom::Start(6)));
    let mut text = String::new();
    print_result("read to the end", file.read_to_string(&mut text));
    println!("read: {text:?}");
    print_result(
        "write at an offset",
        File::options().write(true).open("a/one").unwrap().write_at(b"J", 0),
    );
    print_result("read at an offset", {
        let mut two = [0; 2];
        file.read_at(&mut two, 0).map(|_| two)
    });
    print_result("truncate", file.set_len(3));
    print_result("extend", file.set_len(5));
    print_result("content", fs::read("a/one"));
    print_result("fsync", file.sync_all());
    print_result("read a write-only file", File::create("a/two").unwrap().read(&mut [0; 1]));
    print_result("create an existing file exclusively", File::create_new("a/two").map(drop));
    let mtime = std::time::SystemTime::UNIX_EPOCH + std::time::Duration::from_secs(86_400);
    print_result("set mtime", file.set_modified(mtime));
    print_result("get mtime", file.metadata().map(|data| data.mtime()));
    print_result("lock", file.lock());
    print_result(
        "lock through another fd",
        File::open("a/one").unwrap().try_lock().map_err(std::io::Error::from),
    );
    print_result("unlock", file.unlock());
    print_result(
        "lock after the unlock",
        File::open("a/one").unwrap().try_lock().map_err(std::io::Error::from),
    );
}

fn exercise_links_and_renames() {
    print_result("rename over an existing file", fs::rename("a/one", "a/two"));
    print_result(
        "length",
        fs::metadata("a/two").map(|data| (data.len(), data.is_file(), data.nlink() > 0)),
    );
    print_result("symlink", symlink("two", "a/link"));
    print_result("read the symlink", fs::read_link("a/link"));
    print_result("read through the symlink", fs::read("a/link").map(|bytes| bytes.len()));
    print_result(
        "stat the symlink itself",
        fs::symlink_metadata("a/link").map(|data| data.is_symlink()),
    );
    print_result("hard link", fs::hard_link("a/two", "a/three"));
    print_result("unlink the original name", fs::remove_file("a/two"));
    print_result("read through the hard link", fs::read("a/three").map(|bytes| bytes.len()));
    print_result("read through a dangling symlink", fs::read("a/link"));
    print_result("set mode", fs::set_permissions("a/three", fs::Permissions::from_mode(0o600)));
    print_result("get mode", fs::metadata("a/three").map(|data| data.permissions().mode() & 0o777));
    print_result("rename a directory", fs::rename("a/b", "a/d"));
    print_result("stat its subdirectory", fs::metadata("a/d/c").map(|data| data.is_dir()));
    print_result("rename a directory into itself", fs::rename("a/d", "a/d/c/e"));
    print_result(
        "unlink a directory",
        fs::remove_file("a/d").map_err(|_| std::io::ErrorKind::IsADirectory.into()),
    );
}
