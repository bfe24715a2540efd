// The part of etcd's protocol that the load generator needs: gRPC over HTTP/2, with one stream per request. Reads are answered by the connected server, as in ZooKeeper.
#include "loadgen.h"

enum { DATA, HEADERS, RST_STREAM = 3, SETTINGS, PING = 6, GOAWAY, WINDOW_UPDATE };
enum { ACK = 1, END_STREAM = 1, END_HEADERS = 4, FRAME = 9, GRPC_PREFIX = 5, LARGEST_WINDOW = 0x7fffffff, FIRST_WINDOW = 65535 };
enum { NO_NODE = -101, SYSTEM_ERROR = -1 };

static void put_frame(struct buffer *out, uint32_t length, int type, int flags, uint32_t stream) {
  put32(out, length << 8 | type);
  put(out, &(char){ flags }, 1);
  put32(out, stream);
}

// The connection preface also sets the largest flow-control windows. Requests are so small that the server's windows never limit them.
static void greet(struct session *session) {
  static const char preface[] = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", initial_window[] = "\0\4";
  put(&session->out, preface, sizeof preface - 1);
  put_frame(&session->out, 6, SETTINGS, 0, 0);
  put(&session->out, initial_window, 2);
  put32(&session->out, LARGEST_WINDOW);
  put_frame(&session->out, 4, WINDOW_UPDATE, 0, 0);
  put32(&session->out, LARGEST_WINDOW - FIRST_WINDOW);
}

// A field of a protobuf message with up to 16383 bytes.
static void put_field(struct buffer *out, int number, struct path text) {
  unsigned char head[3] = { number << 3 | 2, text.length & 0x7f, text.length >> 7 };
  if (head[2]) head[1] |= 0x80;
  put(out, head, head[2] ? 3 : 2);
  put(out, text.bytes, text.length);
}

static void put_header(struct buffer *out, const char *name, int name_length, const char *text) {
  int length = strlen(text);
  put(out, name, name_length);
  put(out, &(char){ length }, 1);
  put(out, text, length);
}

static bool encode(struct session *session, struct request *request, struct path path, struct path temporary) {
  (void)temporary;
  struct buffer *out = &session->out;
  if (request->kind == WATCH && session->watch) return false; // An etcd watch remains active after an event.
  const char *method = request->kind == WATCH ? "/etcdserverpb.Watch/Watch" : request->kind == GET ? "/etcdserverpb.KV/Range"
    : request->kind == DELETE ? "/etcdserverpb.KV/DeleteRange" : "/etcdserverpb.KV/Put";
  if (session->count >> (30 - session->shift)) fail("session %d has no more stream numbers", session->number);
  uint32_t stream = next_id(session, request) << 1 | 1;
  request->received = 0;
  request->stream = stream;
  if (request->kind == WATCH) session->watch = stream;

  // Names and values in HPACK's static table take one byte. Other fields are not added to the dynamic table.
  size_t start = out->length;
  put_frame(out, 0, HEADERS, END_HEADERS, stream);
  put(out, "\x83\x86", 2); // POST, http
  put_header(out, "\x04", 1, method);
  put_header(out, "\x01", 1, "etcd");
  put_header(out, "\x0f\x10", 2, "application/grpc");
  put_header(out, "\0\2te", 4, "trailers");
  uint32_t head = htobe32((out->length - start - FRAME) << 8 | HEADERS);
  memcpy(out->bytes + start, &head, 4);

  start = out->length;
  put_frame(out, 0, DATA, request->kind == WATCH ? 0 : END_STREAM, stream);
  put(out, "\0\0\0\0", GRPC_PREFIX);
  if (request->kind == WATCH) {
    unsigned char create[] = { 1 << 3 | 2, path.length + 2 }; // a message in a message
    put(out, create, 2);
  }
  put_field(out, 1, path);
  if (request->kind == GET) put(out, "\x38\1", 2); // serializable
  if (request->kind == SET || request->kind == CREATE) put_field(out, 2, value);
  uint32_t length = out->length - start - FRAME, message = htobe32(length - GRPC_PREFIX);
  head = htobe32(length << 8 | DATA);
  memcpy(out->bytes + start, &head, 4);
  memcpy(out->bytes + start + FRAME + 1, &message, 4);
  return true;
}

static void received(struct session *session, uint32_t stream, int type, int flags, uint32_t length) {
  struct request *request = request_of(session, stream >> 1);
  if (!request->sent || request->stream != stream) return; // etcd may reset a stream after its reply.
  if (type == RST_STREAM) { replied(request, SYSTEM_ERROR); return; }
  if (type == DATA) request->received += length;
  if (flags & END_STREAM) // An error has headers only.
    replied(request, !request->received ? SYSTEM_ERROR : request->kind == GET && request->received < (size_t)value.length ? NO_NODE : 0);
}

static size_t decode(struct session *session, const char *bytes, size_t length) {
  size_t at = 0;
  while (length - at >= FRAME) {
    const char *frame = bytes + at;
    uint32_t head = get32(frame), size = head >> 8, stream = get32(frame + 5);
    int type = head & 0xff, flags = frame[4];
    if (length - at - FRAME < size) break;
    at += FRAME + size;
    if (type == GOAWAY) fail("etcd closes the connection of session %d", session->number);
    if (type == SETTINGS && !(flags & ACK)) {
      put_frame(&session->out, 0, SETTINGS, ACK, 0);
      if (session->state == CONNECTING) connected(session);
    } else if (type == PING && !(flags & ACK)) {
      put_frame(&session->out, size, PING, ACK, 0);
      put(&session->out, frame + FRAME, size);
    } else if (stream && stream == session->watch) {
      if (type == RST_STREAM || flags & END_STREAM) fail("etcd ended the watch of session %d", session->number);
      if (type != DATA || size <= GRPC_PREFIX) continue;
      struct request *request = request_of(session, stream >> 1);
      if (request->sent) replied(request, 0); // The first message only confirms the watch.
      else notified(session);
    } else if (type == DATA || type == HEADERS || type == RST_STREAM) received(session, stream, type, flags, size);
  }
  return at;
}

static void ping(struct session *session) { put_frame(&session->out, 8, PING, 0, 0); put64(&session->out, 0); }

const struct protocol etcd = { greet, encode, decode, ping };
