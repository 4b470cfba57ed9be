/* Resolves its argument, and prints the result with what might reveal the simulator's real files. */
#include <arpa/inet.h>
#include <netdb.h>
#include <stdio.h>
#include <sys/prctl.h>

int main(int argc, char **argv) {
    char name[16];
    struct addrinfo *found;
    if (argc != 2 || prctl(PR_GET_NAME, name) || getaddrinfo(argv[1], NULL, NULL, &found)) return 1;
    printf("%s found %s, stack at %p\n", name, inet_ntoa(((struct sockaddr_in *)found->ai_addr)->sin_addr), (void *)name);
}
