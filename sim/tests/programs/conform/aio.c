// Prints what Linux AIO does, for comparison with the real kernel. It leaves out what depends on the kernel's version
// or the number of CPUs.
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <linux/aio_abi.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/uio.h>
#include <sys/wait.h>
#include <unistd.h>

#define BLOCK 4096
#define UNMAPPED 8

struct ring {
    unsigned id, nr, head, tail, magic, compat_features, incompat_features, header_length;
    struct io_event events[];
};

static aio_context_t context;
static struct io_event events[8];
static struct timespec no_time;
static char block[2 * BLOCK] __attribute__((aligned(BLOCK)));
static int file, channel[2];

static void show(const char *what, long result) {
    if (result < 0) printf("%s: %s\n", what, strerror(errno));
    else printf("%s: %ld\n", what, result);
}

static struct iocb request(int opcode, int fd, const void *buffer, size_t count, long offset) {
    return (struct iocb){.aio_lio_opcode = opcode, .aio_fildes = fd, .aio_buf = (size_t)buffer, .aio_nbytes = count, .aio_offset = offset};
}

static struct iocb with_flags(struct iocb iocb, int flags) {
    iocb.aio_rw_flags = flags;
    return iocb;
}

static struct iocb with_eventfd(struct iocb iocb, int fd) {
    iocb.aio_flags = IOCB_FLAG_RESFD;
    iocb.aio_resfd = fd;
    return iocb;
}

static long submit(struct iocb *iocb) { return syscall(SYS_io_submit, context, 1L, &iocb); }

static long reap(long min_count, long count, struct timespec *timeout) {
    return syscall(SYS_io_getevents, context, min_count, count, events, timeout);
}

// Shows either the error of `io_submit` or the result of the event.
static void run(const char *what, struct iocb iocb) {
    iocb.aio_data = 77;
    if (submit(&iocb) != 1) return show(what, -1);
    if (reap(1, 8, NULL) != 1 || events[0].data != 77 || events[0].obj != (size_t)&iocb || events[0].res2) abort();
    printf("%s: event %lld\n", what, events[0].res);
}

static void setup(void) {
    show("setup of 0", syscall(SYS_io_setup, 0, &context));
    show("setup of too many", syscall(SYS_io_setup, 1 << 30, &context));
    show("setup at a bad address", syscall(SYS_io_setup, 1, UNMAPPED));
    void *read_only = mmap(NULL, BLOCK, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    show("setup in read-only memory", syscall(SYS_io_setup, 1, read_only));
    show("setup", syscall(SYS_io_setup, 8, &context));
    show("setup again", syscall(SYS_io_setup, 8, &context));
    struct ring *ring = (struct ring *)context;
    printf("ring: %x %u %u %u %u %u\n", ring->magic, ring->head, ring->tail, ring->compat_features, ring->incompat_features, ring->header_length);
}

static void transfers(void) {
    char text[16] = "", rest[16] = "";
    struct iovec out[] = {{"ab", 2}, {"cde", 3}}, in[] = {{text, 4}, {rest, 15}};
    run("write", request(IOCB_CMD_PWRITE, file, "hello", 5, 0));
    run("writev", request(IOCB_CMD_PWRITEV, file, out, 2, 5));
    run("read", request(IOCB_CMD_PREAD, file, text, 3, 1));
    run("readv", request(IOCB_CMD_PREADV, file, in, 2, 0));
    printf("%s %s, offset %ld\n", text, rest, lseek(file, 0, SEEK_CUR));
    run("read at the end", request(IOCB_CMD_PREAD, file, text, 3, 100));
    run("empty write", request(IOCB_CMD_PWRITE, file, "", 0, 100));
    run("RWF_DSYNC", with_flags(request(IOCB_CMD_PWRITE, file, "d", 1, 0), RWF_DSYNC));
    run("RWF_SYNC", with_flags(request(IOCB_CMD_PWRITE, file, "s", 1, 1), RWF_SYNC));
    run("RWF_HIPRI", with_flags(request(IOCB_CMD_PWRITE, file, "h", 1, 2), RWF_HIPRI));
    run("RWF_APPEND", with_flags(request(IOCB_CMD_PWRITE, file, "!", 1, 0), RWF_APPEND));
    printf("%.*s\n", (int)pread(file, text, 15, 0), text);
    run("fsync", request(IOCB_CMD_FSYNC, file, NULL, 0, 0));
    run("fdatasync", request(IOCB_CMD_FDSYNC, file, NULL, 0, 0));
    run("fsync of a directory", request(IOCB_CMD_FSYNC, open(".", O_RDONLY), NULL, 0, 0));
    run("write to a pipe", request(IOCB_CMD_PWRITE, channel[1], "pipe", 4, 0));
    run("read from a pipe", request(IOCB_CMD_PREAD, channel[0], text, 9, 0));
    run("write to /dev/null", request(IOCB_CMD_PWRITE, open("/dev/null", O_WRONLY), "null", 4, 0));
    struct iocb buffered = request(IOCB_CMD_PWRITE, file, "x", 1, 0);
    submit(&buffered);
    show("a buffered write completes in io_submit", reap(0, 8, &no_time));
}

static void direct_transfers(void) {
    int direct = open("direct", O_RDWR | O_CREAT | O_DIRECT, 0644);
    memset(block, 'a', BLOCK);
    struct iocb write = request(IOCB_CMD_PWRITE, direct, block, BLOCK, 0);
    run("direct write", write);
    run("direct read", request(IOCB_CMD_PREAD, direct, block + BLOCK, BLOCK, 0));
    show("compared", memcmp(block, block + BLOCK, BLOCK));
    run("misaligned offset", request(IOCB_CMD_PWRITE, direct, block, BLOCK, 1));
    submit(&write);
    close(direct);
    show("closed in flight", reap(1, 1, NULL) == 1 ? events[0].res : -1);
}

// This differs between file systems, and runs only with the argument `nowait`.
static void without_blocking(void) {
    int direct = open("direct", O_RDWR | O_CREAT | O_DIRECT, 0644);
    struct iocb write = with_flags(request(IOCB_CMD_PWRITE, direct, block, BLOCK, 0), RWF_NOWAIT);
    run("extending", write);
    show("ftruncate", ftruncate(direct, BLOCK));
    run("into a hole", write);
    run("blocking", with_flags(write, RWF_DSYNC));
    run("overwriting", write);
    run("buffered", with_flags(request(IOCB_CMD_PWRITE, file, "x", 1, 0), RWF_NOWAIT));
}

static void invalid_requests(void) {
    struct iocb good = request(IOCB_CMD_PWRITE, file, "x", 1, 0), bad = request(IOCB_CMD_PWRITE, 999, "x", 1, 0), reserved = good;
    reserved.aio_reserved2 = 1;
    run("bad descriptor", bad);
    run("reserved field", reserved);
    run("unknown opcode", request(IOCB_CMD_NOOP, file, NULL, 0, 0));
    run("unknown flag", with_flags(good, 1 << 30));
    run("negative offset", request(IOCB_CMD_PWRITE, file, "x", 1, -1));
    run("negative count", request(IOCB_CMD_PWRITE, file, "x", -1, 0));
    run("read-only file", request(IOCB_CMD_PWRITE, open("file", O_RDONLY), "x", 1, 0));
    run("write-only file", request(IOCB_CMD_PREAD, open("file", O_WRONLY), block, 1, 0));
    run("read of a directory", request(IOCB_CMD_PREAD, open(".", O_RDONLY), block, 1, 0));
    run("bad buffer", request(IOCB_CMD_PREAD, file, (void *)UNMAPPED, 1, 0));
    run("bad iovec", request(IOCB_CMD_PREADV, file, (void *)UNMAPPED, 1, 0));
    run("too many iovecs", request(IOCB_CMD_PREADV, file, block, 1025, 0));
    run("fsync with a count", request(IOCB_CMD_FSYNC, file, NULL, 1, 0));
    run("fsync of a pipe", request(IOCB_CMD_FSYNC, channel[0], NULL, 0, 0));
    run("closed eventfd", with_eventfd(good, 999));
    run("a file as the eventfd", with_eventfd(good, file));
    struct iocb *batch[] = {&good, &good, &bad, &good}, *unmapped[] = {&good, (void *)UNMAPPED};
    show("partial batch", syscall(SYS_io_submit, context, 4L, batch));
    show("batch with a bad address", syscall(SYS_io_submit, context, 2L, unmapped));
    show("bad address", syscall(SYS_io_submit, context, 1L, unmapped + 1));
    show("empty batch", syscall(SYS_io_submit, context, 0L, NULL));
    show("negative batch", syscall(SYS_io_submit, context, -1L, batch));
    show("bad context", syscall(SYS_io_submit, 0L, 1L, batch));
    show("events to a bad address", syscall(SYS_io_getevents, context, 1L, 1L, UNMAPPED, NULL));
    show("more than the maximum", reap(2, 1, NULL));
    show("negative minimum", reap(-1, 1, NULL));
    show("two of three", reap(1, 2, NULL));
    show("timeout after one", reap(2, 8, &(struct timespec){0, 1000000}));
    show("timeout that is not normalised", reap(1, 8, &(struct timespec){-1, 1000001000}));
    show("no minimum", reap(0, 8, NULL));
}

static void notifications(void) {
    int counter = eventfd(0, 0);
    eventfd_t count;
    struct iocb sync = with_eventfd(request(IOCB_CMD_FSYNC, file, NULL, 0, 0), counter);
    submit(&sync);
    show("eventfd", eventfd_read(counter, &count) ?: (long)count);
    show("its event", reap(1, 8, &no_time));

    struct iocb readable = request(IOCB_CMD_POLL, channel[0], (void *)POLLIN, 0, 0);
    run("poll that is ready", request(IOCB_CMD_POLL, channel[1], (void *)POLLOUT, 0, 0));
    run("poll of a file", request(IOCB_CMD_POLL, file, (void *)POLLIN, 0, 0));
    submit(&readable);
    show("poll that waits", reap(1, 8, &no_time));
    show("cancel", syscall(SYS_io_cancel, context, &readable, events));
    show("cancelled", reap(1, 8, NULL) == 1 ? events[0].res : -1);
    show("cancel again", syscall(SYS_io_cancel, context, &readable, events));
    submit(&readable);
    show("write", write(channel[1], "x", 1));
    show("poll that ends", reap(1, 8, NULL) == 1 ? events[0].res & POLLIN : -1);
    show("read", read(channel[0], block, 1));
    submit(&sync);
    show("cancel of an fsync", syscall(SYS_io_cancel, context, &sync, events));
    show("its event", reap(1, 8, NULL));
}

static void ring_in_user_space(void) {
    volatile struct ring *ring = (struct ring *)context;
    struct iocb sync = request(IOCB_CMD_FDSYNC, file, NULL, 0, 0), read = request(IOCB_CMD_PREAD, file, block, 1, 0);
    sync.aio_data = 5;
    submit(&sync);
    while (ring->head == ring->tail) {}
    show("event in the ring", ring->events[ring->head].data);
    ring->head = ring->tail;
    show("consumed", reap(0, 8, NULL));
    unsigned submitted = 0, reaped = 0;
    for (read.aio_data = 0; submit(&read) == 1; read.aio_data++) submitted++;
    show("full ring", -1);
    show("it took what was asked for", submitted >= 8 && submitted < ring->nr);
    for (long count; (count = reap(0, 8, NULL)) > 0;)
        for (int index = 0; index < count; index++) reaped += events[index].data == reaped;
    show("in order across the end of the ring", reaped == submitted);
}

static void on_signal(int signal) { printf("signal %d\n", signal); }

static void signals(void) {
    sigaction(SIGALRM, &(struct sigaction){.sa_handler = on_signal, .sa_flags = SA_RESTART}, NULL);
    setitimer(ITIMER_REAL, &(struct itimerval){.it_value = {0, 200000}}, NULL);
    show("interrupted", reap(1, 8, NULL));
    sigset_t blocked, none;
    sigemptyset(&none);
    sigemptyset(&blocked);
    sigaddset(&blocked, SIGALRM);
    sigprocmask(SIG_BLOCK, &blocked, NULL);
    raise(SIGALRM);
    size_t mask[] = {(size_t)&none, 8}, wrong_size[] = {(size_t)&none, 4};
    show("blocked", syscall(SYS_io_pgetevents, context, 1L, 8L, events, &(struct timespec){0, 1000}, NULL));
    show("mask of a wrong size", syscall(SYS_io_pgetevents, context, 1L, 8L, events, NULL, wrong_size));
    show("unblocked", syscall(SYS_io_pgetevents, context, 1L, 8L, events, NULL, mask));
    sigprocmask(SIG_BLOCK, NULL, &blocked);
    show("blocked again", sigismember(&blocked, SIGALRM));
}

static void *wait_for_event(void *unused) {
    show("waiter of a destroyed context", reap(1, 8, NULL));
    return unused;
}

static void lifetime(char *program) {
    if (fork() == 0) {
        // Whether the child can still read the ring depends on the version of Linux.
        show("child", reap(0, 8, NULL));
        context = 0;
        syscall(SYS_io_setup, 1, &context);
        char id[32];
        sprintf(id, "%lu", context);
        execl(program, program, "inherited", id, NULL);
    }
    wait(NULL);
    run("parent", request(IOCB_CMD_FSYNC, file, NULL, 0, 0));
    pthread_t waiter;
    pthread_create(&waiter, NULL, wait_for_event, NULL);
    usleep(20000);
    long destroyed = syscall(SYS_io_destroy, context);
    pthread_join(waiter, NULL);
    show("destroy", destroyed);
    show("destroy again", syscall(SYS_io_destroy, context));
    show("its ring", msync((void *)context, BLOCK, MS_ASYNC));

    context = 0;
    syscall(SYS_io_setup, 1, &context);
    eventfd_t count;
    struct iocb readable = request(IOCB_CMD_POLL, channel[0], (void *)POLLIN, 0, 0);
    submit(&readable);
    int counter = eventfd(0, EFD_NONBLOCK);
    struct iocb sync = with_eventfd(request(IOCB_CMD_FSYNC, file, NULL, 0, 0), counter);
    submit(&sync);
    syscall(SYS_io_destroy, context);
    show("destroy waits", eventfd_read(counter, &count) ?: (long)count);
}

int main(int argc, char **argv) {
    setvbuf(stdout, NULL, _IOLBF, 0);
    if (argc > 2) {
        context = strtoul(argv[2], NULL, 10);
        show("after execve", reap(0, 8, NULL));
        return 0;
    }
    file = open("file", O_RDWR | O_CREAT | O_TRUNC, 0644);
    unlink("direct");
    if (pipe(channel)) return 1;
    if (argc > 1) {
        syscall(SYS_io_setup, 1, &context);
        without_blocking();
        return 0;
    }
    setup();
    transfers();
    direct_transfers();
    invalid_requests();
    notifications();
    ring_in_user_space();
    signals();
    lifetime(argv[0]);
}
