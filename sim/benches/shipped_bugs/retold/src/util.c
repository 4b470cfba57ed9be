#include "util.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "env.h"

void *xrealloc(void *old, size_t size)
{
    void *p = realloc(old, size ? size : 1);
    if (!p)
        die("out of memory");
    return p;
}

void buf_add(Buf *b, const void *data, size_t len)
{
    if (len == 0)
        return;
    size_t consumed = b->block ? (size_t)(b->data - b->block) : 0;
    if (consumed + b->len + len > b->cap) {
        if (consumed)
            memmove(b->block, b->data, b->len);
        b->cap = (b->len + len) * 3 / 2 + 32;
        b->data = b->block = xrealloc(b->block, b->cap);
    }
    memcpy(b->data + b->len, data, len);
    b->len += len;
}

void buf_int(Buf *b, u64 value, int width)
{
    unsigned char bytes[8];
    for (int i = 0; i < width; i++)
        bytes[i] = value >> (8 * i);
    buf_add(b, bytes, width);
}

void buf_blob(Buf *b, Slice s)
{
    buf_int(b, s.len, 4);
    buf_add(b, s.data, s.len);
}

/* For short texts only: the result is cut at 127 bytes. */
void buf_printf(Buf *b, const char *fmt, ...)
{
    char text[128];
    va_list args;
    va_start(args, fmt);
    vsnprintf(text, sizeof text, fmt, args);
    va_end(args);
    buf_add(b, text, strlen(text));
}

void buf_consume(Buf *b, size_t len)
{
    b->len -= len;
    b->data = b->len ? b->data + len : b->block;
}

void buf_free(Buf *b)
{
    free(b->block);
    *b = (Buf){0};
}

Slice view(const Buf *b)
{
    return (Slice){b->data ? b->data : "", b->len, false};
}

Slice take(Slice *s, size_t len)
{
    if (s->bad || len > s->len) {
        s->bad = true;
        return (Slice){"", 0, true};
    }
    Slice head = {s->data, len, false};
    s->data += len;
    s->len -= len;
    return head;
}

u64 take_int(Slice *s, int width)
{
    Slice bytes = take(s, width);
    u64 value = 0;
    for (size_t i = 0; i < bytes.len; i++)
        value |= (u64)(unsigned char)bytes.data[i] << (8 * i);
    return value;
}

Slice take_blob(Slice *s)
{
    return take(s, take_int(s, 4));
}

/* Accepts only the canonical decimal form, as Redis does. */
bool parse_int(Slice s, long long *value)
{
    char text[24] = {0}, canonical[24];
    if (s.len == 0 || s.len >= sizeof text)
        return false;
    memcpy(text, s.data, s.len);
    *value = strtoll(text, NULL, 10);
    size_t len = snprintf(canonical, sizeof canonical, "%lld", *value);
    return len == s.len && memcmp(text, canonical, len) == 0;
}

/* CRC-32. */
uint32_t checksum(uint32_t seed, Slice s)
{
    static uint32_t table[256];
    if (!table[1]) {
        for (uint32_t i = 0; i < 256; i++) {
            table[i] = i;
            for (int bit = 0; bit < 8; bit++)
                table[i] = (table[i] >> 1) ^ (table[i] & 1 ? 0xedb88320 : 0);
        }
    }
    uint32_t crc = ~seed;
    for (size_t i = 0; i < s.len; i++)
        crc = table[(crc ^ (unsigned char)s.data[i]) & 255] ^ (crc >> 8);
    return ~crc;
}
