// Programs whose behaviour would depend on the real CPU or the real clock, unless the simulator prevents it.
// Usage: cpu MODE. Build with `cc -O2 -pthread -mrdrnd -mrdseed`.
#define _GNU_SOURCE
#include <assert.h>
#include <execinfo.h>
#include <cpuid.h>
#include <fcntl.h>
#include <immintrin.h>
#include <pthread.h>
#include <setjmp.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>
#include <x86intrin.h>

static atomic_int flag;

static double seconds(clockid_t clock) {
    struct timespec now;
    clock_gettime(clock, &now);
    return now.tv_sec + now.tv_nsec / 1e9;
}

static void *set_flag_later(void *unused) {
    usleep(3000);
    flag = 1;
    return unused;
}

static void start_thread(void *(*body)(void *)) {
    pthread_t thread;
    pthread_create(&thread, NULL, body, NULL);
}

static void print_random_numbers(void) {
    unsigned long long number;
    while (!_rdrand64_step(&number)) {}
    printf("rdrand %llx\n", number);
    while (!_rdseed64_step(&number)) {}
    printf("rdseed %llx\n", number);
}

static void print_core_numbers(void) {
    unsigned a, b, c, d, from_rdtscp;
    __cpuid(1, a, b, c, d);
    unsigned initial_apic_id = b >> 24;
    __cpuid_count(0xb, 0, a, b, c, d);
    __rdtscp(&from_rdtscp);
    printf("cores %u %u %u\n", initial_apic_id, d, from_rdtscp);
}

// Generates `rdrand eax; ret`, as a JIT compiler would.
static void run_generated_code(void) {
    void *code = mmap(NULL, 4096, PROT_READ | PROT_WRITE | PROT_EXEC, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    memcpy(code, "\x0f\xc7\xf0\xc3", 4);
    ((unsigned (*)(void))code)();
}

static void spin(void) {
    start_thread(set_flag_later);
    while (!flag) _mm_pause();
    printf("flag set at %.9f\n", seconds(CLOCK_MONOTONIC));
}

static void spin_and_count(void) {
    start_thread(set_flag_later);
    unsigned long iterations = 0;
    while (!flag) iterations++;
    printf("flag set after %lu iterations\n", iterations);
}

static void spin_and_wrap(void) {
    start_thread(set_flag_later);
    static volatile unsigned sum;
    while (!flag) sum += 1500;
    printf("flag set at the sum %u\n", sum);
}

// The total would overflow if every wait advanced the counter as the first one does.
static void spin_and_count_repeatedly(void) {
    static volatile int total;
    for (int wait = 0; wait < 100; wait++) {
        flag = 0;
        start_thread(set_flag_later);
        while (!flag) total++;
        if (total < 0) abort();
    }
    printf("100 waits took %d iterations\n", total);
}

// The second use of the loop never has to wait, and reaches its breakpoint many times.
static void spin_then_compute(void) {
    static volatile unsigned long total;
    start_thread(set_flag_later);
    for (int i = 0; i < 10000000; i++) {
        do total++;
        while (!flag);
    }
    printf("the total is %lu\n", total);
}

static void spin_with_backoff(void) {
    start_thread(set_flag_later);
    for (int delay = 1; !flag; delay = delay < 1024 ? 2 * delay : delay) {
        for (int i = 0; i < delay; i++) _mm_pause();
    }
    printf("flag set at %.9f\n", seconds(CLOCK_MONOTONIC));
}

// The inner loop makes an iteration too long for counters, wherever a proof starts.
static void spin_slowly_and_count(void) {
    [[maybe_unused]] static volatile long total;
    start_thread(set_flag_later);
    while (!flag) {
        total++;
        for (volatile int i = 0; i < 300; i++) {}
        for (volatile int i = 0; i < 100; i++) _mm_pause();
    }
}

static atomic_int ring[300];

static void *fill_ring(void *unused) {
    usleep(3000);
    ring[100] = ring[200] = ring[299] = 1;
    return unused;
}

static void poll_ring(void) {
    start_thread(fill_ring);
    int slot = 0;
    while (!ring[slot]) slot = (slot + 1) % 300;
    printf("found slot %d at %.9f\n", slot, seconds(CLOCK_MONOTONIC));
}

static void *count_shared(void *unused) {
    static atomic_long count;
    while (!flag) count++;
    return unused;
}

static void *poll_under_lock(void *unused) {
    static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
    while (!flag) {
        pthread_mutex_lock(&mutex);
        pthread_mutex_unlock(&mutex);
    }
    return unused;
}

static void spin_together(void) {
    for (int i = 0; i < 2; i++) {
        start_thread(count_shared);
        start_thread(poll_under_lock);
    }
    usleep(50000);
    puts("time has passed");
}

static pthread_mutex_t ring_mutex = PTHREAD_MUTEX_INITIALIZER;

static void *scan_ring(void *unused) {
    while (!flag) {
        pthread_mutex_lock(&ring_mutex);
        for (int slot = 0; slot < 150; slot++) assert(!ring[slot]);
        pthread_mutex_unlock(&ring_mutex);
        for (int slot = 150; slot < 300; slot++) assert(!ring[slot]);
    }
    return unused;
}

// A failed `trylock` changes no memory, so only a pause that ends by itself can free the mutex.
static void contend_with_long_loop(void) {
    pthread_t scanner;
    pthread_create(&scanner, NULL, scan_ring, NULL);
    int attempts = 0;
    for (int round = 0; round < 20; round++) {
        do {
            usleep(25000);
            attempts++;
            assert(attempts < 200);
        } while (round % 2 ? pthread_mutex_lock(&ring_mutex) : pthread_mutex_trylock(&ring_mutex));
        pthread_mutex_unlock(&ring_mutex);
    }
    flag = 1;
    pthread_join(scanner, NULL);
    printf("%d attempts until %.9f\n", attempts, seconds(CLOCK_MONOTONIC));
}

static void wait_on_rdtsc(void) {
    unsigned long long start = __rdtsc();
    while (__rdtsc() - start < 300000000) {}
    printf("waited until %.9f\n", seconds(CLOCK_MONOTONIC));
}

// Reads the counter often enough for the simulator to redirect the instruction, and checks that the
// flags and the other registers survive. Prints the instruction's first byte.
static void read_tsc_often(void) {
    unsigned long previous = 0;
    const unsigned char *site;
    for (unsigned long i = 0; i < 5000; i++) {
        unsigned long low, high, rcx = i, flags_before, flags_after;
        __asm__ volatile("lea 1f(%%rip), %[site]; sub $128, %%rsp; cmp $2500, %%rcx; pushf; pop %[before]\n"
                         // The `lea` is encoded as 48 8d 92, so the stub is below the code.
                         "1: rdtsc; lea 0x100(%%rdx), %%rdx; pushf; pop %[after]; add $128, %%rsp"
                         : "=&a"(low), "=&d"(high), "+c"(rcx), [site] "=&r"(site),
                           [before] "=&r"(flags_before), [after] "=&r"(flags_after));
        high -= 0x100;
        unsigned long now = high << 32 | low;
        const unsigned long status_flags = 0x8d5;
        assert(rcx == i && ((flags_before ^ flags_after) & status_flags) == 0);
        assert(low >> 32 == 0 && high >> 32 == 0 && now > previous);
        if (i % 500 == 0) {
            usleep(1000);
            assert(__rdtsc() - now > 500000);
        }
        previous = now;
    }
    printf("%02x %lu\n", *site, previous);
}

// `shl rdx, 32` lets the simulator redirect the `rdtsc`.
static __attribute__((noinline)) unsigned long read_tsc(void) {
    unsigned long low, high;
    __asm__ volatile("rdtsc; shl $32, %%rdx" : "=a"(low), "=d"(high));
    return high | low;
}

static void record_stack_depth(int signal) {
    void *frames[16];
    flag = backtrace(frames, 16);
}

static void use_redirected_tsc(void) {
    double start = seconds(CLOCK_MONOTONIC);
    for (int i = 0; i < 2000000; i++) read_tsc();
    printf("two million reads take less than a second: %d\n", seconds(CLOCK_MONOTONIC) - start < 1);

    record_stack_depth(0);
    int depth_here = flag;
    flag = 0;
    signal(SIGALRM, record_stack_depth);
    ualarm(20000, 0);
    while (!flag) read_tsc();
    printf("a handler can unwind through the reader: %d\n", flag > depth_here);

    // The gigabyte below the program is free on Linux, and holds the stub in a simulation.
    extern char __executable_start;
    const size_t len = 1ul << 30;
    int flags = MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE | MAP_FIXED;
    assert(mmap((void *)((size_t)&__executable_start - len), len, PROT_NONE, flags, -1, 0) != MAP_FAILED);
    printf("the counter can be read after MAP_FIXED: %d\n", read_tsc() > 0);
}

static void *exec_echo(void *unused) {
    execlp("echo", "echo", "replaced", NULL);
    return unused;
}

static void on_timer(union sigval value) { flag = value.sival_int; }

// These print the same on a real machine.
static void use_threads_and_clocks(void) {
    timer_t timer;
    struct sigevent event = {.sigev_notify = SIGEV_THREAD, .sigev_notify_function = on_timer, .sigev_value = {7}};
    timer_create(CLOCK_MONOTONIC, &event, &timer);
    timer_settime(timer, 0, &(struct itimerspec){.it_value = {0, 1000000}}, NULL);
    while (!flag) usleep(1000);
    printf("the timer's thread received %d\n", flag);

    double before = seconds(CLOCK_PROCESS_CPUTIME_ID);
    usleep(300000);
    printf("sleep counts as CPU time: %d\n", seconds(CLOCK_PROCESS_CPUTIME_ID) - before > 0.1);

    before = seconds(CLOCK_MONOTONIC);
    for (int i = 0; i < 200; i++) usleep(1);
    printf("short sleeps include the timer slack: %d\n", seconds(CLOCK_MONOTONIC) - before > 0.002);

    before = seconds(CLOCK_MONOTONIC);
    for (int i = 0; i < 200; i++) {
        double until = seconds(CLOCK_MONOTONIC) + 5e-6;
        struct timespec deadline = {until, (until - (long)until) * 1e9};
        clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &deadline, NULL);
    }
    printf("so do sleeps until a deadline: %d\n", seconds(CLOCK_MONOTONIC) - before > 0.002);

    fflush(stdout);
    start_thread(exec_echo);
    pause();
}

static volatile sig_atomic_t handled;
static sigjmp_buf after_fault;

static void count_signal(int signal) { handled += signal != 0; }

static void read_tsc_and_recover(int signal) {
    handled += __rdtsc() != 0;
    siglongjmp(after_fault, signal);
}

static void set_blocked(int how, int signal) {
    sigset_t set;
    sigemptyset(&set);
    sigaddset(&set, signal);
    sigprocmask(how, &set, NULL);
}

// The simulator's own signals must not disturb the program's. This prints the same on a real machine.
static void use_signals(void) {
    signal(SIGCONT, count_signal);
    set_blocked(SIG_BLOCK, SIGCONT);
    raise(SIGCONT);
    for (volatile long i = 0; i < 50000000; i++) {}
    set_blocked(SIG_UNBLOCK, SIGCONT);
    printf("SIGCONT after a long computation: %d\n", handled);

    signal(SIGTRAP, count_signal);
    set_blocked(SIG_BLOCK, SIGTRAP);
    unsigned registers[4];
    __asm__ volatile("cpuid" : "=a"(registers[0]), "=b"(registers[1]), "=c"(registers[2]), "=d"(registers[3]) : "a"(0));
    raise(SIGTRAP);
    printf("SIGTRAP while blocked: %d\n", handled);
    set_blocked(SIG_UNBLOCK, SIGTRAP);
    printf("SIGTRAP after cpuid: %d\n", handled);

    signal(SIGSEGV, read_tsc_and_recover);
    volatile int *page = mmap(NULL, 4096, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    for (volatile int i = 0; i < 3; i++) {
        if (!sigsetjmp(after_fault, 1)) *page = 1;
    }
    printf("SIGSEGV with rdtsc in its handler: %d\n", handled);

    // The child can take the lock only after the exec below, and the new program waits for the child.
    flock(open("lock", O_CREAT | O_RDWR | O_CLOEXEC, 0600), LOCK_EX);
    fflush(stdout);
    if (fork() == 0) {
        closefrom(3);
        _exit(flock(open("lock", O_RDWR), LOCK_EX));
    }
    usleep(10000);
    set_blocked(SIG_BLOCK, SIGUSR1);
    raise(SIGUSR1);
    set_blocked(SIG_BLOCK, SIGUSR2);
    timer_t timer;
    timer_create(CLOCK_MONOTONIC, &(struct sigevent){.sigev_notify = SIGEV_SIGNAL, .sigev_signo = SIGUSR2}, &timer);
    timer_settime(timer, 0, &(struct itimerspec){.it_value = {0, 1000}}, NULL);
    usleep(10000);
    execl("/proc/self/exe", "cpu", "after_exec", NULL);
}

static void after_exec(void) {
    sigset_t pending;
    sigpending(&pending);
    printf("pending after exec: %d\n", sigismember(&pending, SIGUSR1));
    // The signal of a timer would end the process, but exec has discarded it.
    set_blocked(SIG_UNBLOCK, SIGUSR2);
    printf("lock released by exec: %d\n", wait(NULL) > 0);
}

// This prints the same on a real machine.
static void use_local_sockets(void) {
    int pair[2], queued;
    socketpair(AF_UNIX, SOCK_STREAM, 0, pair);
    send(pair[0], "x", 1, 0);
    ioctl(pair[0], TIOCOUTQ, &queued);
    printf("unread data counts as queued: %d\n", queued > 0);

    socketpair(AF_UNIX, SOCK_DGRAM, 0, pair);
    send(pair[0], "one", 3, 0);
    send(pair[0], "three", 5, 0);
    char data[8];
    struct iovec buffer = {data, sizeof data};
    struct mmsghdr messages[3];
    for (int i = 0; i < 3; i++) messages[i] = (struct mmsghdr){.msg_hdr = {.msg_iov = &buffer, .msg_iovlen = 1}};
    int count = recvmmsg(pair[1], messages, 3, MSG_WAITFORONE, NULL);
    printf("recvmmsg: %d messages of %u and %u bytes\n", count, messages[0].msg_len, messages[1].msg_len);
}

static void print_uptime_and_wait(void) {
    printf("monotonic %.0f\n", seconds(CLOCK_MONOTONIC));
    fflush(stdout);
    pause();
}

int main(int argc, char **argv) {
    const struct {
        const char *name;
        void (*run)(void);
    } modes[] = {
        {"random", print_random_numbers},
        {"cores", print_core_numbers},
        {"jit", run_generated_code},
        {"spin", spin},
        {"count", spin_and_count},
        {"wrap", spin_and_wrap},
        {"repeat", spin_and_count_repeatedly},
        {"compute", spin_then_compute},
        {"backoff", spin_with_backoff},
        {"slow", spin_slowly_and_count},
        {"ring", poll_ring},
        {"together", spin_together},
        {"contend", contend_with_long_loop},
        {"rdtsc", wait_on_rdtsc},
        {"tsc_often", read_tsc_often},
        {"tsc_stub", use_redirected_tsc},
        {"threads", use_threads_and_clocks},
        {"signals", use_signals},
        {"after_exec", after_exec},
        {"sockets", use_local_sockets},
        {"uptime", print_uptime_and_wait},
    };
    for (size_t i = 0; argc == 2 && i < sizeof modes / sizeof *modes; i++) {
        if (strcmp(argv[1], modes[i].name) == 0) {
            modes[i].run();
            return 0;
        }
    }
    return 64;
}
