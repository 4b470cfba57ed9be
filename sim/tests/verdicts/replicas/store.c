// A durable store that speaks enough of the Redis protocol. n1 is the primary, and copies its log to the
// other hosts, which serve reads. Arguments: a mode, and the names of the replicas.
#define _GNU_SOURCE
#include <fcntl.h>
#include <netdb.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { TEXT_MAX = 60, RECORDS_MAX = 20000, CLIENTS_MAX = 256 };
typedef struct { char key[TEXT_MAX], value[TEXT_MAX]; unsigned writer, sum; } Record;

static Record records[RECORDS_MAX];
static int count, recovered_count, log_fd, is_primary, is_read_only, replica_count, copied[8];
static long log_size;
static char *mode, **replicas;
static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t changed = PTHREAD_COND_INITIALIZER;

static int is(const char *name) { return !strcmp(mode, name); }

static unsigned sum_of(const Record *record) {
    unsigned sum = 7;
    for (size_t i = 0; i < sizeof *record - sizeof sum; i++) sum = sum * 16777619 ^ ((unsigned char *)record)[i];
    return sum;
}

static const char *store(const char *key, const char *value, unsigned writer) {
    Record record = {.writer = writer};
    snprintf(record.key, TEXT_MAX, "%s", key);
    snprintf(record.value, TEXT_MAX, "%s", value);
    record.sum = sum_of(&record);
    if (is_read_only || count == RECORDS_MAX) return "-MISCONF the log has failed\r\n";
    if (pwrite(log_fd, &record, sizeof record, log_size) == sizeof record) log_size += sizeof record;
    else if (is("exits_when_full")) exit(0);
    else if (is("panics_when_full")) fputs("panicked: no space\n", stderr), exit(101);
    else if (!is("ignores_full_disk")) is_read_only = 1;
    if (is_read_only) return "-ERR the write failed\r\n";
    if (fdatasync(log_fd)) exit(1);
    records[count++] = record;
    pthread_cond_broadcast(&changed);
    return "+OK\r\n";
}

static const char *find(const char *key, unsigned reader) {
    for (int i = count - 1; is("caches_own_writes") && i >= 0; i--)
        if (!strcmp(records[i].key, key) && records[i].writer == reader) return records[i].value;
    for (int i = count - 1; i >= 0; i--) {
        // Only the index in memory loses them, so a restart repairs that.
        int is_mislaid = is("mislays_new_keys") && i >= recovered_count && strstr(key, "new") && i < count - 40;
        if (!strcmp(records[i].key, key)) return is_mislaid ? NULL : records[i].value;
    }
    return NULL;
}

static int are_all_copied(int wanted) {
    for (int i = 0; i < replica_count; i++) if (copied[i] < wanted) return 0;
    return 1;
}

static FILE *dial(const char *host);

static int put(FILE *host, const char *command, const char *key, const char *value) {
    char line[TEXT_MAX];
    dprintf(fileno(host), "*3\r\n$%zu\r\n%s\r\n$%zu\r\n%s\r\n$%zu\r\n%s\r\n", strlen(command), command, strlen(key), key,
            strlen(value), value);
    return fgets(line, sizeof line, host) && *line == '+';
}

static const char *forward(const char *key, const char *value) {
    FILE *primary = dial("n1");
    int is_done = primary && put(primary, "SET", key, value);
    if (primary) fclose(primary);
    return is_done ? "+OK\r\n" : "-ERR timeout\r\n";
}

// A replica rewrites one file, always or after a restart, or then writes a snapshot of many files.
static void *rewrite(void *unused) {
    int is_finite = is("has_large_snapshots");
    for (int i = 0; (recovered_count || is("renames_on_timer")) && (!is_finite || i < 1300); i++) {
        char name[32];
        sprintf(name, "snapshot%d", is_finite ? i : 0);
        close(creat("snapshot.tmp", 0644));
        rename("snapshot.tmp", name);
        usleep(5000);
    }
    return unused;
}

static void respond(int fd, char words[][TEXT_MAX], unsigned client) {
    char buffer[2 * TEXT_MAX];
    const char *reply = "-ERR unknown command\r\n", *value = find(words[1], client);
    if (is("serves_only_as_primary") && !is_primary && words[0][0] != 'C') {
        reply = "-ERR not the leader\r\n";
    } else if (!strcmp(words[0], "GET")) {
        snprintf(buffer, sizeof buffer, "$%zu\r\n%.60s\r\n", value ? strlen(value) : 0, value ? value : "");
        reply = value ? buffer : "$-1\r\n";
        if (is("stops_reading") && count > recovered_count + 20) reply = "-ERR the reader has stopped\r\n";
    } else if (!strcmp(words[0], "COUNT")) {
        snprintf(buffer, sizeof buffer, "%d\n", count);
        reply = buffer;
    } else if (!strcmp(words[0], "COPY")) {
        reply = store(words[1], words[2], 0);
    } else if (is("lags") && !is_primary) {
        reply = forward(words[1], words[2]);
    } else if (!is_primary && !is("never_copies")) {
        reply = "-READONLY this is a replica\r\n";
    } else if (!strcmp(words[0], "SET")) {
        reply = store(words[1], words[2], client);
        for (int own = count; is("waits_for_all") && !are_all_copied(own);) pthread_cond_wait(&changed, &mutex);
    } else if (!strcmp(words[0], "INCR") && (is("counts") || is("counts_twice"))) {
        int step = is("counts_twice") && count > 40 && count % 2 ? 2 : 1;
        snprintf(buffer, sizeof buffer, "%d", (value ? atoi(value) : 0) + step);
        reply = store(words[1], buffer, client);
    } else if (is("aborts_on_append") && !strcmp(words[0], "APPEND")) {
        abort();
    }
    send(fd, reply, strlen(reply), 0);
}

static void *serve(void *argument) {
    int fd = (long)argument, word_count, length;
    struct sockaddr_in peer = {0};
    getpeername(fd, (void *)&peer, &(socklen_t){sizeof peer});
    FILE *in = fdopen(fd, "r");
    while (fscanf(in, "*%d%*c", &word_count) == 1 && fgetc(in) == '\n' && word_count <= 3) {
        char words[3][TEXT_MAX] = {0};
        for (int i = 0; i < word_count; i++) {
            if (fscanf(in, "$%d%*c", &length) != 1 || fgetc(in) != '\n' || length + 2 >= TEXT_MAX) goto done;
            if (fread(words[i], length + 2, 1, in) != 1) goto done;
            words[i][length] = 0;
        }
        pthread_mutex_lock(&mutex);
        respond(fd, words, peer.sin_addr.s_addr);
        pthread_mutex_unlock(&mutex);
    }
done:
    fclose(in);
    return NULL;
}

static FILE *dial(const char *host) {
    struct addrinfo *address;
    if (getaddrinfo(host, "6379", &(struct addrinfo){.ai_family = AF_INET}, &address)) return NULL;
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    for (int option = SO_RCVTIMEO; option <= SO_SNDTIMEO; option++)
        setsockopt(fd, SOL_SOCKET, option, &(struct timeval){.tv_usec = 200000}, sizeof(struct timeval));
    int has_failed = connect(fd, address->ai_addr, address->ai_addrlen);
    freeaddrinfo(address);
    return has_failed ? close(fd), NULL : fdopen(fd, "r");
}

static int remote_count(FILE *host) {
    char line[TEXT_MAX];
    return host && dprintf(fileno(host), "*1\r\n$5\r\nCOUNT\r\n") > 0 && fgets(line, sizeof line, host) ? atoi(line) : -1;
}

static void spawn(void *(*run)(void *), long argument) {
    pthread_t thread;
    if (pthread_create(&thread, NULL, run, (void *)argument) || pthread_detach(thread)) exit(1);
}

static void *repair(void *index) {
    sleep(100);
    FILE *replica = dial(replicas[(long)index]);
    for (int i = 0; replica && i < count; i++) put(replica, "COPY", records[i].key, records[i].value);
    return NULL;
}

static void *replicate(void *argument) {
    int index = (long)argument, has_failed = 0;
    for (FILE *replica = NULL;;) {
        int next = copied[index], wanted = count;
        if (!replica) next = remote_count(replica = dial(replicas[index]));
        if (is("lags")) sleep(1);
        // These forget what the replica has missed, and only the second copies everything again later.
        if (has_failed && next >= 0 && (is("skips_missed") || is("repairs_slowly"))) {
            next = wanted, has_failed = 0;
            if (is("repairs_slowly")) spawn(repair, index);
        }
        for (; next >= 0 && next < wanted; next++) {
            if (is("copies_slowly")) sleep(1);
            if (!put(replica, "COPY", records[next].key, records[next].value)) next = -2;
        }
        has_failed |= next < 0 && copied[index] > 0;
        if (next < 0 && replica) fclose(replica), replica = NULL;
        if (next < 0 && is("gives_up") && copied[index] > 0) return NULL;
        if (next < 0) sleep(is("retries_late") ? 15 : 1);
        pthread_mutex_lock(&mutex);
        if (next >= 0) copied[index] = next, pthread_cond_broadcast(&changed);
        while (next >= 0 && count == wanted) pthread_cond_wait(&changed, &mutex);
        // The values of the load start otherwise, so only a write after the heal ends this wait.
        while (next < 0 && is("retries_on_write") && copied[index] && strncmp(records[count - 1].value, "new", 3))
            pthread_cond_wait(&changed, &mutex);
        pthread_mutex_unlock(&mutex);
    }
}

int main(int argc, char **argv) {
    char host[16] = "";
    mode = argv[1], replicas = argv + 2;
    signal(SIGPIPE, SIG_IGN);
    if (is("compare")) return remote_count(dial("n1")) != remote_count(dial("n2")) && puts("the hosts differ");
    if (is("audit")) return remote_count(dial("n1")) < 1;
    if (is("starts_slowly") && access("log", F_OK)) sleep(12);
    gethostname(host, sizeof host - 1);
    is_primary = !strcmp(host, "n1");
    if ((log_fd = open("log", O_RDWR | O_CREAT, 0644)) < 0) return 1;
    for (Record *it = records; read(log_fd, it, sizeof *it) == sizeof *it && it->sum == sum_of(it); it++) count++;
    recovered_count = count, log_size = count * sizeof(Record);
    if (ftruncate(log_fd, log_size) || fsync(log_fd) || fsync(open(".", O_RDONLY))) return 1;
    int listener = socket(AF_INET, SOCK_STREAM, 0);
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(6379)};
    setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int));
    if (bind(listener, (void *)&address, sizeof address) || listen(listener, CLIENTS_MAX)) return 1;
    replica_count = is_primary && !is("never_copies") ? argc - 2 : 0;
    if (!strcmp(host, "n2") && (is("loops") || is("has_large_snapshots") || is("renames_on_timer"))) spawn(rewrite, 0);
    for (long i = 0; i < replica_count; i++) spawn(replicate, i);
    for (long fd;;) if ((fd = accept(listener, NULL, NULL)) >= 0) spawn(serve, fd);
}
