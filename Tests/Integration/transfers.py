"""What the tests of import and export share. They compare servers with ordinary reads, independently of kvctl's comparison."""

import pytest
from harness import ReplyError, run

READS = {
    "string": ["GET", "KEY"],
    "list": ["LRANGE", "KEY", 0, -1],
    "set": ["SMEMBERS", "KEY"],
    "hash": ["HGETALL", "KEY"],
    "zset": ["ZRANGE", "KEY", 0, -1, "WITHSCORES"],
    "stream": ["XINFO", "STREAM", "KEY", "FULL", "COUNT", 0],
    "ReJSON-RL": ["JSON.GET", "KEY"],
}


def call(server, line, database=0):
    """The reply to a command whose arguments are separated by spaces."""
    with server.connect() as connection:
        if database:
            connection.ask("SELECT", database)
        return connection.ask(*line.split())


def pairs(words):
    return dict(zip(words[::2], words[1::2], strict=True))


def library(name):
    """A function library. Its function has the same name, and increments a key."""
    return f"#!lua name={name}\nredis.register_function('{name}', function(keys) return redis.call('INCR', keys[1]) end)"


def stream(reply):
    """The parts of a reply to XINFO STREAM FULL that don't depend on the server."""
    info = pairs(reply)
    groups = [
        (group["name"], group["last-delivered-id"], group["pending"], [consumer[1] for consumer in group["consumers"]])
        for group in map(pairs, info["groups"])
    ]
    return info["entries"], info["last-generated-id"], groups


def contents(server, field_ttls=False, ignoring=()):
    """The function libraries, and the type, expiry time and value of every key that doesn't begin with a prefix in `ignoring`."""
    found = {"libraries": sorted(pairs(one)["library_code"] for one in call(server, "FUNCTION LIST WITHCODE"))}
    with server.connect() as connection:
        for database in range(1 if connection.info("cluster")["cluster_enabled"] == "1" else 16):
            connection.ask("SELECT", database)
            keys = [key for key in connection.ask("KEYS", "*") if not key.startswith(ignoring)]
            kinds, expiries = (connection.ask_all([(name, key) for key in keys]) for name in ("TYPE", "PEXPIRETIME"))
            reads = [[key if word == "KEY" else word for word in READS[kind]] for key, kind in zip(keys, kinds, strict=True)]
            for key, kind, expiry, value in zip(keys, kinds, expiries, connection.ask_all(reads), strict=True):
                if kind == "set":
                    value = set(value)
                elif kind == "zset":
                    value = [(member, float(score)) for member, score in pairs(value).items()]
                elif kind == "stream":
                    value = stream(value)
                elif kind == "hash":
                    value = pairs(value)
                    if field_ttls:
                        value = value, connection.ask("HPEXPIRETIME", key, "FIELDS", len(value), *sorted(value))
                found[database, key] = kind, expiry, value
    return found


def assert_equal(expected, found):
    """Compares two results of `contents`, without printing large values."""
    different = [key for key in expected.keys() | found.keys() if expected.get(key) != found.get(key)]
    assert not different, [(key, str(expected.get(key))[:300], str(found.get(key))[:300]) for key in different[:10]]


def assert_refused(server, line, reason):
    with pytest.raises(ReplyError, match=reason):
        call(server, line)


def redis_tls(directory, port):
    """Makes a certificate. Returns the options of a Redis that requires it on `port`, and kvctl's options for that Redis."""
    key, certificate = directory / "redis.key", directory / "redis.crt"
    request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=redis -addext subjectAltName=IP:127.0.0.1"
    run("openssl", *request.split(), "-keyout", key, "-out", certificate)
    return (
        ["--tls-port", port, "--tls-cert-file", certificate, "--tls-key-file", key, "--tls-ca-cert-file", certificate],
        ["--redis-tls-cert-file", certificate, "--redis-tls-key-file", key, "--redis-tls-ca-file", certificate],
    )
