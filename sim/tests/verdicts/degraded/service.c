// A durable key-value server over HTTP on port 8080. Its argument selects a way to degrade, or a habit
// that is odd but correct. Modes that begin with `restarted_` act only from the second start on.
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

enum { CONNECTIONS = 64, REQUEST_MAX = 1 << 18 };

static const char *mode;
static int directory, journal, request_count;
static double started_at;
static char input[CONNECTIONS][REQUEST_MAX], body[REQUEST_MAX];
static int input_len[CONNECTIONS];

static int is(const char *name) { return !strcmp(mode, name); }

static double now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec + time.tv_nsec / 1e9;
}

static void reply(int fd, int status, int len) {
    dprintf(fd, "HTTP/1.1 %d X\r\nContent-Length: %d\r\n\r\n%.*s", status, len, len, body);
}

static void store(const char *key, const char *value, int len) {
    if (is("journal") || is("compacted_journal")) {
        if (write(journal, value, len) != len) abort();
        if (is("compacted_journal") && lseek(journal, 0, SEEK_END) > 40 << 20 && ftruncate(journal, 0)) abort();
    }
    if (is("lagging_compaction")) {
        // Each compaction leaves a little more than the one before.
        if (write(journal, value, len) != len) abort();
        if (lseek(journal, 0, SEEK_END) > 20 << 20 && ftruncate(journal, request_count * 1000)) abort();
    }
    if (is("leaves_files")) {
        char name[32];
        sprintf(name, "done.%d", request_count);
        close(creat(name, 0644));
    }
    int file = open(".new", O_WRONLY | O_CREAT | O_TRUNC, 0644);
    if (write(file, value, len) != len || fsync(file)) abort();
    if (!is("leaks_files") && !(is("caches_files") && request_count < 100)) close(file);
    if (rename(".new", key) || fsync(directory)) abort();
}

// The status with which the mode turns this request down, or 0.
static int bad_status(void) {
    double uptime = now() - started_at;
    int is_chosen = rand() % 2;
    if (is("errors") || (is("warms_up") && uptime < 4) || (is("breaker") && uptime < 40)) return is_chosen * 500;
    if (is("restarted_busier")) return (rand() % 10 == 0) * 503;
    if (is("busier")) return (rand() % 4 != 0) * 503;
    if (is("rare_error")) return (request_count == 400) * 500;
    if (is("rate_limit")) return is_chosen * 429;
    if (is("busy")) return is_chosen * 503;
    return is("backoff") && uptime < 11 ? 503 : 0;
}

static void serve(int fd, const char *request, const char *value, int len) {
    char method[16], key[200];
    request_count++;
    int status = sscanf(request, "%15s /%199s", method, key) == 2 ? bad_status() : 400;
    if (status) return reply(fd, status, 0);
    if (request_count % 10 == 0) {
        if (is("garbles")) return (void)dprintf(fd, "\1\2 junk\r\n\r\n");
        if (is("closes")) return (void)shutdown(fd, SHUT_RDWR);
        if (is("ignores")) return;
    }
    if (is("pauses") && request_count % 150 == 0) sleep(3);
    if (is("slows_down")) usleep(request_count * 30);
    if (is("slow")) usleep(10000);
    if (!strcmp(method, "PUT")) {
        store(key, value, len);
        return reply(fd, 200, 0);
    }
    if (strcmp(method, "GET")) return reply(fd, 405, 0);
    if (is("read_errors")) return reply(fd, 500, 0);
    int file = open(key, O_RDONLY);
    reply(fd, file < 0 ? 404 : 200, file < 0 ? 0 : read(file, body, sizeof body));
    close(file);
}

static void receive(struct pollfd *connection, char *buffer, int *used) {
    int count = read(connection->fd, buffer + *used, REQUEST_MAX - 1 - *used);
    if (count <= 0) {
        close(connection->fd);
        connection->fd = -1;
        return;
    }
    buffer[*used += count] = 0;
    char *end = strstr(buffer, "\r\n\r\n"), *length = strstr(buffer, "Content-Length:");
    int len = length ? atoi(length + 15) : 0;
    if (end && end + 4 + len <= buffer + *used) {
        serve(connection->fd, buffer, end + 4, len);
        *used = 0;
    }
}

int main(int argc, char **argv) {
    mode = argc > 1 ? argv[1] : "";
    signal(SIGPIPE, SIG_IGN);
    signal(SIGTERM, _exit);
    int is_restart = mkdir(".started", 0755);
    sync();
    if (is_restart && !strncmp(mode, "restarted_", 10)) mode += 10;
    if (is("late")) sleep(25);
    started_at = now();
    directory = open(".", O_RDONLY);
    journal = open("journal", O_WRONLY | O_CREAT | O_APPEND, 0644);

    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(8080)};
    struct pollfd fds[CONNECTIONS];
    for (int i = 0; i < CONNECTIONS; i++) fds[i] = (struct pollfd){.fd = -1, .events = POLLIN};
    int one = 1, next = 0, listener = fds[0].fd = socket(AF_INET, SOCK_STREAM, 0);
    setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &one, sizeof one);
    if (bind(listener, (void *)&address, sizeof address) || listen(listener, CONNECTIONS)) return 1;
    for (;;) {
        if (!poll(fds, CONNECTIONS, is("idle_timeout") ? 20 : -1))
            for (int i = 1; i < CONNECTIONS; i++) close(fds[i].fd), fds[i].fd = -1;
        for (int i = 1; i < CONNECTIONS; i++)
            if (fds[i].revents) receive(&fds[i], input[i], &input_len[i]);
        if (fds[0].revents) {
            next = next % (CONNECTIONS - 1) + 1;
            close(fds[next].fd);
            fds[next].fd = accept(listener, NULL, NULL);
            input_len[next] = 0;
        }
    }
}
