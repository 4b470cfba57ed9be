/* Each member dials every peer and sends its messages, as blobs, on that
 * connection. TCP can take minutes to notice a dead path, so the dialler sends
 * an empty blob when idle, the other end answers traffic with a byte now and
 * then, and either end drops a connection that has gone quiet. */
#define _GNU_SOURCE
#include <errno.h>
#include <netdb.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

#include "env.h"
#include "net.h"

#define MAX_MESSAGE (16 << 20)

/* In election timeouts. */
#define CONNECT_LIMIT 2
#define SILENCE_LIMIT 4
#define RESOLVE_EVERY 20

typedef struct {
    const char *host, *port;
    struct addrinfo *addresses, *address;
    u64 resolve_at, dial_at;
    Conn *conn;
    bool answered; /* on this connection */
} Peer;

static Peer peers[MAX_ID + 1];
static u64 current_time;

/* Accepts nK:PORT or K=HOST:PORT. */
void peers_add(Config *config, char *address)
{
    char *equals = strchr(address, '='), *colon = strrchr(address, ':');
    int id = atoi(equals ? address : address + strcspn(address, "0123456789:"));
    if (!colon || id < 1 || id > MAX_ID || (config->peers & 1u << id))
        die("bad peer %s", address);
    *colon = '\0';
    peers[id] = (Peer){.host = equals ? equals + 1 : address, .port = colon + 1};
    config->peers |= 1u << id;
}

bool peer_send(int to, Slice message)
{
    Conn *c = peers[to].conn;
    if (!c || c->broken || c->at_eof || c->out.len > MAX_BACKLOG)
        return false;
    bool was_idle = c->out.len == 0;
    buf_blob(&c->out, message);
    c->spoke_at = current_time;
    if (was_idle)
        conn_write(c);
    return true;
}

/* getaddrinfo blocks the loop, so it is used seldom, and more seldom if slow. */
static void resolve(Peer *p, u64 timeout)
{
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM}, *found;
    u64 start = clock_ms();
    if (getaddrinfo(p->host, p->port, &hints, &found) == 0) {
        if (p->addresses)
            freeaddrinfo(p->addresses);
        p->addresses = p->address = found;
    }
    u64 end = clock_ms();
    p->resolve_at = end + 10 * (end - start) + (p->addresses ? RESOLVE_EVERY * timeout : 0);
}

static void hang_up(Peer *p)
{
    if (p->conn)
        conn_close(p->conn);
    p->conn = NULL;
    if (!p->answered)
        p->address = p->address->ai_next ? p->address->ai_next : p->addresses;
    p->answered = false;
}

static void dial(Peer *p, u64 now, u64 timeout)
{
    p->dial_at = now + MAX(1, timeout / 2);
    if (now >= p->resolve_at && p->address == p->addresses)
        resolve(p, timeout);
    if (!p->address)
        return;
    int fd = socket(p->address->ai_family, SOCK_STREAM | SOCK_NONBLOCK, 0);
    p->conn = fd < 0 ? NULL : conn_add(fd, PEER_OUT, clock_ms());
    if (p->conn && (connect(fd, p->address->ai_addr, p->address->ai_addrlen) == 0 ||
                    errno == EINPROGRESS || errno == EINTR))
        p->conn->connecting = true;
    else
        hang_up(p);
}

static u64 expiry(const Conn *c, u64 timeout)
{
    return c->heard_at + (c->connecting ? CONNECT_LIMIT : SILENCE_LIMIT) * timeout;
}

static bool is_dead(const Conn *c, u64 now, u64 timeout)
{
    return c->broken || c->at_eof || now >= expiry(c, timeout);
}

void peers_receive(Raft *r)
{
    u64 timeout = r->config.election_ms;
    current_time = r->now;
    for (Conn *c = conns; c < conns + conn_end; c++) {
        if (c->kind != PEER_IN)
            continue;
        if (c->in.len && c->heard_at >= c->spoke_at + timeout / 2) {
            buf_add(&c->out, "", 1);
            c->spoke_at = r->now;
            conn_write(c);
        }
        for (;;) {
            Slice in = view(&c->in), message = take_blob(&in);
            if (in.bad)
                break;
            raft_receive(r, message);
            buf_consume(&c->in, 4 + message.len);
        }
        if (is_dead(c, r->now, timeout) || c->in.len > MAX_MESSAGE)
            conn_close(c);
    }
}

u64 peers_maintain(const Raft *r)
{
    u64 now = r->now, timeout = r->config.election_ms, wake = now + timeout;
    for (int id = 1; id <= MAX_ID; id++) {
        Peer *p = &peers[id];
        if (!p->host)
            continue;
        if (p->conn && p->conn->in.len) {
            if (!p->answered)
                log_line("connected to n%d", id);
            p->answered = true;
            buf_consume(&p->conn->in, p->conn->in.len);
        }
        if (p->conn && is_dead(p->conn, now, timeout)) {
            if (p->answered)
                log_line("lost the connection to n%d", id);
            hang_up(p);
        }
        if (!p->conn && now >= p->dial_at)
            dial(p, now, timeout);
        if (!p->conn) {
            wake = MIN(wake, p->dial_at);
            continue;
        }
        if (!p->conn->spoke_at || now >= p->conn->spoke_at + timeout) {
            peer_send(id, (Slice){"", 0, false});
            p->conn->spoke_at = now;
        }
        wake = MIN(wake, MIN(p->conn->spoke_at + timeout, expiry(p->conn, timeout)));
    }
    return wake;
}
