// Harmless edits to any C server, which is compiled with `-include edits.h -DEDIT=N`.
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdio.h>
#include <sys/random.h>
#include <sys/socket.h>
#include <unistd.h>

#if EDIT == 1  // a log line for each message
#define send(fd, ...) (dprintf(2, "sending to %d\n", fd), send(fd, __VA_ARGS__))
#elif EDIT == 2  // more time before each fsync
#define fsync(fd) (usleep(150), fsync(fd))
#define fdatasync(fd) (usleep(150), fdatasync(fd))
#elif EDIT == 3  // a pid file, and a slower start
__attribute__((constructor)) static void write_pid_file(void) {
    int fd = open("pid", O_WRONLY | O_CREAT, 0644);
    dprintf(fd, "%d\n", getpid()), fsync(fd), close(fd), usleep(3000);
}
#elif EDIT == 4  // a second file that is written before each fsync, and random numbers
static inline void write_statistics(void) {
    static int fd = -1;
    long value;
    if (fd < 0) fd = open("statistics", O_WRONLY | O_CREAT, 0644);
    if (getrandom(&value, sizeof value, 0) > 0 && pwrite(fd, &value, sizeof value, 0) < 0) return;
}
#define fsync(fd) (write_statistics(), fsync(fd))
#define fdatasync(fd) (write_statistics(), fdatasync(fd))
#elif EDIT == 5  // another name for the log, and slower messages
#define LOG "journal"
#define send(fd, ...) (usleep(40), send(fd, __VA_ARGS__))
#endif
