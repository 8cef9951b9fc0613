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
// Like kvd, the leader batches its clients' receives and sends with io_uring if it is available.
// Prints the ids of the three processes when it is ready. The followers exit with the leader.
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <err.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/aio_abi.h>
#include <linux/io_uring.h>
#include <netinet/tcp.h>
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
enum { BLOCK = 4096, READ = 256 << 10, RING = 16 << 20, SEGMENT = 64 << 20, CLIENT_READ = 64 << 10, SOCKETS = 256, PIPELINE = 256 };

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

// Non-blocking receives and sends of clients, executed together. A socket has at most one.
static struct io_uring_sqe *calls, calls_without_uring[SOCKETS];
static struct io_uring_params layout = {.flags = IORING_SETUP_SINGLE_ISSUER | IORING_SETUP_DEFER_TASKRUN};
static char *queues;
#define QUEUE(offset) ((unsigned *)(queues + layout.offset))
static int uring, call_count;
static long results[SOCKETS];

static void open_uring(void) {
    calls = calls_without_uring;
    if ((uring = syscall(SYS_io_uring_setup, SOCKETS, &layout)) < 0) return;
    queues = (char *)MUST(mmap(0, layout.sq_off.array + 4 * SOCKETS, PROT_READ | PROT_WRITE, MAP_SHARED, uring, 0));
    calls = (void *)MUST(mmap(0, SOCKETS * sizeof *calls, PROT_READ | PROT_WRITE, MAP_SHARED, uring, IORING_OFF_SQES));
}

static void add_call(int operation, int socket, char *bytes, long count) {
    calls[call_count++] = (struct io_uring_sqe){.opcode = operation, .fd = socket, .addr = (long)bytes, .len = count,
                                                .msg_flags = MSG_DONTWAIT | MSG_NOSIGNAL, .user_data = socket};
}

static void execute_calls(void) {
    if (uring < 0 || call_count < 2) {
        for (struct io_uring_sqe *call = calls; call < calls + call_count; call++)
            results[call->fd] = call->opcode == IORING_OP_RECV ? recv(call->fd, (void *)call->addr, call->len, call->msg_flags)
                                                               : send(call->fd, (void *)call->addr, call->len, call->msg_flags);
    } else {
        for (int index = 0; index < call_count; index++) QUEUE(sq_off.array)[(*QUEUE(sq_off.tail))++ % SOCKETS] = index;
        if (syscall(SYS_io_uring_enter, uring, call_count, call_count, IORING_ENTER_GETEVENTS, 0, 0) != call_count) err(1, "io_uring");
        for (int index = 0; index < call_count; index++) {
            struct io_uring_cqe *result = (struct io_uring_cqe *)QUEUE(cq_off.cqes) + (*QUEUE(cq_off.head))++ % layout.cq_entries;
            results[result->user_data] = result->res;
        }
    }
    call_count = 0;
}

// The requests of each client in a batch.
struct batch { int total, last_socket, counts[SOCKETS]; };
static char *replies;
static long reply_bytes;

static void answer(struct batch *batch) {
    for (int socket = 0; batch->total && socket <= batch->last_socket; socket++) {
        if (batch->counts[socket] > PIPELINE) errx(1, "a pipeline is deeper than %d", PIPELINE);
        if (batch->counts[socket]) add_call(IORING_OP_SEND, socket, replies, batch->counts[socket] * reply_bytes);
    }
    execute_calls();
    if (batch->total) *batch = (struct batch){0};
}

static void lead(int listener, int links[2], int is_lease, long request_bytes) {
    static struct batch open, in_flight, committed;
    static long partial[SOCKETS];
    long sealed = 0, end = 8, batches = 0, due[2] = {0}, sent[2] = {0}, acknowledged[2] = {0};
    long sent_at = 0, delay_end = 0, previous_total = 0, delay = 0, polled_at = 0;
    double target = 0;
    int peer_poller = MUST(epoll_create1(0));
    watch(poller, listener, EPOLLIN);
    watch(peer_poller, notifier, EPOLLIN);
    for (int peer = 0; peer < 2; peer++) watch(poller, links[peer], EPOLLIN | EPOLLOUT), watch(peer_poller, links[peer], EPOLLIN | EPOLLOUT);
    for (;;) {
        struct epoll_event events[SOCKETS];
        // Like kvd, don't wake up for clients while the next batch of writes can't be sent. The timeout is needed too:
        // an event can reach `peer_poller` before it reaches `poller`, and its edge is not repeated.
        int is_deferring = is_writing_mode && open.total;
        long rest = is_deferring ? MIN(polled_at + 100000, delay > 0 ? delay_end : LONG_MAX) - nanoseconds() : 0;
        if (rest > 0) MUST(syscall(SYS_epoll_pwait2, peer_poller, events, 3, &(struct timespec){0, rest}, 0, 0));
        int count = epoll_wait(poller, events, SOCKETS, is_deferring ? 0 : -1);
        polled_at = nanoseconds();
        // Each client gets the space of one request. More bytes overlap the next client's, which is harmless.
        long first = end, stride = MIN(request_bytes, CLIENT_READ);
        for (int index = 0; index < count; index++) {
            int socket = events[index].data.fd, is_client = socket > links[1];
            if (is_client) add_call(IORING_OP_RECV, socket, AT(first + index * stride), CLIENT_READ);
        }
        execute_calls();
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
                long bytes = events[index].events & EPOLLRDHUP ? -1 : MAX(results[socket], 0);
                if (bytes == CLIENT_READ) bytes += MAX(receive(socket, end + bytes), 0);
                if (bytes < 0) {
                    close(socket);
                } else if (bytes >= 14 && !partial[socket] && !memcmp(AT(first + index * stride), "*3\r\n$6\r\nCONFIG", 14)) {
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
            previous_total = committed.total;
            delay_end = polled_at + MIN(2 * (polled_at - sent_at), 500000);
            target = MAX(0.45 * (previous_total + open.total), target - target / 64);
        }
        int is_below_target = is_writing_mode && open.total < (int)target;
        delay = !in_flight.total && previous_total >= 8 && is_below_target ? delay_end - polled_at : 0;
        // The second follower may lag by half of the ring.
        if (open.total && !in_flight.total && delay <= 0 && (!is_writing_mode || due[1] - acknowledged[1] < RING / 2)) {
            if (is_writing_mode) end = (end + BLOCK - 1) / BLOCK * BLOCK, sent_at = nanoseconds();
            if (is_below_target) target = open.total;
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
    prctl(PR_SET_TIMERSLACK, 1000);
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
    open_uring();
    for (int peer = 0; peer < 2; peer++) links[peer] = MUST(accept(listener, 0, 0));
    MUST(fcntl(listener, F_SETFL, O_NONBLOCK));
    dprintf(1, "%d %d %d\n", getpid(), followers[0], followers[1]);
    lead(listener, links, !strcmp(arguments[3], "lease"), atol(arguments[4]));
}
