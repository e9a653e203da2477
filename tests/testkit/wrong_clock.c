/* A wall clock that is wrong by as many nanoseconds as the file named by $WRONG_CLOCK says, from one call to the next.
   Loaded before a program's own libraries. All other clocks are right. */

#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

static const volatile long long *shared;

static long long wrong_by(void) {
    if (!shared) {
        const char *name = getenv("WRONG_CLOCK");
        int file = name ? open(name, O_RDONLY | O_CLOEXEC) : -1;
        void *found = mmap(0, sizeof *shared, PROT_READ, MAP_SHARED, file, 0);
        if (found == MAP_FAILED) return 0;
        shared = found;
        close(file);
    }
    return *shared;
}

int clock_gettime(clockid_t clock, struct timespec *now) {
    long status = syscall(SYS_clock_gettime, clock, now);
    if (status == 0 && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE)) {
        long long told = now->tv_sec * 1000000000LL + now->tv_nsec + wrong_by();
        now->tv_sec = told / 1000000000;
        now->tv_nsec = told % 1000000000;
    }
    return status;
}

int gettimeofday(struct timeval *restrict now, void *restrict zone) {
    struct timespec told;
    int status = clock_gettime(CLOCK_REALTIME, &told);
    now->tv_sec = told.tv_sec;
    now->tv_usec = told.tv_nsec / 1000;
    return status;
}

time_t time(time_t *now) {
    struct timespec told;
    clock_gettime(CLOCK_REALTIME, &told);
    if (now) *now = told.tv_sec;
    return told.tv_sec;
}
