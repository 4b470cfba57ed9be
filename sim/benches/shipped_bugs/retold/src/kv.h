/* The state machine. A command is an Op byte followed by its arguments as blobs. */
#ifndef KV_H
#define KV_H

#include "util.h"

typedef enum { OP_GET, OP_SET, OP_DEL, OP_APPEND, OP_INCR } Op;

typedef struct {
    struct Item **buckets;
    size_t bucket_count, count;
} Kv;

void kv_execute(Kv *kv, Slice command, Buf *reply);
void kv_save(const Kv *kv, Buf *image);
void kv_restore(Kv *kv, Slice image);

#endif
