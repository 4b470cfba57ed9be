// `confine NUMBER ERRNO COMMAND...` runs a command without capabilities, under a seccomp filter that denies what
// Docker's default profile denies to the simulator and to common programs. The syscall NUMBER also fails, with ERRNO.
#include <assert.h>
#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stddef.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#define DENY(number, error) \
    BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, number, 0, 1), BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | (error))

int main(int argc, char **argv) {
    assert(argc > 3);
    struct sock_filter code[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        DENY(atoi(argv[1]), atoi(argv[2])),
        DENY(SYS_clone3, ENOSYS),
        DENY(SYS_get_mempolicy, EPERM),
        DENY(SYS_io_uring_setup, EPERM),
        DENY(SYS_kcmp, EPERM),
        DENY(SYS_perf_event_open, EPERM),
        DENY(SYS_personality, EPERM),
        DENY(SYS_pidfd_getfd, EPERM),
        DENY(SYS_unshare, EPERM),
        DENY(SYS_userfaultfd, EPERM),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    struct sock_fprog filter = {sizeof code / sizeof *code, code};
    // This fails for other users than root, who have none to drop.
    for (int capability = 0; capability < 64; capability++) prctl(PR_CAPBSET_DROP, capability, 0, 0, 0);
    assert(prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0);
    assert(prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter) == 0);
    execvp(argv[3], argv + 3);
    return 127;
}
