/* While the file $CHAOS_SYNC_FAILS exists, fsync, fdatasync and msync of this process fail with EIO.
 *
 *     gcc -shared -fPIC -O2 -o failsync.so failsync.c -ldl       LD_PRELOAD=failsync.so CHAOS_SYNC_FAILS=/path …
 *
 * Nothing is synced then, as with a dying device. Whatever was written stays in the page cache: it shows what a node
 * says, not what survives (a power cut shows that).
 *
 * While the file $CHAOS_SYNC_DELAY exists, each sync first waits for the milliseconds at its start, and adds a dot to it.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

static void delay(void) {
    const char *path = getenv("CHAOS_SYNC_DELAY");
    int file = path ? open(path, O_RDWR | O_APPEND | O_CLOEXEC) : -1;
    if (file < 0) return;
    char text[16] = {0};
    int noted = read(file, text, sizeof text - 1) > 0 && write(file, ".", 1) == 1;
    close(file);
    if (noted) usleep(atoi(text) * 1000);
}

static int fails(void) {
    delay();
    const char *flag = getenv("CHAOS_SYNC_FAILS");
    if (!flag || access(flag, F_OK)) return 0;
    errno = EIO;
    return 1;
}

#define REAL(name, ...) ((int (*)(__VA_ARGS__))dlsym(RTLD_NEXT, #name))

int fsync(int fd) { return fails() ? -1 : REAL(fsync, int)(fd); }
int fdatasync(int fd) { return fails() ? -1 : REAL(fdatasync, int)(fd); }
int msync(void *start, size_t length, int flags) {
    return fails() ? -1 : REAL(msync, void *, size_t, int)(start, length, flags);
}
