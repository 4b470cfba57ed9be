#include "sim.h"

#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "../src/env.h"

typedef struct Packet {
    struct Packet *next;
    int from, to;
    u64 due;
    Buf bytes;
} Packet;

Node nodes[MAX_NODES + 1];
u64 now = 1000;
int max_delay = 1;
bool verbose, torn_writes;
Verdict (*network)(int from, int to, MessageType type);
void (*on_reply)(Call *call);

static int node_count, current;
static bool redirecting;
static u64 random_state;
static jmp_buf stopped;
static Packet *packets, **packets_end = &packets;
static File **files;
static int file_count;
static Call **calls;
static size_t call_count;

u64 random_below(u64 n)
{
    random_state = random_state * 6364136223846793005ull + 1442695040888963407ull;
    return (random_state >> 33) % n;
}

void log_line(const char *fmt, ...)
{
    if (!verbose)
        return;
    va_list args;
    va_start(args, fmt);
    printf("%6llu n%d ", now, current);
    vprintf(fmt, args);
    putchar('\n');
    va_end(args);
}

void die(const char *fmt, ...)
{
    va_list args;
    va_start(args, fmt);
    vsnprintf(nodes[current].last_words, sizeof nodes[current].last_words, fmt, args);
    va_end(args);
    log_line("fatal: %s", nodes[current].last_words);
    crash(current, false);
    longjmp(stopped, 1);
}

static void finish(Call *call, Slice reply)
{
    buf_add(&call->reply, reply.data, reply.len);
    buf_add(&call->reply, "", 1);
    call->done = true;
    if (on_reply)
        on_reply(call);
}

static void lose_unsynced(File *f)
{
    size_t unsynced = f->cached.len - f->synced;
    f->cached.len = f->synced + (torn_writes ? random_below(unsynced + 1) : 0);
    if (f->cached.len > f->synced && random_below(2))
        f->cached.data[f->synced + random_below(f->cached.len - f->synced)] ^= 0x5a;
    f->synced = f->cached.len;
}

void crash(int id, bool cut_power)
{
    Node *n = &nodes[id];
    n->up = n->paused = false;
    n->crash_in = n->crash_at_create = 0;
    for (int i = 0; cut_power && i < 4; i++) {
        if (torn_writes && random_below(2))
            n->durable[i] = n->names[i];
        if ((n->names[i] = n->durable[i]))
            lose_unsynced(n->names[i]);
    }
    for (size_t i = 0; i < call_count; i++)
        if (calls[i]->node == id && !calls[i]->done)
            finish(calls[i], (Slice){"", 0, false});
}

static void count_down(int *counter)
{
    if (*counter && --*counter == 0) {
        log_line("crashes");
        crash(current, nodes[current].crash_cuts_power);
        longjmp(stopped, 1);
    }
}

static File **slot(const char *name)
{
    return &nodes[current].names[(name[0] == 's') + 2 * (strchr(name, '.') != NULL)];
}

bool disk_read(const char *name, Buf *out)
{
    File *f = *slot(name);
    if (f)
        buf_add(out, f->cached.data, f->cached.len);
    errno = ENOENT;
    return f;
}

int disk_create(const char *name)
{
    count_down(&nodes[current].crash_in);
    count_down(&nodes[current].crash_at_create);
    files = xrealloc(files, (file_count + 1) * sizeof *files);
    files[file_count] = *slot(name) = calloc(1, sizeof(File));
    return file_count++;
}

bool disk_write(int fd, Slice data)
{
    Node *n = &nodes[current];
    bool fail = n->fail_next_write;
    n->fail_next_write = false;
    buf_add(&files[fd]->cached, data.data, data.len / 2);
    count_down(&n->crash_in);
    if (!fail)
        buf_add(&files[fd]->cached, data.data + data.len / 2, data.len - data.len / 2);
    errno = EIO;
    return !fail;
}

bool disk_sync(int fd)
{
    count_down(&nodes[current].crash_in);
    files[fd]->synced = files[fd]->cached.len;
    return true;
}

void disk_close(int fd)
{
    (void)fd;
}

bool disk_rename(const char *from, const char *to)
{
    count_down(&nodes[current].crash_in);
    *slot(to) = *slot(from);
    *slot(from) = NULL;
    return true;
}

bool disk_sync_dir(void)
{
    Node *n = &nodes[current];
    count_down(&n->crash_in);
    memcpy(n->durable, n->names, sizeof n->names);
    return true;
}

bool peer_send(int to, Slice message)
{
    Packet *p = calloc(1, sizeof *p);
    *p = (Packet){.from = current, .to = to, .due = now + 1 + random_below(max_delay)};
    buf_add(&p->bytes, message.data, message.len);
    *packets_end = p;
    packets_end = &p->next;
    return true;
}

void client_reply(u64 client, Slice reply)
{
    finish(calls[client], reply);
}

void start(int id)
{
    Config config = {.id = id, .election_ms = T, .redirect = redirecting, .client_port = 6379};
    config.peers = ((2u << node_count) - 2) & ~(1u << id);
    config.seed = random_below(1 << 30);
    current = id;
    nodes[id].up = true;
    nodes[id].wake = 0;
    nodes[id].last_words[0] = '\0';
    if (!setjmp(stopped))
        service_start(&nodes[current].service, &config, now);
}

void sim_init(int count, u64 seed, bool redirect)
{
    node_count = count;
    random_state = seed * 0x9e3779b97f4a7c15ull;
    redirecting = redirect;
    for (int id = 1; id <= count; id++)
        start(id);
}

/* A node runs only when the real loop would: on input, or when it asked to. */
static void step(Node *n)
{
    n->service.raft.now = now;
    for (Packet **link = &packets, *p; (p = *link);) {
        Verdict verdict = HOLD;
        if (p->to == current && p->due <= now)
            verdict = n->up ? network(p->from, p->to, p->bytes.data[0]) : DROP;
        if (verdict == HOLD) {
            link = &p->next;
            continue;
        }
        if (!(*link = p->next))
            packets_end = link;
        if (verdict == PASS) {
            raft_receive(&n->service.raft, view(&p->bytes));
            n->wake = 0;
        }
        buf_free(&p->bytes);
        free(p);
    }
    if (n->up && n->wake <= now)
        n->wake = service_step(&n->service);
}

static void guarded_step(void)
{
    if (!setjmp(stopped))
        step(&nodes[current]);
}

void run(int ms)
{
    for (; ms > 0; ms--) {
        now++;
        for (current = 1; current <= node_count; current++)
            if (!nodes[current].paused)
                guarded_step();
    }
}

Call *submit(int id, Op op, const char *key, const char *value)
{
    Call *call = calloc(1, sizeof *call);
    call->node = id;
    calls = xrealloc(calls, (call_count + 1) * sizeof *calls);
    calls[call_count++] = call;
    if (!nodes[id].up) {
        finish(call, (Slice){"-refused", 8, false});
        return call;
    }
    Buf command = {0};
    buf_int(&command, op, 1);
    buf_blob(&command, (Slice){key, strlen(key), false});
    if (value)
        buf_blob(&command, (Slice){value, strlen(value), false});
    nodes[id].service.raft.now = now;
    nodes[id].wake = 0;
    service_submit(&nodes[id].service, call_count - 1, view(&command));
    buf_free(&command);
    return call;
}
