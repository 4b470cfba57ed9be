#define _GNU_SOURCE
#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "env.h"
#include "net.h"

#define PEER_RESERVE 64 /* slots that clients may not take */
#define ACCEPT_PAUSE_MS 20

Conn conns[MAX_CONNS];
int conn_end;

u64 clock_ms(void)
{
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return t.tv_sec * 1000ull + t.tv_nsec / 1000000;
}

/* Takes over `fd`, and closes it if there is no room. */
Conn *conn_add(int fd, ConnKind kind, u64 now)
{
    static u64 serial;
    int limit = kind == CLIENT ? MAX_CONNS - PEER_RESERVE : MAX_CONNS, on = 1;
    for (int i = 0; i < limit; i++) {
        if (conns[i].kind != UNUSED)
            continue;
        setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
        setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &on, sizeof on);
        conns[i] = (Conn){.kind = kind, .fd = fd, .heard_at = now, .serial = ++serial};
        conn_end = MAX(conn_end, i + 1);
        return &conns[i];
    }
    close(fd);
    return NULL;
}

void conn_close(Conn *c)
{
    close(c->fd);
    buf_free(&c->in);
    buf_free(&c->out);
    *c = (Conn){0};
    while (conn_end && conns[conn_end - 1].kind == UNUSED)
        conn_end--;
}

static bool listen_at(const struct sockaddr *address, socklen_t size, ConnKind kind)
{
    int fd = socket(address->sa_family, SOCK_STREAM | SOCK_NONBLOCK, 0), on = 1;
    if (fd < 0)
        return false;
    setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
    if (address->sa_family == AF_INET6)
        setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &on, sizeof on);
    if (bind(fd, address, size) == 0 && listen(fd, 511) == 0)
        return conn_add(fd, kind, 0);
    close(fd);
    return false;
}

void conn_listen(int port, ConnKind kind)
{
    struct sockaddr_in v4 = {.sin_family = AF_INET, .sin_port = htons(port)};
    struct sockaddr_in6 v6 = {.sin6_family = AF_INET6, .sin6_port = htons(port)};
    if (!listen_at((struct sockaddr *)&v4, sizeof v4, kind))
        die("cannot listen on port %d: %s", port, strerror(errno));
    listen_at((struct sockaddr *)&v6, sizeof v6, kind); /* not every host has IPv6 */
}

static bool try_later(void)
{
    return errno == EAGAIN || errno == EINTR;
}

void conn_write(Conn *c)
{
    if (c->out.len == 0 || c->connecting || c->broken)
        return;
    ssize_t n = send(c->fd, c->out.data, c->out.len, MSG_NOSIGNAL);
    if (n >= 0)
        buf_consume(&c->out, n);
    else if (!try_later())
        c->broken = true;
}

static void conn_read(Conn *c, u64 now)
{
    static char block[256 << 10];
    ssize_t n = recv(c->fd, block, sizeof block, 0);
    if (n > 0) {
        buf_add(&c->in, block, n);
        c->heard_at = now;
    } else if (n == 0) {
        c->at_eof = true;
    } else if (!try_later()) {
        c->broken = true;
    }
}

static void conn_accept(Conn *listener, u64 now)
{
    int fd = accept4(listener->fd, NULL, NULL, SOCK_NONBLOCK);
    if (fd >= 0)
        conn_add(fd, listener->kind == PEER_LISTENER ? PEER_IN : CLIENT, now);
    else if (!try_later())
        listener->paused_until = now + ACCEPT_PAUSE_MS;
}

/* Sleeps until `until` or until a socket is ready, then moves bytes. */
void conn_wait(u64 until)
{
    static struct pollfd fds[MAX_CONNS];
    static Conn *polled[MAX_CONNS];
    int count = 0;
    u64 now = clock_ms();
    for (Conn *c = conns; c < conns + conn_end; c++) {
        if (c->paused_until > now) {
            until = MIN(until, c->paused_until);
        } else if (c->kind != UNUSED) {
            int events = (!c->at_eof && c->in.len < MAX_BACKLOG ? POLLIN : 0) |
                         (c->out.len || c->connecting ? POLLOUT : 0);
            polled[count] = c;
            fds[count++] = (struct pollfd){.fd = c->fd, .events = events};
        }
    }
    if (poll(fds, count, until > now ? (int)(until - now) : 0) < 0) {
        if (!try_later())
            die("poll: %s", strerror(errno));
        return;
    }

    now = clock_ms();
    for (int i = 0; i < count; i++) {
        Conn *c = polled[i];
        int ready = fds[i].revents;
        if (!ready)
            continue;
        if (c->kind == PEER_LISTENER || c->kind == CLIENT_LISTENER) {
            conn_accept(c, now);
            continue;
        }
        /* A connect that failed shows as an error here or in the first send. */
        c->connecting = false;
        if (ready & POLLIN)
            conn_read(c, now);
        else if (ready & (POLLERR | POLLHUP | POLLNVAL))
            c->broken = true;
        if (ready & POLLOUT)
            conn_write(c);
    }
}
