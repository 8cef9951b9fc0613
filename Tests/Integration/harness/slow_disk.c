// Preloaded into a node: a synchronous write takes $WRITE_DELAY milliseconds longer, and all writes wait while the file $DISK_HANGS exists.
#include <fcntl.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static void wait_for_disk(void) {
    while (access(getenv("DISK_HANGS"), F_OK) == 0) usleep(10000);
}

ssize_t pwrite(int descriptor, const void *buffer, size_t count, off_t offset) {
    wait_for_disk();
    if (fcntl(descriptor, F_GETFL) & O_DSYNC) usleep(1000 * atoi(getenv("WRITE_DELAY")));
    return syscall(SYS_pwrite64, descriptor, buffer, count, offset);
}

int fdatasync(int descriptor) {
    wait_for_disk();
    return syscall(SYS_fdatasync, descriptor);
}
