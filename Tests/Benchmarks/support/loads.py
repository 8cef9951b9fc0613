"""What applications do besides SET and GET. `workloads` measures these loads, and `profile` records some of them."""

import dataclasses
import hashlib
import itertools
import json
import random
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence

# A command is a string of words, or a list of arguments.
Command = str | list
# It yields commands, and is sent their replies.
Conversation = Generator[str, object]


@dataclasses.dataclass(frozen=True)
class Load:
    """`work` is one operation, or a function from a client's number to its `Conversation`.

    Commands are separated by " ; ". In them, # is a random number below `keys`, % is one such number for the whole operation,
    and $ is a value of `size` bytes.
    """

    work: str | Callable[[int], Conversation]
    # Returns the commands that run first.
    fill: Callable[[], Iterable[Command]] = tuple
    keys: int = 10_000
    size: int = 100
    clients: int = 50
    pipeline: int = 1
    # More options of valkey-benchmark.
    flags: str = ""
    # How often a conversation yields in one operation.
    steps: int = 1
    # The first command of each connection that then only receives.
    subscribers: Sequence[str] = ()
    # How many of them receive the value in each operation.
    receivers: int = 0


def number(value: int) -> str:
    return f"{value:012}"


def each(count: int, command: str) -> Iterator[str]:
    return (command.replace("#", number(i)) for i in range(count))


def grow(command: str, count: int, element: Callable[[int], str]) -> Iterator[str]:
    return (f"{command} " + " ".join(map(element, range(i, min(i + 500, count)))) for i in range(0, count, 500))


def script(source: str, arguments: str, fill: Callable[[], Iterable[Command]] = tuple, **settings) -> Load:
    digest: str = hashlib.sha1(source.encode()).hexdigest()
    return Load(f"EVALSHA {digest} {arguments}", lambda: [["SCRIPT", "LOAD", source], *fill()], **settings)


def strings(count: int) -> Iterator[str]:
    return grow("MSET", count, lambda i: f"key:{number(i)} $")


def hash_of(count: int) -> Iterator[str]:
    return grow("HSET hash", count, lambda i: f"field:{number(i)} value-of-field-{i}")


def list_of(count: int) -> Iterator[str]:
    return grow("RPUSH list", count, lambda i: f"job-4f9c2a7e-{number(i)}")


def set_of(count: int, key: str = "set", step: int = 1) -> Iterator[str]:
    return grow(f"SADD {key}", count, lambda i: f"user:{number(i * step)}")


def zset_of(count: int, key: str = "zset", step: int = 1) -> Iterator[str]:
    return grow(f"ZADD {key}", count, lambda i: f"{i * 7919 % count} user:{number(i * step)}")


def due_jobs(count: int) -> Iterator[str]:
    return grow("ZADD due", count, lambda i: f"{1.8e9 + i / 7:.6f} job:{i}")


def visitors(days: int) -> Iterator[str]:
    for day in range(days):
        yield from grow(f"PFADD day:{day}", 20_000, lambda i, day=day: f"user:{i + day * 5000}")


def places(count: int) -> Iterator[str]:
    return grow("GEOADD places", count, lambda i: f"{13 + i * 0.7548777 % 1:.5f} {52 + i * 0.5698403 % 1:.5f} car:{i}")


def hand_off(client: int) -> Conversation:
    """An operation is a push or a pop."""
    while True:
        reply = yield "LPUSH queue " + "x" * 300 if client >= 25 else "BRPOP queue 30"
        assert reply, "a worker got no job"


def stream_worker(client: int) -> Conversation:
    while True:
        yield "XADD events MAXLEN ~ 10000 * type click data " + "x" * 100
        reply = yield f"XREADGROUP GROUP workers w{client} COUNT 1 BLOCK 30000 STREAMS events >"
        count = yield f"XACK events workers {reply[0][1][0][0].decode()}"
        assert count == 1, "an entry was not pending"


def check_and_set(client: int) -> Conversation:
    while True:
        yield f"WATCH account:{client}"
        balance = int((yield f"GET account:{client}") or 0)
        replies = yield f"MULTI ; SET account:{client} {balance + 1} ; EXEC"
        assert replies[2], "a transaction was aborted"


def subscribe_once(client: int) -> Conversation:
    for i in itertools.count():
        yield f"SUBSCRIBE result:{client}:{i}"
        yield f"UNSUBSCRIBE result:{client}:{i}"


ITEMS: list[dict] = [{"sku": f"A-{i}", "price": i + 0.99, "note": "gift-wrap"} for i in range(15)]
ORDER: str = json.dumps({"id": "4f9c2a7e", "tries": 0, "items": ITEMS}, separators=(",", ":"))
USER: str = "ACL SETUSER app on >secret ~key:* ~other:* +@all -@dangerous +config|get"
LOGIN: str = "--user app -a secret"
LIMITER: str = """local time = redis.call('TIME'); local now = time[1] + time[2] / 1e6
local state = redis.call('HMGET', KEYS[1], 'tokens', 'at')
local tokens = math.min(100, (tonumber(state[1]) or 100) + (now - (tonumber(state[2]) or now)) * 10)
local allowed = tokens >= 1 and 1 or 0
redis.call('HSET', KEYS[1], 'tokens', tokens - allowed, 'at', now); redis.call('EXPIRE', KEYS[1], 60)
return {allowed, tostring(tokens)}"""
RETRY: str = """local order = cjson.decode(redis.call('GET', KEYS[1])); order.tries = order.tries + 1
redis.call('SET', KEYS[1], cjson.encode(order)); return #cmsgpack.pack(order)"""
POLL: str = """local due = redis.call('ZRANGEBYSCORE', KEYS[1], '-inf', ARGV[1], 'LIMIT', 0, 1)[1]
if due then redis.call('ZREM', KEYS[1], due) end; return due"""
LIBRARY: str = "#!lua name=shop\n" + "".join(
    f"redis.register_function('f{number(i)}', function(keys) return redis.call('INCRBY', keys[1], {i}) end)\n" for i in range(500)
)

LOADS: dict[str, Load] = {
    # Sessions and caches.
    "set-ex-1k": Load("SET key:# $ EX 1", size=1024),
    "set-1m": Load("SET key:# $", keys=20, size=1 << 20, clients=4),
    "get-100k": Load("GET key:#", lambda: each(100, "SET key:# $"), keys=100, size=100 << 10, clients=10),
    "mget-100": Load("MGET" + " key:#" * 100, lambda: strings(100_000), keys=100_000, clients=10),
    "evict": Load(
        "SET key:# $",
        lambda: ["CONFIG SET maxmemory 16mb maxmemory-policy allkeys-lru", *each(20_000, "SET key:# $")],
        keys=10**8,
        size=1000,
    ),
    "scan-match": Load("SCAN 0 MATCH *:cart:* COUNT 1000", lambda: strings(100_000), clients=4),
    "tls-get": Load("GET key:#", lambda: strings(10_000), clients=20, flags="--tls --insecure"),
    "connect-auth-get": Load("GET key:#", lambda: [*strings(10_000), USER], clients=10, flags=f"-k 0 {LOGIN}"),
    "acl-get-p16": Load("GET key:#", lambda: [*strings(10_000), USER], pipeline=16, flags=LOGIN),
    # Collections.
    "hgetall-1k": Load("HGETALL hash", lambda: hash_of(1000), clients=10),
    "lrem-1k": Load("LREM list 1 job-4f9c2a7e-% ; RPUSH list job-4f9c2a7e-%", lambda: list_of(1000), keys=1000),
    "sinter-1k": Load("SINTER set other", lambda: [*set_of(1000), *set_of(1000, "other", 10)], clients=10),
    "leaderboard-1m": Load(
        "ZINCRBY zset 250 user:% ; ZREVRANK zset user:% ; ZREVRANGE zset 0 9 WITHSCORES", lambda: zset_of(10**6), keys=10**6
    ),
    "zrange-times": Load("ZRANGEBYSCORE due -inf +inf WITHSCORES LIMIT 0 100", lambda: due_jobs(1000), clients=10),
    "zunionstore-1k": Load("ZUNIONSTORE both 2 zset other", lambda: [*zset_of(1000), *zset_of(1000, "other", 2)], clients=4),
    "pfcount-week": Load("PFCOUNT " + " ".join(f"day:{day}" for day in range(7)), lambda: visitors(7), clients=10),
    "bitcount-1m": Load("BITCOUNT active", lambda: [["SET", "active", random.Random(1).randbytes(1 << 20)]], clients=10),
    "geosearch": Load(
        "GEOSEARCH places FROMLONLAT 13.5 52.5 BYRADIUS 2 km ASC COUNT 10 WITHDIST", lambda: places(100_000), clients=10
    ),
    # Queues, locks and rate limits.
    "brpop-hand-off": Load(hand_off),
    "stream-group": Load(stream_worker, lambda: ["XGROUP CREATE events workers 0 MKSTREAM"], steps=3),
    "watch-multi": Load(check_and_set, steps=3),
    "poll-empty": script(POLL, "1 zset -1", lambda: zset_of(1000), clients=1),
    "lua-limiter": script(LIMITER, "1 bucket:#"),
    "lua-cjson": script(RETRY, "1 order:#", lambda: each(1000, f"SET order:# {ORDER}"), keys=1000),
    "fcall": Load("FCALL f# 1 counter:#", lambda: [["FUNCTION", "LOAD", LIBRARY]], keys=500),
    # Pub/sub.
    "publish-1": Load("PUBLISH news $", subscribers=["SUBSCRIBE news"], receivers=1),
    "publish-unheard-p16": Load("PUBLISH user:# $", keys=10**6, pipeline=16),
    "publish-1000": Load("PUBLISH news $", subscribers=["SUBSCRIBE news"] * 1000, receivers=1000, clients=10),
    "publish-patterns": Load(
        "PUBLISH room:#:chat $", subscribers=list(each(1000, "PSUBSCRIBE room:#:*")), keys=1000, receivers=1
    ),
    "subscribe-once": Load(subscribe_once, steps=2, clients=10),
}
