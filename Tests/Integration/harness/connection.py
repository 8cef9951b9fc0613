"""A plain RESP client, which never retries or reconnects."""

import select
import socket


class ReplyError(Exception):
    """An error reply."""


def packed(words):
    """One command in RESP."""
    arguments = [
        word if isinstance(word, bytes) else str(word).encode(errors="surrogateescape")
        for word in words
    ]
    return b"*%d\r\n" % len(arguments) + b"".join(
        b"$%d\r\n%s\r\n" % (len(argument), argument) for argument in arguments
    )


class Connection:
    """Replies are strings, integers, None, lists and dictionaries. After an OSError the connection is unusable.

    `tls` is an ssl.SSLContext. With `binary`, bulk strings are bytes.
    """

    def __init__(self, address, timeout=60, tls=None, binary=False):
        self.socket = socket.create_connection(tuple(address), timeout=timeout)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_hostname=address[0])
        self.binary = binary
        self.buffer = bytearray()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def close(self):
        self.socket.close()

    def ask(self, *words):
        """The reply to one command. An error reply is raised."""
        return self.ask_all([words])[0]

    def ask_all(self, commands):
        """The replies to a pipeline. The first error reply is raised; errors inside arrays are values."""
        self.send(*commands)
        replies = [self.read() for _ in commands]
        for reply in replies:
            if isinstance(reply, ReplyError):
                raise reply
        return replies

    def refusal(self, *words):
        """The text of the error reply to one command; empty for any other reply."""
        self.send(words)
        reply = self.read()
        return str(reply) if isinstance(reply, ReplyError) else ""

    def read_to_end(self):
        """All bytes until the server closes the connection. A reset is raised."""
        while data := self.socket.recv(1 << 16):
            self.buffer += data
        data, self.buffer = bytes(self.buffer), bytearray()
        return data

    def info(self, section="everything"):
        pairs = (line.partition(":") for line in self.ask("INFO", section).splitlines())
        return {name: value for name, colon, value in pairs if colon}

    def send(self, *commands):
        """Sends commands, each a sequence of arguments, without reading their replies."""
        self.socket.sendall(b"".join(map(packed, commands)))

    def has_input(self, seconds=0):
        """Whether something arrives within that time."""
        poll = select.poll()
        poll.register(self.socket, select.POLLIN)
        return bool(self.buffer or poll.poll(seconds * 1000))

    def read(self):
        """The next reply. An error reply is returned, not raised."""
        while (end := self.buffer.find(b"\r\n")) < 0:
            self._receive()
        line = self._take(end).decode(errors="surrogateescape")
        kind, rest = line[:1], line[1:]
        if kind == "_" or (kind in "$*" and rest == "-1"):
            return None
        if kind in "$=":
            data = self._take(int(rest))[4 if kind == "=" else 0 :]
            return data if self.binary else data.decode(errors="surrogateescape")
        if kind in "*~>":
            return [self.read() for _ in range(int(rest))]
        if kind == "%":
            return {self.read(): self.read() for _ in range(int(rest))}
        return {
            "+": str,
            "-": ReplyError,
            ":": int,
            "(": int,
            ",": float,
            "#": "t".__eq__,
        }[kind](rest)

    def _take(self, count):
        """Consumes so many bytes and the line ending after them."""
        while len(self.buffer) < count + 2:
            self._receive()
        assert self.buffer[count : count + 2] == b"\r\n", (
            f"no line ending after {count} bytes"
        )
        data = bytes(self.buffer[:count])
        del self.buffer[: count + 2]
        return data

    def _receive(self):
        data = self.socket.recv(1 << 16)
        if not data:
            raise ConnectionResetError("the server closed the connection")
        self.buffer += data


class Endpoint:
    """The ways to talk to a server, for `Node` and `RedisServer`, which set `ip` and `port`."""

    password = None
    tls = None

    @property
    def address(self):
        return self.ip, self.port

    @property
    def endpoint(self):
        return f"{self.ip}:{self.port}"

    def connect(self, timeout=60, binary=False):
        connection = Connection(self.address, timeout, self.tls, binary)
        if self.password:
            connection.ask("AUTH", self.password)
        return connection

    def ask(self, *words, timeout=60):
        """The reply to one command, on a new connection."""
        with self.connect(timeout) as connection:
            return connection.ask(*words)

    def info(self, section="everything", timeout=60):
        with self.connect(timeout) as connection:
            return connection.info(section)

    def client(self, **options):
        """A redis-py client that doesn't retry, so that it hides no error."""
        import redis
        from redis.backoff import NoBackoff
        from redis.retry import Retry

        defaults = {
            "protocol": 2,
            "socket_timeout": 120,
            "retry": Retry(NoBackoff(), 0),
            "password": self.password,
        }
        return redis.Redis(*self.address, **defaults | options)
