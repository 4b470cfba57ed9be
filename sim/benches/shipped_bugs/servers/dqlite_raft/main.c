// A replicated key-value store on dqlite's Raft library, which speaks the Redis protocol (SET, GET and DEL) on port 7000.
// Usage: server ID HOST,HOST,..., with ids from 1.
// Its versions: `bookworm:libraft-dev=0.15.0 libuv1-dev liblz4-dev`, and cowsql's fork,
// `trixie:libraft-dev=0.22.1 bookworm:libuv1-dev liblz4-dev`.
// Libraries: -l:libraft.a -l:libuv_a.a -l:liblz4.a
//
// A follower redirects clients to the leader. The leader commits reads like writes, and replies when it applies them.
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <err.h>
#include <fcntl.h>
#include <netdb.h>
#include <raft.h>
#include <raft/uv.h>
#include <signal.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

#define CLIENT_PORT 7000
#define RAFT_PORT 7001
#define MEMBERS_MAX 9
#define ARGUMENTS_MAX 3
#define ARGUMENT_BYTES_MAX (1 << 24)
#define READ_BYTES 65536
#define DIRECTORY "raft"
#define REPLIES_MAX 1024

#ifdef RAFT_VERSION_MAJOR
#define TRANSPORT {.version = 1}
// The fork is built against a newer glibc.
__attribute__((weak)) int __isoc23_sscanf(const char *text, const char *format, ...) {
    va_list arguments;
    va_start(arguments, format);
    int count = vsscanf(text, format, arguments);
    va_end(arguments);
    return count;
}
#else
#define TRANSPORT {0}
#endif

static uv_loop_t loop;
static struct raft raft;
static char *hosts[MEMBERS_MAX];

static void *allocated(void *memory) {
    if (!memory) errx(1, "out of memory");
    return memory;
}

static void check(int status, const char *action) {
    if (status != 0) errx(1, "cannot %s: %s: %s", action, raft_strerror(status), raft_errmsg(&raft));
}

static unsigned pick(unsigned first, unsigned second, unsigned third) {
    return (unsigned[]){first, second, third}[random() % 3];
}

// The Redis protocol. Log entries and snapshots use it too.

struct bytes {
    char *start;
    size_t length;
};

struct command {
    struct bytes arguments[ARGUMENTS_MAX];
    long count;
};

enum { MALFORMED = -2, INCOMPLETE = -1 };

// Parses a line such as `$5`, and advances `at` past it.
static long parse_length(char **at, char *end, char type) {
    char *line_end = memchr(*at, '\n', end - *at);
    if (!line_end) return INCOMPLETE;
    if (**at != type || (*at)[1] < '0' || (*at)[1] > '9') return MALFORMED;
    long length = strtol(*at + 1, NULL, 10);
    *at = line_end + 1;
    return length > ARGUMENT_BYTES_MAX ? MALFORMED : length;
}

// Parses an array of bulk strings, or an inline command without arguments. Returns its size in bytes.
static long parse_command(char *start, size_t size, struct command *command) {
    char *at = start, *end = start + size;
    if (size > 0 && *start != '*') {
        char *line_end = memchr(start, '\n', size);
        if (!line_end) return INCOMPLETE;
        *command = (struct command){{{start, strcspn(start, "\r\n")}}, 1};
        return line_end + 1 - start;
    }
    command->count = parse_length(&at, end, '*');
    if (command->count < 0) return command->count;
    for (long index = 0; index < command->count; index++) {
        long length = parse_length(&at, end, '$');
        if (length < 0) return length;
        if (end - at < length + 2) return INCOMPLETE;
        if (index < ARGUMENTS_MAX) command->arguments[index] = (struct bytes){at, length};
        at += length + 2;
    }
    return at - start;
}

static bool is_command(const struct command *command, const char *name, long count) {
    const struct bytes *first = &command->arguments[0];
    return command->count == count && first->length == strlen(name) && !strncasecmp(first->start, name, first->length);
}

// The state machine: a list in memory. The library restores the last snapshot and replays the log.

struct pair {
    struct pair *next;
    // These point into `text`, the SET that has stored the pair.
    struct bytes key, value;
    size_t size;
    char text[];
};

static struct pair *pairs;

static struct pair **find(struct bytes key) {
    struct pair **link = &pairs;
    while (*link && ((*link)->key.length != key.length || memcmp((*link)->key.start, key.start, key.length))) link = &(*link)->next;
    return link;
}

static bool remove_pair(struct pair **link) {
    struct pair *pair = *link;
    if (!pair) return false;
    *link = pair->next;
    free(pair);
    return true;
}

// Returns the size of the SET at `text`.
static size_t insert_pair(char *text, size_t size_max) {
    struct command set;
    long size = parse_command(text, size_max, &set);
    if (size < 0 || !is_command(&set, "SET", 3)) errx(1, "a snapshot is malformed");
    struct pair *pair = allocated(malloc(sizeof *pair + size));
    parse_command(memcpy(pair->text, text, size), size, &set);
    pair->next = pairs;
    pair->key = set.arguments[1];
    pair->value = set.arguments[2];
    pair->size = size;
    pairs = pair;
    return size;
}

// The result is the reply. The fork applies several entries before it delivers their results.
static int apply(struct raft_fsm *fsm, const struct raft_buffer *entry, void **result) {
    static struct bytes replies[REPLIES_MAX];
    static size_t applied_count;
    struct bytes *reply = &replies[applied_count++ % REPLIES_MAX];
    struct command command;
    if (parse_command(entry->base, entry->len, &command) < 0 || command.count < 2) errx(1, "a log entry is malformed");
    free(reply->start);
    FILE *stream = allocated(open_memstream(&reply->start, &reply->length));
    struct pair **link = find(command.arguments[1]);
    if (is_command(&command, "SET", 3)) {
        remove_pair(link);
        insert_pair(entry->base, entry->len);
        fputs("+OK\r\n", stream);
    } else if (is_command(&command, "DEL", 2)) {
        fprintf(stream, ":%d\r\n", remove_pair(link));
    } else if (*link) {
        fprintf(stream, "$%zu\r\n", (*link)->value.length);
        fwrite((*link)->value.start, 1, (*link)->value.length + 2, stream);
    } else {
        fputs("$-1\r\n", stream);
    }
    fclose(stream);
    *result = reply;
    return 0;
}

// A snapshot is a sequence of SETs and a NUL, because the library does not accept an empty one.
static int take_snapshot(struct raft_fsm *fsm, struct raft_buffer *buffers[], unsigned *count) {
    size_t size = 1;
    for (struct pair *pair = pairs; pair; pair = pair->next) size += pair->size;
    char *at = allocated(raft_calloc(1, size));
    *buffers = allocated(raft_malloc(sizeof **buffers));
    **buffers = (struct raft_buffer){at, size};
    *count = 1;
    for (struct pair *pair = pairs; pair; pair = pair->next) at = mempcpy(at, pair->text, pair->size);
    return 0;
}

static int restore_snapshot(struct raft_fsm *fsm, struct raft_buffer *snapshot) {
    while (remove_pair(&pairs)) {}
    char *at = snapshot->base, *end = at + snapshot->len;
    while (at < end && *at) at += insert_pair(at, end - at);
    raft_free(snapshot->base);
    return 0;
}

// Clients. Each has at most one request in the log.

struct client {
    uv_tcp_t socket;
    struct raft_apply request;
    bool is_waiting, is_closed;
    struct bytes input;
};

static void free_if_unused(struct client *client) {
    if (client->is_waiting || !client->is_closed) return;
    free(client->input.start);
    free(client);
}

static void on_closed(uv_handle_t *socket) {
    struct client *client = socket->data;
    client->is_closed = true;
    free_if_unused(client);
}

static bool is_open(struct client *client) { return !uv_is_closing((uv_handle_t *)&client->socket); }

static void disconnect(struct client *client) {
    if (is_open(client)) uv_close((uv_handle_t *)&client->socket, on_closed);
}

static void serve(struct client *client);

// A pipelined request continues here, because the library must not be called from its own callback.
static void on_sent(uv_write_t *write, int status) {
    serve(write->handle->data);
    free(write);
}

static void send_bytes(struct client *client, const char *start, size_t length) {
    uv_write_t *write = allocated(malloc(sizeof *write + length));
    uv_buf_t copy = uv_buf_init(memcpy(write + 1, start, length), length);
    if (uv_write(write, (uv_stream_t *)&client->socket, &copy, 1, on_sent) == 0) return;
    free(write);
    disconnect(client);
}

static void send_text(struct client *client, const char *text) { send_bytes(client, text, strlen(text)); }

static void redirect(struct client *client) {
    raft_id leader;
    const char *address;
    raft_leader(&raft, &leader, &address);
    char reply[300] = "-CLUSTERDOWN there is no leader\r\n";
    if (leader != 0 && leader != raft.id) snprintf(reply, sizeof reply, "-MOVED 0 %s:%d\r\n", hosts[leader - 1], CLIENT_PORT);
    send_text(client, reply);
}

static void on_applied(struct raft_apply *request, int status, void *result) {
    struct client *client = request->data;
    struct bytes *reply = result;
    client->is_waiting = false;
    if (!is_open(client)) return free_if_unused(client);
    // Another leader may still commit the entry.
    if (status != 0) return disconnect(client);
    send_bytes(client, reply->start, reply->length);
}

static void propose(struct client *client, size_t size) {
    // The library's log format needs a multiple of 8 bytes.
    struct raft_buffer entry = {.len = (size + 7) / 8 * 8};
    entry.base = memcpy(allocated(raft_calloc(1, entry.len)), client->input.start, size);
    int status = raft_apply(&raft, &client->request, &entry, 1, on_applied);
    client->is_waiting = status == 0;
    if (status == 0) return;
    raft_free(entry.base);
    if (status == RAFT_NOTLEADER) redirect(client);
    else disconnect(client);
}

static void serve(struct client *client) {
    while (is_open(client) && !client->is_waiting && client->input.length > 0) {
        struct command command;
        long size = parse_command(client->input.start, client->input.length, &command);
        if (size == INCOMPLETE) return;
        if (size == MALFORMED) return disconnect(client);
        if (is_command(&command, "SET", 3) || is_command(&command, "GET", 2) || is_command(&command, "DEL", 2)) propose(client, size);
        else send_text(client, is_command(&command, "PING", 1) ? "+PONG\r\n" : "-ERR unknown command\r\n");
        client->input.length -= size;
        memmove(client->input.start, client->input.start + size, client->input.length);
    }
}

static void make_room(uv_handle_t *socket, size_t suggested, uv_buf_t *room) {
    struct client *client = socket->data;
    client->input.start = allocated(realloc(client->input.start, client->input.length + READ_BYTES));
    *room = uv_buf_init(client->input.start + client->input.length, READ_BYTES);
}

static void on_read(uv_stream_t *socket, ssize_t count, const uv_buf_t *room) {
    struct client *client = socket->data;
    if (count < 0) return disconnect(client);
    client->input.length += count;
    serve(client);
}

static void on_connection(uv_stream_t *listener, int status) {
    if (status != 0) return;
    struct client *client = allocated(calloc(1, sizeof *client));
    uv_stream_t *socket = (uv_stream_t *)&client->socket;
    uv_tcp_init(&loop, &client->socket);
    socket->data = client->request.data = client;
    if (uv_accept(listener, socket) || uv_tcp_nodelay(&client->socket, 1) || uv_read_start(socket, make_room, on_read)) disconnect(client);
}

// Startup.

// The library accepts only numeric addresses.
static void resolve(const char *host, char address[static 32]) {
    struct addrinfo *found;
    int status = getaddrinfo(host, NULL, &(struct addrinfo){.ai_family = AF_INET}, &found);
    if (status != 0) errx(1, "cannot resolve %s: %s", host, gai_strerror(status));
    snprintf(address, 32, "%s:%d", inet_ntoa(((struct sockaddr_in *)found->ai_addr)->sin_addr), RAFT_PORT);
    freeaddrinfo(found);
}

static void fsync_directory(void) {
    int directory = open(".", O_RDONLY);
    if (fsync(directory) || close(directory)) err(1, "cannot fsync the working directory");
}

// Uses a temporary directory, because the bootstrap writes the term and the first entry in two steps.
static void bootstrap(const struct raft_configuration *members, raft_id id) {
    char directory[] = DIRECTORY ".XXXXXX";
    if (!mkdtemp(directory)) err(1, "cannot create a directory");
    static struct raft_uv_transport transport = TRANSPORT;
    static struct raft_io io;
    check(raft_uv_tcp_init(&transport, &loop), "create a transport");
    check(raft_uv_init(&io, &loop, directory, &transport), "create the storage");
    if (io.init(&io, id, members->servers[id - 1].address) || io.bootstrap(&io, members)) errx(1, "cannot bootstrap: %s", io.errmsg);
    io.close(&io, NULL);
    if (rename(directory, DIRECTORY)) err(1, "cannot rename %s", directory);
}

static void listen_for_clients(void) {
    static uv_tcp_t listener;
    struct sockaddr_in any = {.sin_family = AF_INET, .sin_port = htons(CLIENT_PORT)};
    int status = uv_tcp_init(&loop, &listener);
    if (status == 0) status = uv_tcp_bind(&listener, (struct sockaddr *)&any, 0);
    if (status == 0) status = uv_listen((uv_stream_t *)&listener, 128, on_connection);
    if (status != 0) errx(1, "cannot listen on port %d: %s", CLIENT_PORT, uv_strerror(status));
}

int main(int argc, char **argv) {
    if (argc != 3) errx(2, "usage: server ID HOST,HOST,...");
    signal(SIGPIPE, SIG_IGN);
    uv_loop_init(&loop);
    struct raft_configuration members;
    raft_configuration_init(&members);
    for (char *host = strtok(argv[2], ","); host; host = strtok(NULL, ",")) {
        if (members.n == MEMBERS_MAX) errx(2, "there are more than %d hosts", MEMBERS_MAX);
        char address[32];
        resolve(host, address);
        hosts[members.n] = host;
        check(raft_configuration_add(&members, members.n + 1, address, RAFT_VOTER), "add a member");
    }
    raft_id id = strtoull(argv[1], NULL, 10);
    if (id < 1 || id > members.n) errx(2, "there is no host with the id %s", argv[1]);
    if (access(DIRECTORY, F_OK) != 0) bootstrap(&members, id);
    fsync_directory();

    static struct raft_uv_transport transport = TRANSPORT;
    static struct raft_io io;
    static struct raft_fsm fsm = {.version = 1, .apply = apply, .snapshot = take_snapshot, .restore = restore_snapshot};
    check(raft_uv_tcp_init(&transport, &loop), "create a transport");
    check(raft_uv_init(&io, &loop, DIRECTORY, &transport), "create the storage");
    check(raft_init(&raft, &io, &fsm, id, members.servers[id - 1].address), "open the storage");
    // The library also draws its election timeouts from this generator.
    unsigned seed;
    if (getentropy(&seed, sizeof seed)) err(1, "cannot get a seed");
    srandom(seed);
    raft_uv_set_segment_size(&io, pick(16, 64, 1024) << 10);
    raft_uv_set_connect_retry_delay(&io, 100);
    raft_set_election_timeout(&raft, 250);
    raft_set_heartbeat_timeout(&raft, 25);
    raft_set_install_snapshot_timeout(&raft, 1000);
    raft_set_pre_vote(&raft, random() % 2);
#ifdef RAFT_VERSION_MAJOR
    // Small segments reserve less space than a leader requires by default.
    raft_set_capacity_threshold(&raft, 0);
#endif
    raft_set_snapshot_threshold(&raft, pick(20, 100, 1024));
    raft_set_snapshot_trailing(&raft, pick(5, 50, 2048));
    check(raft_start(&raft), "start");
    listen_for_clients();
    return uv_run(&loop, UV_RUN_DEFAULT);
}
