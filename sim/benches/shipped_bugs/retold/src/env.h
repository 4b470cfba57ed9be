/* All that the replication code needs from the outside world. The server gets
 * it from os.c, peers.c and clients.c; the tests supply a simulated one. */
#ifndef ENV_H
#define ENV_H

#include "util.h"

void log_line(const char *fmt, ...) __attribute__((format(printf, 1, 2)));
_Noreturn void die(const char *fmt, ...) __attribute__((format(printf, 1, 2)));

/* Files in the working directory. Failures return false or -1 and set errno. */
bool disk_read(const char *name, Buf *out);
int disk_create(const char *name);
bool disk_write(int fd, Slice data);
bool disk_sync(int fd);
void disk_close(int fd);
bool disk_rename(const char *from, const char *to);
bool disk_sync_dir(void);

/* Delivers at most once. False means that the message was certainly not sent. */
bool peer_send(int to, Slice message);

void client_reply(u64 client, Slice reply);

#endif
