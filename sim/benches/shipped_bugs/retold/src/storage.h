/* Durable state: the files `log` (term, vote and entries) and `snapshot`. Both
 * are also held in memory. Changes are durable after storage_sync. */
#ifndef STORAGE_H
#define STORAGE_H

#include "util.h"

typedef struct {
    u64 term;
    Buf data; /* empty for a new leader's no-op */
} Entry;

typedef struct {
    u64 boot; /* counts the starts of this member */
    u64 term;
    int vote;

    u64 base, base_term; /* the entry just before entries[0]; the snapshot ends there */
    u64 last, synced;    /* the last index, and the last durable one */
    Entry *entries;
    size_t capacity;

    Buf snapshot; /* the whole file: index, term, state machine image, checksum */
    u64 snapshot_term;

    int fd;
    Buf unwritten;
    uint32_t chain; /* checksum of the latest record */
} Storage;

void storage_open(Storage *s);
Entry *storage_entry(const Storage *s, u64 index);
u64 storage_term_at(const Storage *s, u64 index); /* 0 outside base..last */
void storage_set_vote(Storage *s, u64 term, int vote);
void storage_put(Storage *s, u64 index, u64 term, Slice data); /* drops entries from index on */
bool storage_sync(Storage *s);
void storage_drop_unsynced(Storage *s);
void storage_compact(Storage *s, u64 index, Slice image);
bool storage_install(Storage *s, Slice file);
Slice storage_image(const Storage *s);

#endif
