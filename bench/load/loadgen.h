// Declarations shared by the load generator and its ZooKeeper and etcd protocols.
#pragma once
#include "common.h"
#include <stdbool.h>
#include <sys/types.h>

enum kind { CREATE, CREATE_EPHEMERAL, CREATE_SEQUENTIAL, CREATE_CONTENDER, DELETE, SET, GET, EXISTS, LIST, MULTI, WATCH,
  CLOSE };

// One slot of a session's pipeline. It sends a request, waits for the reply, and sends the next one.
struct request {
  struct session *session;
  uint64_t sent, random; // `sent`: 0 while no reply is expected
  long number;
  const char *body; // of ZooKeeper's reply, while `replied` runs
  size_t received; // bytes of etcd's reply
  uint32_t stream; // of etcd's connection
  enum kind kind;
};

struct session {
  int number, fd, shift; // `shift`: the number of bits in a request's ID that identify its pipeline slot
  enum { CONNECTING, CONNECTED, CLOSED, LOST } state;
  bool blocked;     // the socket accepts no more bytes
  uint32_t count;   // requests so far
  uint32_t watch;   // etcd's stream of events
  long created, deleted; // nodes in the session's own directory
  bool cleaned;          // that directory is deleted
  uint64_t began;   // the time of its last or next connection attempt
  int attempts;     // to connect
  int64_t id;       // 0 before the first connection
  char password[16];
  struct ssl_st *tls; // NULL without TLS
  struct buffer in, out;
  size_t written;
  struct request *requests;
  struct worker *worker;
};

struct path { const char *bytes; int length; };

struct protocol {
  void (*greet)(struct session *);
  // Appends a request to the session's output. `temporary` is the node that MULTI creates and deletes. Returns false if there will be no reply.
  bool (*encode)(struct session *, struct request *, struct path path, struct path temporary);
  // Handles the complete messages at the beginning of the bytes, and returns their length.
  size_t (*decode)(struct session *, const char *bytes, size_t length);
  void (*ping)(struct session *);
};

extern const struct protocol zookeeper, etcd;
extern struct path value;
extern int session_timeout;

// Called by `decode`. Errors are those of ZooKeeper.
void connected(struct session *session);
void expired(struct session *session);
void replied(struct request *request, int error);
void notified(struct session *session);
void fail(const char *format, ...) __attribute__((noreturn, format(printf, 1, 2)));

void use_tls(const char *file);
void begin_tls(struct session *session); // after each connect; does nothing without use_tls
ssize_t tls_send(struct session *session, const char *bytes, size_t length);
ssize_t tls_receive(struct session *session, char *bytes, size_t capacity);
bool tls_has_input(const struct session *session);    // that the socket no longer reports
bool tls_awaits_input(const struct session *session); // before the handshake can continue

// IDs increase, as HTTP/2 requires for streams, and identify the request's pipeline slot.
static inline uint32_t next_id(struct session *session, struct request *request) {
  return session->count++ << session->shift | (uint32_t)(request - session->requests);
}

static inline struct request *request_of(struct session *session, uint32_t id) { return &session->requests[id & ((1u << session->shift) - 1)]; }
