// slowlink SWITCH MICROSECONDS OFFSET PORT...: forwards each loopback port to the port that is OFFSET higher. While the
// file SWITCH exists, data take MICROSECONDS in each direction. Unlike apart/relay.c it needs no privileges, but it
// suits only small messages: a receiver that does not read stops all connections.
#define _GNU_SOURCE
#include <err.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/prctl.h>
#include <sys/queue.h>
#include <time.h>
#include <unistd.h>

enum { MAX_SOCKETS = 1024, MAX_EVENTS = 64 };

// All chunks have the same delay, so one queue is in the order of their times. An empty chunk ends a connection.
struct chunk { STAILQ_ENTRY(chunk) link; long due; int to, length; char bytes[]; };
static STAILQ_HEAD(, chunk) queue = STAILQ_HEAD_INITIALIZER(queue);
static struct { int target_port, peer; } sockets[MAX_SOCKETS];
static int poller;

static long nanoseconds(void) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return now.tv_sec * 1000000000 + now.tv_nsec;
}

static struct sockaddr *loopback(int port) {
  static struct sockaddr_in address = {.sin_family = AF_INET};
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  address.sin_port = htons(port);
  return (struct sockaddr *)&address;
}

static void watch(int socket, int peer) {
  if (socket >= MAX_SOCKETS) errx(1, "more than %d sockets", MAX_SOCKETS);
  sockets[socket].peer = peer;
  setsockopt(socket, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
  epoll_ctl(poller, EPOLL_CTL_ADD, socket, &(struct epoll_event){EPOLLIN, {.fd = socket}});
}

static void join(int listener) {
  int client = accept(listener, NULL, NULL), server = socket(AF_INET, SOCK_STREAM, 0);
  if (client < 0 || connect(server, loopback(sockets[listener].target_port), sizeof(struct sockaddr_in)) < 0) {
    close(client);
    close(server);
    return;
  }
  watch(client, server);
  watch(server, client);
}

static void receive(int from, long due) {
  static char bytes[1 << 16];
  int to = sockets[from].peer;
  if (to < 0) return;
  int length = read(from, bytes, sizeof bytes);
  if (length <= 0) {
    length = 0;
    sockets[from].peer = sockets[to].peer = -1;
    epoll_ctl(poller, EPOLL_CTL_DEL, from, NULL);
    epoll_ctl(poller, EPOLL_CTL_DEL, to, NULL);
  }
  for (int end = 0; end < (length ? 1 : 2); end++) {
    struct chunk *chunk = malloc(sizeof *chunk + length);
    *chunk = (struct chunk){.due = due, .to = end ? from : to, .length = length};
    memcpy(chunk->bytes, bytes, length);
    STAILQ_INSERT_TAIL(&queue, chunk, link);
  }
}

// Returns the nanoseconds until the next chunk is due.
static long deliver(void) {
  for (struct chunk *chunk; (chunk = STAILQ_FIRST(&queue)); free(chunk)) {
    long left = chunk->due - nanoseconds();
    if (left > 0) return left;
    STAILQ_REMOVE_HEAD(&queue, link);
    if (chunk->length) send(chunk->to, chunk->bytes, chunk->length, MSG_NOSIGNAL);
    else close(chunk->to);
  }
  return 900000000;
}

int main(int argc, char **argv) {
  if (argc < 5) errx(2, "usage: slowlink SWITCH MICROSECONDS OFFSET PORT...");
  prctl(PR_SET_TIMERSLACK, 1);
  poller = epoll_create1(0);
  for (int i = 4; i < argc; i++) {
    int listener = socket(AF_INET, SOCK_STREAM, 0), port = atoi(argv[i]);
    setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int));
    if (bind(listener, loopback(port), sizeof(struct sockaddr_in)) || listen(listener, 128)) err(1, "port %d", port);
    watch(listener, -1);
    sockets[listener].target_port = port + atoi(argv[3]);
  }
  for (struct epoll_event events[MAX_EVENTS];;) {
    int count = epoll_pwait2(poller, events, MAX_EVENTS, &(struct timespec){0, deliver()}, NULL);
    long due = nanoseconds() + (count > 0 && access(argv[1], F_OK) == 0 ? 1000 * atol(argv[2]) : 0);
    for (int i = 0; i < count; i++) {
      if (sockets[events[i].data.fd].target_port) join(events[i].data.fd);
      else receive(events[i].data.fd, due);
    }
  }
}
