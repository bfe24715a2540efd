// A library for LD_PRELOAD. Each write that bypasses the page cache takes SLOW_FLUSH_US longer while the file
// SLOW_SWITCH exists. A flush of GrainKeeper's log is one such write.
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdlib.h>
#include <sys/uio.h>
#include <unistd.h>

ssize_t pwrite64(int file, const void *bytes, size_t length, off64_t offset) {
  if ((fcntl(file, F_GETFL) & O_DIRECT) && access(getenv("SLOW_SWITCH"), F_OK) == 0)
    usleep(atoi(getenv("SLOW_FLUSH_US")));
  return pwritev(file, &(struct iovec){(void *)bytes, length}, 1, offset);
}
