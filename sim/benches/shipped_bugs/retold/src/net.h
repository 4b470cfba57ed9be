/* The sockets: conn.c buffers them, and peers.c and clients.c give them meaning. */
#ifndef NET_H
#define NET_H

#include "service.h"

#define MAX_CONNS 960 /* leaves descriptors for files under the usual limit of 1024 */
#define MAX_BACKLOG (64 << 20)

typedef enum { UNUSED, PEER_LISTENER, CLIENT_LISTENER, PEER_OUT, PEER_IN, CLIENT } ConnKind;

typedef struct {
    ConnKind kind;
    int fd;
    bool connecting, at_eof, broken;
    Buf in, out;
    u64 heard_at, spoke_at;
    u64 paused_until; /* a listener rests after a failed accept */
    u64 serial;       /* tells apart the successive users of a slot */
    bool busy;        /* a client whose command is with the service */
} Conn;

extern Conn conns[MAX_CONNS];
extern int conn_end; /* no slot from here on is in use */

u64 clock_ms(void);
Conn *conn_add(int fd, ConnKind kind, u64 now);
void conn_listen(int port, ConnKind kind);
void conn_write(Conn *c);
void conn_close(Conn *c);
void conn_wait(u64 until);

void peers_add(Config *config, char *address);
void peers_receive(Raft *r);
u64 peers_maintain(const Raft *r); /* returns the time by which to call it again */

void clients_dispatch(Service *s);
bool clients_flush(void); /* true if there is more to dispatch */

#endif
