//! Conformance cases for the disk of a running host: offsets, extents and file names. Timing and
//! the durability of unsynced data are not covered. Names and handles follow POSIX.

use std::io::ErrorKind;
use std::sync::Arc;

use host::{Chunks, Disk, File, IoClass, OpenMode};

use super::{CaseResult, ConformanceEnv, ErrorContext, ensure, spawn_on_main_thread};

const IO_CLASS: IoClass = IoClass("conformance");

fn chunks_from_parts(parts: &[&'static [u8]]) -> Chunks {
    let mut chunks = Chunks::new();
    for part in parts {
        chunks.push(bytes::Bytes::from_static(part));
    }
    chunks
}

async fn create_empty_file(disk: &Disk, name: &str) -> Result<File, String> {
    disk.open(name, OpenMode::Fresh).await.context(&format!("create {name}"))
}

async fn read_all(file: &File) -> Result<Vec<u8>, String> {
    Ok(file.read_at(0, 1 << 20).await.context("read")?.to_bytes().to_vec())
}

fn ensure_bytes_eq(found: &[u8], expected: &[u8], label: &str) -> CaseResult {
    let found_text = found.escape_ascii();
    let expected_text = expected.escape_ascii();
    ensure!(found == expected, "{label}: expected `{expected_text}`, got `{found_text}`");
    Ok(())
}

pub(super) async fn append_sync_reopen(env: Arc<dyn ConformanceEnv>) -> CaseResult {
    let disk = env.host("n1").disk();
    let file = create_empty_file(&disk, "wal/000001").await?;
    let first =
        file.append(IO_CLASS, chunks_from_parts(&[b"head", b"body"])).await.context("append")?;
    ensure!(first == 0, "the first append begins at {first}");
    let second = file.append(IO_CLASS, chunks_from_parts(&[b"!"])).await.context("append")?;
    ensure!(second == 8, "the second append begins at {second} instead of 8");
    file.sync(IO_CLASS).await.context("sync")?;
    disk.sync_dir().await.context("sync_dir")?;
    drop(file);
    let file = disk.open("wal/000001", OpenMode::Existing).await.context("reopen")?;
    ensure_bytes_eq(&read_all(&file).await?, b"headbody!", "after reopening")?;
    let third = file.append(IO_CLASS, chunks_from_parts(&[b"?"])).await.context("append")?;
    ensure!(third == 9, "an append after reopening begins at {third} instead of 9");
    // Both handles refer to the same file, so they share its end offset.
    let other =
        disk.open("wal/000001", OpenMode::CreateIfMissing).await.context("second handle")?;
    let fourth = other.append(IO_CLASS, chunks_from_parts(&[b"a"])).await.context("append")?;
    let fifth = file.append(IO_CLASS, chunks_from_parts(&[b"b"])).await.context("append")?;
    ensure!((fourth, fifth) == (10, 11), "two handles append at {fourth} and {fifth}");
    ensure_bytes_eq(&read_all(&other).await?, b"headbody!?ab", "through the second handle")
}

pub(super) async fn concurrent_appends_get_distinct_offsets(
    env: Arc<dyn ConformanceEnv>,
) -> CaseResult {
    let host = env.host("n1");
    let file = create_empty_file(&host.disk(), "shared").await?;
    let writers: Vec<_> = (0..8u8)
        .map(|writer| {
            let file = file.clone();
            spawn_on_main_thread(&host, "append", async move {
                let mut offsets = Vec::new();
                for _ in 0..10 {
                    let record = Chunks::from(vec![writer; 3 + usize::from(writer)]);
                    let len = record.len();
                    offsets.push((
                        file.append(IO_CLASS, record).await.context("append")?,
                        len,
                        writer,
                    ));
                }
                Ok(offsets)
            })
        })
        .collect();
    let mut extents = Vec::new();
    for task in writers {
        extents.extend(task.wait(&host.clock()).await?);
    }
    extents.sort();
    let content = read_all(&file).await?;
    let mut end = 0;
    for (offset, len, writer) in extents {
        ensure!(offset == end, "an append begins at {offset}, but the previous one ends at {end}");
        end = offset + len;
        let record = content.get(offset as usize..end as usize).unwrap_or_default();
        ensure_bytes_eq(record, &vec![writer; len as usize], "a concurrently appended record")?;
    }
    let len = file.len().await.context("len")?;
    ensure!(len == end, "the file has {len} bytes instead of {end}");
    Ok(())
}

pub(super) async fn write_at_writes_all_extents(env: Arc<dyn ConformanceEnv>) -> CaseResult {
    let file = create_empty_file(&env.host("n1").disk(), "pages").await?;
    file.append(IO_CLASS, chunks_from_parts(&[b"..........", b".........."]))
        .await
        .context("append")?;
    let extents = vec![
        (12, chunks_from_parts(&[b"cd"])),
        (0, chunks_from_parts(&[b"a", b"b"])),
        (19, chunks_from_parts(&[b"yz"])),
    ];
    file.write_at(IO_CLASS, extents).await.context("write_at")?;
    ensure_bytes_eq(&read_all(&file).await?, b"ab..........cd.....yz", "after three extents")?;
    let next = file.append(IO_CLASS, chunks_from_parts(&[b"+"])).await.context("append")?;
    ensure!(next == 21, "after a write beyond the end an append begins at {next} instead of 21");
    Ok(())
}

pub(super) async fn make_durable_stores_what_was_read(env: Arc<dyn ConformanceEnv>) -> CaseResult {
    let file = create_empty_file(&env.host("n1").disk(), "log").await?;
    file.append(IO_CLASS, chunks_from_parts(&[b"head", b"tail"])).await.context("append")?;
    for offset in [0, 3, 8] {
        let tail = chunks_from_parts(&[&b"headtail"[offset..]]);
        file.make_durable(IO_CLASS, offset as u64, &tail).await.context("make_durable")?;
    }
    ensure_bytes_eq(&read_all(&file).await?, b"headtail", "after make_durable")?;
    // As if the last two bytes had been read from pages that the device never got.
    file.make_durable(IO_CLASS, 4, &chunks_from_parts(&[b"task"])).await.context("make_durable")?;
    file.append(IO_CLASS, chunks_from_parts(&[b"!"])).await.context("append")?;
    ensure_bytes_eq(&read_all(&file).await?, b"headtask!", "after make_durable of other bytes")
}

pub(super) async fn holes_read_as_zero(env: Arc<dyn ConformanceEnv>) -> CaseResult {
    let file = create_empty_file(&env.host("n1").disk(), "sparse").await?;
    file.write_at(IO_CLASS, vec![(6, chunks_from_parts(&[b"x"])), (2, chunks_from_parts(&[b"y"]))])
        .await
        .context("write_at")?;
    ensure_bytes_eq(&read_all(&file).await?, b"\0\0y\0\0\0x", "a file with holes")
}

pub(super) async fn read_is_short_at_end_of_file(env: Arc<dyn ConformanceEnv>) -> CaseResult {
    let file = create_empty_file(&env.host("n1").disk(), "short").await?;
    ensure!(file.is_empty().await.context("len")?, "a new file is not empty");
    file.append(IO_CLASS, chunks_from_parts(&[b"01234", b"56789"])).await.context("append")?;
    for (offset, len, expected) in
        [(3, 4, &b"3456"[..]), (8, 100, b"89"), (10, 1, b""), (u64::MAX / 4, 9, b""), (4, 0, b"")]
    {
        let found = file.read_at(offset, len).await.context("read")?.to_bytes();
        ensure_bytes_eq(&found, expected, &format!("read of {len} bytes at {offset}"))?;
    }
    Ok(())
}

pub(super) async fn truncate_shrinks_and_extends(env: Arc<dyn ConformanceEnv>) -> CaseResult {
    let file = create_empty_file(&env.host("n1").disk(), "cut").await?;
    file.append(IO_CLASS, chunks_from_parts(&[b"abcdef"])).await.context("append")?;
    file.truncate(2).await.context("truncate")?;
    ensure_bytes_eq(&read_all(&file).await?, b"ab", "after truncation")?;
    file.truncate(4).await.context("truncate")?;
    ensure_bytes_eq(&read_all(&file).await?, b"ab\0\0", "truncated data must not reappear")?;
    let next = file.append(IO_CLASS, chunks_from_parts(&[b"z"])).await.context("append")?;
    ensure!(next == 4, "an append after an extension begins at {next} instead of 4");
    Ok(())
}

pub(super) async fn open_modes(env: Arc<dyn ConformanceEnv>) -> CaseResult {
    let disk = env.host("n1").disk();
    let missing = disk.open("deep/er/file", OpenMode::Existing).await.map(drop);
    let kind = missing.map_err(|why| why.kind());
    ensure!(kind == Err(ErrorKind::NotFound), "opening a missing file returned {kind:?}");
    let created = disk.open("deep/er/file", OpenMode::CreateIfMissing).await.context("create")?;
    created.append(IO_CLASS, chunks_from_parts(&[b"kept"])).await.context("append")?;
    let reopened = disk.open("deep/er/file", OpenMode::CreateIfMissing).await.context("open")?;
    ensure_bytes_eq(&read_all(&reopened).await?, b"kept", "CreateIfMissing on an existing file")?;
    let emptied = create_empty_file(&disk, "deep/er/file").await?;
    ensure_bytes_eq(&read_all(&emptied).await?, b"", "Fresh on an existing file")?;
    let removed = disk.remove("missing").await.map_err(|why| why.kind());
    ensure!(removed == Err(ErrorKind::NotFound), "removing a missing file returned {removed:?}");
    let moved = disk.rename("missing", "other").await.map_err(|why| why.kind());
    ensure!(moved == Err(ErrorKind::NotFound), "renaming a missing file returned {moved:?}");
    ensure!(disk.free_bytes().await.context("space")? > 0, "no space is left on a new disk");
    Ok(())
}

pub(super) async fn rename_replaces_its_target(env: Arc<dyn ConformanceEnv>) -> CaseResult {
    let disk = env.host("n1").disk();
    let old = create_empty_file(&disk, "state").await?;
    old.append(IO_CLASS, chunks_from_parts(&[b"old"])).await.context("append")?;
    let new = create_empty_file(&disk, "state.new").await?;
    new.append(IO_CLASS, chunks_from_parts(&[b"newer"])).await.context("append")?;
    disk.rename("state.new", "state").await.context("rename over a file")?;
    let names = disk.list("").await.context("list")?;
    ensure!(names == ["state"], "the files after the rename are {names:?}");
    let file = disk.open("state", OpenMode::Existing).await.context("open")?;
    ensure_bytes_eq(&read_all(&file).await?, b"newer", "the renamed file")?;
    // Handles follow the file, not the name.
    new.append(IO_CLASS, chunks_from_parts(&[b"!"])).await.context("append")?;
    ensure_bytes_eq(&read_all(&file).await?, b"newer!", "a handle from before the rename")?;
    ensure_bytes_eq(&read_all(&old).await?, b"old", "a handle of the replaced file")?;
    disk.rename("state", "snap/state").await.context("rename to an unused name")?;
    let names = disk.list("").await.context("list")?;
    ensure!(names == ["snap/state"], "the files after the second rename are {names:?}");
    Ok(())
}

pub(super) async fn directory_rename_moves_its_contents(
    env: Arc<dyn ConformanceEnv>,
) -> CaseResult {
    let disk = env.host("n1").disk();
    let open = create_empty_file(&disk, "new/deep/er").await?;
    for name in ["new/a", "newer", "old/a"] {
        create_empty_file(&disk, name).await?;
    }
    let onto_non_empty = disk.rename("new/", "old/").await.map_err(|why| why.kind());
    ensure!(
        onto_non_empty == Err(ErrorKind::DirectoryNotEmpty),
        "renaming onto a non-empty directory returned {onto_non_empty:?}"
    );
    disk.rename("new/", "next/one/").await.context("rename")?;
    let names = disk.list("").await.context("list")?;
    ensure!(
        names == ["newer", "next/one/a", "next/one/deep/er", "old/a"],
        "the files are {names:?}"
    );
    open.append(IO_CLASS, chunks_from_parts(&[b"here"])).await.context("append")?;
    let reopened = disk.open("next/one/deep/er", OpenMode::Existing).await.context("open")?;
    ensure_bytes_eq(&read_all(&reopened).await?, b"here", "a handle from before the rename")?;
    disk.sync_dir().await.context("sync_dir")?;
    let missing = disk.rename("new/", "other/").await.map_err(|why| why.kind());
    ensure!(
        missing == Err(ErrorKind::NotFound),
        "renaming a missing directory returned {missing:?}"
    );
    Ok(())
}

pub(super) async fn removed_file_stays_readable_through_open_handles(
    env: Arc<dyn ConformanceEnv>,
) -> CaseResult {
    let disk = env.host("n1").disk();
    let file = create_empty_file(&disk, "old").await?;
    file.append(IO_CLASS, chunks_from_parts(&[b"still"])).await.context("append")?;
    disk.remove("old").await.context("remove")?;
    let names = disk.list("").await.context("list")?;
    ensure!(names.is_empty(), "the files after the removal are {names:?}");
    ensure_bytes_eq(&read_all(&file).await?, b"still", "an open handle of a removed file")?;
    let second = create_empty_file(&disk, "old").await?;
    ensure_bytes_eq(&read_all(&second).await?, b"", "a new file with the name of a removed one")?;
    second.append(IO_CLASS, chunks_from_parts(&[b"new"])).await.context("append")?;
    ensure_bytes_eq(
        &read_all(&file).await?,
        b"still",
        "a handle of the file that had the name before",
    )
}

pub(super) async fn list_is_sorted_and_filtered_by_prefix(
    env: Arc<dyn ConformanceEnv>,
) -> CaseResult {
    let disk = env.host("n1").disk();
    for name in ["wal/000010", "wal/000002", "walrus", "snap/7", "wal/000001", "meta"] {
        create_empty_file(&disk, name).await?;
    }
    for (prefix, expected) in [
        ("wal/", &["wal/000001", "wal/000002", "wal/000010"][..]),
        ("wal", &["wal/000001", "wal/000002", "wal/000010", "walrus"]),
        ("", &["meta", "snap/7", "wal/000001", "wal/000002", "wal/000010", "walrus"]),
        ("none", &[]),
    ] {
        let names = disk.list(prefix).await.context("list")?;
        ensure!(names == expected, "list(`{prefix}`): {names:?} instead of {expected:?}");
    }
    Ok(())
}

/// Opens and locks the file. Returns `None` if it is already locked.
async fn try_open_locked(disk: &Disk, name: &str) -> Result<Option<File>, String> {
    match disk.open(name, OpenMode::Locked).await {
        Ok(file) => Ok(Some(file)),
        Err(why) if why.kind() == ErrorKind::ResourceBusy => Ok(None),
        Err(why) => Err(format!("lock {name}: {why} ({:?})", why.kind())),
    }
}

pub(super) async fn file_lock_is_exclusive(env: Arc<dyn ConformanceEnv>) -> CaseResult {
    let disk = env.host("n1").disk();
    let Some(first) = try_open_locked(&disk, "index/.lock").await? else {
        return Err("an unlocked file cannot be locked".into());
    };
    ensure!(try_open_locked(&disk, "index/.lock").await?.is_none(), "a file is locked twice");
    ensure!(
        try_open_locked(&disk, "index/.other").await?.is_some(),
        "a lock on one file blocks a lock on another"
    );
    // Locks are advisory: they only exclude other locks.
    let plain = disk.open("index/.lock", OpenMode::CreateIfMissing).await.context("open")?;
    plain.append(IO_CLASS, chunks_from_parts(&[b"x"])).await.context("append to a locked file")?;
    ensure_bytes_eq(&read_all(&first).await?, b"x", "through the handle that holds the lock")?;
    drop(first);
    ensure!(try_open_locked(&disk, "index/.lock").await?.is_some(), "a lock outlives its handle");
    Ok(())
}

pub(super) async fn lock_in_common_directory_excludes_other_hosts(
    env: Arc<dyn ConformanceEnv>,
) -> CaseResult {
    let local = env.host("n1");
    let remote = env.host("n2");
    let lock_on_remote = |name: &'static str| {
        let disk = remote.disk();
        spawn_on_main_thread(&remote, "lock", async move {
            Ok(try_open_locked(&disk, name).await?.is_some())
        })
    };
    let common = try_open_locked(&local.disk(), "common/index.lock").await?;
    let private = try_open_locked(&local.disk(), "index.lock").await?;
    ensure!(common.is_some() && private.is_some(), "an unlocked file cannot be locked");
    ensure!(
        lock_on_remote("index.lock").wait(&local.clock()).await?,
        "a lock outside `common/` excludes another host"
    );
    let acquired = lock_on_remote("common/index.lock").wait(&local.clock()).await?;
    ensure!(!acquired, "two hosts hold the lock on a file in `common/`");
    drop(common);
    let acquired = lock_on_remote("common/index.lock").wait(&local.clock()).await?;
    ensure!(acquired, "a lock in `common/` outlives its handle");
    Ok(())
}

pub(super) async fn lock_is_released_on_reboot(env: Arc<dyn ConformanceEnv>) -> CaseResult {
    let local = env.host("n1");
    let remote = env.host("n2");
    let disk = remote.disk();
    let locked = spawn_on_main_thread(&remote, "lock", async move {
        // Leak the handle, so that only the end of the boot can release the lock.
        std::mem::forget(try_open_locked(&disk, "common/held.lock").await?);
        Ok(())
    });
    locked.wait(&local.clock()).await?;
    ensure!(
        try_open_locked(&local.disk(), "common/held.lock").await?.is_none(),
        "the lock is not held"
    );
    env.reboot("n2").await;
    ensure!(
        try_open_locked(&local.disk(), "common/held.lock").await?.is_some(),
        "a lock outlives its boot"
    );
    Ok(())
}

pub(super) async fn volume_behaves_like_a_directory(env: Arc<dyn ConformanceEnv>) -> CaseResult {
    let disk = env.host("n1").disk();
    let file = create_empty_file(&disk, "volumes/index/segment").await?;
    let outside = create_empty_file(&disk, "segment").await?;
    file.append(IO_CLASS, chunks_from_parts(&[b"there"])).await.context("append")?;
    outside.append(IO_CLASS, chunks_from_parts(&[b"here"])).await.context("append")?;
    file.sync(IO_CLASS).await.context("sync")?;
    disk.rename("volumes/index/segment", "volumes/index/last").await.context("rename")?;
    disk.sync_dir().await.context("sync_dir")?;
    let names = disk.list("volumes/").await.context("list")?;
    ensure!(names == ["volumes/index/last"], "the files on the volume are {names:?}");
    let reopened = disk.open("volumes/index/last", OpenMode::Existing).await.context("open")?;
    ensure_bytes_eq(&read_all(&reopened).await?, b"there", "a file on the volume")?;
    ensure_bytes_eq(&read_all(&outside).await?, b"here", "a file outside the volume")
}

pub(super) async fn scoped_host_sees_only_its_directory(
    env: Arc<dyn ConformanceEnv>,
) -> CaseResult {
    let host = env.host("n1");
    let disk = host.disk();
    let scoped = host.with_subdir("parts/log/").disk();
    let file = create_empty_file(&scoped, "begun").await?;
    create_empty_file(&disk, "begun").await?;
    file.append(IO_CLASS, chunks_from_parts(&[b"a part's"])).await.context("append")?;
    scoped.rename("begun", "wal/1").await.context("rename")?;
    scoped.sync_dir().await.context("sync_dir")?;
    let names = scoped.list("").await.context("list")?;
    ensure!(names == ["wal/1"], "the scoped disk lists {names:?}");
    let by_full_path = disk.open("parts/log/wal/1", OpenMode::Existing).await.context("open")?;
    ensure_bytes_eq(&read_all(&by_full_path).await?, b"a part's", "opened by its full path")?;
    scoped.remove("wal/1").await.context("remove")?;
    let names = disk.list("").await.context("list")?;
    ensure!(names == ["begun"], "the unscoped disk lists {names:?}");
    Ok(())
}
