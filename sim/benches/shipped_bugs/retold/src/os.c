/* The real disk and the real stderr. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "env.h"

static void print_line(const char *prefix, const char *fmt, va_list args)
{
    char text[256];
    vsnprintf(text, sizeof text, fmt, args);
    fprintf(stderr, "%s%s\n", prefix, text);
}

void log_line(const char *fmt, ...)
{
    va_list args;
    va_start(args, fmt);
    print_line("", fmt, args);
    va_end(args);
}

void die(const char *fmt, ...)
{
    va_list args;
    va_start(args, fmt);
    print_line("fatal: ", fmt, args);
    va_end(args);
    exit(1);
}

bool disk_read(const char *name, Buf *out)
{
    int fd = TEMP_FAILURE_RETRY(open(name, O_RDONLY));
    if (fd < 0)
        return false;
    char block[1 << 16];
    ssize_t n;
    while ((n = TEMP_FAILURE_RETRY(read(fd, block, sizeof block))) > 0)
        buf_add(out, block, n);
    disk_close(fd);
    return n == 0;
}

int disk_create(const char *name)
{
    /* Not O_TRUNC: after a torn rename the name could share the live file. */
    if (TEMP_FAILURE_RETRY(unlink(name)) < 0 && errno != ENOENT)
        return -1;
    return TEMP_FAILURE_RETRY(open(name, O_WRONLY | O_CREAT | O_EXCL, 0644));
}

bool disk_write(int fd, Slice data)
{
    while (data.len) {
        ssize_t n = TEMP_FAILURE_RETRY(write(fd, data.data, data.len));
        if (n < 0)
            return false;
        take(&data, n);
    }
    return true;
}

bool disk_sync(int fd)
{
    return TEMP_FAILURE_RETRY(fsync(fd)) == 0;
}

/* Keeps errno, which may describe an earlier failure. */
void disk_close(int fd)
{
    int saved = errno;
    close(fd);
    errno = saved;
}

bool disk_rename(const char *from, const char *to)
{
    return TEMP_FAILURE_RETRY(rename(from, to)) == 0;
}

bool disk_sync_dir(void)
{
    int fd = TEMP_FAILURE_RETRY(open(".", O_RDONLY | O_DIRECTORY));
    if (fd < 0)
        return false;
    bool ok = disk_sync(fd);
    disk_close(fd);
    return ok;
}
