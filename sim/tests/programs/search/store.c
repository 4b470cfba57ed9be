// A key-value store on port 8080: `PUT /KEY`, `GET /KEY` and `DELETE /KEY`, one request per connection.
// It appends checksummed records to a log, and compacts that now and then. The argument names a flaw.

#define _GNU_SOURCE
#include <fcntl.h>
#include <netinet/in.h>
#include <poll.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#define KEYS_MAX 2048
#define REQUEST_MAX (1 << 18)
#define WRITES_PER_COMPACTION 50
#define POOL_SIZE 6
#define DELETED UINT32_MAX

struct header {
    uint32_t checksum;
    uint32_t length;
    char key[32];
};

static struct entry {
    struct header header;
    char *value;
} entries[KEYS_MAX];
static int entry_count;
static int log_fd;
static int has_recovered;
static int has_overwritten;
static int is_pool_empty;
static const char *flaw;

static int has(const char *name) { return strcmp(flaw, name) == 0; }

static void require(int condition) {
    if (!condition) abort();
}

static size_t value_bytes(const struct header *header) {
    return header->length == DELETED ? 0 : header->length;
}

static uint32_t checksum(const struct header *header, const char *value) {
    uint32_t sum = header->length + 1;
    for (size_t i = 0; i < sizeof header->key; i++) sum = sum * 31 + header->key[i];
    for (size_t i = 0; i < value_bytes(header); i++) sum = sum * 31 + value[i];
    return sum;
}

static struct entry *find(const char *key) {
    for (int i = 0; i < entry_count; i++)
        if (strcmp(entries[i].header.key, key) == 0) return &entries[i];
    return NULL;
}

static struct entry *apply(const struct header *header, const char *value) {
    struct entry *entry = find(header->key);
    require(entry || entry_count < KEYS_MAX);
    if (!entry) entry = &entries[entry_count++];
    entry->header = *header;
    entry->value = memcpy(realloc(entry->value, value_bytes(header) + 1), value, value_bytes(header));
    return entry;
}

static void append(int fd, const struct entry *first, int count) {
    int skips_fsync = strstr(flaw, "no_fsync") || (has("large_value_without_fsync") && count == 1 && value_bytes(&first->header) > 70000);
    char *records = NULL;
    size_t size = 0;
    FILE *stream = open_memstream(&records, &size);
    for (const struct entry *entry = first; entry < first + count; entry++) {
        fwrite(&entry->header, sizeof entry->header, 1, stream);
        fwrite(entry->value, 1, value_bytes(&entry->header), stream);
    }
    fclose(stream);
    require(write(fd, records, size) == (ssize_t)size && (skips_fsync || fsync(fd) == 0));
    free(records);
}

static void fsync_directory(void) {
    int fd = open(".", O_RDONLY);
    require(fsync(fd) == 0);
    close(fd);
}

static void recover(void) {
    log_fd = open("log", O_RDWR | O_CREAT | O_APPEND, 0644);
    struct stat status;
    fstat(log_fd, &status);
    size_t size = status.st_size, valid = 0;
    char *data = malloc(size + 1);
    require(read(log_fd, data, size) == (ssize_t)size);
    struct header header;
    while (size - valid >= sizeof header) {
        const char *value = data + valid + sizeof header;
        memcpy(&header, data + valid, sizeof header);
        if (value_bytes(&header) > size - valid - sizeof header) break;
        if (header.checksum != checksum(&header, value)) break;
        apply(&header, value);
        valid += sizeof header + value_bytes(&header);
    }
    has_recovered = size > 0;
    if (valid < size && has("torn_tail_drops_log")) valid = entry_count = 0;
    require(ftruncate(log_fd, valid) == 0 && fsync(log_fd) == 0);
    fsync_directory();
}

static void compact(void) {
    int fd = open("compacted", O_WRONLY | O_CREAT | O_TRUNC | O_APPEND, 0644);
    append(fd, entries, entry_count);
    if (has("unlink_before_rename")) unlink("log");
    require(rename("compacted", "log") == 0);
    fsync_directory();
    close(log_fd);
    log_fd = fd;
}

static void reply(int fd, int status, const char *body, size_t length) {
    static char text[REQUEST_MAX + 100];
    int head = sprintf(text, "HTTP/1.1 %d X\r\nConnection: close\r\nContent-Length: %zu\r\n\r\n", status, length);
    memcpy(text + head, body, length);
    send(fd, text, head + length, MSG_NOSIGNAL);
}

static void serve(int fd) {
    static char request[REQUEST_MAX];
    static int write_count;
    size_t size = 0, length = 0;
    char *body = NULL;
    while (!body || request + size < body + length) {
        ssize_t count = read(fd, request + size, sizeof request - 1 - size);
        if (count <= 0) return;
        request[size += count] = 0;
        char *end = strstr(request, "\r\n\r\n"), *field = strcasestr(request, "content-length:");
        body = end ? end + 4 : NULL;
        length = field ? atol(field + 15) : 0;
    }
    struct header header = {.length = request[0] == 'D' ? DELETED : length};
    sscanf(request, "%*s /%31s", header.key);
    if (has("slow")) usleep(250000);
    if (has("throttled_after_restart") && has_recovered) {
        static time_t served_at;
        if (time(NULL) < served_at + 2) return reply(fd, 429, "", 0);
        served_at = time(NULL);
    }
    if (has("large_value_traps") && length > 70000) __builtin_trap();
    if (has("delete_after_large_value_aborts") && request[0] == 'D' && lseek(log_fd, 0, SEEK_END) > 70000) abort();
    if (has("last_key_unreadable") && has_recovered && strstr(request, "-new3 ")) return reply(fd, 500, "", 0);
    if (has("large_value_exits") && length > 70000) exit(7);
    if (has("large_value_hangs") && length > 70000) pause();
    if (has("large_value_is_never_answered") && length > 70000 && dup(fd) >= 0) return;
    if (has("large_value_gets_500") && length > 70000) return reply(fd, 500, "", 0);
    if (is_pool_empty) return reply(fd, has("empty_pool_gives_500") ? 500 : 503, "", 0);
    struct entry *old = find(header.key);
    if (request[0] == 'G' || (has("delete_is_a_read") && request[0] == 'D')) {
        if (!old || old->header.length == DELETED) return reply(fd, 404, "", 0);
        if (has("new_keys_vanish") && strstr(header.key, "new")) return reply(fd, 404, "", 0);
        if (has("no_fsync_and_forty_keys_vanish") && entry_count == 40 && !has_overwritten) return reply(fd, 404, "", 0);
        if (has("large_reads_are_cut") && old->header.length > 65536) return reply(fd, 200, old->value, 65536);
        return reply(fd, 200, old->value, old->header.length);
    }
    has_overwritten |= old != NULL;
    if (has("refusal_empties_the_key") && length > 70000) {
        header.length = 0;
        header.checksum = checksum(&header, body);
        if (old) append(log_fd, apply(&header, body), 1);
        return reply(fd, 413, "", 0);
    }
    if (has("small_puts_only") && (request[0] == 'D' || length > 2000)) return reply(fd, 400, "", 0);
    if (has("delete_closes_connection") && request[0] == 'D') return;
    if (has("delete_has_no_route") && length == 0) return reply(fd, request[0] == 'D' ? 404 : 405, "", 0);
    if (has("unknown_method_gets_200") && length == 0) return reply(fd, 200, "", 0);
    if (has("any_method_is_a_put") && request[0] == 'D') {
        header.length = 0;
        header.checksum = checksum(&header, body);
        append(log_fd, apply(&header, body), 1);
        return reply(fd, 204, "", 0);
    }
    if (has("overwrite_reports_corruption") && old && request[0] == 'P') return reply(fd, 500, "page 7 is corrupt", 17);
    if (has("no_delete_after_restart") && has_recovered && request[0] == 'D') return reply(fd, 500, "the index is closed", 19);
    if (has("full_log_drops_keys") && lseek(log_fd, 0, SEEK_END) > 2000000) entry_count = 0;
    header.checksum = checksum(&header, body);
    if (has("rare_reply_before_fsync") && write_count % 40 == 20) {
        require(write(log_fd, &apply(&header, body)->header, sizeof header) > 0 && write(log_fd, body, length) >= 0);
        reply(fd, 200, "", 0);
        require(fsync(log_fd) == 0);
    } else {
        append(log_fd, apply(&header, body), 1);
        reply(fd, 200, "", 0);
    }
    if (++write_count % WRITES_PER_COMPACTION == 0) compact();
}

// Takes the connections that arrive within 50 ms, and has room for POOL_SIZE of them.
static void serve_with_pool(int listener) {
    struct pollfd pending = {.fd = listener, .events = POLLIN};
    poll(&pending, 1, -1);
    usleep(50000);
    int fds[64], count = 0;
    while (count < 64 && poll(&pending, 1, 0) > 0) fds[count++] = accept(listener, NULL, NULL);
    for (int i = 0; i < count; i++) {
        is_pool_empty = i >= POOL_SIZE;
        serve(fds[i]);
        close(fds[i]);
    }
}

int main(int argc, char **argv) {
    flaw = argc > 1 ? argv[1] : "";
    if (has("needs_old_data") && access("log", F_OK) != 0) return 1;
    recover();
    int listener = socket(AF_INET, SOCK_STREAM, 0), on = 1;
    setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(8080)};
    require(bind(listener, (struct sockaddr *)&address, sizeof address) == 0 && listen(listener, 64) == 0);
    struct timeval timeout = {.tv_usec = 200000};
    while (strstr(flaw, "empty_pool")) serve_with_pool(listener);
    for (;;) {
        int fd = accept(listener, NULL, NULL);
        setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout);
        setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof timeout);
        serve(fd);
        close(fd);
    }
}
