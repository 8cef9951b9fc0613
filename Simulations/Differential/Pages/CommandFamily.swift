import Database

/// A command family's page in the reference, with its title and an example.
///
/// An example is a redis-cli transcript: lines that begin with `> ` are commands, and the others are replies.
/// `CommandExampleTests` sends each page's commands to a new node and compares the replies.
package struct CommandFamily: Sendable {
    package let group: CommandGroup
    package let title: String
    /// The name of its page in docs/reference/commands.
    package let file: String
    package let example: String
    /// Markdown lines with notes that do not fit in the table.
    package var notes: [String] = []

    /// All families, with the order and titles of Redis's documentation.
    package static let all = [
        CommandFamily(
            group: .generic, title: "Generic", file: "generic.md",
            example: """
                > SET visits 3
                OK
                > EXPIRE visits 3600
                (integer) 1
                > RENAME visits visits:monday
                OK
                > TTL visits:monday
                (integer) 3600
                > EXISTS visits visits:monday
                (integer) 1
                """),
        CommandFamily(
            group: .string, title: "String", file: "string.md",
            example: """
                > SET lock worker-1 NX EX 30
                OK
                > SET lock worker-2 NX EX 30
                (nil)
                > GET lock
                "worker-1"
                > SET lock worker-1 IFEQ worker-1 EX 30
                OK
                > DELEX lock IFEQ worker-2
                (integer) 0
                > DELEX lock IFEQ worker-1
                (integer) 1
                > INCRBY invoices 5
                (integer) 5
                """,
            notes: [
                "IFDEQ and IFDNE compare the DIGEST of the stored value, so a client doesn't have to send a large value again. An absent",
                "key meets IFNE and IFDNE in SET. As in Redis, a comparison needs only write permission for the key, although its result",
                "tells the client something about the value. XXH3 is not a cryptographic hash.",
                "",
                "[Rate limiting](../throttle.md#fixed-windows-with-increx) explains the options of INCREX.",
            ]),
        CommandFamily(
            group: .hash, title: "Hash", file: "hash.md",
            example: """
                > HSET user:1 name Ada visits 1
                (integer) 2
                > HINCRBY user:1 visits 1
                (integer) 2
                > HEXPIRE user:1 60 FIELDS 1 visits
                1) (integer) 1
                > HGETALL user:1
                1) "name"
                2) "Ada"
                3) "visits"
                4) "2"
                """),
        CommandFamily(
            group: .list, title: "List", file: "list.md",
            example: """
                > RPUSH queue a b c b
                (integer) 4
                > LPOS queue b RANK 2
                (integer) 3
                > LMOVE queue working LEFT RIGHT
                "a"
                > LRANGE queue 0 -1
                1) "b"
                2) "c"
                3) "b"
                """),
        CommandFamily(
            group: .set, title: "Set", file: "set.md",
            example: """
                > SADD red apple cherry
                (integer) 2
                > SADD round apple orange
                (integer) 2
                > SINTER red round
                1) "apple"
                > SISMEMBER red orange
                (integer) 0
                """),
        CommandFamily(
            group: .sortedSet, title: "Sorted set", file: "sorted-set.md",
            example: """
                > ZADD scores 12 Ada 7 Grace
                (integer) 2
                > ZINCRBY scores 6.5 Grace
                "13.5"
                > ZRANGE scores 0 -1 REV WITHSCORES
                1) "Grace"
                2) "13.5"
                3) "Ada"
                4) "12"
                """),
        CommandFamily(
            group: .stream, title: "Stream", file: "stream.md",
            example: """
                > XADD sensor 1-1 temperature 21
                "1-1"
                > XGROUP CREATE sensor readers 0
                OK
                > XREADGROUP GROUP readers first STREAMS sensor >
                1) 1) "sensor"
                   2) 1) 1) "1-1"
                         2) 1) "temperature"
                            2) "21"
                > XACK sensor readers 1-1
                (integer) 1
                """,
            notes: [
                "XDELEX, XACKDEL, XADD and XTRIM take an option for entries that consumer groups still refer to:",
                "",
                "| Option | Effect |",
                "|---|---|",
                "| KEEPREF (default) | Deletes the entry. It stays in the pending lists. |",
                "| DELREF | Deletes the entry and removes it from the pending lists of all groups. |",
                "| ACKED | Deletes the entry only if every group has read and acknowledged it. |",
                "",
                "XDELEX and XACKDEL reply for each ID with 1 (deleted), 2 (still referenced) or -1 (not found; for XACKDEL, not pending).",
                "Trimming with DELREF or ACKED checks each entry against each group that has pending entries. With ACKED, every trim checks",
                "the unacknowledged entries again, and the stream can stay longer than MAXLEN. With `~`, a trim stops once it has skipped LIMIT",
                "entries (by default 100 times `stream-node-max-entries`), or 1,000 if that is more. Only an exact trim reaches the entries after those.",
                "",
                "With `CLAIM min-idle-time` and the ID `>`, XREADGROUP returns released entries first, then pending entries that have been idle",
                "that long, oldest first, and then new ones. COUNT covers them all. Each entry has two more integers: its idle time in milliseconds",
                "and its earlier deliveries, both 0 for a new entry. A blocked client wakes when an entry becomes idle enough.",
                "",
                "XNACK releases pending entries and returns their number. They stay pending without a consumer, and XPENDING shows them with the idle",
                "time -1. SILENT lowers the delivery count by one, FAIL keeps it, and FATAL sets it to 2^63 - 1. RETRYCOUNT sets it in any mode.",
                "FORCE also releases entries that are not pending.",
                "",
                "IDMP and IDMPAUTO make it [safe to retry XADD](../../guides/retries.md#idempotent-xadd).",
            ]),
        CommandFamily(
            group: .bitmap, title: "Bitmap", file: "bitmap.md",
            example: """
                > SETBIT days 3 1
                (integer) 0
                > SETBIT days 5 1
                (integer) 0
                > BITCOUNT days
                (integer) 2
                > BITPOS days 1
                (integer) 3
                """),
        CommandFamily(
            group: .hyperloglog, title: "HyperLogLog", file: "hyperloglog.md",
            example: """
                > PFADD visitors Ada Grace Ada
                (integer) 1
                > PFCOUNT visitors
                (integer) 2
                """),
        CommandFamily(
            group: .geo, title: "Geo", file: "geo.md",
            example: """
                > GEOADD towns 13.405 52.52 Berlin 9.993 53.551 Hamburg
                (integer) 2
                > GEODIST towns Berlin Hamburg km
                "255.3593"
                > GEOSEARCH towns FROMMEMBER Berlin BYRADIUS 100 km
                1) "Berlin"
                > GEOSEARCH towns BYPOLYGON 3 9 53 11 53 10 54
                1) "Hamburg"
                """,
            notes: [
                "BYRADIUS and BYBOX need FROMMEMBER or FROMLONLAT, and BYPOLYGON takes neither. A polygon's edges are straight lines in longitude",
                "and latitude, so split a polygon that crosses the 180th meridian. Distances are in metres from the mean of its vertices.",
                "A polygon has at most 10,000 vertices. A search that needs more than 100 million comparisons of a member with an edge",
                "gets an error and stores nothing.",
            ]),
        CommandFamily(
            group: .json, title: "JSON", file: "json.md",
            example: #"""
                > JSON.SET order:1 $ '{"state":"new","items":[{"sku":"a","count":1}]}'
                OK
                > JSON.ARRAPPEND order:1 $.items '{"sku":"b","count":5}'
                1) (integer) 2
                > JSON.NUMINCRBY order:1 $.items[*].count 1
                "[2,6]"
                > JSON.GET order:1 $.items[?(@.count>2)].count
                "[6]"
                > JSON.DEL order:1 $.state
                (integer) 1
                """#,
            notes: [
                "[JSON](../json.md) describes paths, replies and the differences from Redis."
            ]),
        CommandFamily(
            group: .bloom, title: "Bloom filters", file: "bloom.md",
            example: """
                > BF.RESERVE seen 0.001 10000
                OK
                > BF.MADD seen a b a
                1) (integer) 1
                2) (integer) 1
                3) (integer) 0
                > BF.EXISTS seen c
                (integer) 0
                """,
            notes: [
                "[Bloom filters](../bloom.md) has the sizes, limits and differences from Redis."
            ]),
        CommandFamily(
            group: .search, title: "Search", file: "search.md",
            example: """
                > FT.CREATE books PREFIX 1 book: SCHEMA title TEXT year NUMERIC
                OK
                > HSET book:1 title "Running water" year 1907
                (integer) 2
                > FT.SEARCH books "run @year:[1900 1910]" NOCONTENT
                1) (integer) 1
                2) "book:1"
                > FT.DROPINDEX books DD
                OK
                """,
            notes: [
                "The [guide](../../guides/search.md) has the fields, queries and limits."
            ]),
        CommandFamily(
            group: .pubsub, title: "Pub/Sub", file: "pubsub.md",
            example: """
                > PUBLISH news "no subscribers yet"
                (integer) 0
                > SUBSCRIBE news
                1) "subscribe"
                2) "news"
                3) (integer) 1
                > UNSUBSCRIBE
                1) "unsubscribe"
                2) "news"
                3) (integer) 0
                > PUBSUB NUMSUB news
                1) "news"
                2) (integer) 0
                """),
        CommandFamily(
            group: .transactions, title: "Transactions", file: "transactions.md",
            example: """
                > SET stock 5
                OK
                > MULTI
                OK
                > DECR stock
                QUEUED
                > RPUSH orders Ada
                QUEUED
                > EXEC
                1) (integer) 4
                2) (integer) 1
                """),
        CommandFamily(
            group: .scripting, title: "Scripting and functions", file: "scripting.md",
            example: """
                > SET seats 2
                OK
                > EVAL "if tonumber(redis.call('GET', KEYS[1])) > 0 then return redis.call('DECR', KEYS[1]) end return 'sold out'" 1 seats
                (integer) 1
                > SCRIPT LOAD "return redis.call('GET', KEYS[1])"
                "d3c21d0c2b9ca22f82737626a27bcaf5d288f99f"
                > EVALSHA d3c21d0c2b9ca22f82737626a27bcaf5d288f99f 1 seats
                "1"
                """),
        CommandFamily(
            group: .connection, title: "Connection", file: "connection.md",
            example: """
                > CLIENT SETNAME worker-1
                OK
                > CLIENT GETNAME
                "worker-1"
                > SELECT 1
                OK
                > PING
                PONG
                """),
        CommandFamily(
            group: .cluster, title: "Redis Cluster", file: "cluster.md",
            example: """
                > SET {user:1}:name Ada
                OK
                > CLUSTER KEYSLOT {user:1}:name
                (integer) 10778
                > CLUSTER GETKEYSINSLOT 10778 10
                1) "{user:1}:name"
                """,
            notes: [
                "Redis Cluster clients work with Coracle. See [Sentinel and Cluster clients](../../guides/sentinel-and-cluster.md)."
            ]),
        CommandFamily(
            group: .sentinel, title: "Redis Sentinel", file: "sentinel.md",
            example: """
                > SENTINEL GET-MASTER-ADDR-BY-NAME mymaster
                1) "127.0.0.1"
                2) "7000"
                """,
            notes: [
                "Sentinel clients work with Coracle. See [Sentinel and Cluster clients](../../guides/sentinel-and-cluster.md)."
            ]),
        CommandFamily(
            group: .server, title: "Server", file: "server.md",
            example: """
                > CONFIG SET slowlog-max-len 200
                OK
                > CONFIG GET slowlog-max-len
                1) "slowlog-max-len"
                2) "200"
                > DBSIZE
                (integer) 0
                """),
        CommandFamily(
            group: .coracle, title: "Coracle extensions", file: "coracle.md",
            example: """
                > CL.THROTTLE login:Ada 2 10 60
                1) (integer) 0
                2) (integer) 3
                3) (integer) 2
                4) (integer) -1
                5) (integer) 6
                > KV.SET-PARAMETER hash-max-listpack-entries 64
                OK
                > KV.SNAPSHOT LIST
                (empty array)
                > KV.ONCE order-17 INCR invoices
                (integer) 1
                > KV.ONCE order-17 INCR invoices
                (integer) 1
                > PUBLISH news hello
                (integer) 0
                > KV.SUBSCRIBE news
                1) "subscribe"
                2) "news"
                3) (integer) 1
                4) (integer) 2
                """,
            notes: [
                "**KV.ONCE** makes a write safe to retry. After MULTI, `KV.ONCE id EXEC` executes the whole transaction at most once. The cluster",
                "remembers IDs for a [limited time](../../guides/retries.md#how-long-ids-are-remembered). See [Retries](../../guides/retries.md).",
                "",
                "**KV.SUBSCRIBE** resumes a subscription from a message's offset. See [Subscriptions](../../guides/subscriptions.md).",
                "",
                "**CL.THROTTLE** is described in [its own reference](../throttle.md).",
            ]),
    ]
}
