"""The commands that `commands time` measures, and the data that each one needs."""

import random

# Rounds at most, and elements that a row which uses them up takes in one of them.
ROUNDS_MAX = 7
SPENT = 2000


def spread(size):
    """Over how many collections of `size` elements such a row goes, so that they last."""
    return -(-SPENT * ROUNDS_MAX // size)


def whole(size):
    """Calls of a row whose cost grows with the size."""
    return max(3, 100000 // size)


class Row:
    """One line of the table: `setup(size)` yields the commands before, `calls(size, round)` those that are measured."""

    # What Redis answers to DUMP of the key `h`, for RESTORE.
    dumped = b""

    def __init__(self, family, name, setup, calls, sizes=None):
        self.family, self.name, self.setup, self.calls, self.sizes = family, name, setup, calls, sizes


def rows(includes_newer):
    made = []

    def row(family, name, setup, call, calls=4000, sizes=None):
        def measured(size, turn):
            source = random.Random(1000 * turn + size)
            count = calls(size) if callable(calls) else calls
            for index in range(count):
                yield call(size, source, turn * count + index)

        made.append(Row(family, name, setup, measured, sizes))

    def nothing(size):
        return iter(())

    def chunks(words, size, each):
        for start in range(0, size, 500):
            yield words + [word for e in range(start, min(size, start + 500)) for word in each(e)]

    def strings(size):
        return chunks(["MSET"], size, lambda e: (f"key{e}", f"value{e}"))

    def many(size):
        return strings(max(size, SPENT * ROUNDS_MAX))

    def text(size):
        yield ["SET", "s", "x" * size]

    def texts(size):
        """Two texts of `size` letters that have about two thirds of them in common."""
        source = random.Random(size)
        for key in ("a", "b"):
            yield ["SET", key, "".join(source.choice("acgt") for _ in range(size))]

    def hash_(size, key="h"):
        return chunks(["HSET", key], size, lambda e: (f"field{e}", f"value{e}"))

    def list_(size, key="l"):
        return chunks(["RPUSH", key], size, lambda e: (f"item{e}",))

    def numbers(size):
        return chunks(["RPUSH", "l"], size, lambda e: (e * 7919 % size,))

    def set_(size, key="t"):
        return chunks(["SADD", key], size, lambda e: (f"member{e}",))

    def integers(size):
        return chunks(["SADD", "t"], size, lambda e: (e * 3,))

    def sets(size):
        """A set, two small ones, and one of as many of which half are in the first."""
        yield from set_(size)
        yield ["SADD", "u"] + [f"member{e * 3}" for e in range(10)]
        yield ["SADD", "v"] + [f"member{e * 5}" for e in range(10)]
        yield from chunks(["SADD", "w"], size, lambda e: (f"member{e * 2}",))

    def zset(size, key="z"):
        return chunks(["ZADD", key], size, lambda e: (e * 7919 % size, f"member{e}"))

    def words(size):
        return chunks(["ZADD", "z"], size, lambda e: (0, f"member{e:07}"))

    def zsets(size):
        yield from zset(size)
        yield ["ZADD", "y"] + [word for e in range(10) for word in (e, f"member{e * 3}")]
        yield ["ZADD", "x"] + [word for e in range(10) for word in (e, f"member{e * 5}")]
        yield from chunks(["ZADD", "w"], size, lambda e: (e, f"member{e * 2}"))

    def geo(size):
        return chunks(["GEOADD", "g"], size, lambda e: ((e * 37 % 36000) / 100 - 180, (e * 91 % 16000) / 100 - 80, f"place{e}"))

    def stream(size, key="x"):
        for e in range(size):
            yield ["XADD", key, f"{e + 1}-1", "field", f"value{e}"]
        yield ["XGROUP", "CREATE", key, "g", "0"]

    def pending(size, key="x"):
        yield from stream(size, key)
        yield ["XREADGROUP", "GROUP", "g", "c", "COUNT", size, "STREAMS", key, ">"]

    def hll(size):
        yield from chunks(["PFADD", "p"], size, lambda e: (f"e{e}",))
        yield from chunks(["PFADD", "q"], size, lambda e: (f"f{e}",))

    def several(make, key):
        def setup(size):
            for number in range(spread(size)):
                yield from make(size, f"{key}{number}")

        return setup

    lists, hashes, zsets_, streams, pendings = (
        several(make, key) for make, key in ((list_, "l"), (hash_, "h"), (zset, "z"), (stream, "x"), (pending, "x"))
    )

    def one(n, i, key):
        """The collection of `several` that call `i` takes its element from."""
        return f"{key}{i % spread(n)}"

    def at(r, size, prefix):
        return f"{prefix}{r.randrange(size)}"

    def ten(r, size, prefix):
        return [at(r, size, prefix) for _ in range(10)]

    def id_(r, n):
        return f"{r.randrange(n) + 1}-1"

    row("string", "GET", strings, lambda n, r, i: ["GET", at(r, n, "key")])
    row("string", "SET", strings, lambda n, r, i: ["SET", at(r, n, "key"), f"value{i}"])
    row("string", "SETNX", strings, lambda n, r, i: ["SETNX", at(r, n, "key"), "v"])
    row("string", "GETSET", strings, lambda n, r, i: ["GETSET", at(r, n, "key"), f"value{i}"])
    row("string", "STRLEN", strings, lambda n, r, i: ["STRLEN", at(r, n, "key")])
    row("string", "MGET 10", strings, lambda n, r, i: ["MGET"] + ten(r, n, "key"), calls=2000)
    row("string", "MSET 10", strings, lambda n, r, i: ["MSET"] + [w for k in ten(r, n, "key") for w in (k, "value")], calls=2000)
    row(
        "string",
        "MSETNX 10",
        strings,
        lambda n, r, i: ["MSETNX"] + [w for k in ten(r, n, "key") for w in (k, "value")],
        calls=2000,
    )
    row("string", "GETEX", strings, lambda n, r, i: ["GETEX", at(r, n, "key"), "EX", 1000 + i])
    row(
        "string",
        "GETDEL and SET",
        strings,
        lambda n, r, i: ["GETDEL", f"key{i // 2 % n}"] if i & 1 else ["SET", f"key{i // 2 % n}", "v"],
    )
    row("string", "INCR", nothing, lambda n, r, i: ["INCR", at(r, n, "c")])
    row("string", "DECRBY", nothing, lambda n, r, i: ["DECRBY", at(r, n, "c"), 7])
    row("string", "INCRBYFLOAT", nothing, lambda n, r, i: ["INCRBYFLOAT", at(r, n, "c"), "0.25"])
    row("string", "APPEND", text, lambda n, r, i: ["APPEND", "s", "tail"])
    row("string", "SETRANGE", text, lambda n, r, i: ["SETRANGE", "s", r.randrange(n), "xyz"])
    row("string", "GETRANGE", text, lambda n, r, i: ["GETRANGE", "s", 0, 20])
    row("string", "SETEX", strings, lambda n, r, i: ["SETEX", at(r, n, "key"), 1000, "v"])
    row("string", "PSETEX", strings, lambda n, r, i: ["PSETEX", at(r, n, "key"), 1000000, "v"])
    row("string", "LCS", texts, lambda n, r, i: ["LCS", "a", "b"], calls=lambda n: 100 if n <= 100 else 2, sizes=(100, 10000))
    row(
        "string",
        "LCS LEN",
        texts,
        lambda n, r, i: ["LCS", "a", "b", "LEN"],
        calls=lambda n: 100 if n <= 100 else 2,
        sizes=(100, 10000),
    )
    row(
        "string",
        "LCS IDX",
        texts,
        lambda n, r, i: ["LCS", "a", "b", "IDX", "WITHMATCHLEN"],
        calls=lambda n: 100 if n <= 100 else 2,
        sizes=(100, 10000),
    )
    row("bitmap", "SETBIT", text, lambda n, r, i: ["SETBIT", "s", r.randrange(n * 8), i & 1])
    row("bitmap", "GETBIT", text, lambda n, r, i: ["GETBIT", "s", r.randrange(n * 8)])
    row("bitmap", "BITCOUNT", text, lambda n, r, i: ["BITCOUNT", "s"], calls=200)
    row("bitmap", "BITCOUNT range", text, lambda n, r, i: ["BITCOUNT", "s", 5, 44])
    row("bitmap", "BITPOS", text, lambda n, r, i: ["BITPOS", "s", 1, n // 2], calls=2000)
    row("bitmap", "BITOP NOT", text, lambda n, r, i: ["BITOP", "NOT", "d", "s"], calls=200)
    row("bitmap", "BITOP AND", text, lambda n, r, i: ["BITOP", "AND", "d", "s", "s"], calls=200)
    row("bitmap", "BITOP XOR", text, lambda n, r, i: ["BITOP", "XOR", "d", "s", "s", "s"], calls=200)
    row("bitmap", "BITFIELD", text, lambda n, r, i: ["BITFIELD", "s", "INCRBY", "u8", r.randrange(n * 8 - 8), 1])
    row("bitmap", "BITFIELD_RO", text, lambda n, r, i: ["BITFIELD_RO", "s", "GET", "u8", r.randrange(n * 8 - 8)])
    row("hash", "HGET", hash_, lambda n, r, i: ["HGET", "h", at(r, n, "field")])
    row("hash", "HSET", hash_, lambda n, r, i: ["HSET", "h", at(r, n, "field"), f"value{i}"])
    row("hash", "HSET new", hash_, lambda n, r, i: ["HSET", "h", f"new{i}", f"value{i}"], calls=300)
    row(
        "hash",
        "HMSET 10",
        hash_,
        lambda n, r, i: ["HMSET", "h"] + [w for f in ten(r, n, "field") for w in (f, "value")],
        calls=2000,
    )
    row("hash", "HSETNX", hash_, lambda n, r, i: ["HSETNX", "h", at(r, n, "field"), "v"])
    row("hash", "HMGET 10", hash_, lambda n, r, i: ["HMGET", "h"] + ten(r, n, "field"), calls=2000)
    row("hash", "HEXISTS", hash_, lambda n, r, i: ["HEXISTS", "h", at(r, 2 * n, "field")])
    row("hash", "HSTRLEN", hash_, lambda n, r, i: ["HSTRLEN", "h", at(r, n, "field")])
    row("hash", "HLEN", hash_, lambda n, r, i: ["HLEN", "h"])
    row("hash", "HGETALL", hash_, lambda n, r, i: ["HGETALL", "h"], calls=whole)
    row("hash", "HKEYS", hash_, lambda n, r, i: ["HKEYS", "h"], calls=whole)
    row("hash", "HVALS", hash_, lambda n, r, i: ["HVALS", "h"], calls=whole)
    row("hash", "HDEL", hashes, lambda n, r, i: ["HDEL", one(n, i, "h"), f"field{i // spread(n)}"], calls=SPENT)
    row("hash", "HINCRBY", nothing, lambda n, r, i: ["HINCRBY", "h", at(r, n, "f"), 1])
    row("hash", "HINCRBYFLOAT", nothing, lambda n, r, i: ["HINCRBYFLOAT", "h", at(r, n, "f"), "0.25"])
    row("hash", "HRANDFIELD", hash_, lambda n, r, i: ["HRANDFIELD", "h"])
    row("hash", "HRANDFIELD 10", hash_, lambda n, r, i: ["HRANDFIELD", "h", 10, "WITHVALUES"], calls=1000)
    row("hash", "HRANDFIELD -10", hash_, lambda n, r, i: ["HRANDFIELD", "h", -10], calls=1000)
    row("hash", "HSCAN", hash_, lambda n, r, i: ["HSCAN", "h", 0], calls=1000)
    row("list", "LPUSH", list_, lambda n, r, i: ["LPUSH", "l", f"item{i}"])
    row("list", "RPUSH", list_, lambda n, r, i: ["RPUSH", "l", f"item{i}"])
    row("list", "LPUSHX", list_, lambda n, r, i: ["LPUSHX", "l", f"item{i}"])
    row("list", "RPUSHX", list_, lambda n, r, i: ["RPUSHX", "l", f"item{i}"])
    row("list", "LPOP and RPUSH", list_, lambda n, r, i: ["LPOP", "l"] if i & 1 else ["RPUSH", "l", f"item{i}"])
    row("list", "RPOP and LPUSH", list_, lambda n, r, i: ["RPOP", "l"] if i & 1 else ["LPUSH", "l", f"item{i}"])
    row("list", "LLEN", list_, lambda n, r, i: ["LLEN", "l"])
    row("list", "LINDEX", list_, lambda n, r, i: ["LINDEX", "l", r.randrange(n)], calls=300)
    row("list", "LSET", list_, lambda n, r, i: ["LSET", "l", r.randrange(n), "value"], calls=300)
    row("list", "LINSERT", lists, lambda n, r, i: ["LINSERT", one(n, i, "l"), "BEFORE", "item20", "new"], calls=SPENT)
    row("list", "LREM", lists, lambda n, r, i: ["LREM", one(n, i, "l"), 1, f"item{i // spread(n)}"], calls=SPENT)
    row("list", "LREM all", list_, lambda n, r, i: ["LREM", "l", 0, "none"], calls=whole)
    row("list", "LPOS", list_, lambda n, r, i: ["LPOS", "l", at(r, 50, "item")], calls=2000)
    row("list", "LPOS all", list_, lambda n, r, i: ["LPOS", "l", "none"], calls=whole)
    row("list", "LTRIM", lists, lambda n, r, i: ["LTRIM", one(n, i, "l"), 1, -1], calls=SPENT)
    row("list", "LRANGE 20", list_, lambda n, r, i: ["LRANGE", "l", 5, 24])
    row("list", "LRANGE all", list_, lambda n, r, i: ["LRANGE", "l", 0, -1], calls=whole)
    row("list", "LMOVE", list_, lambda n, r, i: ["LMOVE", "l", "l", "LEFT", "RIGHT"])
    row("list", "RPOPLPUSH", list_, lambda n, r, i: ["RPOPLPUSH", "l", "l"])
    row("list", "LMPOP", lists, lambda n, r, i: ["LMPOP", 1, one(n, i, "l"), "LEFT"], calls=SPENT)
    row("set", "SADD", set_, lambda n, r, i: ["SADD", "t", at(r, 2 * n, "member")])
    row("set", "SADD integers", integers, lambda n, r, i: ["SADD", "t", r.randrange(3 * n)])
    row("set", "SCARD", set_, lambda n, r, i: ["SCARD", "t"])
    row("set", "SISMEMBER", set_, lambda n, r, i: ["SISMEMBER", "t", at(r, 2 * n, "member")])
    row("set", "SISMEMBER integers", integers, lambda n, r, i: ["SISMEMBER", "t", r.randrange(3 * n)])
    row("set", "SMISMEMBER 10", set_, lambda n, r, i: ["SMISMEMBER", "t"] + ten(r, 2 * n, "member"), calls=2000)
    row("set", "SREM and SADD", set_, lambda n, r, i: ["SREM" if i & 1 else "SADD", "t", f"member{i // 2 % n}"])
    row("set", "SPOP and SADD", set_, lambda n, r, i: ["SPOP", "t"] if i & 1 else ["SADD", "t", f"other{i}"])
    row("set", "SMOVE", set_, lambda n, r, i: ["SMOVE", "ut"[i & 1], "tu"[i & 1], f"member{i // 2 % n}"])
    row("set", "SMEMBERS", set_, lambda n, r, i: ["SMEMBERS", "t"], calls=whole)
    row("set", "SMEMBERS integers", integers, lambda n, r, i: ["SMEMBERS", "t"], calls=whole)
    row("set", "SRANDMEMBER", set_, lambda n, r, i: ["SRANDMEMBER", "t"])
    row("set", "SRANDMEMBER 10", set_, lambda n, r, i: ["SRANDMEMBER", "t", 10], calls=1000)
    row("set", "SRANDMEMBER -10", set_, lambda n, r, i: ["SRANDMEMBER", "t", -10], calls=1000)
    row("set", "SSCAN", set_, lambda n, r, i: ["SSCAN", "t", 0], calls=1000)
    row("set", "SINTERCARD", set_, lambda n, r, i: ["SINTERCARD", 2, "t", "t", "LIMIT", 50], calls=500)
    row("set", "SINTER 10", sets, lambda n, r, i: ["SINTER", "t", "u"], calls=1000)
    row("set", "SINTER all", sets, lambda n, r, i: ["SINTER", "t", "w"], calls=whole)
    row("set", "SINTERSTORE 10", sets, lambda n, r, i: ["SINTERSTORE", "d", "t", "u"], calls=1000)
    row("set", "SUNION 10", sets, lambda n, r, i: ["SUNION", "u", "v"], calls=1000)
    row("set", "SUNION all", sets, lambda n, r, i: ["SUNION", "t", "w"], calls=whole)
    row("set", "SUNIONSTORE 10", sets, lambda n, r, i: ["SUNIONSTORE", "d", "u", "v"], calls=1000)
    row("set", "SDIFF 10", sets, lambda n, r, i: ["SDIFF", "u", "t"], calls=1000)
    row("set", "SDIFF all", sets, lambda n, r, i: ["SDIFF", "t", "w"], calls=whole)
    row("set", "SDIFFSTORE 10", sets, lambda n, r, i: ["SDIFFSTORE", "d", "u", "v"], calls=1000)
    row("zset", "ZADD", zset, lambda n, r, i: ["ZADD", "z", r.randrange(n), at(r, n, "member")])
    row("zset", "ZADD new", zset, lambda n, r, i: ["ZADD", "z", r.randrange(n), f"new{i}"], calls=300)
    row("zset", "ZINCRBY", zset, lambda n, r, i: ["ZINCRBY", "z", 5, at(r, n, "member")])
    row("zset", "ZCARD", zset, lambda n, r, i: ["ZCARD", "z"])
    row("zset", "ZSCORE", zset, lambda n, r, i: ["ZSCORE", "z", at(r, n, "member")])
    row("zset", "ZMSCORE 10", zset, lambda n, r, i: ["ZMSCORE", "z"] + ten(r, n, "member"), calls=2000)
    row("zset", "ZRANK", zset, lambda n, r, i: ["ZRANK", "z", at(r, n, "member")])
    row("zset", "ZREVRANK", zset, lambda n, r, i: ["ZREVRANK", "z", at(r, n, "member")])
    row("zset", "ZCOUNT", zset, lambda n, r, i: ["ZCOUNT", "z", r.randrange(n), "+inf"])
    row("zset", "ZLEXCOUNT", words, lambda n, r, i: ["ZLEXCOUNT", "z", f"[member{r.randrange(n):07}", "+"])
    row("zset", "ZRANGE 10", zset, lambda n, r, i: ["ZRANGE", "z", n // 2, n // 2 + 9])
    row("zset", "ZRANGE 10 WITHSCORES", zset, lambda n, r, i: ["ZRANGE", "z", n // 2, n // 2 + 9, "WITHSCORES"])
    row("zset", "ZRANGE all", zset, lambda n, r, i: ["ZRANGE", "z", 0, -1], calls=whole)
    row("zset", "ZREVRANGE 10", zset, lambda n, r, i: ["ZREVRANGE", "z", n // 2, n // 2 + 9])
    row("zset", "ZRANGEBYSCORE 10", zset, lambda n, r, i: ["ZRANGEBYSCORE", "z", r.randrange(n), "+inf", "LIMIT", 0, 10])
    row("zset", "ZREVRANGEBYSCORE 10", zset, lambda n, r, i: ["ZREVRANGEBYSCORE", "z", r.randrange(n), "-inf", "LIMIT", 0, 10])
    row("zset", "ZRANGEBYLEX 10", words, lambda n, r, i: ["ZRANGEBYLEX", "z", f"[member{r.randrange(n):07}", "+", "LIMIT", 0, 10])
    row(
        "zset",
        "ZREVRANGEBYLEX 10",
        words,
        lambda n, r, i: ["ZREVRANGEBYLEX", "z", f"[member{r.randrange(n):07}", "-", "LIMIT", 0, 10],
    )
    row("zset", "ZRANGESTORE 10", zset, lambda n, r, i: ["ZRANGESTORE", "d", "z", n // 2, n // 2 + 9], calls=1000)
    row("zset", "ZPOPMIN and ZADD", zset, lambda n, r, i: ["ZPOPMIN", "z"] if i & 1 else ["ZADD", "z", i, f"again{i}"])
    row("zset", "ZPOPMAX and ZADD", zset, lambda n, r, i: ["ZPOPMAX", "z"] if i & 1 else ["ZADD", "z", i, f"again{i}"])
    row("zset", "ZMPOP and ZADD", zset, lambda n, r, i: ["ZMPOP", 1, "z", "MIN"] if i & 1 else ["ZADD", "z", i, f"again{i}"])
    row("zset", "ZREM", zsets_, lambda n, r, i: ["ZREM", one(n, i, "z"), f"member{i // spread(n)}"], calls=SPENT)
    row("zset", "ZREMRANGEBYRANK", zsets_, lambda n, r, i: ["ZREMRANGEBYRANK", one(n, i, "z"), 0, 0], calls=SPENT)
    row("zset", "ZREMRANGEBYSCORE", zsets_, lambda n, r, i: ["ZREMRANGEBYSCORE", one(n, i, "z"), 0, i // spread(n)], calls=SPENT)
    row(
        "zset",
        "ZREMRANGEBYLEX and ZADD",
        words,
        lambda n, r, i: (
            ["ZREMRANGEBYLEX", "z", f"[member{i // 2 % n:07}", f"[member{i // 2 % n:07}"]
            if i & 1
            else ["ZADD", "z", 0, f"member{i // 2 % n:07}"]
        ),
    )
    row("zset", "ZRANDMEMBER", zset, lambda n, r, i: ["ZRANDMEMBER", "z"])
    row("zset", "ZRANDMEMBER 10", zset, lambda n, r, i: ["ZRANDMEMBER", "z", 10, "WITHSCORES"], calls=1000)
    row("zset", "ZRANDMEMBER -10", zset, lambda n, r, i: ["ZRANDMEMBER", "z", -10], calls=1000)
    row("zset", "ZSCAN", zset, lambda n, r, i: ["ZSCAN", "z", 0], calls=1000)
    row("zset", "ZUNION 10", zsets, lambda n, r, i: ["ZUNION", 2, "y", "x", "WITHSCORES"], calls=1000)
    row("zset", "ZUNIONSTORE 10", zsets, lambda n, r, i: ["ZUNIONSTORE", "d", 2, "y", "x"], calls=1000)
    row("zset", "ZUNIONSTORE all", zsets, lambda n, r, i: ["ZUNIONSTORE", "d", 2, "z", "w"], calls=lambda n: max(3, 20000 // n))
    row("zset", "ZINTER 10", zsets, lambda n, r, i: ["ZINTER", 2, "z", "y"], calls=1000)
    row("zset", "ZINTERSTORE 10", zsets, lambda n, r, i: ["ZINTERSTORE", "d", 2, "z", "y"], calls=1000)
    row("zset", "ZINTERSTORE all", zsets, lambda n, r, i: ["ZINTERSTORE", "d", 2, "z", "w"], calls=lambda n: max(3, 20000 // n))
    row("zset", "ZINTERCARD 10", zsets, lambda n, r, i: ["ZINTERCARD", 2, "z", "y"], calls=1000)
    row("zset", "ZDIFF 10", zsets, lambda n, r, i: ["ZDIFF", 2, "y", "z"], calls=1000)
    row("zset", "ZDIFFSTORE 10", zsets, lambda n, r, i: ["ZDIFFSTORE", "d", 2, "y", "x"], calls=1000)
    row("stream", "XADD", stream, lambda n, r, i: ["XADD", "x", "*", "field", f"value{i}"])
    row("stream", "XADD MAXLEN", stream, lambda n, r, i: ["XADD", "x", "MAXLEN", n, "*", "field", f"value{i}"])
    row("stream", "XADD MAXLEN ~", stream, lambda n, r, i: ["XADD", "x", "MAXLEN", "~", n, "*", "field", f"value{i}"])
    row("stream", "XLEN", stream, lambda n, r, i: ["XLEN", "x"])
    row("stream", "XRANGE 10", stream, lambda n, r, i: ["XRANGE", "x", r.randrange(n) + 1, "+", "COUNT", 10])
    row("stream", "XRANGE all", stream, lambda n, r, i: ["XRANGE", "x", "-", "+"], calls=whole)
    row("stream", "XREVRANGE 10", stream, lambda n, r, i: ["XREVRANGE", "x", r.randrange(n) + 1, "-", "COUNT", 10])
    row("stream", "XREAD 10", stream, lambda n, r, i: ["XREAD", "COUNT", 10, "STREAMS", "x", r.randrange(n)])
    row("stream", "XREAD nothing", stream, lambda n, r, i: ["XREAD", "COUNT", 10, "STREAMS", "x", "$"])
    row(
        "stream",
        "XREADGROUP",
        streams,
        lambda n, r, i: ["XREADGROUP", "GROUP", "g", "c", "COUNT", 1, "STREAMS", one(n, i, "x"), ">"],
        calls=SPENT,
    )
    row(
        "stream",
        "XREADGROUP history 10",
        pending,
        lambda n, r, i: ["XREADGROUP", "GROUP", "g", "c", "COUNT", 10, "STREAMS", "x", id_(r, n)],
        calls=1000,
    )
    row("stream", "XACK", pendings, lambda n, r, i: ["XACK", one(n, i, "x"), "g", f"{i // spread(n) + 1}-1"], calls=SPENT)
    row("stream", "XDEL", streams, lambda n, r, i: ["XDEL", one(n, i, "x"), f"{i // spread(n) + 1}-1"], calls=SPENT)
    row("stream", "XTRIM", streams, lambda n, r, i: ["XTRIM", one(n, i, "x"), "MAXLEN", n - 1 - i // spread(n)], calls=SPENT)
    row("stream", "XCLAIM", pending, lambda n, r, i: ["XCLAIM", "x", "g", "dc"[i & 1], 0, id_(r, n)])
    row("stream", "XCLAIM JUSTID", pending, lambda n, r, i: ["XCLAIM", "x", "g", "dc"[i & 1], 0, id_(r, n), "JUSTID"])
    row(
        "stream",
        "XAUTOCLAIM 10",
        pending,
        lambda n, r, i: ["XAUTOCLAIM", "x", "g", "dc"[i & 1], 0, id_(r, n), "COUNT", 10],
        calls=1000,
    )
    row("stream", "XPENDING", pending, lambda n, r, i: ["XPENDING", "x", "g"])
    row("stream", "XPENDING 10", pending, lambda n, r, i: ["XPENDING", "x", "g", id_(r, n), "+", 10])
    row("stream", "XPENDING 10 of one", pending, lambda n, r, i: ["XPENDING", "x", "g", id_(r, n), "+", 10, "c"])
    row("stream", "XINFO STREAM", pending, lambda n, r, i: ["XINFO", "STREAM", "x"], calls=2000)
    row("stream", "XINFO GROUPS", pending, lambda n, r, i: ["XINFO", "GROUPS", "x"], calls=2000)
    row("stream", "XINFO CONSUMERS", pending, lambda n, r, i: ["XINFO", "CONSUMERS", "x", "g"], calls=2000)
    row("stream", "XSETID", stream, lambda n, r, i: ["XSETID", "x", f"{n + 1 + i}-1"])
    row(
        "stream",
        "XGROUP CREATE and DESTROY",
        stream,
        lambda n, r, i: ["XGROUP", "DESTROY", "x", "new"] if i & 1 else ["XGROUP", "CREATE", "x", "new", 0],
    )
    row("stream", "XGROUP SETID", stream, lambda n, r, i: ["XGROUP", "SETID", "x", "g", id_(r, n)])
    row(
        "stream",
        "XGROUP CREATE- and DELCONSUMER",
        stream,
        lambda n, r, i: ["XGROUP", "DELCONSUMER" if i & 1 else "CREATECONSUMER", "x", "g", "new"],
    )
    row("hyperloglog", "PFADD", hll, lambda n, r, i: ["PFADD", "p", f"n{i}"])
    row("hyperloglog", "PFADD 10", hll, lambda n, r, i: ["PFADD", "p"] + ten(r, 2 * n, "e"), calls=2000)
    row("hyperloglog", "PFCOUNT", hll, lambda n, r, i: ["PFCOUNT", "p"], calls=4000)
    row(
        "hyperloglog",
        "PFCOUNT and PFADD",
        hll,
        lambda n, r, i: ["PFCOUNT", "p"] if i & 1 else ["PFADD", "p", f"n{i}"],
        calls=1000,
    )
    row("hyperloglog", "PFCOUNT 2", hll, lambda n, r, i: ["PFCOUNT", "p", "q"], calls=100)
    row("hyperloglog", "PFMERGE", hll, lambda n, r, i: ["PFMERGE", "d", "p", "q"], calls=100)
    row("geo", "GEOADD", geo, lambda n, r, i: ["GEOADD", "g", r.random() * 300 - 150, r.random() * 160 - 80, at(r, n, "place")])
    row("geo", "GEODIST", geo, lambda n, r, i: ["GEODIST", "g", at(r, n, "place"), at(r, n, "place")])
    row("geo", "GEOPOS", geo, lambda n, r, i: ["GEOPOS", "g", at(r, n, "place")])
    row("geo", "GEOHASH", geo, lambda n, r, i: ["GEOHASH", "g", at(r, n, "place")])
    row(
        "geo",
        "GEOSEARCH 10",
        geo,
        lambda n, r, i: ["GEOSEARCH", "g", "FROMLONLAT", 10, 20, "BYRADIUS", 50, "km", "COUNT", 10, "ANY"],
        calls=2000,
    )
    row(
        "geo",
        "GEOSEARCH radius",
        geo,
        lambda n, r, i: ["GEOSEARCH", "g", "FROMMEMBER", at(r, n, "place"), "BYRADIUS", 100, "km", "ASC", "WITHDIST"],
        calls=500,
    )
    row(
        "geo",
        "GEOSEARCH box",
        geo,
        lambda n, r, i: ["GEOSEARCH", "g", "FROMMEMBER", at(r, n, "place"), "BYBOX", 300, 200, "km", "WITHCOORD"],
        calls=500,
    )
    row(
        "geo",
        "GEOSEARCHSTORE 10",
        geo,
        lambda n, r, i: ["GEOSEARCHSTORE", "d", "g", "FROMMEMBER", at(r, n, "place"), "BYRADIUS", 100, "km", "COUNT", 10],
        calls=500,
    )
    row("geo", "GEORADIUS 10", geo, lambda n, r, i: ["GEORADIUS", "g", 10, 20, 100, "km", "COUNT", 10, "ASC"], calls=500)
    row(
        "geo",
        "GEORADIUSBYMEMBER 10",
        geo,
        lambda n, r, i: ["GEORADIUSBYMEMBER", "g", at(r, n, "place"), 100, "km", "COUNT", 10, "ASC"],
        calls=500,
    )
    row("generic", "EXISTS", strings, lambda n, r, i: ["EXISTS", at(r, n, "key")])
    row("generic", "TYPE", strings, lambda n, r, i: ["TYPE", at(r, n, "key")])
    row("generic", "TOUCH", strings, lambda n, r, i: ["TOUCH", at(r, n, "key")])
    row("generic", "TTL", strings, lambda n, r, i: ["TTL", at(r, n, "key")])
    row("generic", "PTTL", strings, lambda n, r, i: ["PTTL", at(r, n, "key")])
    row("generic", "EXPIRETIME", strings, lambda n, r, i: ["EXPIRETIME", at(r, n, "key")])
    row(
        "generic",
        "DEL and SET",
        strings,
        lambda n, r, i: ["DEL" if i & 1 else "SET", f"key{i // 2}"] + ([] if i & 1 else ["v"]),
    )
    row(
        "generic",
        "UNLINK and SET",
        strings,
        lambda n, r, i: ["UNLINK" if i & 1 else "SET", f"key{i // 2}"] + ([] if i & 1 else ["v"]),
    )
    row("generic", "EXPIRE", strings, lambda n, r, i: ["EXPIRE", at(r, n, "key"), 1000 + i])
    row("generic", "PEXPIREAT", strings, lambda n, r, i: ["PEXPIREAT", at(r, n, "key"), 4102444800000 + i])
    row(
        "generic",
        "EXPIRE and PERSIST",
        strings,
        lambda n, r, i: ["PERSIST", f"key{i // 2 % n}"] if i & 1 else ["EXPIRE", f"key{i // 2 % n}", 1000],
    )
    row(
        "generic",
        "RENAME",
        strings,
        lambda n, r, i: ["RENAME", "key0" if i % 2 == 0 else "other", "other" if i % 2 == 0 else "key0"],
    )
    row(
        "generic",
        "RENAMENX",
        strings,
        lambda n, r, i: ["RENAMENX", "key0" if i % 2 == 0 else "other", "other" if i % 2 == 0 else "key0"],
    )
    row("generic", "MOVE", many, lambda n, r, i: ["MOVE", f"key{i}", 1], calls=SPENT)
    row("generic", "COPY", strings, lambda n, r, i: ["COPY", at(r, n, "key"), "other", "REPLACE"])
    row("generic", "COPY all", hash_, lambda n, r, i: ["COPY", "h", "other", "REPLACE"], calls=whole)
    row("generic", "OBJECT ENCODING", strings, lambda n, r, i: ["OBJECT", "ENCODING", at(r, n, "key")])
    row("generic", "OBJECT IDLETIME", strings, lambda n, r, i: ["OBJECT", "IDLETIME", at(r, n, "key")])
    row("generic", "RANDOMKEY", strings, lambda n, r, i: ["RANDOMKEY"])
    row("generic", "SCAN", strings, lambda n, r, i: ["SCAN", 0], calls=2000)
    row("generic", "SCAN MATCH", strings, lambda n, r, i: ["SCAN", 0, "MATCH", "key1*", "COUNT", 100], calls=500)
    row("generic", "KEYS", strings, lambda n, r, i: ["KEYS", "*99*"], calls=whole)
    row(
        "generic",
        "SORT LIMIT 10",
        list_,
        lambda n, r, i: ["SORT", "l", "ALPHA", "LIMIT", 0, 10],
        calls=lambda n: max(3, 50000 // n),
    )
    row("generic", "SORT numbers", numbers, lambda n, r, i: ["SORT", "l", "DESC"], calls=lambda n: max(3, 50000 // n))
    row(
        "generic",
        "SORT_RO BY",
        numbers,
        lambda n, r, i: ["SORT_RO", "l", "BY", "nosort", "GET", "#", "LIMIT", 0, 10],
        calls=whole,
    )
    row("generic", "SORT STORE", numbers, lambda n, r, i: ["SORT", "l", "STORE", "d"], calls=lambda n: max(3, 50000 // n))
    row("generic", "DUMP string", strings, lambda n, r, i: ["DUMP", at(r, n, "key")])
    row("generic", "DUMP", hash_, lambda n, r, i: ["DUMP", "h"], calls=whole)
    row("generic", "RESTORE", hash_, lambda n, r, i: ["RESTORE", "other", 0, Row.dumped, "REPLACE"], calls=whole)
    if not includes_newer:
        return made
    row("string", "SET IFNE", strings, lambda n, r, i: ["SET", at(r, n, "key"), f"value{i}", "IFNE", "other"])
    row("string", "DELEX and SET", strings, lambda n, r, i: ["DELEX", "key0", "IFEQ", "v"] if i & 1 else ["SET", "key0", "v"])
    row("string", "INCREX", strings, lambda n, r, i: ["INCREX", at(r, n, "window"), "UBOUND", 1 << 40, "EX", 1000, "ENX"])
    row("string", "DIGEST", text, lambda n, r, i: ["DIGEST", "s"], calls=200)
    row(
        "string",
        "MSETEX 10",
        strings,
        lambda n, r, i: ["MSETEX", 10] + [w for k in ten(r, n, "key") for w in (k, "value")] + ["EX", 1000],
        calls=2000,
    )
    row("bitmap", "BITOP DIFF", text, lambda n, r, i: ["BITOP", "DIFF", "d", "s", "s", "s"], calls=200)
    row("bitmap", "BITOP ONE", text, lambda n, r, i: ["BITOP", "ONE", "d", "s", "s", "s"], calls=200)
    row("hash", "HSETEX", hash_, lambda n, r, i: ["HSETEX", "h", "EX", 1000 + i, "FIELDS", 1, at(r, n, "field"), f"value{i}"])
    row("hash", "HGETEX", hash_, lambda n, r, i: ["HGETEX", "h", "EX", 1000 + i, "FIELDS", 1, at(r, n, "field")])
    row(
        "hash",
        "HGETDEL",
        hashes,
        lambda n, r, i: ["HGETDEL", one(n, i, "h"), "FIELDS", 1, f"field{i // spread(n)}"],
        calls=SPENT,
    )
    row(
        "stream",
        "XDELEX",
        pendings,
        lambda n, r, i: ["XDELEX", one(n, i, "x"), "DELREF", "IDS", 1, f"{i // spread(n) + 1}-1"],
        calls=SPENT,
    )
    row(
        "stream",
        "XACKDEL",
        pendings,
        lambda n, r, i: ["XACKDEL", one(n, i, "x"), "g", "ACKED", "IDS", 1, f"{i // spread(n) + 1}-1"],
        calls=SPENT,
    )
    return made
