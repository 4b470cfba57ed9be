//! Conformance cases for the disk of a running host: offsets, extents and file names. Timing and
//! the durability of unsynced data are not covered. Names and handles follow POSIX.

use std::io::ErrorKind;
use std::sync::Arc;

use super::{Bench, Outcome, Said, ask, ensure};
use crate::{Chunks, Class, Disk, File, OpenMode};

const CLASS: Class = Class("conformance");

fn rope(parts: &[&'static [u8]]) -> Chunks {
    let mut rope = Chunks::new();
    for part in parts {
        rope.push(bytes::Bytes::from_static(part));
    }
    rope
}

async fn fresh(disk: &Disk, name: &str) -> Result<File, String> {
    disk.open(name, OpenMode::Fresh).await.said(&format!("create {name}"))
}

async fn whole(file: &File) -> Result<Vec<u8>, String> {
    Ok(file.read_at(0, 1 << 20).await.said("read")?.to_bytes().to_vec())
}

fn same(found: &[u8], expected: &[u8], what: &str) -> Outcome {
    let found_text = found.escape_ascii();
    let expected_text = expected.escape_ascii();
    ensure!(found == expected, "{what}: expected `{expected_text}`, got `{found_text}`");
    Ok(())
}

pub(super) async fn append_sync_reopen(bench: Arc<dyn Bench>) -> Outcome {
    let disk = bench.host("n1").disk();
    let file = fresh(&disk, "wal/000001").await?;
    let first = file.append(CLASS, rope(&[b"head", b"body"])).await.said("append")?;
    ensure!(first == 0, "the first append begins at {first}");
    let second = file.append(CLASS, rope(&[b"!"])).await.said("append")?;
    ensure!(second == 8, "the second append begins at {second} instead of 8");
    file.sync(CLASS).await.said("sync")?;
    disk.sync_dir().await.said("sync_dir")?;
    drop(file);
    let file = disk.open("wal/000001", OpenMode::Existing).await.said("reopen")?;
    same(&whole(&file).await?, b"headbody!", "after reopening")?;
    let third = file.append(CLASS, rope(&[b"?"])).await.said("append")?;
    ensure!(third == 9, "an append after reopening begins at {third} instead of 9");
    // Both handles refer to the same file, so they share its end offset.
    let other = disk.open("wal/000001", OpenMode::CreateIfMissing).await.said("second handle")?;
    let fourth = other.append(CLASS, rope(&[b"a"])).await.said("append")?;
    let fifth = file.append(CLASS, rope(&[b"b"])).await.said("append")?;
    ensure!((fourth, fifth) == (10, 11), "two handles append at {fourth} and {fifth}");
    same(&whole(&other).await?, b"headbody!?ab", "through the second handle")
}

pub(super) async fn appends_get_offsets_of_their_own(bench: Arc<dyn Bench>) -> Outcome {
    let host = bench.host("n1");
    let file = fresh(&host.disk(), "shared").await?;
    let replies: Vec<_> = (0..8u8)
        .map(|writer| {
            let file = file.clone();
            ask(&host, "append", async move {
                let mut offsets = Vec::new();
                for _ in 0..10 {
                    let record = Chunks::from(vec![writer; 3 + usize::from(writer)]);
                    let len = record.len();
                    offsets.push((file.append(CLASS, record).await.said("append")?, len, writer));
                }
                Ok(offsets)
            })
        })
        .collect();
    let mut extents = Vec::new();
    for reply in replies {
        extents.extend(reply.get(&host.clock()).await?);
    }
    extents.sort();
    let content = whole(&file).await?;
    let mut end = 0;
    for (offset, len, writer) in extents {
        ensure!(offset == end, "an append begins at {offset}, but the previous one ends at {end}");
        end = offset + len;
        let record = content.get(offset as usize..end as usize).unwrap_or_default();
        same(record, &vec![writer; len as usize], "a concurrently appended record")?;
    }
    let len = file.len().await.said("len")?;
    ensure!(len == end, "the file has {len} bytes instead of {end}");
    Ok(())
}

pub(super) async fn write_at_takes_several_extents(bench: Arc<dyn Bench>) -> Outcome {
    let file = fresh(&bench.host("n1").disk(), "pages").await?;
    file.append(CLASS, rope(&[b"..........", b".........."])).await.said("append")?;
    let extents = vec![(12, rope(&[b"cd"])), (0, rope(&[b"a", b"b"])), (19, rope(&[b"yz"]))];
    file.write_at(CLASS, extents).await.said("write_at")?;
    same(&whole(&file).await?, b"ab..........cd.....yz", "after three extents")?;
    let next = file.append(CLASS, rope(&[b"+"])).await.said("append")?;
    ensure!(next == 21, "after a write beyond the end an append begins at {next} instead of 21");
    Ok(())
}

pub(super) async fn make_durable_stores_what_was_read(bench: Arc<dyn Bench>) -> Outcome {
    let file = fresh(&bench.host("n1").disk(), "log").await?;
    file.append(CLASS, rope(&[b"head", b"tail"])).await.said("append")?;
    for offset in [0, 3, 8] {
        let tail = rope(&[&b"headtail"[offset..]]);
        file.make_durable(CLASS, offset as u64, &tail).await.said("make_durable")?;
    }
    same(&whole(&file).await?, b"headtail", "after make_durable")?;
    // As if the last two bytes had been read from pages that the device never got.
    file.make_durable(CLASS, 4, &rope(&[b"task"])).await.said("make_durable")?;
    file.append(CLASS, rope(&[b"!"])).await.said("append")?;
    same(&whole(&file).await?, b"headtask!", "after make_durable of other bytes")
}

pub(super) async fn holes_read_as_zero(bench: Arc<dyn Bench>) -> Outcome {
    let file = fresh(&bench.host("n1").disk(), "sparse").await?;
    file.write_at(CLASS, vec![(6, rope(&[b"x"])), (2, rope(&[b"y"]))]).await.said("write_at")?;
    same(&whole(&file).await?, b"\0\0y\0\0\0x", "a file with holes")
}

pub(super) async fn a_read_is_short_at_the_end(bench: Arc<dyn Bench>) -> Outcome {
    let file = fresh(&bench.host("n1").disk(), "short").await?;
    ensure!(file.is_empty().await.said("len")?, "a new file is not empty");
    file.append(CLASS, rope(&[b"01234", b"56789"])).await.said("append")?;
    for (offset, len, expected) in
        [(3, 4, &b"3456"[..]), (8, 100, b"89"), (10, 1, b""), (u64::MAX / 4, 9, b""), (4, 0, b"")]
    {
        let found = file.read_at(offset, len).await.said("read")?.to_bytes();
        same(&found, expected, &format!("read of {len} bytes at {offset}"))?;
    }
    Ok(())
}

pub(super) async fn truncate_cuts_and_extends(bench: Arc<dyn Bench>) -> Outcome {
    let file = fresh(&bench.host("n1").disk(), "cut").await?;
    file.append(CLASS, rope(&[b"abcdef"])).await.said("append")?;
    file.truncate(2).await.said("truncate")?;
    same(&whole(&file).await?, b"ab", "after truncation")?;
    file.truncate(4).await.said("truncate")?;
    same(&whole(&file).await?, b"ab\0\0", "truncated data must not reappear")?;
    let next = file.append(CLASS, rope(&[b"z"])).await.said("append")?;
    ensure!(next == 4, "an append after an extension begins at {next} instead of 4");
    Ok(())
}

pub(super) async fn open_modes(bench: Arc<dyn Bench>) -> Outcome {
    let disk = bench.host("n1").disk();
    let missing = disk.open("deep/er/file", OpenMode::Existing).await.map(drop);
    let kind = missing.map_err(|why| why.kind());
    ensure!(kind == Err(ErrorKind::NotFound), "opening a missing file returned {kind:?}");
    let created = disk.open("deep/er/file", OpenMode::CreateIfMissing).await.said("create")?;
    created.append(CLASS, rope(&[b"kept"])).await.said("append")?;
    let again = disk.open("deep/er/file", OpenMode::CreateIfMissing).await.said("open")?;
    same(&whole(&again).await?, b"kept", "CreateIfMissing on an existing file")?;
    let emptied = fresh(&disk, "deep/er/file").await?;
    same(&whole(&emptied).await?, b"", "Fresh on an existing file")?;
    let gone = disk.remove("missing").await.map_err(|why| why.kind());
    ensure!(gone == Err(ErrorKind::NotFound), "removing a missing file returned {gone:?}");
    let moved = disk.rename("missing", "other").await.map_err(|why| why.kind());
    ensure!(moved == Err(ErrorKind::NotFound), "renaming a missing file returned {moved:?}");
    ensure!(disk.space().await.said("space")? > 0, "no space is left on a new disk");
    Ok(())
}

pub(super) async fn rename_replaces_its_target(bench: Arc<dyn Bench>) -> Outcome {
    let disk = bench.host("n1").disk();
    let old = fresh(&disk, "state").await?;
    old.append(CLASS, rope(&[b"old"])).await.said("append")?;
    let new = fresh(&disk, "state.new").await?;
    new.append(CLASS, rope(&[b"newer"])).await.said("append")?;
    disk.rename("state.new", "state").await.said("rename over a file")?;
    let names = disk.list("").await.said("list")?;
    ensure!(names == ["state"], "the files after the rename are {names:?}");
    let file = disk.open("state", OpenMode::Existing).await.said("open")?;
    same(&whole(&file).await?, b"newer", "the renamed file")?;
    // Handles follow the file, not the name.
    new.append(CLASS, rope(&[b"!"])).await.said("append")?;
    same(&whole(&file).await?, b"newer!", "a handle from before the rename")?;
    same(&whole(&old).await?, b"old", "a handle of the replaced file")?;
    disk.rename("state", "snap/state").await.said("rename to an unused name")?;
    let names = disk.list("").await.said("list")?;
    ensure!(names == ["snap/state"], "the files after the second rename are {names:?}");
    Ok(())
}

pub(super) async fn a_folder_is_renamed_with_all_in_it(bench: Arc<dyn Bench>) -> Outcome {
    let disk = bench.host("n1").disk();
    let open = fresh(&disk, "new/deep/er").await?;
    for name in ["new/a", "newer", "old/a"] {
        fresh(&disk, name).await?;
    }
    let full = disk.rename("new/", "old/").await.map_err(|why| why.kind());
    ensure!(
        full == Err(ErrorKind::DirectoryNotEmpty),
        "renaming onto a non-empty directory returned {full:?}"
    );
    disk.rename("new/", "next/one/").await.said("rename")?;
    let names = disk.list("").await.said("list")?;
    ensure!(
        names == ["newer", "next/one/a", "next/one/deep/er", "old/a"],
        "the files are {names:?}"
    );
    open.append(CLASS, rope(&[b"here"])).await.said("append")?;
    let again = disk.open("next/one/deep/er", OpenMode::Existing).await.said("open")?;
    same(&whole(&again).await?, b"here", "a handle from before the rename")?;
    disk.sync_dir().await.said("sync_dir")?;
    let gone = disk.rename("new/", "other/").await.map_err(|why| why.kind());
    ensure!(gone == Err(ErrorKind::NotFound), "renaming a missing directory returned {gone:?}");
    Ok(())
}

pub(super) async fn remove_spares_open_handles(bench: Arc<dyn Bench>) -> Outcome {
    let disk = bench.host("n1").disk();
    let file = fresh(&disk, "old").await?;
    file.append(CLASS, rope(&[b"still"])).await.said("append")?;
    disk.remove("old").await.said("remove")?;
    let names = disk.list("").await.said("list")?;
    ensure!(names.is_empty(), "the files after the removal are {names:?}");
    same(&whole(&file).await?, b"still", "an open handle of a removed file")?;
    let second = fresh(&disk, "old").await?;
    same(&whole(&second).await?, b"", "a new file with the name of a removed one")?;
    second.append(CLASS, rope(&[b"new"])).await.said("append")?;
    same(&whole(&file).await?, b"still", "a handle of the file that had the name before")
}

pub(super) async fn list_is_sorted_and_keeps_to_the_prefix(bench: Arc<dyn Bench>) -> Outcome {
    let disk = bench.host("n1").disk();
    for name in ["wal/000010", "wal/000002", "walrus", "snap/7", "wal/000001", "meta"] {
        fresh(&disk, name).await?;
    }
    for (prefix, expected) in [
        ("wal/", &["wal/000001", "wal/000002", "wal/000010"][..]),
        ("wal", &["wal/000001", "wal/000002", "wal/000010", "walrus"]),
        ("", &["meta", "snap/7", "wal/000001", "wal/000002", "wal/000010", "walrus"]),
        ("none", &[]),
    ] {
        let names = disk.list(prefix).await.said("list")?;
        ensure!(names == expected, "list(`{prefix}`): {names:?} instead of {expected:?}");
    }
    Ok(())
}

/// Opens and locks the file. Returns `None` if it is already locked.
async fn try_lock(disk: &Disk, name: &str) -> Result<Option<File>, String> {
    match disk.open(name, OpenMode::Locked).await {
        Ok(file) => Ok(Some(file)),
        Err(why) if why.kind() == ErrorKind::ResourceBusy => Ok(None),
        Err(why) => Err(format!("lock {name}: {why} ({:?})", why.kind())),
    }
}

pub(super) async fn a_locked_file_has_one_opener(bench: Arc<dyn Bench>) -> Outcome {
    let disk = bench.host("n1").disk();
    let Some(first) = try_lock(&disk, "index/.lock").await? else {
        return Err("an unlocked file cannot be locked".into());
    };
    ensure!(try_lock(&disk, "index/.lock").await?.is_none(), "a file is locked twice");
    ensure!(
        try_lock(&disk, "index/.other").await?.is_some(),
        "a lock on one file blocks a lock on another"
    );
    // Locks are advisory: they only exclude other locks.
    let plain = disk.open("index/.lock", OpenMode::CreateIfMissing).await.said("open")?;
    plain.append(CLASS, rope(&[b"x"])).await.said("append to a locked file")?;
    same(&whole(&first).await?, b"x", "through the handle that holds the lock")?;
    drop(first);
    ensure!(try_lock(&disk, "index/.lock").await?.is_some(), "a lock outlives its handle");
    Ok(())
}

pub(super) async fn a_common_lock_excludes_other_hosts(bench: Arc<dyn Bench>) -> Outcome {
    let near = bench.host("n1");
    let far = bench.host("n2");
    let on_far = |name: &'static str| {
        let disk = far.disk();
        ask(&far, "lock", async move { Ok(try_lock(&disk, name).await?.is_some()) })
    };
    let common = try_lock(&near.disk(), "common/index.lock").await?;
    let own = try_lock(&near.disk(), "index.lock").await?;
    ensure!(common.is_some() && own.is_some(), "an unlocked file cannot be locked");
    ensure!(
        on_far("index.lock").get(&near.clock()).await?,
        "a lock outside `common/` excludes another host"
    );
    let got = on_far("common/index.lock").get(&near.clock()).await?;
    ensure!(!got, "two hosts hold the lock on a file in `common/`");
    drop(common);
    let got = on_far("common/index.lock").get(&near.clock()).await?;
    ensure!(got, "a lock in `common/` outlives its handle");
    Ok(())
}

pub(super) async fn a_lock_ends_with_its_boot(bench: Arc<dyn Bench>) -> Outcome {
    let near = bench.host("n1");
    let far = bench.host("n2");
    let disk = far.disk();
    let locked = ask(&far, "lock", async move {
        // Leak the handle, so that only the end of the boot can release the lock.
        std::mem::forget(try_lock(&disk, "common/held.lock").await?);
        Ok(())
    });
    locked.get(&near.clock()).await?;
    ensure!(try_lock(&near.disk(), "common/held.lock").await?.is_none(), "the lock is not held");
    bench.reboot("n2").await;
    ensure!(
        try_lock(&near.disk(), "common/held.lock").await?.is_some(),
        "a lock outlives its boot"
    );
    Ok(())
}

pub(super) async fn a_volume_is_a_folder_like_any_other(bench: Arc<dyn Bench>) -> Outcome {
    let disk = bench.host("n1").disk();
    let file = fresh(&disk, "volumes/index/segment").await?;
    let here = fresh(&disk, "segment").await?;
    file.append(CLASS, rope(&[b"there"])).await.said("append")?;
    here.append(CLASS, rope(&[b"here"])).await.said("append")?;
    file.sync(CLASS).await.said("sync")?;
    disk.rename("volumes/index/segment", "volumes/index/last").await.said("rename")?;
    disk.sync_dir().await.said("sync_dir")?;
    let names = disk.list("volumes/").await.said("list")?;
    ensure!(names == ["volumes/index/last"], "the files on the volume are {names:?}");
    let again = disk.open("volumes/index/last", OpenMode::Existing).await.said("open")?;
    same(&whole(&again).await?, b"there", "a file on the volume")?;
    same(&whole(&here).await?, b"here", "a file outside the volume")
}

pub(super) async fn a_part_of_a_node_sees_its_own_files(bench: Arc<dyn Bench>) -> Outcome {
    let host = bench.host("n1");
    let disk = host.disk();
    let part = host.below("parts/log/").disk();
    let file = fresh(&part, "begun").await?;
    fresh(&disk, "begun").await?;
    file.append(CLASS, rope(&[b"a part's"])).await.said("append")?;
    part.rename("begun", "wal/1").await.said("rename")?;
    part.sync_dir().await.said("sync_dir")?;
    let names = part.list("").await.said("list")?;
    ensure!(names == ["wal/1"], "the scoped disk lists {names:?}");
    let there = disk.open("parts/log/wal/1", OpenMode::Existing).await.said("open")?;
    same(&whole(&there).await?, b"a part's", "opened by its full path")?;
    part.remove("wal/1").await.said("remove")?;
    let names = disk.list("").await.said("list")?;
    ensure!(names == ["begun"], "the unscoped disk lists {names:?}");
    Ok(())
}
