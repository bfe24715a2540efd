// A library for LD_PRELOAD. Each write that bypasses the page cache takes SLOW_FLUSH_US longer while the file
// SLOW_SWITCH exists. A flush of GrainKeeper's log is one such write. With SLOW_SYNC_US, each fdatasync takes that much
// longer, which is how PostgreSQL flushes its log.
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

ssize_t pwrite64(int file, const void *bytes, size_t length, off64_t offset) {
  const char *path = getenv("SLOW_SWITCH");
  if (path && (fcntl(file, F_GETFL) & O_DIRECT) && access(path, F_OK) == 0)
    usleep(atoi(getenv("SLOW_FLUSH_US")));
  return pwritev(file, &(struct iovec){(void *)bytes, length}, 1, offset);
}

int fdatasync(int file) {
  const char *delay = getenv("SLOW_SYNC_US");
  if (delay) usleep(atoi(delay));
  return syscall(SYS_fdatasync, file);
}
