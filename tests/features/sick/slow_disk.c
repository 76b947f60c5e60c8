/* Preloaded into a node, this library delays the node's syncs and reads. The file $SICK_DELAYS holds `struct delays`.
   Plain writes stay fast, because they only reach the page cache. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

enum { STEP_MS = 50 };

static const volatile struct delays {
    int sync_ms;
    int read_ms;
} *delays;

static __typeof__(fsync) *real_fsync;
static __typeof__(fdatasync) *real_fdatasync;
static __typeof__(pread64) *real_pread64;

__attribute__((constructor)) static void set_up(void) {
    int file = open(getenv("SICK_DELAYS"), O_RDONLY);
    delays = mmap(NULL, sizeof *delays, PROT_READ, MAP_SHARED, file, 0);
    if (delays == MAP_FAILED) {
        perror("cannot map $SICK_DELAYS");
        exit(1);
    }
    close(file);
    real_fsync = dlsym(RTLD_NEXT, "fsync");
    real_fdatasync = dlsym(RTLD_NEXT, "fdatasync");
    real_pread64 = dlsym(RTLD_NEXT, "pread64");
}

/* Reads the delay at each step, so that healing the disk also releases the calls that hang. */
static void delay(const volatile int *ms) {
    for (int waited = 0; waited < *ms; waited += STEP_MS) usleep(STEP_MS * 1000);
}

int fsync(int file) {
    delay(&delays->sync_ms);
    return real_fsync(file);
}

int fdatasync(int file) {
    delay(&delays->sync_ms);
    return real_fdatasync(file);
}

ssize_t pread64(int file, void *buffer, size_t size, off64_t offset) {
    delay(&delays->read_ms);
    return real_pread64(file, buffer, size, offset);
}

ssize_t pread(int file, void *buffer, size_t size, off_t offset) {
    return pread64(file, buffer, size, offset);
}
