/* Debug builds read the time by syscall(2), see crates/tools/cli/src/clock.rs, which libfaketime does not intercept.
 * Preloaded before libfaketime, this hands those calls to it. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <sys/syscall.h>
#include <time.h>

long syscall(long number, long a, long b, long c, long d, long e, long f) {
    static int (*faked)(clockid_t, struct timespec *);
    static long (*real)(long, ...);
    if (number == SYS_clock_gettime && a == CLOCK_REALTIME) {
        if (!faked) faked = dlsym(RTLD_NEXT, "clock_gettime");
        return faked(a, (struct timespec *)b);
    }
    if (!real) real = dlsym(RTLD_NEXT, "syscall");
    return real(number, a, b, c, d, e, f);
}
