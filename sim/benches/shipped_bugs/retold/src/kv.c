#include "kv.h"

#include <limits.h>
#include <stdlib.h>
#include <string.h>

#include "bugs.h"

#define MAX_VALUE (64 << 20) /* reachable only through APPEND */

typedef struct Item {
    struct Item *next;
    Buf key, value;
} Item;

/* Returns the link that points, or would point, at the item for `key`. */
static Item **find(Kv *kv, Slice key)
{
    Item **link = &kv->buckets[checksum(0, key) % kv->bucket_count];
    for (; *link; link = &(*link)->next) {
        Slice have = view(&(*link)->key);
        if (have.len == key.len && memcmp(have.data, key.data, key.len) == 0)
            break;
    }
    return link;
}

static void make_room(Kv *kv)
{
    if (kv->count < kv->bucket_count)
        return;
    Kv old = *kv;
    kv->bucket_count = MAX(64, 2 * old.bucket_count);
    kv->buckets = xrealloc(NULL, kv->bucket_count * sizeof(Item *));
    memset(kv->buckets, 0, kv->bucket_count * sizeof(Item *));
    for (size_t i = 0; i < old.bucket_count; i++) {
        for (Item *item = old.buckets[i], *next; item; item = next) {
            next = item->next;
            item->next = NULL;
            *find(kv, view(&item->key)) = item;
        }
    }
    free(old.buckets);
}

static Buf *value_of(Kv *kv, Slice key)
{
    make_room(kv);
    Item **link = find(kv, key);
    if (!*link) {
        *link = xrealloc(NULL, sizeof(Item));
        **link = (Item){0};
        buf_add(&(*link)->key, key.data, key.len);
        kv->count++;
    }
    return &(*link)->value;
}

static void set(Kv *kv, Slice key, Slice value)
{
    Buf *stored = value_of(kv, key);
    buf_free(stored);
    buf_add(stored, value.data, value.len);
}

static bool erase(Kv *kv, Item **link)
{
    Item *item = *link;
    if (!item)
        return false;
    *link = item->next;
    buf_free(&item->key);
    buf_free(&item->value);
    free(item);
    kv->count--;
    return true;
}

void kv_execute(Kv *kv, Slice command, Buf *reply)
{
    make_room(kv);
    Op op = take_int(&command, 1);
    Slice key = take_blob(&command);
    Item *item = *find(kv, key);
    long long n = 0;

    switch (op) {
    case OP_GET:
        buf_printf(reply, "$%lld\r\n", item ? (long long)item->value.len : -1);
        if (item) {
            buf_add(reply, item->value.data, item->value.len);
            buf_add(reply, "\r\n", 2);
        }
        break;
    case OP_SET:
        set(kv, key, take_blob(&command));
        buf_printf(reply, "+OK\r\n");
        break;
    case OP_DEL:
        for (; !key.bad; key = take_blob(&command))
            n += erase(kv, find(kv, key));
        buf_printf(reply, ":%lld\r\n", n);
        break;
    case OP_APPEND: {
        Slice tail = take_blob(&command);
        Buf *value = value_of(kv, key);
        if (value->len + tail.len > MAX_VALUE) {
            buf_printf(reply, "-ERR string exceeds maximum allowed size\r\n");
            break;
        }
        buf_add(value, tail.data, tail.len);
        buf_printf(reply, ":%zu\r\n", value->len);
        break;
    }
    case OP_INCR: {
        if (item && (!parse_int(view(&item->value), &n) || n == LLONG_MAX)) {
            buf_printf(reply, "-ERR value is not an integer or out of range\r\n");
            break;
        }
        Buf *value = value_of(kv, key);
        buf_consume(value, value->len);
        buf_printf(value, "%lld", n + 1);
        buf_printf(reply, ":%lld\r\n", n + 1);
        break;
    }
    }
}

void kv_save(const Kv *kv, Buf *image)
{
    for (size_t i = 0; i < kv->bucket_count; i++) {
        for (Item *item = kv->buckets[i]; item; item = item->next) {
            buf_blob(image, view(&item->key));
            buf_blob(image, view(&item->value));
        }
    }
}

void kv_restore(Kv *kv, Slice image)
{
    if (!BUG_ON(snapshot_merges_state))
        for (size_t i = 0; i < kv->bucket_count; i++)
            while (kv->buckets[i])
                erase(kv, &kv->buckets[i]);

    size_t restored = 0;
    for (; image.len && !image.bad; restored++) {
        Slice key = take_blob(&image);
        set(kv, key, take_blob(&image));
    }
    if (kv->count > restored)
        (void)FAULTY(snapshot_merges_state);
}
