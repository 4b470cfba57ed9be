// Prints what an execve or an exit leaves in robust mutexes and in the word of set_tid_address(2).
// The output is the same on every run.
#define _GNU_SOURCE
#include <fcntl.h>
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

static struct {
    pthread_mutex_t mutex;
    _Atomic int is_ready, is_sibling_ready, stays_locked, tid_word;
} *shared;

static void await(_Atomic int *flag) {
    while (!*flag) usleep(1000);
}

static void lock(void) { pthread_mutex_lock(&shared->mutex); }

static void set_tid_word(void) { syscall(SYS_set_tid_address, &shared->tid_word); }

// Lets the parent continue, and gives it time to block on the mutex.
static void release_parent(void) {
    shared->is_ready = 1;
    usleep(20000);
}

static void exec(void) {
    release_parent();
    execlp("true", "true", NULL);
}

static void *run_and_stay(void *action) {
    ((void (*)(void))action)();
    shared->is_sibling_ready = 1;
    pause();
    return NULL;
}

static void start_sibling(void (*action)(void)) {
    pthread_t thread;
    pthread_create(&thread, NULL, run_and_stay, action);
}

static void in_sibling(void (*action)(void)) {
    start_sibling(action);
    await(&shared->is_sibling_ready);
}

// The sibling is first in the mutex's queue.
static void lock_with_waiting_sibling(void) {
    lock();
    start_sibling(lock);
    usleep(20000);
}

static void owner_execs(void) { lock(), exec(); }
static void sibling_is_owner(void) { in_sibling(lock), exec(); }
static void sibling_execs(void) { lock(), in_sibling(exec); }

// The caller takes the leader's tid first, so the mutex no longer seems to be its own.
static void owning_sibling_execs(void) {
    shared->stays_locked = 1;
    in_sibling(owner_execs);
}

static void sibling_waits_at_exec(void) { lock_with_waiting_sibling(), exec(); }
static void sibling_waits_at_exit(void) { lock_with_waiting_sibling(), release_parent(); }
static void only_thread_has_word(void) { set_tid_word(), exec(); }
static void sibling_has_word(void) { in_sibling(set_tid_word), exec(); }

// The file passes every check before the kernel's ELF loader.
static void exec_fails(void) {
    int file = open("broken", O_CREAT | O_WRONLY, 0700);
    if (write(file, "\177ELF", 4) != 4 || close(file)) return;
    lock();
    in_sibling(set_tid_word);
    execl("./broken", "broken", NULL);
    printf("after a failed execve: word %d\n", shared->tid_word);
    pthread_mutex_unlock(&shared->mutex);
    exec();
}

static void exits(void) { release_parent(); }

static int run_child(void *action) {
    ((void (*)(void))action)();
    _exit(0);
}

static void try(const char *name, void (*action)(void), int shares_memory) {
    static char stack[1 << 18] __attribute__((aligned(16)));
    shared = mmap(NULL, sizeof *shared, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    shared->tid_word = 1;
    pthread_mutexattr_t attributes;
    pthread_mutexattr_init(&attributes);
    pthread_mutexattr_setpshared(&attributes, PTHREAD_PROCESS_SHARED);
    pthread_mutexattr_setrobust(&attributes, PTHREAD_MUTEX_ROBUST);
    pthread_mutex_init(&shared->mutex, &attributes);
    if (shares_memory) {
        int flags = CLONE_VM | CLONE_VFORK | CLONE_CHILD_CLEARTID | SIGCHLD;
        clone(run_child, stack + sizeof stack, flags, action, NULL, NULL, &shared->tid_word);
    } else if (fork() == 0) {
        run_child(action);
    }
    await(&shared->is_ready);
    struct timespec deadline;
    clock_gettime(CLOCK_REALTIME, &deadline);
    deadline.tv_sec += 20;
    int error = shared->stays_locked ? 0 : pthread_mutex_timedlock(&shared->mutex, &deadline);
    wait(NULL);
    if (shared->stays_locked) error = pthread_mutex_trylock(&shared->mutex);
    printf("%s: %s, word %d\n", name, error ? strerror(error) : "locked", shared->tid_word);
}

#define TRY(action, shares_memory) try(#action, action, shares_memory)

int main(void) {
    setvbuf(stdout, NULL, _IOLBF, 0);
    TRY(owner_execs, 0);
    TRY(sibling_is_owner, 0);
    TRY(sibling_execs, 0);
    TRY(owning_sibling_execs, 0);
    TRY(sibling_waits_at_exec, 0);
    TRY(sibling_waits_at_exit, 0);
    TRY(only_thread_has_word, 0);
    TRY(sibling_has_word, 0);
    TRY(exec_fails, 0);
    TRY(exec, 1);
    TRY(exits, 1);
}
