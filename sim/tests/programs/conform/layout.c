// Checks the addresses and sizes that differ between real kernels, file systems and CPUs. See `another_machine.rs`.
#define _GNU_SOURCE
#include <assert.h>
#include <cpuid.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/auxv.h>
#include <sys/mman.h>
#include <unistd.h>

constexpr long PAGE = 4096;
constexpr long LARGE = 8 << 20;

static char *map(long len, int fd) {
    return mmap(nullptr, len, PROT_READ, MAP_PRIVATE | (fd < 0 ? MAP_ANONYMOUS : 0), fd, 0);
}

int main(int, char **argv) {
    // No large mapping is aligned for huge pages. The odd pages keep that from holding by chance.
    char *above = map(LARGE + PAGE, -1);
    assert(map(LARGE, -1) == above - LARGE);
    assert(map(LARGE + PAGE, -1) == above - 2 * LARGE - PAGE);
    assert(map(LARGE, open(argv[0], O_RDONLY)) == above - 3 * LARGE - PAGE);
    assert(mremap(above, PAGE, LARGE, MREMAP_MAYMOVE) == above - 4 * LARGE - PAGE);

    assert(getauxval(AT_MINSIGSTKSZ) >= 11952 && getauxval(27) == 0);
    unsigned eax, ebx, ecx, edx;
    __cpuid(1, eax, ebx, ecx, edx);
    assert(ebx >> 16 == 1);
    puts("layout is portable");
    fflush(stdout);
    pause();
}
