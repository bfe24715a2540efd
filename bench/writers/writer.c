// writer HOST:PORT...: one session of ZooKeeper's C client for each server, which sets its own node.
// See comparison/stay.py.
#include <pthread.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>
#include <zookeeper/zookeeper.h>

enum { INTERVAL_US = 20000 };
static char **hosts;

static long long now(void) {
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  return time.tv_sec * 1000000000ll + time.tv_nsec;
}

static void watch(zhandle_t *client, int type, int state, const char *path, void *server) {
  (void)client, (void)path;
  if (type == ZOO_SESSION_EVENT && state != ZOO_CONNECTED_STATE) printf("%ld %lld disconnect\n", (long)server, now());
}

static void *set_repeatedly(void *argument) {
  long server = (long)argument;
  zhandle_t *client = zookeeper_init(hosts[server], watch, 30000, NULL, argument, 0);
  char path[64];
  if (!client || zoo_create(client, "/c-", "", 0, &ZOO_OPEN_ACL_UNSAFE, ZOO_SEQUENCE, path, sizeof path) != ZOK) {
    fprintf(stderr, "writer: cannot create a node at %s\n", hosts[server]);
    _exit(1);
  }
  for (;; usleep(INTERVAL_US)) {
    struct Stat stat;
    long long began = now();
    int result = zoo_set2(client, path, "x", 1, -1, &stat);
    if (result == ZOK) printf("%ld %lld ok %lld %d\n", server, now(), began, stat.version);
    else printf("%ld %lld error %lld\n", server, now(), began);
  }
}

int main(int count, char **arguments) {
  hosts = arguments + 1;
  setlinebuf(stdout);
  zoo_set_debug_level(0);
  for (long server = 0; server < count - 1; server++) {
    pthread_t thread;
    pthread_create(&thread, NULL, set_repeatedly, (void *)server);
  }
  getchar();
  _exit(0);
}
