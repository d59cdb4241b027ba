// Preloaded into a program, this appends its writes, syncs and renames to the file `events` in
// its working directory. A sync fails if its path matches the pattern in the file `failing`.

#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <stdio.h>
#include <sys/syscall.h>
#include <unistd.h>

static void note(const char *verb, const char *path) {
    int events = open("events", O_WRONLY | O_APPEND | O_CREAT, 0600);
    dprintf(events, "%s %s\n", verb, path);
    close(events);
}

static const char *path_of(int descriptor) {
    static thread_local char path[4096];
    char link[32];
    snprintf(link, sizeof link, "/proc/self/fd/%d", descriptor);
    ssize_t length = readlink(link, path, sizeof path - 1);
    path[length > 0 ? length : 0] = 0;
    return path;
}

static bool is_failing(const char *path) {
    char pattern[256] = {};
    int failing = open("failing", O_RDONLY);
    if (failing < 0) return false;
    ssize_t length = read(failing, pattern, sizeof pattern - 1);
    close(failing);
    return length > 0 && fnmatch(pattern, path, 0) == 0;
}

// No test that uses this cuts the power, so none waits for the disk.
int fsync(int descriptor) {
    note("sync", path_of(descriptor));
    if (!is_failing(path_of(descriptor))) return 0;
    errno = EIO;
    return -1;
}

int fdatasync(int descriptor) { return fsync(descriptor); }

ssize_t write(int descriptor, const void *bytes, size_t length) {
    note("write", path_of(descriptor));
    return syscall(SYS_write, descriptor, bytes, length);
}

ssize_t pwrite64(int descriptor, const void *bytes, size_t length, off64_t offset) {
    note("write", path_of(descriptor));
    return syscall(SYS_pwrite64, descriptor, bytes, length, offset);
}

int rename(const char *from, const char *to) {
    note("rename-to", to);
    return renameat(AT_FDCWD, from, AT_FDCWD, to);
}
