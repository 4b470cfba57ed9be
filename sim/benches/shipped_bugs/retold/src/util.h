/* Byte buffers, little-endian encoding and checksums. */
#ifndef UTIL_H
#define UTIL_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

typedef unsigned long long u64;

#define MIN(a, b) ((a) < (b) ? (a) : (b))
#define MAX(a, b) ((a) > (b) ? (a) : (b))

/* A growable queue of bytes. `data` is the first byte not yet consumed. */
typedef struct {
    char *data, *block;
    size_t len, cap;
} Buf;

/* A view of bytes. Taking more than it holds sets `bad` and yields nothing. */
typedef struct {
    const char *data;
    size_t len;
    bool bad;
} Slice;

void *xrealloc(void *old, size_t size);
void buf_add(Buf *b, const void *data, size_t len);
void buf_int(Buf *b, u64 value, int width);
void buf_blob(Buf *b, Slice s);
void buf_printf(Buf *b, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
void buf_consume(Buf *b, size_t len);
void buf_free(Buf *b);
Slice view(const Buf *b);
Slice take(Slice *s, size_t len);
u64 take_int(Slice *s, int width);
Slice take_blob(Slice *s);
bool parse_int(Slice s, long long *value);
uint32_t checksum(uint32_t seed, Slice s);

#endif
