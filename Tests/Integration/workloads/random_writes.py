"""Short random sequences of writes, each on keys of its own."""

# Each sequence draws from one family. K and L are its keys, N is a small number, I a stream ID and V a value.
# a|b is a choice, and _ is nothing.
# fmt: off
FAMILIES = [
    ["xadd K *|I|I|I f V", "xadd K maxlen N I f V", "xdel K I", "xtrim K maxlen|minid N", "xgroup create K g 0|$|I mkstream",
     "xgroup create|setid K g 0|$|I entriesread N", "xgroup setid K g I", "xreadgroup group g a|b count N streams K >|>|0",
     "xreadgroup group g c block 1 streams K >", "xreadgroup group g a count 1 streams K >", "xack K g I", "xsetid K I entriesadded N",
     "xsetid K I maxdeletedid I", "xclaim K g b 0 I force|justid|_", "xautoclaim K g c 0 0 count N", "xgroup delconsumer K g a"],
    ["cl.throttle K N N 3600|36000|360000 N|_", "get K", "set K N"],
    ["lpush|rpush K|L V V", "lpop|rpop K N|_", "lmove K|L K|L left|right left|right", "rpoplpush K L", "ltrim K N -1|N", "lrem K N V",
     "linsert K before|after V V", "lset K N V", "lmpop 2 K L left count N", "sort K alpha store L"],
    ["set K|L V nx|xx|keepttl|_", "append K V", "setrange K N V", "incrby|incrbyfloat K N", "setbit K N 0|1", "bitop and|or|xor L K L",
     "bitfield K set|incrby u4|i8 N N", "getdel K", "getex K persist", "expire K 100000|-1 nx|gt|_", "rename|renamenx|copy K L", "pfadd K|L V",
     "pfmerge K L"],
    ["hset K V V", "hsetnx K V V", "hdel K V", "hincrby|hincrbyfloat K V N", "hexpire K 100000|0 fields 1 V", "hpersist K fields 1 V"],
    ["sadd K|L V V", "srem K V", "spop K N|_", "smove K L V", "sinterstore|sunionstore|sdiffstore K|L K L"],
    ["zadd K|L nx|xx|gt|incr|_ N V", "zrem K V", "zpopmin|zpopmax K N|_", "zmpop 2 K L min count N", "zremrangebyrank|zremrangebyscore K N N",
     "zunionstore|zinterstore|zdiffstore L 2 K L", "zrangestore L K 0 N", "geoadd K N N V", "geosearchstore L K fromlonlat N N byradius 500 km"],
]
# fmt: on
STREAM = [f"xadd K {number}-1 f v" for number in range(1, 6)] + ["xgroup create K g 0"]


def sequence(number, draw):
    family = FAMILIES[0 if number % 2 else draw.randrange(len(FAMILIES))]
    fill = {
        "K": lambda: f"{number}:k",
        "L": lambda: f"{number}:l",
        "N": lambda: str(draw.randrange(8)),
        "I": lambda: f"{draw.randrange(9)}-1",
        "V": lambda: draw.choice(["1", "2", "a", "b", "c" * 70, "d" * 9000]),
    }
    templates = (STREAM if number % 4 == 1 else []) + draw.choices(family, k=draw.randrange(2, 12))
    chosen = [[draw.choice(word.split("|")) for word in template.split()] for template in templates]
    return [[fill[word]() if word in fill else word for word in words if word != "_"] for words in chosen]
