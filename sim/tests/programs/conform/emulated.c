// Executes integer instructions twice: right after a syscall, where the steps of a thread hold emulate them, and later on
// the real CPU. Aborts if a result or a defined flag differs.
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define ROUNDS 6000
// More instructions than a hold steps over.
#define DISTANCE 600

// The flags as `lahf; seto %al` leaves them in ax.
enum { OF = 1, CF = 1 << 8, PF = 1 << 10, AF = 1 << 12, ZF = 1 << 14, SF = 1 << 15 };
enum { ALL = OF | CF | PF | AF | ZF | SF, LOGIC = ALL & ~AF, SHIFT = LOGIC & ~OF, PRODUCT = OF | CF };

struct state {
    uint64_t rbx, rcx, memory, flags;
};

// Each case is its code, which uses rbx, rcx and the memory at rdx, and the flags that it defines.
#define SIZES(X, op, flags)                                                                                              \
    X(op " %%cl, %%bh", flags) X(op " %%cx, (%%rdx)", flags) X(op " (%%rdx), %%ebx", flags) X(op " %%rcx, %%rbx", flags) \
    X(op "q $-3, (%%rdx)", flags)
#define UNARY(X, op) X(op " %%bl", ALL) X(op "w (%%rdx)", ALL) X(op " %%ebx", ALL) X(op " %%rbx", ALL)
#define SHIFTS(X, op)                                                                             \
    X(op " $1, %%bl", LOGIC) X(op "w $5, (%%rdx)", SHIFT) X(op " %%cl, %%ebx", SHIFT) X(op " %%cl, %%rbx", SHIFT)
#define CONDITION(X, cc) X("set" cc " (%%rdx); cmov" cc " %%ecx, %%ebx; j" cc " 1f; not %%rcx; 1:", ALL)
#define CASES(X)                                                                                                          \
    SIZES(X, "add", ALL) SIZES(X, "sub", ALL) SIZES(X, "cmp", ALL) SIZES(X, "mov", ALL) SIZES(X, "and", LOGIC)            \
    SIZES(X, "or", LOGIC) SIZES(X, "xor", LOGIC) SIZES(X, "test", LOGIC)                                                  \
    UNARY(X, "inc") UNARY(X, "dec") UNARY(X, "neg") UNARY(X, "not") SHIFTS(X, "shl") SHIFTS(X, "shr") SHIFTS(X, "sar")    \
    CONDITION(X, "o") CONDITION(X, "no") CONDITION(X, "b") CONDITION(X, "ae") CONDITION(X, "e") CONDITION(X, "ne")        \
    CONDITION(X, "be") CONDITION(X, "a") CONDITION(X, "s") CONDITION(X, "ns") CONDITION(X, "p") CONDITION(X, "np")        \
    CONDITION(X, "l") CONDITION(X, "ge") CONDITION(X, "le") CONDITION(X, "g")                                             \
    X("imul %%cx, %%bx", PRODUCT) X("imul $-7, (%%rdx), %%ebx", PRODUCT) X("imul %%rcx, %%rbx", PRODUCT)                  \
    X("movzbl %%ch, %%ebx", ALL) X("movsbw (%%rdx), %%bx", ALL) X("movswl %%cx, %%ebx", ALL) X("movslq %%ecx, %%rbx", ALL) \
    X("mov %%rbx, %%rax; cltq; mov %%rax, %%rbx", ALL) X("mov %%fs:0, %%rbx", ALL) X("lock addl %%ecx, (%%rdx)", ALL)     \
    X("lea -9(%%rbx, %%rcx, 4), %%rbx", ALL) X("lea 5(%%ebx, %%ecx), %%rbx", ALL) X("lea 0(%%rip), %%ebx", ALL)           \
    X("lea -128(%%rsp), %%rsp; push $-2; push (%%rdx); push %%rsp; pop %%rcx; pop %%rbx; pop %%rax; sub %%rsp, %%rcx;"    \
      "add %%rax, %%rbx; lea 128(%%rsp), %%rsp", ALL)

#define EXECUTE(code, defined)                                                           \
    case __COUNTER__:                                                                    \
        __asm__ volatile("cmp %%rcx, %%rbx;" code "; lahf; seto %%al"                    \
                         : "+b"(state->rbx), "+c"(state->rcx), "=&a"(state->flags)       \
                         : "d"(&state->memory)                                           \
                         : "memory", "cc");                                              \
        state->flags &= defined;                                                         \
        return code;

__attribute__((noipa)) static const char *execute(int index, struct state *state) {
    switch (index) { CASES(EXECUTE) }
    abort();
}

enum { CASE_COUNT = __COUNTER__ };

// Mostly values at the edges of the four sizes.
static uint64_t sample(void) {
    uint64_t edge = (uint64_t)1 << ((8 << random() % 4) - 1);
    uint64_t choices[] = {random() % 3 - 1, edge + random() % 3 - 1, -edge, (uint64_t)random() << 40 ^ random() * random()};
    return choices[random() % 4];
}

int main(void) {
    for (int round = 0; round < ROUNDS; round++) {
        struct state emulated = {sample(), sample(), sample()}, real = emulated;
        usleep(10000);
        const char *code = execute(round % CASE_COUNT, &emulated);
        for (volatile int step = 0; step < DISTANCE; step++) {}
        execute(round % CASE_COUNT, &real);
        if (emulated.rbx != real.rbx || emulated.rcx != real.rcx || emulated.memory != real.memory || emulated.flags != real.flags) {
            fprintf(stderr, "`%s` differs\n", code);
            abort();
        }
    }
    fputs("all agree\n", stderr);
    pause();
}
