// floor ID COUNT BASEPORT DIR: COUNT processes do the minimum work for the load generator's requests, with the same durability as a real ensemble. This is an upper bound for throughput, not a usable server.
//
// Process ID (1 to COUNT) serves clients on BASEPORT+ID-1. The last process always leads, like in a new ZooKeeper ensemble.
// Writes: a follower forwards the request to the leader. The leader appends it to its stream, sends the stream to all followers and flushes its log in parallel. Each follower
// flushes and acknowledges the received records. After a majority has done so, the leader appends a commit. All processes apply committed records, and the client's process replies.
// One round runs at a time. The next one waits up to GATHER for the clients that just received replies. Followers that are not needed for a majority flush every SPARE_FLUSH,
// because here all logs share one disk.
// Reads: answered at once, after the session's earlier writes. Watches are those of getData and exists on existing nodes.
// Missing: elections, snapshots, recovery, access control, expiry, replicated sessions, and most errors.
#define _GNU_SOURCE
#include "common.h"
#include <arpa/inet.h>
#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <sched.h>
#include <stdbool.h>
#include <sys/epoll.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

enum { CREATE = 1, DELETE, EXISTS, GET, SET, LIST = 8, SYNC, PING = 11, LIST2, CHECK, MULTI, CLOSE = -11, NO_NODE = -101, NODE_EXISTS = -110 };
enum { MAX_FD = 65536, EVENTS = 256, SECTOR = 512, MIB = 1 << 20, LOG_SIZE = 64 * MIB, BUCKETS = 1 << 20 };
static const uint64_t AWAKE = 30000, GATHER = 250000, SPARE_FLUSH = 2000000; // in nanoseconds

// Records of the stream: length of the whole record and its origin (process << 24 | connection), in the machine's byte order, then the client's request.
// A record's number is its position in the stream. Control records have ACKNOWLEDGED or COMMITTED as their origin, followed by the number of the last record in that state.
static const uint32_t ACKNOWLEDGED = 0xffffffff, COMMITTED = 0xfffffffe;

struct connection {
  enum { LISTENER, NEW, CLIENT, FOLLOWER, LEADER } kind;
  int fd;
  uint32_t incarnation;
  bool has_output, closing;
  struct buffer in, out;
  size_t done, seen; // requests before `done` are answered, writes before `seen` are forwarded
  uint64_t acknowledged;
};

struct node {
  struct node *chain, *parent, *child, *next, **link;
  uint64_t *watches, hash;
  int watch_count, watch_capacity, path_length, length, capacity, sequence;
  char *data;
  struct { // as ZooKeeper sends it, in big-endian order
    uint64_t czxid, mzxid, ctime, mtime;
    uint32_t version, cversion, aversion, owner[2], length, children;
    uint64_t pzxid;
  } __attribute__((packed)) stat;
  char path[];
};

struct text { const char *bytes; int length; };

static int id, count, epoll_fd, log_file, clients;
static bool leads, reads, spare; // `spare`: the other processes are a majority
static off_t log_position;
static struct connection *connections[MAX_FD], *with_output[MAX_FD], *followers[8], *to_leader;
static int output_count, follower_count;

static struct buffer stream;
static size_t seen_at, sent_at, logged_at, applied_at; // the position of each step in the stream
static bool unflushed;
static uint64_t last, flushed, committed, applied, time_now; // numbers of records; the time of the changes, big-endian

static struct buffer gathered; // the leader's next round
static uint64_t gathered_count, expected_count, round_count, since, wait; // `wait`: when to check again

static uint32_t own32(const char *p) { uint32_t value; memcpy(&value, p, 4); return value; }
static uint64_t own64(const char *p) { uint64_t value; memcpy(&value, p, 8); return value; }
static uint32_t add32(uint32_t value, int change) { return htobe32(be32toh(value) + change); }

static struct text take_text(const char **at) {
  struct text text = { *at + 4, get32(*at) };
  if (text.length < 0) text.length = 0;
  *at += 4 + text.length;
  return text;
}

static void put_number(struct buffer *to, uint32_t what, uint64_t number) {
  struct { uint32_t length, what; uint64_t number; } record = { 16, what, number };
  put(to, &record, sizeof record);
}

static void send_all(int fd, const char *bytes, size_t length) {
  while (length) {
    ssize_t sent = send(fd, bytes, length, MSG_NOSIGNAL);
    if (sent < 0) return;
    bytes += sent;
    length -= sent;
  }
}

static void expect_output(struct connection *connection) {
  if (connection->has_output) return;
  connection->has_output = true;
  with_output[output_count++] = connection;
}

// ---- nodes

static struct node *table[BUCKETS];

static uint64_t hash_of(struct text path) {
  const uint64_t factor = 0x9E3779B97F4A7C15;
  uint64_t hash = path.length, word;
  for (; path.length >= 8; path.bytes += 8, path.length -= 8) {
    memcpy(&word, path.bytes, 8);
    hash = (hash ^ word) * factor;
    hash ^= hash >> 32;
  }
  word = 0;
  memcpy(&word, path.bytes, path.length);
  hash = (hash ^ word) * factor;
  return hash ^ hash >> 32;
}

static struct node *find(struct text path) {
  uint64_t hash = hash_of(path);
  struct node *node = table[hash % BUCKETS];
  while (node && (node->hash != hash || node->path_length != path.length || memcmp(node->path, path.bytes, path.length))) node = node->chain;
  return node;
}

static struct text parent_of(struct text path) {
  while (path.length > 1 && path.bytes[path.length - 1] != '/') path.length--;
  if (path.length > 1) path.length--;
  return path;
}

static void fill(struct node *node, struct text value) {
  if (value.length > node->capacity) {
    free(node->data);
    node->data = malloc(node->capacity = value.length);
  }
  if (value.length) memcpy(node->data, value.bytes, value.length);
  node->length = value.length;
  node->stat.length = htobe32(value.length);
  node->stat.mzxid = htobe64(applied);
  node->stat.mtime = time_now;
}

static bool add(struct text path, struct text value) {
  struct node *parent = path.length > 1 ? find(parent_of(path)) : NULL;
  if (path.length > 1 && !parent) return false;
  struct node *node = calloc(1, sizeof *node + path.length);
  node->hash = hash_of(path);
  node->path_length = path.length;
  memcpy(node->path, path.bytes, path.length);
  node->chain = table[node->hash % BUCKETS];
  table[node->hash % BUCKETS] = node;
  fill(node, value);
  node->stat.czxid = node->stat.pzxid = node->stat.mzxid;
  node->stat.ctime = time_now;
  if (!parent) return true;
  node->parent = parent;
  node->next = parent->child;
  node->link = &parent->child;
  if (node->next) node->next->link = &node->next;
  parent->child = node;
  parent->sequence++;
  parent->stat.children = add32(parent->stat.children, 1);
  parent->stat.cversion = add32(parent->stat.cversion, 1);
  parent->stat.pzxid = node->stat.czxid;
  return true;
}

static void notify(struct node *node, int event) {
  for (int i = 0; i < node->watch_count; i++) {
    struct connection *connection = connections[(uint32_t)node->watches[i]];
    if (!connection || connection->incarnation != node->watches[i] >> 32) continue;
    struct buffer *out = &connection->out;
    put32(out, 28 + node->path_length);
    put32(out, -1);
    put64(out, -1);
    put32(out, 0);
    put32(out, event);
    put32(out, 3); // connected
    put32(out, node->path_length);
    put(out, node->path, node->path_length);
    expect_output(connection);
  }
  node->watch_count = 0;
}

static void drop(struct node *node) {
  notify(node, 2);
  struct node **link = &table[node->hash % BUCKETS];
  while (*link != node) link = &(*link)->chain;
  *link = node->chain;
  *node->link = node->next;
  if (node->next) node->next->link = node->link;
  node->parent->stat.children = add32(node->parent->stat.children, -1);
  node->parent->stat.cversion = add32(node->parent->stat.cversion, 1);
  free(node->data);
  free(node->watches);
  free(node);
}

// ---- requests: `at` is after the operation's code, `out` receives the body of the reply; the result is its error

static int change(int operation, const char **at, struct buffer *out) {
  struct text path = take_text(at), value = { "", 0 };
  char name[1024];
  if (operation == CREATE) {
    value = take_text(at);
    int entries = get32(*at);
    for (*at += 4; entries > 0; entries--) { *at += 4; take_text(at); take_text(at); }
    int flags = get32(*at);
    *at += 4;
    if (flags & 2) { // sequential
      struct node *parent = find(parent_of(path));
      path.length = snprintf(name, sizeof name, "%.*s%010d", path.length, path.bytes, parent ? parent->sequence : 0);
      path.bytes = name;
    }
    if (find(path)) return NODE_EXISTS;
    if (!add(path, value)) return NO_NODE;
  }
  if (operation == CREATE || operation == SYNC) {
    put32(out, path.length);
    put(out, path.bytes, path.length);
    return 0;
  }
  if (operation == SET) value = take_text(at);
  *at += 4; // The version is not checked.
  struct node *node = find(path);
  if (!node) return NO_NODE;
  if (operation == DELETE) drop(node);
  if (operation != SET) return 0;
  fill(node, value);
  node->stat.version = add32(node->stat.version, 1);
  if (node->watch_count) notify(node, 3);
  put(out, &node->stat, sizeof node->stat);
  return 0;
}

static int change_all(const char *at, struct buffer *out) {
  while (!at[4]) { // The last header is marked as done.
    int operation = get32(at);
    at += 9;
    put32(out, operation);
    put(out, "", 1);
    put32(out, 0);
    int error = change(operation, &at, out);
    assert(!error);
  }
  put32(out, -1);
  put(out, "\1", 1);
  put32(out, -1);
  return 0;
}

static int look(struct connection *connection, int operation, const char *at, struct buffer *out) {
  if (operation == CLOSE) connection->closing = true;
  if (operation == CLOSE || operation == PING) return 0;
  struct node *node = find(take_text(&at));
  if (!node) return NO_NODE;
  if (operation == LIST || operation == LIST2) {
    int parent = node->path_length > 1 ? node->path_length + 1 : 1;
    put(out, &node->stat.children, 4);
    for (struct node *child = node->child; child; child = child->next) {
      put32(out, child->path_length - parent);
      put(out, child->path + parent, child->path_length - parent);
    }
  }
  if (operation == GET) {
    put32(out, node->length);
    put(out, node->data, node->length);
  }
  if (operation != LIST) put(out, &node->stat, sizeof node->stat);
  if (!*at || operation == LIST || operation == LIST2) return 0;
  if (node->watch_count == node->watch_capacity)
    node->watches = realloc(node->watches, sizeof *node->watches * (node->watch_capacity = node->watch_capacity * 2 + 4));
  node->watches[node->watch_count++] = (uint64_t)connection->incarnation << 32 | connection->fd;
  return 0;
}

static bool writes(int operation) { return operation == SET || operation == CREATE || operation == DELETE || operation == MULTI || operation == SYNC; }

// Handles a request (its number, operation and body). `connection` is null for a write of another process's client.
static void answer(struct connection *connection, const char *request) {
  static struct buffer aside;
  int operation = get32(request + 4), error;
  const char *body = request + 8;
  bool write = writes(operation);
  struct buffer *out = write ? &aside : &connection->out; // A write may send a watch event to its own client, which must precede the reply.
  aside.length = 0;
  reserve(out, 256);
  size_t start = out->length;
  out->length += 20;
  if (!write) error = look(connection, operation, body, out);
  else error = operation == MULTI ? change_all(body, out) : change(operation, &body, out);
  if (!connection) return;
  if (error) out->length = start + 20;
  struct { uint32_t length, number; uint64_t zxid; uint32_t error; } __attribute__((packed)) head = {
    htobe32(out->length - start - 4), own32(request), htobe64(applied), htobe32(error) };
  memcpy(out->bytes + start, &head, sizeof head);
  if (write) put(&connection->out, out->bytes, out->length);
  expect_output(connection);
}

static void send_output(void) {
  for (int i = 0; i < output_count; i++) {
    struct connection *connection = with_output[i];
    connection->has_output = false;
    send_all(connection->fd, connection->out.bytes, connection->out.length);
    connection->out.length = 0;
    if (connection->closing) shutdown(connection->fd, SHUT_RDWR);
  }
  output_count = 0;
}

// Applies the committed records that were received. Answers their clients, including reads that waited for these writes.
static void apply(void) {
  struct timespec time;
  clock_gettime(CLOCK_REALTIME_COARSE, &time);
  time_now = htobe64(time.tv_sec * 1000ull + time.tv_nsec / 1000000);
  while (applied_at < seen_at) {
    char *record = stream.bytes + applied_at;
    uint32_t origin = own32(record + 4);
    if (origin < COMMITTED && applied == committed) break;
    applied_at += own32(record);
    if (origin >= COMMITTED) continue;
    applied++;
    struct connection *connection = origin >> 24 == (uint32_t)id ? connections[origin & 0xffffff] : NULL;
    answer(connection, record + 8);
    if (!connection) continue;
    connection->done += 4 + get32(connection->in.bytes + connection->done);
    while (connection->done < connection->seen) {
      char *request = connection->in.bytes + connection->done;
      if (writes(get32(request + 8))) break;
      answer(connection, request + 4);
      connection->done += 4 + get32(request);
    }
  }
}

// ---- connections

static struct connection *add_connection(int fd, int kind) {
  static uint32_t incarnations;
  assert(fd >= 0 && fd < MAX_FD);
  setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){ 1 }, sizeof(int));
  struct connection *connection = connections[fd] = calloc(1, sizeof *connection);
  connection->fd = fd;
  connection->kind = kind;
  connection->incarnation = ++incarnations;
  epoll_ctl(epoll_fd, EPOLL_CTL_ADD, fd, &(struct epoll_event){ EPOLLIN, { .ptr = connection } });
  return connection;
}

static struct sockaddr_in address(int port) { return (struct sockaddr_in){ .sin_family = AF_INET, .sin_port = htons(port), .sin_addr = { htonl(INADDR_LOOPBACK) } }; }

static int listen_on(int port) {
  int fd = socket(AF_INET, SOCK_STREAM, 0);
  struct sockaddr_in own = address(port);
  setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &(int){ 1 }, sizeof(int));
  if (bind(fd, (struct sockaddr *)&own, sizeof own) || listen(fd, 4096)) { perror("floor: port"); exit(1); }
  return fd;
}

static void disconnect(struct connection *connection) {
  if (connection->kind >= FOLLOWER) exit(0); // All processes end together.
  clients -= connection->kind == CLIENT;
  for (int i = 0; i < output_count; i++)
    if (with_output[i] == connection) with_output[i--] = with_output[--output_count];
  connections[connection->fd] = NULL;
  close(connection->fd);
  free(connection->in.bytes);
  free(connection->out.bytes);
  free(connection);
}

static bool receive(int fd, struct buffer *to) {
  reserve(to, 65536);
  ssize_t length = recv(fd, to->bytes + to->length, to->capacity - to->length, MSG_DONTWAIT);
  if (length > 0) to->length += length;
  return length > 0 || (length < 0 && errno == EAGAIN);
}

static void accept_session(struct connection *connection, const char *request) {
  struct buffer *out = &connection->out;
  put32(out, 37);
  put32(out, 0);
  put(out, request + 12, 4); // the timeout as requested
  put64(out, (uint64_t)id << 56 | connection->incarnation);
  put32(out, 16);
  put(out, "0123456789abcdef", 17);
  connection->kind = CLIENT;
  clients++;
  expect_output(connection);
}

static void answer_srvr(struct connection *connection) {
  char text[99];
  const char *mode = count == 1 ? "standalone" : leads ? "leader" : "follower";
  send_all(connection->fd, text, snprintf(text, sizeof text, "Zookeeper version: floor\nMode: %s\n", mode));
  disconnect(connection);
}

static void receive_requests(struct connection *connection) {
  struct buffer *in = &connection->in;
  if (connection->done == in->length) connection->done = connection->seen = in->length = 0;
  else if (connection->done > MIB) {
    consume(in, connection->done);
    connection->seen -= connection->done;
    connection->done = 0;
  }
  if (!receive(connection->fd, in)) { disconnect(connection); return; }
  while (in->length - connection->seen >= 4) {
    char *request = in->bytes + connection->seen;
    uint32_t length = get32(request);
    if (connection->kind == NEW && length > 1 << 24) { answer_srvr(connection); return; }
    if (in->length - connection->seen - 4 < length) break;
    if (connection->kind == NEW) {
      accept_session(connection, request + 4);
      connection->done += 4 + length;
    } else if (writes(get32(request + 8))) {
      uint32_t head[2] = { length + 8, (uint32_t)id << 24 | connection->fd };
      struct buffer *to = leads ? &gathered : &to_leader->out;
      put(to, head, sizeof head);
      put(to, request + 4, length);
      gathered_count++;
      reads = false;
    } else if (connection->done == connection->seen) {
      reads = true;
      answer(connection, request + 4);
      connection->done += 4 + length;
    }
    connection->seen += 4 + length;
  }
}

static void receive_from_follower(struct connection *connection) {
  if (!receive(connection->fd, &connection->in)) disconnect(connection);
  size_t at = 0;
  while (connection->in.length - at >= 4) {
    char *record = connection->in.bytes + at;
    uint32_t length = own32(record);
    if (connection->in.length - at < length) break;
    if (own32(record + 4) == ACKNOWLEDGED) connection->acknowledged = own64(record + 8);
    else { put(&gathered, record, length); gathered_count++; }
    at += length;
  }
  consume(&connection->in, at);
}

// ---- rounds

static void count_records(void) {
  while (stream.length - seen_at >= 4) {
    char *record = stream.bytes + seen_at;
    uint32_t length = own32(record);
    if (stream.length - seen_at < length) break;
    if (own32(record + 4) == COMMITTED) committed = own64(record + 8);
    else { last++; unflushed = true; }
    seen_at += length;
  }
}

// Bypasses the page cache if the file system allows it, so each flush begins a new sector.
static void flush_log(void) {
  static char *block;
  static size_t capacity;
  if (!unflushed) return;
  size_t length = seen_at - logged_at, whole = (length + SECTOR - 1) / SECTOR * SECTOR;
  if (whole > capacity) {
    free(block);
    int error = posix_memalign((void **)&block, 4096, capacity = whole * 2);
    assert(!error);
    memset(block, 0, capacity);
  }
  memcpy(block, stream.bytes + logged_at, length);
  if (log_position + whole > LOG_SIZE) log_position = 0;
  ssize_t written = pwrite(log_file, block, whole, log_position);
  assert(written == (ssize_t)whole);
  log_position += whole;
  int error = fdatasync(log_file);
  assert(!error);
  logged_at = seen_at;
  unflushed = false;
  flushed = last;
}

static uint64_t flushed_by_majority(void) {
  uint64_t best = 0;
  for (int i = -1; i < follower_count; i++) {
    uint64_t number = i < 0 ? flushed : followers[i]->acknowledged;
    int processes = flushed >= number;
    for (int j = 0; j < follower_count; j++) processes += followers[j]->acknowledged >= number;
    if (processes > count / 2 && number > best) best = number;
  }
  return best;
}

static void lead(void) {
  if (committed < last && flushed_by_majority() == last) {
    committed = last;
    if (follower_count) put_number(&stream, COMMITTED, last);
    expected_count = round_count + gathered_count;
    since = now();
  }
  wait = 0;
  if (committed == last && gathered_count) {
    uint64_t passed = gathered_count < expected_count ? now() - since : GATHER;
    if (passed < GATHER) wait = GATHER - passed;
    else {
      put(&stream, gathered.bytes, gathered.length);
      round_count = gathered_count;
      gathered_count = gathered.length = 0;
    }
  }
  count_records();
  for (int i = 0; i < follower_count && sent_at < seen_at; i++) send_all(followers[i]->fd, stream.bytes + sent_at, seen_at - sent_at);
  sent_at = seen_at;
  apply();
  send_output();
  flush_log();
}

static void send_to_leader(void) {
  if (to_leader->out.length) send_all(to_leader->fd, to_leader->out.bytes, to_leader->out.length);
  to_leader->out.length = 0;
}

static void follow(void) {
  count_records();
  apply();
  send_output();
  send_to_leader();
  if (!unflushed) return;
  if (spare) {
    uint64_t time = now();
    if (!wait) since = time;
    wait = time - since < SPARE_FLUSH ? SPARE_FLUSH - (time - since) : 0;
    if (wait) return;
  }
  flush_log();
  put_number(&to_leader->out, ACKNOWLEDGED, flushed);
  send_to_leader();
}

// Removes the part of the stream that is applied and logged.
static void shorten_stream(void) {
  size_t done = applied_at < logged_at ? applied_at : logged_at;
  if (applied_at == stream.length && !unflushed) done = stream.length;
  else if (done <= MIB) return;
  consume(&stream, done);
  applied_at -= done;
  seen_at -= done;
  sent_at = sent_at > done ? sent_at - done : 0;
  logged_at = logged_at > done ? logged_at - done : 0;
}

// ---- start

static void open_log(const char *directory) {
  char name[4096];
  static char zeros[MIB];
  snprintf(name, sizeof name, "%s/log", directory);
  log_file = open(name, O_CREAT | O_RDWR, 0600);
  for (int i = 0; i < LOG_SIZE / MIB; i++)
    if (write(log_file, zeros, MIB) != MIB) { perror(name); exit(1); }
  fsync(log_file);
  int direct = open(name, O_RDWR | O_DIRECT);
  if (direct >= 0) log_file = direct;
}

static void connect_processes(int port) {
  if (leads) {
    int listener = listen_on(port);
    while (follower_count < count - 1) followers[follower_count++] = add_connection(accept(listener, NULL, NULL), FOLLOWER);
    close(listener);
    return;
  }
  struct sockaddr_in leader = address(port);
  int fd;
  while (fd = socket(AF_INET, SOCK_STREAM, 0), connect(fd, (struct sockaddr *)&leader, sizeof leader)) {
    close(fd);
    usleep(10000);
  }
  to_leader = add_connection(fd, LEADER);
}

int main(int arguments, char **argument) {
  id = arguments == 5 ? atoi(argument[1]) : 0;
  count = id ? atoi(argument[2]) : 0;
  if (id < 1 || id > count || count > 7) { fputs("usage: floor ID COUNT(1..7) BASEPORT DIR\n", stderr); return 2; }
  int port = atoi(argument[3]);
  leads = id == count;
  spare = !leads && id > count / 2;
  struct rlimit files;
  getrlimit(RLIMIT_NOFILE, &files);
  files.rlim_cur = files.rlim_max;
  setrlimit(RLIMIT_NOFILE, &files);
  open_log(argument[4]);
  epoll_fd = epoll_create1(0);
  add((struct text){ "/", 1 }, (struct text){ "", 0 });
  connect_processes(port + 100 + count);
  prctl(PR_SET_TIMERSLACK, 1);
  add_connection(listen_on(port + id - 1), LISTENER);
  for (struct epoll_event events[EVENTS]; ; ) {
    int ready = 0;
    // Busy-waits for a single reading session, because waking a core takes longer than the reply.
    if (clients == 1 && reads)
      for (uint64_t end = now() + AWAKE; !(ready = epoll_wait(epoll_fd, events, EVENTS, 0)) && now() < end;) sched_yield();
    if (!ready) ready = epoll_pwait2(epoll_fd, events, EVENTS, wait ? &(struct timespec){ 0, wait } : NULL, NULL);
    shorten_stream();
    for (int i = 0; i < ready; i++) {
      struct connection *connection = events[i].data.ptr;
      if (connection->kind == LISTENER) add_connection(accept(connection->fd, NULL, NULL), NEW);
      else if (connection->kind == FOLLOWER) receive_from_follower(connection);
      else if (connection->kind == LEADER) { if (!receive(connection->fd, &stream)) return 0; }
      else receive_requests(connection);
    }
    if (leads) lead(); else follow();
  }
}
