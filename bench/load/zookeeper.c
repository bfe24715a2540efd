// ZooKeeper's client protocol: length-prefixed messages, and replies in the order of the requests.
#include "loadgen.h"

enum { OP_CREATE = 1, OP_DELETE, OP_EXISTS, OP_GET, OP_SET, OP_LIST = 8, OP_PING = 11, OP_CHECK = 13, OP_MULTI, OP_CLOSE = -11 };
enum { EVENT_ID = -1, PING_ID = -2, ANY_VERSION = -1, LONGEST = 64 << 20, MARSHALLING_ERROR = -5 };

static size_t begin(struct buffer *out) { put32(out, 0); return out->length; }

static void end(struct buffer *out, size_t start) {
  uint32_t length = htobe32(out->length - start);
  memcpy(out->bytes + start - 4, &length, 4);
}

static void put_text(struct buffer *out, struct path text) { put32(out, text.length); put(out, text.bytes, text.length); }

static void put_create(struct buffer *out, struct path path, int flags) {
  static const char open_acl[] = "\0\0\0\1\0\0\0\37\0\0\0\5world\0\0\0\6anyone";
  put_text(out, path);
  put_text(out, value);
  put(out, open_acl, sizeof open_acl - 1);
  put32(out, flags);
}

static void put_part(struct buffer *out, int operation, bool last) { put32(out, operation); put(out, last ? "\1" : "\0", 1); put32(out, -1); }

static void greet(struct session *session) {
  size_t start = begin(&session->out);
  put32(&session->out, 0);
  put64(&session->out, 0);
  put32(&session->out, session_timeout);
  put64(&session->out, session->id);
  put_text(&session->out, (struct path){ session->password, sizeof session->password });
  put(&session->out, "\0", 1);
  end(&session->out, start);
}

static bool encode(struct session *session, struct request *request, struct path path, struct path temporary) {
  static const int operations[] = {
    [CREATE] = OP_CREATE, [CREATE_EPHEMERAL] = OP_CREATE, [CREATE_SEQUENTIAL] = OP_CREATE, [DELETE] = OP_DELETE, [SET] = OP_SET, [GET] = OP_GET,
    [EXISTS] = OP_EXISTS, [LIST] = OP_LIST, [MULTI] = OP_MULTI, [WATCH] = OP_GET, [CREATE_CONTENDER] = OP_CREATE,
    [CLOSE] = OP_CLOSE };
  struct buffer *out = &session->out;
  size_t start = begin(out);
  put32(out, next_id(session, request) & 0x7fffffff);
  put32(out, operations[request->kind]);
  switch (request->kind) {
    case CREATE: put_create(out, path, 0); break;
    case CREATE_EPHEMERAL: put_create(out, path, 1); break;
    case CREATE_SEQUENTIAL: put_create(out, path, 2); break;
    case CREATE_CONTENDER: put_create(out, path, 3); break;
    case DELETE: put_text(out, path); put32(out, ANY_VERSION); break;
    case SET: put_text(out, path); put_text(out, value); put32(out, ANY_VERSION); break;
    case GET: case EXISTS: case LIST: put_text(out, path); put(out, "\0", 1); break;
    case WATCH: put_text(out, path); put(out, "\1", 1); break;
    case CLOSE: break;
    case MULTI:
      put_part(out, OP_CHECK, false); put_text(out, path); put32(out, ANY_VERSION);
      put_part(out, OP_SET, false); put_text(out, path); put_text(out, value); put32(out, ANY_VERSION);
      put_part(out, OP_CREATE, false); put_create(out, temporary, 0);
      put_part(out, OP_DELETE, false); put_text(out, temporary); put32(out, ANY_VERSION);
      put_part(out, -1, true);
  }
  end(out, start);
  return true;
}

static void ping(struct session *session) { put32(&session->out, 8); put32(&session->out, PING_ID); put32(&session->out, OP_PING); }

// Returns the error of a reply. A body that does not match the request is also an error.
static int error_of(const struct request *request, const char *reply, uint32_t length) {
  int error = get32(reply + 12);
  if (error) return error;
  if (request->kind == GET || request->kind == WATCH) return length >= 20 && get32(reply + 16) == value.length ? 0 : MARSHALLING_ERROR;
  if (request->kind == LIST) return length >= 20 && get32(reply + 16) > 0 ? 0 : MARSHALLING_ERROR;
  if (request->kind == MULTI) return length < 25 ? MARSHALLING_ERROR : get32(reply + 16) == -1 ? get32(reply + 21) : 0;
  return 0;
}

static size_t decode(struct session *session, const char *bytes, size_t length) {
  size_t at = 0;
  while (length - at >= 4) {
    uint32_t size = get32(bytes + at);
    if (size < 16 || size > LONGEST) fail("session %d received a message of %u bytes", session->number, size);
    if (length - at - 4 < size) break;
    const char *reply = bytes + at + 4;
    at += 4 + size;
    if (session->state == CONNECTING) {
      if (get32(reply + 4) <= 0) { expired(session); continue; }
      session->id = get64(reply + 8);
      if (size >= 36) memcpy(session->password, reply + 20, sizeof session->password);
      connected(session);
      continue;
    }
    int id = get32(reply);
    if (id == EVENT_ID) notified(session);
    else if (id != PING_ID) {
      struct request *request = request_of(session, id);
      if (!request->sent) fail("session %d received a reply without a request", session->number);
      request->body = reply + 16;
      replied(request, error_of(request, reply, size));
    }
  }
  return at;
}

const struct protocol zookeeper = { greet, encode, decode, ping };
