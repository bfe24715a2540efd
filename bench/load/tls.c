// TLS for the sessions of the load generator. It shows a certificate, and does not check those of the servers.
#include "loadgen.h"
#include <errno.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <signal.h>

static SSL_CTX *context;

static const char *last_error(void) { return ERR_error_string(ERR_get_error(), NULL); }

void use_tls(const char *file) {
  signal(SIGPIPE, SIG_IGN);
  context = SSL_CTX_new(TLS_client_method());
  if (!context || SSL_CTX_use_certificate_chain_file(context, file) != 1
      || SSL_CTX_use_PrivateKey_file(context, file, SSL_FILETYPE_PEM) != 1) fail("%s: %s", file, last_error());
  SSL_CTX_set_mode(context, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
  SSL_CTX_set_options(context, SSL_OP_IGNORE_UNEXPECTED_EOF);
  SSL_CTX_set_read_ahead(context, 1); // One system call receives several records.
}

void begin_tls(struct session *session) {
  if (!context) return;
  SSL_free(session->tls);
  session->tls = SSL_new(context);
  if (!session->tls || !SSL_set_fd(session->tls, session->fd)) fail("session %d: %s", session->number, last_error());
  SSL_set_connect_state(session->tls);
}

// Converts a result to that of send and recv.
static ssize_t as_of_socket(struct session *session, int result) {
  switch (result > 0 ? SSL_ERROR_NONE : SSL_get_error(session->tls, result)) {
    case SSL_ERROR_NONE: return result;
    case SSL_ERROR_ZERO_RETURN: return 0;
    case SSL_ERROR_WANT_READ: case SSL_ERROR_WANT_WRITE: errno = EAGAIN; return -1;
    case SSL_ERROR_SYSCALL: if (!errno) errno = ECONNRESET; return -1;
    default: fail("session %d: %s", session->number, last_error());
  }
}

ssize_t tls_send(struct session *session, const char *bytes, size_t length) {
  ssize_t sent = as_of_socket(session, SSL_write(session->tls, bytes, length));
  if (!sent) errno = EPIPE;
  return sent ? sent : -1;
}

ssize_t tls_receive(struct session *session, char *bytes, size_t capacity) {
  return as_of_socket(session, SSL_read(session->tls, bytes, capacity));
}

bool tls_has_input(const struct session *session) { return session->tls && SSL_has_pending(session->tls); }

bool tls_awaits_input(const struct session *session) {
  return session->tls && SSL_in_init(session->tls) && SSL_want_read(session->tls);
}
