// Simulates a network on one machine: one network namespace for each server and one for clients, and a relay between them that delays, drops or blocks packets.
//     relay SERVERS CONTROL     Needs root and /dev/net/tun. Namespaces apart1, apart2, … have the addresses 10.77.0.1, 10.77.0.2, …; the last one is for clients.
// Commands are written to the pipe CONTROL. FROM and TO are namespace numbers; 0 means all:
//     delay FROM TO MICROSECONDS    loss FROM TO PERMILLE    rate FROM TO KBIT_PER_SECOND (0: no limit)    cut FROM TO    heal FROM TO
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <linux/if_tun.h>
#include <net/if.h>
#include <poll.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

enum { MOST = 9, QUEUE = 16384, MTU = 9000, AT_ONCE = 64 };
static const long BUFFER = 200000000; // A link with a rate limit queues packets for up to 0.2 s, and drops the rest.

struct packet { long due; int length; unsigned char *bytes; };
struct line { struct packet queue[QUEUE]; unsigned in, out; long delay, rate, busy; int loss, cut; };
static struct line *lines;
static int ends[MOST], count;

static long now(void) { struct timespec t; clock_gettime(CLOCK_MONOTONIC, &t); return t.tv_sec * 1000000000L + t.tv_nsec; }

static void fail(const char *what) { perror(what); exit(1); }

static int open_end(int number) {
  char text[300];
  snprintf(text, sizeof text, "/run/netns/apart%d", number);
  if (unshare(CLONE_NEWNET)) fail("a network namespace");
  int end = open("/dev/net/tun", O_RDWR | O_NONBLOCK);
  struct ifreq request = { .ifr_flags = IFF_TUN | IFF_NO_PI };
  strcpy(request.ifr_name, "apart");
  if (end < 0 || ioctl(end, TUNSETIFF, &request)) fail("/dev/net/tun");
  umount2(text, MNT_DETACH);
  close(open(text, O_CREAT | O_RDONLY, 0600));
  if (mount("/proc/self/ns/net", text, "none", MS_BIND, 0)) fail(text);
  snprintf(text, sizeof text, "ip link set lo up; ip addr add 10.77.0.%d/24 dev apart; ip link set apart mtu %d txqueuelen 10000 up", number, MTU);
  if (system(text)) exit(1);
  return end;
}

static void take(int from, const unsigned char *bytes, int length) {
  if (length < 20 || bytes[0] >> 4 != 4 || bytes[16] != 10 || bytes[19] < 1 || bytes[19] > count) return;
  struct line *line = &lines[from * count + bytes[19] - 1];
  long ready = now();
  if (line->cut || line->in - line->out >= QUEUE || (line->loss && rand() % 1000 < line->loss) || (line->rate && line->busy - ready > BUFFER)) return;
  if (line->rate) ready = line->busy = (line->busy > ready ? line->busy : ready) + length * 8000000L / line->rate;
  struct packet *packet = &line->queue[line->in++ % QUEUE];
  *packet = (struct packet){ ready + line->delay, length, malloc(length) };
  memcpy(packet->bytes, bytes, length);
}

// Delivers the packets that are due. Returns the time at which the next one is due, or -1.
static long deliver(void) {
  long next = -1, time = now();
  for (int i = 0; i < count * count; i++) {
    for (struct line *line = &lines[i]; line->out != line->in; line->out++) {
      struct packet *packet = &line->queue[line->out % QUEUE];
      if (packet->due > time) {
        if (next < 0 || packet->due < next) next = packet->due;
        break;
      }
      if (!line->cut && write(ends[i % count], packet->bytes, packet->length) < 0 && errno != EAGAIN && errno != EIO) fail("write");
      free(packet->bytes);
    }
  }
  return next;
}

static void obey(const char *text) {
  char word[8];
  int from, to;
  long value = 0;
  if (sscanf(text, "%7s %d %d %ld", word, &from, &to, &value) < 3) { fprintf(stderr, "not understood: %s\n", text); return; }
  for (int i = 0; i < count * count; i++) {
    if ((from && i / count != from - 1) || (to && i % count != to - 1)) continue;
    if (!strcmp(word, "delay")) lines[i].delay = value * 1000;
    else if (!strcmp(word, "loss")) lines[i].loss = value;
    else if (!strcmp(word, "rate")) lines[i].rate = value;
    else if (!strcmp(word, "cut")) lines[i].cut = 1;
    else if (!strcmp(word, "heal")) lines[i].cut = 0;
    else { fprintf(stderr, "not understood: %s\n", text); return; }
  }
}

int main(int argc, char **argv) {
  count = argc == 3 ? atoi(argv[1]) + 1 : 0;
  if (count < 2 || count > MOST) { fprintf(stderr, "usage: relay SERVERS(1..%d) CONTROL\n", MOST - 1); return 2; }
  mkfifo(argv[2], 0600);
  int control = open(argv[2], O_RDWR | O_NONBLOCK);
  if (control < 0) fail(argv[2]);
  mkdir("/run/netns", 0755);
  for (int i = 0; i < count; i++) ends[i] = open_end(i + 1);
  lines = calloc(count * count, sizeof *lines);

  // Otherwise each wait would take 50 us too long, and much longer while the servers are busy.
  prctl(PR_SET_TIMERSLACK, 1);
  sched_setscheduler(0, SCHED_RR, &(struct sched_param){ .sched_priority = 50 });
  puts("ready");
  fflush(stdout);

  static unsigned char bytes[65536];
  for (;;) {
    int busy = 0, length;
    for (int i = 0; i < count; i++)
      for (int n = 0; n < AT_ONCE && (length = read(ends[i], bytes, sizeof bytes)) > 0; n++, busy = 1) take(i, bytes, length);
    long next = deliver();
    if ((length = read(control, bytes, sizeof bytes - 1)) > 0) {
      bytes[length] = 0;
      for (char *text = strtok((char *)bytes, "\n"); text; text = strtok(0, "\n")) obey(text);
    }
    if (busy) continue;
    struct pollfd all[MOST + 1];
    for (int i = 0; i < count; i++) all[i] = (struct pollfd){ ends[i], POLLIN, 0 };
    all[count] = (struct pollfd){ control, POLLIN, 0 };
    long rest = next < 0 ? 0 : next - now();
    if (rest < 0) rest = 0;
    ppoll(all, count + 1, next < 0 ? 0 : &(struct timespec){ rest / 1000000000, rest % 1000000000 }, 0);
  }
}
