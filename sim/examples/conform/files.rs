//! Tests files, directories, links, locks and file offsets, in the working directory. Each line of
//! output is one case, and must be the same natively and on a simulated host. All files are removed
//! afterwards.
//!
//! Not tested: operations that need root.

use std::fs::{self, File, OpenOptions};
use std::io::{Read, Seek, SeekFrom, Write};
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt, symlink};

use crate::say;

pub fn ask() {
    say("create a directory", fs::create_dir("a"));
    say("create it again", fs::create_dir("a"));
    say("create a directory without its parent", fs::create_dir("x/y"));
    say("create a directory with its parents", fs::create_dir_all("a/b/c"));
    contents();
    names();
    let mut listed: Vec<_> =
        fs::read_dir("a").unwrap().map(|entry| entry.unwrap().file_name()).collect();
    listed.sort();
    println!("directory entries: {listed:?}");
    say("remove a non-empty directory", fs::remove_dir("a"));
    say("remove it recursively", fs::remove_dir_all("a"));
    say("open a removed file", File::open("a/one").map(drop));
}

fn contents() {
    say("write", fs::write("a/one", "hello"));
    let mut file = OpenOptions::new().read(true).append(true).open("a/one").unwrap();
    say("append", file.write(b" world"));
    say("seek back", file.seek(SeekFrom::Start(6)));
    let mut text = String::new();
    say("read to the end", file.read_to_string(&mut text));
    println!("read: {text:?}");
    say("write at an offset", File::options().write(true).open("a/one").unwrap().write_at(b"J", 0));
    say("read at an offset", {
        let mut two = [0; 2];
        file.read_at(&mut two, 0).map(|_| two)
    });
    say("truncate", file.set_len(3));
    say("extend", file.set_len(5));
    say("content", fs::read("a/one"));
    say("fsync", file.sync_all());
    say("read a write-only file", File::create("a/two").unwrap().read(&mut [0; 1]));
    say("create an existing file exclusively", File::create_new("a/two").map(drop));
    let day = std::time::SystemTime::UNIX_EPOCH + std::time::Duration::from_secs(86_400);
    say("set mtime", file.set_modified(day));
    say("get mtime", file.metadata().map(|data| data.mtime()));
    say("lock", file.lock());
    say(
        "lock through another fd",
        File::open("a/one").unwrap().try_lock().map_err(std::io::Error::from),
    );
    say("unlock", file.unlock());
    say(
        "lock after the unlock",
        File::open("a/one").unwrap().try_lock().map_err(std::io::Error::from),
    );
}

fn names() {
    say("rename over an existing file", fs::rename("a/one", "a/two"));
    say("length", fs::metadata("a/two").map(|data| (data.len(), data.is_file(), data.nlink() > 0)));
    say("symlink", symlink("two", "a/link"));
    say("read the symlink", fs::read_link("a/link"));
    say("read through the symlink", fs::read("a/link").map(|bytes| bytes.len()));
    say("stat the symlink itself", fs::symlink_metadata("a/link").map(|data| data.is_symlink()));
    say("hard link", fs::hard_link("a/two", "a/three"));
    say("unlink the original name", fs::remove_file("a/two"));
    say("read through the hard link", fs::read("a/three").map(|bytes| bytes.len()));
    say("read through a dangling symlink", fs::read("a/link"));
    say("set mode", fs::set_permissions("a/three", fs::Permissions::from_mode(0o600)));
    say("get mode", fs::metadata("a/three").map(|data| data.permissions().mode() & 0o777));
    say("rename a directory", fs::rename("a/b", "a/d"));
    say("stat its subdirectory", fs::metadata("a/d/c").map(|data| data.is_dir()));
    say("rename a directory into itself", fs::rename("a/d", "a/d/c/e"));
    say(
        "unlink a directory",
        fs::remove_file("a/d").map_err(|_| std::io::ErrorKind::IsADirectory.into()),
    );
}
