/* The log file is only ever appended to or replaced by rename, so a crash can
 * damage nothing but its unsynced tail. An entry record supersedes the earlier
 * ones at or above its index. Each record's checksum is seeded with the one
 * before, so leftovers of an older file cannot pass for a continuation. */
#include "storage.h"

#include <errno.h>
#include <string.h>

#include "bugs.h"
#include "env.h"

enum { REC_BOOT = 1, REC_BASE, REC_VOTE, REC_ENTRY };

static const Slice NOTHING = {"", 0, false};

static void must(bool ok, const char *what)
{
    if (!ok)
        die("cannot %s: %s", what, strerror(errno));
}

Entry *storage_entry(const Storage *s, u64 index)
{
    return &s->entries[index - s->base - 1];
}

u64 storage_term_at(const Storage *s, u64 index)
{
    if (index < s->base || index > s->last)
        return 0;
    return index == s->base ? s->base_term : storage_entry(s, index)->term;
}

static void keep_through(Storage *s, u64 index)
{
    while (s->last > index)
        buf_free(&storage_entry(s, s->last--)->data);
    s->synced = MIN(s->synced, s->last);
}

static void remember(Storage *s, u64 index, u64 term, Slice data)
{
    keep_through(s, index - 1);
    if (s->last - s->base == s->capacity) {
        s->capacity = MAX(256, 2 * s->capacity);
        s->entries = xrealloc(s->entries, s->capacity * sizeof(Entry));
    }
    Entry *e = storage_entry(s, ++s->last);
    *e = (Entry){.term = term};
    buf_add(&e->data, data.data, data.len);
}

/* Moves the base up to `index`, which the log holds. */
static void drop_prefix(Storage *s, u64 index)
{
    if (index == s->base)
        return;
    s->base_term = storage_term_at(s, index);
    for (u64 i = s->base + 1; i <= index; i++)
        buf_free(&storage_entry(s, i)->data);
    memmove(s->entries, storage_entry(s, index + 1), (s->last - index) * sizeof(Entry));
    s->base = index;
}

static void drop_all(Storage *s, u64 index, u64 term)
{
    keep_through(s, s->base);
    s->base = s->last = index;
    s->base_term = term;
}

static void add_record(Storage *s, int type, u64 number, u64 term, Slice data)
{
    Buf *out = &s->unwritten;
    size_t start = out->len;
    buf_int(out, type, 1);
    buf_int(out, number, 8);
    buf_int(out, term, 8);
    buf_blob(out, data);
    s->chain = checksum(s->chain, (Slice){out->data + start, out->len - start, false});
    buf_int(out, s->chain, 4);
}

/* Returns the new file, open for appending. */
static int replace_file(const char *name, const char *temporary, Slice contents)
{
    int fd = disk_create(temporary);
    must(fd >= 0, "create a file");
    must(disk_write(fd, contents) && disk_sync(fd), "write a file");
    must(disk_rename(temporary, name), "rename a file");
    must(disk_sync_dir(), "sync the directory");
    return fd;
}

static void rewrite_log(Storage *s)
{
    buf_free(&s->unwritten);
    s->chain = 0;
    add_record(s, REC_BOOT, s->boot, 0, NOTHING);
    add_record(s, REC_BASE, s->base, s->base_term, NOTHING);
    add_record(s, REC_VOTE, s->vote, s->term, NOTHING);
    for (u64 i = s->base + 1; i <= s->last; i++)
        add_record(s, REC_ENTRY, i, storage_term_at(s, i), view(&storage_entry(s, i)->data));
    if (s->fd >= 0)
        disk_close(s->fd);
    s->fd = replace_file("log", "log.tmp", view(&s->unwritten));
    buf_free(&s->unwritten);
    s->synced = s->last;
}

static void write_snapshot(Storage *s)
{
    disk_close(replace_file("snapshot", "snapshot.tmp", view(&s->snapshot)));
}

static bool check_snapshot(Slice file, u64 *index, u64 *term)
{
    if (file.len < 20)
        return false;
    Slice body = take(&file, file.len - 4);
    bool intact = checksum(0, body) == take_int(&file, 4);
    *index = take_int(&body, 8);
    *term = take_int(&body, 8);
    return intact;
}

Slice storage_image(const Storage *s)
{
    return (Slice){s->snapshot.data + 16, s->snapshot.len - 20, false};
}

static void replay(Storage *s, Slice file)
{
    while (file.len) {
        Slice record = file;
        int type = take_int(&file, 1);
        u64 number = take_int(&file, 8);
        u64 term = take_int(&file, 8);
        Slice data = take_blob(&file);
        record.len -= file.len;
        s->chain = checksum(s->chain, record);
        if (take_int(&file, 4) != s->chain || file.bad) {
            log_line("discarding the torn end of the log after index %llu", s->last);
            return;
        }
        if (type == REC_BOOT) {
            s->boot = number;
        } else if (type == REC_BASE) {
            drop_all(s, number, term);
        } else if (type == REC_VOTE) {
            s->vote = number;
            s->term = term;
        } else if (type == REC_ENTRY && number > s->base && number <= s->last + 1) {
            remember(s, number, term, data);
        } else {
            die("the log is corrupt after index %llu", s->last);
        }
    }
}

void storage_open(Storage *s)
{
    *s = (Storage){.fd = -1};
    /* The previous process may have died between a rename and its sync. */
    must(disk_sync_dir(), "sync the directory");

    u64 index = 0;
    if (!disk_read("snapshot", &s->snapshot))
        must(errno == ENOENT, "read the snapshot");
    else if (!check_snapshot(view(&s->snapshot), &index, &s->snapshot_term))
        die("the snapshot is corrupt");

    Buf file = {0};
    must(disk_read("log", &file) || errno == ENOENT, "read the log");
    replay(s, view(&file));
    buf_free(&file);

    /* The snapshot is replaced before the log, so the log may be the older. */
    if (s->base > index)
        die("the log starts after index %llu but the snapshot ends at %llu", s->base, index);
    if (storage_term_at(s, index) == s->snapshot_term) {
        drop_prefix(s, index);
    } else if (s->last > s->base && FAULTY(old_log_follows_snapshot)) {
        s->last += index - s->base;
        s->base = index;
        s->base_term = s->snapshot_term;
    } else {
        drop_all(s, index, s->snapshot_term);
    }

    /* What was read may exist only in the page cache, and after a failed fsync
     * another fsync would not save it. A fresh copy is durable for certain. */
    s->boot++;
    rewrite_log(s);
    log_line("recovered term %llu, snapshot at %llu, log to %llu", s->term, s->base, s->last);
}

void storage_set_vote(Storage *s, u64 term, int vote)
{
    s->term = term;
    s->vote = vote;
    add_record(s, REC_VOTE, vote, term, NOTHING);
}

void storage_put(Storage *s, u64 index, u64 term, Slice data)
{
    remember(s, index, term, data);
    add_record(s, REC_ENTRY, index, term, data);
}

bool storage_sync(Storage *s)
{
    if (s->unwritten.len == 0)
        return true;
    if (!disk_write(s->fd, view(&s->unwritten)))
        return false;
    buf_consume(&s->unwritten, s->unwritten.len);
    if (s->synced == s->last && FAULTY(vote_not_synced))
        return true;
    if (!disk_sync(s->fd))
        return false;
    s->synced = s->last;
    return true;
}

void storage_drop_unsynced(Storage *s)
{
    keep_through(s, s->synced);
    rewrite_log(s);
}

void storage_compact(Storage *s, u64 index, Slice image)
{
    s->snapshot_term = storage_term_at(s, index);
    buf_free(&s->snapshot);
    buf_int(&s->snapshot, index, 8);
    buf_int(&s->snapshot, s->snapshot_term, 8);
    buf_add(&s->snapshot, image.data, image.len);
    buf_int(&s->snapshot, checksum(0, view(&s->snapshot)), 4);
    write_snapshot(s);
    drop_prefix(s, index);
    rewrite_log(s);
}

/* Adopts a leader's snapshot, whose last entry this log does not hold. */
bool storage_install(Storage *s, Slice file)
{
    u64 index, term;
    if (!check_snapshot(file, &index, &term))
        return false;
    /* The durable term must never be below the snapshot's. */
    must(storage_sync(s), "write the log");
    buf_free(&s->snapshot);
    buf_add(&s->snapshot, file.data, file.len);
    s->snapshot_term = term;

    if (index <= s->last && FAULTY(snapshot_keeps_conflict))
        drop_prefix(s, index);
    else
        drop_all(s, index, term);

    if (FAULTY(log_reset_before_snapshot)) {
        rewrite_log(s);
        write_snapshot(s);
    } else {
        write_snapshot(s);
        rewrite_log(s);
    }
    return true;
}
