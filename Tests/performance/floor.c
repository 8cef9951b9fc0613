// The floor: three processes that do only the sends, wake-ups and synced writes of Coracle's protocol. `compare` builds and runs it.
//
//     floor PORT DIRECTORY write|confirm|lease REQUEST_BYTES VALUE_BYTES
//
// It counts requests by their fixed size. It doesn't parse, copy, checksum or store them.
//   write    One batch is in flight. It goes to one follower at once, and to the other after 64 batches or 2 MiB. Each process
//            writes it as kvd does: whole blocks into a zeroed file, with O_DIRECT, O_DSYNC and io_submit. Two of three commit it.
//            A small batch waits for kvd's commit delay, but without its exception for a single client.
//   confirm  A batch of reads waits for a round trip to one follower.
//   lease    Reads are answered at once.
// Prints the ids of the three processes when it is ready. The followers exit with the leader.
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <err.h>
#include <fcntl.h>
#include <linux/aio_abi.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define MUST(call) ({ long result_ = (long)(call); if (result_ < 0) err(1, "%s", #call); result_; })
enum { BLOCK = 4096, READ = 256 << 10, RING = 16 << 20, SEGMENT = 64 << 20, SOCKETS = 256, PIPELINE = 256 };

// The log is a stream of batches, each beginning with the position of its end. Positions only grow.
static char *ring;
#define AT(position) (ring + (position) % RING)
static long durable, writing, file_offset;
static int file, notifier, poller, is_writing_mode;
static aio_context_t context;

static void watch(int epoll, int descriptor, int events) {
    MUST(epoll_ctl(epoll, EPOLL_CTL_ADD, descriptor, &(struct epoll_event){events | EPOLLET, {.fd = descriptor}}));
}

static long nanoseconds(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000000000 + now.tv_nsec;
}

static void open_log(int node) {
    // The ring is mapped twice in a row, so that a range never wraps.
    int memory = MUST(memfd_create("ring", 0));
    MUST(ftruncate(memory, RING));
    ring = (char *)MUST(mmap(0, 2 * RING, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0));
    for (int half = 0; half < 2; half++)
        MUST(mmap(ring + half * RING, RING, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_FIXED | MAP_POPULATE, memory, 0));
    poller = MUST(epoll_create1(0));
    watch(poller, notifier = MUST(eventfd(0, EFD_NONBLOCK)), EPOLLIN);
    if (!is_writing_mode) return;
    file = MUST(open((char[]){'0' + node, 0}, O_WRONLY | O_CREAT | O_DIRECT | O_DSYNC, 0600));
    MUST(fallocate(file, 0, 0, SEGMENT));
    for (long offset = 0; offset < SEGMENT; offset += RING) MUST(pwrite(file, ring, RING, offset));
    MUST(syscall(SYS_io_setup, 4, &context));
}

// Starts writing the log up to `end`, unless a write is in flight.
static void start_write(long end) {
    if (writing > durable || end == durable) return;
    if (file_offset + end - durable > SEGMENT) file_offset = 0;
    struct iocb request = {.aio_fildes = file, .aio_lio_opcode = IOCB_CMD_PWRITE, .aio_buf = (long)AT(durable),
                           .aio_nbytes = end - durable, .aio_offset = file_offset, .aio_flags = IOCB_FLAG_RESFD,
                           .aio_resfd = notifier}, *requests = &request;
    MUST(syscall(SYS_io_submit, context, 1, &requests));
    file_offset += end - durable;
    writing = end;
}

static void finish_write(void) {
    struct io_event event;
    MUST(syscall(SYS_io_getevents, context, 1, 1, &event, 0));
    if (event.res != writing - durable) errx(1, "a write of %ld bytes returned %lld", writing - durable, event.res);
    durable = writing;
}

// Receives into the log until the socket is drained. Returns the number of bytes, or -1 if the connection is closed.
static long receive(int socket, long position) {
    for (long total = 0;;) {
        if (is_writing_mode && position + total + READ - durable > RING) errx(1, "more than %d bytes are in flight", RING);
        long count = recv(socket, AT(position + total), READ, MSG_DONTWAIT);
        if (count == 0) return -1;
        if (count > 0) total += count;
        if (count < READ) return total;
    }
}

static void follow(int link) {
    watch(poller, link, EPOLLIN | EPOLLRDHUP);
    for (long received = 0, complete = 0, acknowledged = 0;;) {
        struct epoll_event events[2];
        for (int index = epoll_wait(poller, events, 2, -1); index-- > 0;) {
            if (events[index].events & EPOLLRDHUP) exit(0);
            if (events[index].data.fd == notifier) finish_write();
            else received += receive(link, received);
        }
        while (complete + 8 <= received && *(long *)AT(complete) <= received) complete = *(long *)AT(complete);
        if (!is_writing_mode) durable = complete;
        if (durable > acknowledged) send(link, &durable, 8, 0), acknowledged = durable;
        if (is_writing_mode) start_write(complete);
    }
}

// The requests of each client in a batch.
struct batch { int total, last_socket, counts[SOCKETS]; };
static char *replies;
static long reply_bytes;

static void answer(struct batch *batch) {
    for (int socket = 0; batch->total && socket <= batch->last_socket; socket++) {
        if (batch->counts[socket] > PIPELINE) errx(1, "a pipeline is deeper than %d", PIPELINE);
        if (batch->counts[socket]) send(socket, replies, batch->counts[socket] * reply_bytes, MSG_NOSIGNAL);
    }
    if (batch->total) *batch = (struct batch){0};
}

static void lead(int listener, int links[2], int is_lease, long request_bytes) {
    static struct batch open, in_flight, committed;
    static long partial[SOCKETS];
    long sealed = 0, end = 8, batches = 0, due[2] = {0}, sent[2] = {0}, acknowledged[2] = {0};
    long sent_at = 0, delay_end = 0, previous_total = 0, delay = 0;
    int peer_poller = MUST(epoll_create1(0));
    watch(poller, listener, EPOLLIN);
    watch(peer_poller, notifier, EPOLLIN);
    for (int peer = 0; peer < 2; peer++) watch(poller, links[peer], EPOLLIN | EPOLLOUT), watch(peer_poller, links[peer], EPOLLIN | EPOLLOUT);
    for (;;) {
        struct epoll_event events[SOCKETS];
        // Like kvd, don't wake up for clients while the next batch of writes can't be sent. The timeout is needed too:
        // an event can reach `peer_poller` before it reaches `poller`, and its edge is not repeated.
        int is_deferring = is_writing_mode && open.total;
        if (is_deferring && delay > 0) ppoll(0, 0, &(struct timespec){0, MIN(delay, 100000)}, 0);
        else if (is_deferring) epoll_wait(peer_poller, events, 3, 1);
        int count = epoll_wait(poller, events, SOCKETS, is_deferring ? 0 : -1);
        for (int index = 0; index < count; index++) {
            int socket = events[index].data.fd;
            if (socket == notifier) {
                finish_write();
            } else if (socket == listener) {
                while ((socket = accept(listener, 0, 0)) >= 0) {
                    if (socket >= SOCKETS) errx(1, "more than %d sockets", SOCKETS);
                    partial[socket] = open.counts[socket] = in_flight.counts[socket] = 0;
                    watch(poller, socket, EPOLLIN | EPOLLRDHUP);
                }
            } else if (socket == links[0] || socket == links[1]) {
                long positions[SOCKETS], bytes = recv(socket, positions, sizeof positions, MSG_DONTWAIT);
                if (bytes == 0) errx(1, "a follower has exited");
                if (bytes > 0) acknowledged[socket == links[1]] = positions[bytes / 8 - 1];
            } else {
                long bytes = events[index].events & EPOLLRDHUP ? -1 : receive(socket, end);
                if (bytes < 0) {
                    close(socket);
                } else if (bytes >= 14 && !partial[socket] && !memcmp(AT(end), "*3\r\n$6\r\nCONFIG", 14)) {
                    // redis-benchmark asks for two parameters before it starts.
                    send(socket, "-ERR\r\n-ERR\r\n", 12, MSG_NOSIGNAL);
                } else {
                    partial[socket] += bytes;
                    open.counts[socket] += partial[socket] / request_bytes;
                    open.total += partial[socket] / request_bytes;
                    partial[socket] %= request_bytes;
                    if (socket > open.last_socket) open.last_socket = socket;
                    if (is_writing_mode) end += bytes;
                }
            }
        }
        if (is_lease) answer(&open);
        int copies = (!is_writing_mode || durable == sealed) + (acknowledged[0] == sealed) + (acknowledged[1] == sealed);
        if (in_flight.total && copies >= 2) {
            committed = in_flight, in_flight = (struct batch){0};
            previous_total = is_writing_mode ? committed.total : 0;
            if (previous_total >= 8) delay_end = nanoseconds(), delay_end += MIN((delay_end - sent_at) / 2, 500000);
        }
        delay = !in_flight.total && previous_total >= 8 && 4 * open.total < 3 * previous_total ? delay_end - nanoseconds() : 0;
        // The second follower may lag by half of the ring.
        if (open.total && !in_flight.total && delay <= 0 && (!is_writing_mode || due[1] - acknowledged[1] < RING / 2)) {
            if (is_writing_mode) end = (end + BLOCK - 1) / BLOCK * BLOCK, sent_at = nanoseconds();
            *(long *)AT(sealed) = due[0] = end;
            sealed = end, end += 8;
            if (is_writing_mode && (++batches % 64 == 0 || sealed - due[1] >= RING / 8)) due[1] = sealed;
            in_flight = open, open = (struct batch){0};
        }
        for (int peer = 0; peer < 2; peer++) {
            long bytes = due[peer] > sent[peer] ? send(links[peer], AT(sent[peer]), due[peer] - sent[peer], MSG_DONTWAIT) : 0;
            if (bytes > 0) sent[peer] += bytes;
        }
        if (is_writing_mode) start_write(sealed);
        answer(&committed);
    }
}

int main(int count, char **arguments) {
    if (count != 6) errx(64, "usage: floor PORT DIRECTORY write|confirm|lease REQUEST_BYTES VALUE_BYTES");
    MUST(chdir(arguments[2]));
    // kvd's scheduler slice: a `struct sched_attr` with only its size, nice value and runtime set.
    if (prctl(PR_GET_SECCOMP) <= 0) syscall(SYS_sched_setattr, 0, (int[12]){48, [4] = nice(0), [6] = 300000}, 0);
    is_writing_mode = !strcmp(arguments[3], "write");
    int value_bytes = atoi(arguments[5]), on = 1, links[2], followers[2];
    char *reply = "+OK\r\n";
    reply_bytes = is_writing_mode ? 5 : MUST(asprintf(&reply, "$%d\r\n%0*d\r\n", value_bytes, value_bytes, 0));
    replies = malloc(PIPELINE * reply_bytes);
    for (int index = 0; index < PIPELINE; index++) memcpy(replies + index * reply_bytes, reply, reply_bytes);

    struct sockaddr_in address = {AF_INET, htons(atoi(arguments[1])), {htonl(INADDR_LOOPBACK)}, {0}};
    int listener = MUST(socket(AF_INET, SOCK_STREAM, 0));
    MUST(setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on));
    MUST(setsockopt(listener, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on));
    MUST(bind(listener, (void *)&address, sizeof address));
    MUST(listen(listener, SOCKETS));
    for (int peer = 0; peer < 2; peer++) {
        if ((followers[peer] = MUST(fork())) == 0) {
            MUST(setsid());
            close_range(3, ~0U, 0);
            open_log(peer + 1);
            int link = MUST(socket(AF_INET, SOCK_STREAM, 0));
            MUST(setsockopt(link, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on));
            MUST(connect(link, (void *)&address, sizeof address));
            follow(link);
        }
    }
    open_log(0);
    for (int peer = 0; peer < 2; peer++) links[peer] = MUST(accept(listener, 0, 0));
    MUST(fcntl(listener, F_SETFL, O_NONBLOCK));
    dprintf(1, "%d %d %d\n", getpid(), followers[0], followers[1]);
    lead(listener, links, !strcmp(arguments[3], "lease"), atol(arguments[4]));
}
