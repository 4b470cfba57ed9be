// A key-value server with a log and snapshots (redis SET, GET and DEL on port 6379). It is correct unless it is compiled
// with one of the macros below, nearly all of which lose acknowledged writes.
//
//   LOG_NOT_SYNCED        every 16th record gets no fsync of its own
//   ACK_BEFORE_SYNC       replies go out before the fsync
//   SNAPSHOT_NOT_SYNCED   a snapshot is renamed without an fsync
//   TRUNCATE_FIRST        the log is emptied before its snapshot is in place
//   DELETE_NOT_LOGGED     a delete just before a snapshot is neither in the log nor in the snapshot
//   WRITE_ERROR_IGNORED   a write that the disk refused is acknowledged
//   LAST_RECORD_DROPPED   recovery drops the last record of a log with a multiple of eight records
//   KEY_EVICTED           the table now and then loses a key, until the next restart
//   CRASH_IN_GET, CRASH_IN_SET   null pointers in two functions
#define _GNU_SOURCE
#include <fcntl.h>
#include <netinet/in.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#ifndef LOG
#define LOG "log"
#endif
enum { KEYS_MAX = 8192, RECORDS_PER_SNAPSHOT = 60, CLIENTS_MAX = 256 };

typedef struct { char key[28], value[32]; unsigned sum; } Record;
static Record table[KEYS_MAX];
static char is_hidden[KEYS_MAX];
static int key_count, log_fd, directory_fd, is_unsynced;
static long record_count, write_count;

static unsigned checksum(const Record *record) {
    unsigned sum = 7;
    for (size_t i = 0; i < sizeof *record - sizeof sum; i++) sum = sum * 16777619 ^ ((const unsigned char *)record)[i];
    return sum;
}

static int find(const char *key) {
    for (int i = 0; i < key_count; i++)
        if (!strcmp(table[i].key, key)) return i;
    if (key_count == KEYS_MAX) exit(1);
    strcpy(table[key_count].key, key);
    table[key_count].sum = checksum(&table[key_count]);
    return key_count++;
}

static long load(int fd, long limit) {
    long count = 0;
    for (Record record; count < limit && read(fd, &record, sizeof record) == sizeof record; count++) {
        if (record.sum != checksum(&record)) break;
        table[find(record.key)] = record;
    }
    return count;
}

static void empty_log(void) {
    if (ftruncate(log_fd, 0) || fsync(log_fd)) exit(1);
    record_count = 0;
}

static void write_snapshot(void) {
    int fd = open("snapshot.new", O_WRONLY | O_CREAT | O_TRUNC, 0644);
    ssize_t size = key_count * sizeof *table;
    int is_written = fd >= 0 && write(fd, table, size) == size;
#ifndef SNAPSHOT_NOT_SYNCED
    is_written = is_written && !fsync(fd);
#endif
    close(fd);
    if (!is_written) return;
#ifdef TRUNCATE_FIRST
    empty_log();
#endif
    if (rename("snapshot.new", "snapshot") || fsync(directory_fd)) exit(1);
    empty_log();
}

static void sync_log(void) {
    if (is_unsynced && fdatasync(log_fd)) exit(1);
    is_unsynced = 0;
}

static const char *set(Record record, const char *reply) {
    record.sum = checksum(&record);
    int index = find(record.key);
    write_count++;
#ifdef DELETE_NOT_LOGGED
    if (!*record.value && record_count > RECORDS_PER_SNAPSHOT * 9 / 10) return is_hidden[index] = 1, reply;
#endif
    if (pwrite(log_fd, &record, sizeof record, record_count * sizeof record) == sizeof record) record_count++;
#ifndef WRITE_ERROR_IGNORED
    else return "-ERR timeout of the disk\r\n";
#endif
    is_unsynced = 1;
#ifdef LOG_NOT_SYNCED
    is_unsynced = write_count % 16 != 0;
#endif
#ifndef ACK_BEFORE_SYNC
    sync_log();
#endif
    table[index] = record;
    is_hidden[index] = 0;
#ifdef CRASH_IN_SET
    if (write_count == 10) *(volatile int *)0 = 0;
#endif
#ifdef KEY_EVICTED
    is_hidden[index] = record.sum % 60 == 0;
#endif
    return reply;
}

static const char *get(const char *key) {
    static char reply[64];
    int index = find(key);
#ifdef CRASH_IN_GET
    if (write_count > 10 && *table[index].value) *(volatile int *)0 = 0;
#endif
    if (!*table[index].value || is_hidden[index]) return "$-1\r\n";
    sprintf(reply, "$%zu\r\n%.32s\r\n", strlen(table[index].value), table[index].value);
    return reply;
}

static const char *execute(const char *request) {
    Record record = {0};
    char verb[8];
    int count = sscanf(request, "*%*d $%*d %7s $%*d %27s $%*d %31s", verb, record.key, record.value);
    if (count == 3 && !strcmp(verb, "SET") && strlen(record.value) < 31) return set(record, "+OK\r\n");
    if (count == 2 && !strcmp(verb, "DEL")) return set(record, ":1\r\n");
    if (count == 2 && !strcmp(verb, "GET")) return get(record.key);
    return "-ERR not supported\r\n";
}

static void recover(void) {
    directory_fd = open(".", O_RDONLY);
    while ((log_fd = open(LOG, O_RDWR | O_CREAT, 0644)) < 0) usleep(10000);
    int snapshot_fd = open("snapshot", O_RDONLY);
    if (snapshot_fd >= 0) load(snapshot_fd, KEYS_MAX), close(snapshot_fd);
    long limit = lseek(log_fd, 0, SEEK_END) / sizeof(Record);
    lseek(log_fd, 0, SEEK_SET);
#ifdef LAST_RECORD_DROPPED
    limit -= limit > 0 && limit % 8 == 0;
#endif
    record_count = load(log_fd, limit);
    if (ftruncate(log_fd, record_count * sizeof(Record)) || fsync(log_fd) || fsync(directory_fd)) exit(1);
}

int main(void) {
    recover();
    static struct pollfd fds[CLIENTS_MAX];
    static struct { char text[256]; int length; } inputs[CLIENTS_MAX];
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(6379)};
    fds[0] = (struct pollfd){socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0), POLLIN, 0};
    setsockopt(fds[0].fd, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int));
    if (bind(fds[0].fd, (void *)&address, sizeof address) || listen(fds[0].fd, 64)) return 1;
    for (int count = 1;;) {
        if (poll(fds, count, -1) < 0) continue;
        for (int i = 1; i < count; i++) {
            if (!fds[i].revents) continue;
            char *text = inputs[i].text;
            int length = read(fds[i].fd, text + inputs[i].length, 255 - inputs[i].length), lines = 0;
            if (length <= 0) {
                close(fds[i].fd);
                fds[i] = fds[--count], inputs[i] = inputs[count], i--;
                continue;
            }
            text[inputs[i].length += length] = 0;
            for (char *at = text; *at; at++) lines += *at == '\n';
            if (lines < 1 + 2 * atoi(text + 1)) continue;
            const char *reply = execute(text);
            send(fds[i].fd, reply, strlen(reply), MSG_NOSIGNAL);
            inputs[i].length = 0;
            sync_log();
            if (record_count >= RECORDS_PER_SNAPSHOT) write_snapshot();
        }
        if (fds[0].revents && count < CLIENTS_MAX && (fds[count].fd = accept(fds[0].fd, 0, 0)) >= 0)
            fds[count].events = POLLIN, inputs[count++].length = 0;
    }
}
