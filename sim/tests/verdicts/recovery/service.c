// An HTTP key-value store that fsyncs each value. Its first argument selects a way in which it fails
// to recover from a fault. With two hosts, n1 also sends each write to n2.
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <fcntl.h>
#include <netdb.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

enum { PORT = 8080, BACKEND_PORT = 9000, SLOW_MS = 100 };

static const char *mode;
static char host[100];
static int seconds, write_count, has_backend, has_crashed, had_data_at_crash, has_restarted;
static long started_ms, last_wall_ms;
static pthread_mutex_t store_lock = PTHREAD_MUTEX_INITIALIZER;
static int free_connections = 1, is_fenced, is_breaker_open, backend = -1, has_lost_backend;

static int is(const char *name) { return strcmp(mode, name) == 0; }

static int exists(const char *path) { return access(path, F_OK) == 0; }

static long now_ms(clockid_t clock) {
    struct timespec now;
    clock_gettime(clock, &now);
    return now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

static void save(const char *name, const char *value, long length) {
    int file = open("tmp", O_CREAT | O_TRUNC | O_WRONLY, 0600);
    int directory = open(".", O_RDONLY);
    if (write(file, value, length) != length || fsync(file) || rename("tmp", name) || fsync(directory)) exit(1);
    close(file);
    close(directory);
}

static int listen_on(int port) {
    int listener = socket(AF_INET, SOCK_STREAM, 0), on = 1;
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(port)};
    setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
    if (bind(listener, (void *)&address, sizeof address) || listen(listener, 128)) exit(1);
    return listener;
}

static void set_timeouts(int connection) {
    struct timeval limit = {.tv_sec = 1};
    setsockopt(connection, SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof limit);
    setsockopt(connection, SOL_SOCKET, SO_SNDTIMEO, &limit, sizeof limit);
}

static int call_backend(void) {
    char byte = 0;
    if (has_lost_backend && is("never_reconnects")) return 0;
    if (backend < 0) {
        struct addrinfo *address, hints = {.ai_family = AF_INET, .ai_socktype = SOCK_STREAM};
        if (getaddrinfo("n2", "9000", &hints, &address)) return 0;
        backend = socket(AF_INET, SOCK_STREAM, 0);
        if (!is("call_without_timeout")) set_timeouts(backend);
        connect(backend, address->ai_addr, address->ai_addrlen);
        freeaddrinfo(address);
    }
    if (write(backend, &byte, 1) == 1 && read(backend, &byte, 1) == 1) return 1;
    close(backend);
    backend = -1;
    has_lost_backend = 1;
    return 0;
}

static void *echo(void *argument) {
    int connection = (long)argument;
    char byte;
    while (read(connection, &byte, 1) == 1 && usleep(10000) == 0 && write(connection, &byte, 1) == 1) continue;
    close(connection);
    return NULL;
}

// Returns the status of a write.
static int put(const char *name, const char *value, long length) {
    if (is("read_only_after_crash") && has_crashed) return 500;
    if (is("fails_then_hangs") && has_crashed) return now_ms(CLOCK_MONOTONIC) < started_ms + seconds * 1000 ? 500 : pause();
    if (strncmp(name, "kcreate_", 8) == 0 && exists(name)) return atoi(name + 8);
    if (is("read_only_after_busy_crash") && had_data_at_crash && strcmp(name, "ka") == 0) return 403;
    if (is("refuses_after_crash") && has_crashed && strcmp(name, "ka") == 0) return 403;
    if (is("fails_first_write") && has_restarted && !write_count++) return 502;
    if (is("runs_out_of_writes") && ++write_count > 5) return 500;
    if (is("runs_out_of_quota") && ++write_count > 5) return 403;
    if (is("expires_when_idle") && strcmp(name, "ka") == 0 && !write_count++ && now_ms(CLOCK_MONOTONIC) > started_ms + 2000) mode = "expired";
    if (is("expired")) return 403;
    if (is("drops_writes") && has_restarted) return 200;
    if (is("never_overwrites") && has_restarted && exists(name)) return 500;
    if (is("writes_slowly") && has_restarted) sleep(seconds);
    pthread_mutex_lock(&store_lock);
    if (is("flushes_late")) save("dirty", "", 0);
    long wall_ms = now_ms(CLOCK_REALTIME), began_ms = now_ms(CLOCK_MONOTONIC);
    is_fenced |= is("lease_on_wall_clock") && wall_ms < last_wall_ms;
    last_wall_ms = wall_ms;
    int status = is_fenced || is_breaker_open || !free_connections ? 503 : 200;
    if (status == 200 && has_backend && !call_backend()) status = 502;
    if (status == 200) save(name, value, length);
    if (now_ms(CLOCK_MONOTONIC) - began_ms > SLOW_MS) {
        puts("ERROR slow write");
        if (is("lock_not_released")) return 504;
        if (is("leaked_pool")) free_connections = 0;
        is_breaker_open = is("breaker_never_closes");
    }
    pthread_mutex_unlock(&store_lock);
    return status;
}

static int get(const char *name, char *value, long *length) {
    if (has_restarted && is("corrupts_one_key") && strcmp(name, "kc1-0") == 0) return 500;
    if (has_restarted && is("forgets")) return 404;
    if (is("invents") && exists(name)) return *length = sprintf(value, "777"), 200;
    int file = open(name, O_RDONLY);
    if (file < 0 && is("junk_after_restart") && has_restarted) return *length = sprintf(value, "777"), 200;
    if (file < 0) return 404;
    *length = read(file, value, 1000);
    close(file);
    return 200;
}

static void *serve(void *argument) {
    int connection = (long)argument;
    char request[2000] = "", name[200] = "k", value[1000], reply[1200], *body = NULL;
    long received = 0, length = 0, count;
    set_timeouts(connection);
    while (!(body && request + received >= body + length)) {
        if ((count = read(connection, request + received, sizeof request - 1 - received)) <= 0) goto done;
        received += count;
        char *header = strcasestr(request, "content-length:");
        if (header) length = atol(header + 15);
        if ((body = strstr(request, "\r\n\r\n"))) body += 4;
    }
    sscanf(request, "%*s /%100[^ ]", name + 1);
    int is_warming = is("warms_up") && has_restarted && now_ms(CLOCK_MONOTONIC) < started_ms + seconds * 1000;
    int status = is_warming || exists("draining") ? 503 : 0;
    long value_length = 0;
    if (is("busy_after_restart") && has_restarted && strstr(host, "n1")) status = 429;
    if (!status && is("loses_table") && has_restarted) status = 500;
    if (!status && length > (long)sizeof value) status = 413;
    if (!status) status = request[0] == 'P' ? put(name, body, length) : get(name, value, &value_length);
    count = sprintf(reply, "HTTP/1.1 %d X\r\nContent-Length: %ld\r\nConnection: close\r\n\r\n%.*s", status,
                    value_length, (int)value_length, value);
    if (write(connection, reply, count) < 0) goto done;
done:
    close(connection);
    return NULL;
}

static void *flush(void *argument) {
    for (;;) {
        sleep(2);
        unlink("dirty");
        sync();
    }
    return argument;
}

static void stop(int signal) {
    (void)signal;
    if (is("stays_draining")) close(open("draining", O_CREAT | O_WRONLY, 0600));
    unlink("running");
    _exit(0);
}

// Arguments: the mode, the seconds that it takes if it is slow, and the names of the other hosts.
int main(int argc, char **argv) {
    setvbuf(stdout, NULL, _IOLBF, 0);
    mode = argv[1];
    seconds = argc > 2 ? atoi(argv[2]) : 0;
    has_backend = argc > 3 && strcmp(argv[3], "n2") == 0;
    int is_backend = argc > 3 && !has_backend;
    has_crashed = exists("running");
    had_data_at_crash = has_crashed && exists("ka");
    has_restarted = exists("created");
    started_ms = now_ms(CLOCK_MONOTONIC);
    signal(SIGPIPE, SIG_IGN);
    signal(SIGTERM, stop);
    if (is("stale_pid_file") && has_crashed) return 0;
    while (is("stale_lock_file") && exists("running")) sleep(1);
    if (is("never_rejoins") && is_backend && has_restarted) pause();
    if (exists("dirty") || (is("wipes_once") && has_crashed && !exists("wiped"))) {
        unlink("ka");
        save("wiped", "", 0);
    }
    pthread_t flusher;
    if (is("flushes_late")) pthread_create(&flusher, NULL, flush, NULL);
    gethostname(host, sizeof host);
    save("running", "", 0);
    save("created", "", 0);
    if (is("restarts_slowly") && has_restarted) sleep(seconds);
    int listener = listen_on(is_backend ? BACKEND_PORT : PORT);
    puts("listening");
    if (is("omits_newline")) fputs("pan", stderr), fputs("ic", stderr);
    for (;;) {
        long connection = accept(listener, NULL, NULL);
        pthread_t thread;
        if (connection >= 0 && pthread_create(&thread, NULL, is_backend ? echo : serve, (void *)connection) == 0)
            pthread_detach(thread);
    }
}
