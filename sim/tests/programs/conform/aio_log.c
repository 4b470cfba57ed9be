// Saves `new` in the file `db` with Linux AIO, and prints `saved` once that is durable.
// Usage: aio_log dsync|direct|fsync|exit correct|early. With `early`, it has a bug: it does not wait for the completion.
#define _GNU_SOURCE
#include <fcntl.h>
#include <linux/aio_abi.h>
#include <linux/fs.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

static aio_context_t context;
static char block[4096] __attribute__((aligned(4096))) = "new";

static void submit(struct iocb *iocb) {
    if (!context && syscall(SYS_io_setup, 1, &context)) abort();
    if (syscall(SYS_io_submit, context, 1L, &iocb) != 1) abort();
}

static void complete(void) {
    struct io_event event;
    if (syscall(SYS_io_getevents, context, 1L, 1L, &event, NULL) != 1 || event.res < 0) abort();
}

static void acknowledge(void) {
    if (write(1, "saved\n", 6) != 6) abort();
}

int main(int argc, char **argv) {
    int is_direct = !strcmp(argv[1], "direct"), is_early = !strcmp(argv[2], "early");
    int fd = open("db", O_WRONLY | (is_direct ? O_DIRECT | O_DSYNC : 0));
    struct iocb save = {.aio_lio_opcode = IOCB_CMD_PWRITE, .aio_fildes = fd, .aio_buf = (size_t)block, .aio_nbytes = is_direct ? sizeof block : 3};
    struct iocb sync = {.aio_lio_opcode = IOCB_CMD_FDSYNC, .aio_fildes = fd};
    if (!strcmp(argv[1], "exit")) {
        // The exit of a process waits for its requests.
        save.aio_rw_flags = RWF_DSYNC;
        if (fork() == 0) return submit(&save), 0;
        wait(NULL);
        return acknowledge(), 0;
    }
    if (!strcmp(argv[1], "dsync")) save.aio_rw_flags = RWF_DSYNC;
    submit(&save);
    if (!strcmp(argv[1], "fsync")) {
        complete();
        submit(&sync);
    }
    if (is_early) acknowledge();
    complete();
    if (!is_early) acknowledge();
}
