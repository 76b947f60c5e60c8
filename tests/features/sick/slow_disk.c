/* Preloaded into a node, this library delays the node's syncs and reads. The file $SICK_DELAYS holds `struct delays`.
   Plain writes stay fast, because they only reach the page cache. With a limited throughput, a sync of the write-ahead
   log also waits for the bytes written to that log. Other files are free, so that the peak rate is steady. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <limits.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

enum { STEP_MS = 50 };

static const volatile struct delays {
    int sync_ms;
    int read_ms;
    int bytes_per_ms; /* 0 is no limit */
} *delays;

static atomic_long unsynced_bytes;

static __typeof__(fsync) *real_fsync;
static __typeof__(fdatasync) *real_fdatasync;
static __typeof__(pread64) *real_pread64;
static __typeof__(write) *real_write;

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
    real_write = dlsym(RTLD_NEXT, "write");
}

/* Reads the delay at each step, so that healing the disk also releases the calls that hang. */
static void delay(const volatile int *ms) {
    for (int waited = 0; waited < *ms; waited += STEP_MS) usleep(STEP_MS * 1000);
}

static bool is_write_ahead_log(int file) {
    char descriptor[32];
    char path[PATH_MAX] = {0};
    snprintf(descriptor, sizeof descriptor, "/proc/self/fd/%d", file);
    return readlink(descriptor, path, sizeof path - 1) > 0 && fnmatch("*[0-9][0-9].log", path, 0) == 0;
}

static void delay_sync(int file) {
    delay(&delays->sync_ms);
    int bytes_per_ms = delays->bytes_per_ms;
    if (bytes_per_ms == 0 || !is_write_ahead_log(file)) return;
    long left_ms = atomic_exchange(&unsynced_bytes, 0) / bytes_per_ms;
    /* In steps, so that lifting the limit also ends a long sync. */
    for (; left_ms > 0 && delays->bytes_per_ms > 0; left_ms -= STEP_MS) {
        usleep((left_ms < STEP_MS ? left_ms : STEP_MS) * 1000);
    }
}

ssize_t write(int file, const void *buffer, size_t size) {
    ssize_t written = real_write(file, buffer, size);
    if (written > 0 && delays->bytes_per_ms > 0 && is_write_ahead_log(file)) unsynced_bytes += written;
    return written;
}

int fsync(int file) {
    delay_sync(file);
    return real_fsync(file);
}

int fdatasync(int file) {
    delay_sync(file);
    return real_fdatasync(file);
}

ssize_t pread64(int file, void *buffer, size_t size, off64_t offset) {
    delay(&delays->read_ms);
    return real_pread64(file, buffer, size, offset);
}

ssize_t pread(int file, void *buffer, size_t size, off_t offset) {
    return pread64(file, buffer, size, offset);
}
