// With LD_PRELOAD, makes the disk slow or the clock late while the directory $MACHINE has a file of that name.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

static int has(const char *fault) {
    char path[4096];
    snprintf(path, sizeof path, "%s/%s", getenv("MACHINE"), fault);
    return access(path, F_OK) == 0;
}

static int sync_with(const char *name, int file) {
    if (has("slow-disk")) usleep(400000);
    return ((int (*)(int))dlsym(RTLD_NEXT, name))(file);
}

int fsync(int file) { return sync_with("fsync", file); }

int fdatasync(int file) { return sync_with("fdatasync", file); }

int clock_gettime(clockid_t clock, struct timespec *time) {
    int code = ((int (*)(clockid_t, struct timespec *))dlsym(RTLD_NEXT, "clock_gettime"))(clock, time);
    if (clock == CLOCK_REALTIME && has("late-clock")) time->tv_sec -= 3600;
    return code;
}
