// Makes each fdatasync of a process slower. `cargo xtask slow-syncs` defines DELAY_MS, and preloads this library.
#define _GNU_SOURCE
#include <sys/syscall.h>
#include <unistd.h>

int fdatasync(int file) {
    usleep(DELAY_MS * 1000);
    return (int)syscall(SYS_fdatasync, file);
}
