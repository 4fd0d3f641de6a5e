/* Replaces each sync of a file by the raw system call that $SYNC names, or by nothing. */
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

int fsync(int file) {
    const char *call = getenv("SYNC");
    if (strcmp(call, "syncfs") == 0) return syscall(SYS_syncfs, file);
    if (strcmp(call, "sync") == 0) return syscall(SYS_sync);
    return 0;
}

int fdatasync(int file) { return fsync(file); }
