// Makes the syscalls that the simulator can handle without stopping a thread, and checks their
// results against Linux's. Prints how many of each kind took that fast path.
//
//   fast_path serve          an echo server on port 7000
//   fast_path ask HOST       its client
//   fast_path loopback       both, in one process
//   fast_path futex          wakes threads that wait on a futex
//   fast_path rival          counts how often a woken thread runs before its waker continues
//   fast_path scribble       overwrites the memory that it shares with the simulator
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/futex.h>
#include <netdb.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/ioctl.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { ROUNDS = 300, MESSAGE_BYTES_MAX = 6000, WAITERS = 3 };

static long fast_calls[512];

// Makes a syscall, and checks that the flags and the argument registers survive it. The kernel
// leaves the flags in r11, and the fast path leaves the same address as in rcx.
static __attribute__((noinline)) long call(long number, long a, void *b, long c, long d) {
    register long r10 __asm__("r10") = d;
    register long r8 __asm__("r8") = 0;
    register long r9 __asm__("r9") = 0;
    register long r11 __asm__("r11");
    long result = number, rdi = a, rdx = c, rcx;
    void *rsi = b;
    char carry, zero;
    __asm__ volatile("cmp %%eax, %%eax; stc; mov $0, %%r11d; syscall"
                     : "+a"(result), "+D"(rdi), "+S"(rsi), "+d"(rdx), "+r"(r10), "+r"(r8), "+r"(r9),
                       "=c"(rcx), "=r"(r11), "=@ccc"(carry), "=@ccz"(zero)
                     :
                     : "memory");
    fast_calls[number] += r11 == rcx;
    assert(carry && zero && rdi == a && rsi == b && rdx == c && r10 == d && r8 == 0 && r9 == 0);
    return result;
}

static int listen_on(int port) {
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(port)};
    int listener = socket(AF_INET, SOCK_STREAM, 0);
    assert(bind(listener, (void *)&address, sizeof address) == 0 && listen(listener, 1) == 0);
    return listener;
}

static void *echo(void *listener) {
    char buffer[MESSAGE_BYTES_MAX];
    for (;;) {
        int peer = accept((long)listener, NULL, NULL);
        for (long len; (len = read(peer, buffer, sizeof buffer)) > 0;)
            assert(write(peer, buffer, len) == len);
        close(peer);
    }
}

static void wait_for_bytes(int fd, int len) {
    for (int unread = 0; unread < len; ioctl(fd, FIONREAD, &unread)) usleep(200);
}

// Sends a message and reads its echo, both in random pieces, through two descriptors of one socket.
static void exchange(int fds[2], int epoll) {
    char sent[MESSAGE_BYTES_MAX], received[MESSAGE_BYTES_MAX];
    struct epoll_event event;
    int len = 1 + rand() % (rand() % 4 ? 100 : MESSAGE_BYTES_MAX);
    for (int i = 0; i < len; i++) sent[i] = rand();
    for (int done = 0, piece; done < len; done += piece) {
        piece = 1 + rand() % (len - done);
        memcpy(received, sent + done, piece);
        int fd = fds[rand() % 8 == 0];
        assert(call(SYS_write, fd, (void *)8, piece, 0) == -EFAULT);
        assert(call(rand() % 2 ? SYS_write : SYS_sendto, fd, received, piece, 0) == piece);
        // The data must have been copied.
        memset(received, 0, piece);
    }
    wait_for_bytes(fds[0], len);
    assert(call(SYS_read, fds[0], received, -1, 0) == -EFAULT);
    assert(call(SYS_read, fds[0], received, 1L << 48, 0) == -EFAULT);
    assert(call(SYS_recvfrom, fds[0], received, 1, MSG_PEEK) == 1);
    assert(call(SYS_epoll_wait, epoll, &event, 1, 0) == 1);
    for (int done = 0; done < len;) {
        int limit = 1 + rand() % len;
        int expected = limit < len - done ? limit : len - done;
        int number = rand() % 2 ? SYS_read : SYS_recvfrom;
        assert(call(number, fds[rand() % 8 == 0], received + done, limit, 0) == expected);
        done += expected;
    }
    assert(memcmp(sent, received, len) == 0);
    assert(call(SYS_read, fds[0], received, 1, 0) == -EAGAIN);
    usleep(100);
    assert(call(SYS_epoll_wait, epoll, &event, 0, 0) == -EINVAL);
    assert(call(SYS_epoll_pwait, epoll, &event, 1, 0) == 0);
    assert(call(SYS_gettid, 0, NULL, 0, 0) == getpid());
}

static void ask(struct sockaddr_in address) {
    int fd = socket(AF_INET, SOCK_STREAM, 0), epoll = epoll_create1(0), on = 1;
    assert(connect(fd, (void *)&address, sizeof address) == 0);
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    fcntl(fd, F_SETFL, O_NONBLOCK);
    epoll_ctl(epoll, EPOLL_CTL_ADD, fd, &(struct epoll_event){.events = EPOLLIN});
    int fds[2] = {fd, dup(fd)};
    for (int round = 0; round < ROUNDS; round++) exchange(fds, epoll);
    // A blocking read waits instead of failing.
    char byte = 'x';
    fcntl(fd, F_SETFL, 0);
    assert(call(SYS_write, fd, &byte, 1, 0) == 1 && call(SYS_read, fd, &byte, 1, 0) == 1);
    // A bad buffer leaves the data in the socket, and MSG_TRUNC discards it without a buffer.
    assert(call(SYS_write, fd, &byte, 1, 0) == 1 && call(SYS_read, fd, (void *)8, 1, 0) == -EFAULT);
    assert(call(SYS_recvfrom, fd, (void *)8, 1, MSG_DONTWAIT) == -EFAULT);
    assert(call(SYS_recvfrom, fd, NULL, 9, MSG_DONTWAIT | MSG_TRUNC) == 1);
    assert(shutdown(fd, SHUT_WR) == 0 && call(SYS_sendto, fd, &byte, 1, MSG_NOSIGNAL) == -EPIPE);
    assert(call(SYS_read, fd, &byte, 1, 0) == 0);
    assert(close(fd) == 0 && call(SYS_read, fd, &byte, 1, 0) == -EBADF);
    // A poll that may not block does not take a signal that its mask would let through.
    sigset_t all, none;
    sigfillset(&all);
    sigemptyset(&none);
    sigprocmask(SIG_BLOCK, &all, NULL);
    syscall(SYS_tgkill, getpid(), getpid(), SIGUSR1);
    assert(epoll_pwait(epoll_create1(0), &(struct epoll_event){0}, 1, 0, &none) == 0);
    assert(syscall(SYS_futex, NULL, FUTEX_WAKE, 1) == -1 && errno == EFAULT);
}

static int word, other_word;

static void *wait_on_word(void *unused) {
    for (;;) syscall(SYS_futex, &word, FUTEX_WAIT_PRIVATE, 0, NULL);
    return unused;
}

static long wake(int *address, int limit) {
    return call(SYS_futex, (long)address, (void *)FUTEX_WAKE_PRIVATE, limit, 0);
}

static void wake_waiters(void) {
    pthread_t thread;
    for (int i = 0; i < WAITERS; i++) pthread_create(&thread, NULL, wait_on_word, NULL);
    for (int round = 0; round < ROUNDS; round++) {
        usleep(1000);
        assert(wake(&other_word, 1) == 0);
        int limit = 1 + round % (WAITERS + 1);
        int woken = wake(&word, limit);
        assert(woken == (limit < WAITERS ? limit : WAITERS));
        // A woken thread may already be waiting again.
        assert(wake(&word, WAITERS) >= WAITERS - woken);
    }
    usleep(1000);
    assert(wake(&word, 0) == 1);
    assert(wake(&word, -1) == 1);
    assert(wake((int *)((char *)&word + 1), 1) < 0);
    assert(syscall(SYS_futex, &word, FUTEX_WAKE_BITSET_PRIVATE, 1, NULL, NULL, 0) == -1 && errno == EINVAL);
    assert(syscall(SYS_futex, &word, FUTEX_WAKE_PRIVATE | FUTEX_CLOCK_REALTIME, 1) == -1 && errno == ENOSYS);
}

static volatile int wakeups;

static void *count_wakeups(void *unused) {
    for (;; wakeups++) syscall(SYS_futex, &word, FUTEX_WAIT_PRIVATE, 0, NULL);
    return unused;
}

static void race_with_woken_thread(void) {
    pthread_t thread;
    pthread_create(&thread, NULL, count_wakeups, NULL);
    int overtaken = 0;
    for (int round = 0; round < 10 * ROUNDS; round++) {
        usleep(1000);
        for (int i = 0; i < 10; i++) call(SYS_gettid, 0, NULL, 0, 0);
        int before = wakeups;
        wake(&word, 1);
        overtaken += wakeups != before;
    }
    printf("overtaken: %d\n", overtaken);
}

static void scribble(void) {
    char line[300], *start, *end;
    FILE *maps = fopen("/proc/self/maps", "r");
    while (fgets(line, sizeof line, maps))
        if (strstr(line, "memfd:wavetank") && sscanf(line, "%p-%p", &start, &end) == 2)
            memset(start, 0x55, end - start);
}

int main(int argc, char **argv) {
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(7000)};
    assert(argc > 1);
    if (!strcmp(argv[1], "serve")) echo((void *)(long)listen_on(7000));
    if (!strcmp(argv[1], "ask")) {
        memcpy(&address.sin_addr, gethostbyname(argv[2])->h_addr, sizeof address.sin_addr);
        ask(address);
    }
    if (!strcmp(argv[1], "loopback")) {
        pthread_t thread;
        long listener = listen_on(0);
        getsockname(listener, (void *)&address, &(socklen_t){sizeof address});
        address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
        pthread_create(&thread, NULL, echo, (void *)listener);
        ask(address);
    }
    if (!strcmp(argv[1], "futex")) wake_waiters();
    if (!strcmp(argv[1], "rival")) race_with_woken_thread();
    if (!strcmp(argv[1], "scribble")) scribble();
    for (int number = 0; number < 512; number++)
        if (fast_calls[number]) printf("syscall %d: %ld\n", number, fast_calls[number]);
}
