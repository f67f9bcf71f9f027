// Preloaded into a broker, makes the monotonic clock of its shards run SLOWDOWN times slower. Under callgrind a shard then has as much
// time for each record as it has on an idle machine, and its periodic work keeps its share.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <linux/io_uring.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>

#define NANOS 1000000000L

static int (*next_clock_gettime)(clockid_t, struct timespec *);
static long (*next_syscall)(long, ...);
static __thread __attribute__((tls_model("initial-exec"))) long factor;

static long thread_factor(void) {
    if (factor == 0) {
        char name[16];
        prctl(PR_GET_NAME, name);
        factor = strncmp(name, "shard-", 6) == 0 ? SLOWDOWN : 1;
        next_clock_gettime = dlsym(RTLD_NEXT, "clock_gettime");
        next_syscall = dlsym(RTLD_NEXT, "syscall");
    }
    return factor;
}

static void scale(struct timespec *time, long times, long divisor) {
    long nanos = (time->tv_sec * NANOS + time->tv_nsec) * times / divisor;
    *time = (struct timespec){nanos / NANOS, nanos % NANOS};
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    int is_slow = thread_factor() > 1 && clock == CLOCK_MONOTONIC;
    int result = next_clock_gettime(clock, time);
    if (is_slow) scale(time, 1, SLOWDOWN);
    return result;
}

long syscall(long number, long a, long b, long c, long flags, long argument, long size) {
    if (thread_factor() > 1 && number == SYS_io_uring_enter && flags & IORING_ENTER_EXT_ARG) {
        struct timespec *timeout = (struct timespec *)((struct io_uring_getevents_arg *)argument)->ts;
        if (timeout) scale(timeout, SLOWDOWN, 1);
    }
    return next_syscall(number, a, b, c, flags, argument, size);
}
