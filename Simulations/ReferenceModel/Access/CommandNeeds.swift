/// The permissions that one call of a command needs, as Redis defines them.
package struct CommandNeeds: Sendable {
    /// In lower case, with a subcommand after `|`.
    package let name: String
    /// Its ACL categories, among those that the clients use in rules.
    let categories: [Substring]
    private(set) var keys: [(name: String, reads: Bool, writes: Bool)] = []
    private(set) var channels: [String] = []

    package static let categories: [String] = [
        "read", "write", "keyspace", "string", "list", "hash", "set", "sortedset", "stream", "blocking", "pubsub", "scripting",
        "transaction", "connection", "admin", "json", "bloom",
    ]

    /// Categories; then how the command uses each key (the last letter repeats); then the commands. The letters are `r` for reading,
    /// `w` for writing, `b` for both, and `n` if only metadata is read, which any matching pattern allows.
    private static let rows: [(String, String, String)] = [
        ("read string", "r", "get mget getrange"), ("read string", "n", "strlen"),
        ("write string", "w", "set setnx setex psetex mset msetnx append setrange"),
        ("write string", "b", "incr decr incrby decrby getset getdel getex"),
        ("read keyspace", "n", "exists type dbsize keys scan randomkey"),
        ("read keyspace", "r", "ttl pttl expiretime pexpiretime"),
        ("write keyspace", "w", "del unlink expire pexpire expireat pexpireat persist flushdb swapdb"),
        ("write keyspace", "bw", "rename renamenx move"), ("write keyspace", "rw", "copy"),
        ("read list", "r", "lrange lindex lpos"), ("read list", "n", "llen"),
        ("write list", "w", "lpush rpush lpushx rpushx linsert lset lrem ltrim"), ("write list", "b", "lpop rpop lmpop"),
        ("write list", "bw", "lmove rpoplpush"), ("write list blocking", "b", "blpop brpop blmpop"),
        ("write list blocking", "bw", "blmove brpoplpush"),
        ("read hash", "r", "hget hmget hgetall hkeys hvals hpexpiretime"), ("read hash", "n", "hlen hexists hstrlen"),
        ("write hash", "w", "hset hsetnx hdel hpexpire hpersist"), ("write hash", "b", "hincrby"),
        ("read set", "r", "smembers smismember sinter sunion sdiff"), ("read set", "n", "scard sismember"),
        ("write set", "w", "sadd srem"), ("write set", "bw", "smove"), ("write set", "wr", "sinterstore sunionstore sdiffstore"),
        ("read sortedset", "r", "zrange zscore zrank zcount"), ("read sortedset", "n", "zcard"),
        ("write sortedset", "w", "zadd zrem"), ("write sortedset", "b", "zincrby zpopmin zpopmax zmpop"),
        ("write sortedset blocking", "b", "bzpopmin bzpopmax bzmpop"), ("write sortedset", "wr", "zrangestore"),
        ("read stream", "r", "xrange xrevrange xpending xinfo|stream xinfo|groups xinfo|consumers"), ("read stream", "n", "xlen"),
        ("read stream blocking", "r", "xread"),
        ("write stream", "w", "xadd xdel xdelex xackdel xtrim xsetid xcfgset xidmprecord xack xnack xclaim"),
        ("write stream", "w", "xgroup|create xgroup|destroy xgroup|setid xgroup|createconsumer xgroup|delconsumer"),
        ("write stream", "b", "xautoclaim"),
        ("write stream blocking", "r", "xreadgroup"),
        (
            "read json", "r",
            "json.get json.mget json.type json.resp json.strlen json.arrlen json.arrindex json.objlen json.objkeys"
        ),
        ("write json", "w", "json.set json.mset json.merge json.del json.forget json.clear"),
        ("write json", "w", "json.strappend json.arrappend json.arrinsert json.arrtrim"),
        ("write json", "b", "json.numincrby json.nummultby json.numpowby json.toggle json.arrpop"),
        ("read bloom", "r", "bf.mexists"), ("read bloom", "n", "bf.card"), ("write bloom", "w", "bf.reserve"),
        ("write bloom", "b", "bf.add bf.madd bf.insert"),
        ("write list set sortedset", "rw", "sort"), ("write", "rw", "georadius georadiusbymember"),
        // MIGRATE only returns an error here, so it is not a write.
        ("keyspace", "b", "migrate"),
        ("pubsub", "", "publish spublish subscribe ssubscribe psubscribe kv.subscribe unsubscribe sunsubscribe punsubscribe"),
        ("scripting", "", "eval eval_ro evalsha evalsha_ro fcall fcall_ro script|load script|exists script|flush"),
        ("scripting write", "", "function|load function|delete function|flush"), ("write blocking", "", "kv.once"),
        ("transaction", "", "multi exec discard unwatch"), ("transaction", "n", "watch"),
        ("", "", "time acl|whoami acl|cat acl|genpass"),
        ("connection", "", "ping echo select wait waitaof client|setname client|getname auth hello reset quit"),
        ("admin connection", "", "client|pause client|unpause"),
        ("admin", "", "acl|setuser acl|deluser acl|getuser acl|list acl|users acl|dryrun acl|log"),
    ]

    private static let table: [String: (categories: [Substring], keyUse: [Character])] = Dictionary(
        uniqueKeysWithValues: rows.flatMap { row in
            row.2.split(separator: " ").map { (String($0), (row.0.split(separator: " "), Array(row.1))) }
        })

    /// Commands that only ACL DRYRUN gets. Their keys follow options, whose values may look like options.
    package static let dryRuns: [Words] = [
        "SORT list0 LIMIT 0 1 STORE list1", "SORT list1 BY store GET store ALPHA STORE zset0", "SORT list0 DESC",
        "GEORADIUS zset0 0 0 1 km STORE list1", "GEORADIUSBYMEMBER zset0 store 1 km ASC STOREDIST list0",
        "MIGRATE host 1 list1 0 1", "MIGRATE host 1  0 1 AUTH keys KEYS list0 zset0",
        "MIGRATE host 1  0 1 AUTH2 keys keys KEYS list1",
    ].map { (command: String) in command.split(separator: " ", omittingEmptySubsequences: false).map(String.init) }
    private static let dryRunKeys: [String] = ["list0", "list1", "zset0"]

    /// Whether each command that the model knows is in a category.
    package static func membership(in category: String) -> [(name: String, isMember: Bool)] {
        table.map { ($0.key, $0.value.categories.contains(category[...])) }
    }

    /// Nil for a command that the model has no permissions for, and for a malformed one.
    package init?(_ words: Words) {
        let hasSubcommands: Bool = ["ACL", "CLIENT", "SCRIPT", "FUNCTION", "XGROUP", "XINFO"].contains(words[0])
        name = words.prefix(hasSubcommands ? 2 : 1).joined(separator: "|").lowercased()
        guard Session.syntaxError(words) == nil, var row = Self.table[name] else { return nil }
        categories = row.categories
        if name == "set" && words.dropFirst(3).contains("GET") { row.keyUse = ["b"] }
        for (place, key) in (row.keyUse.isEmpty ? [] : Self.keys(of: words)).enumerated() {
            let use: Character = row.keyUse[min(place, row.keyUse.count - 1)]
            keys.append((key, use == "r" || use == "b", use == "w" || use == "b"))
        }
        if ["publish", "spublish", "kv.subscribe"].contains(name) { channels = [words[1]] }
        if ["subscribe", "ssubscribe", "psubscribe"].contains(name) { channels = Array(words.dropFirst()) }
    }

    private static func keys(of words: Words) -> [String] {
        switch words[0] {
        case "SORT", "GEORADIUS", "GEORADIUSBYMEMBER", "MIGRATE": words.filter(dryRunKeys.contains)
        case "WATCH": Array(words.dropFirst())
        case "BLPOP", "BRPOP", "BZPOPMIN", "BZPOPMAX": Array(words.dropFirst().dropLast())
        case "BLMOVE", "BRPOPLPUSH": Array(words[1...2])
        case "BLMPOP", "BZMPOP": Array(words.dropFirst(3).prefix(Int(words[2]) ?? 0))
        default: DataCommand.named(words[0])?.keys(words) ?? []
        }
    }

    /// Whether every user may run it.
    var isAlwaysAllowed: Bool { ["auth", "hello", "reset", "quit"].contains(name) }

    /// Whether the model knows the permissions for a command and for all that it runs.
    package static func areKnown(_ words: Words) -> Bool {
        if Session.syntaxError(words) != nil || Session.closingRequests.contains(words) { return true }
        guard let needs = CommandNeeds(words) else { return false }
        if ["sort", "georadius", "georadiusbymember", "migrate"].contains(needs.name) { return false }
        if needs.name == "kv.once" { return areKnown(Array(words.dropFirst(2))) }
        guard needs.name.hasPrefix("eval") || needs.name.hasPrefix("fcall") else { return true }
        return words[2] == "0" && Scripts.calls(in: words).allSatisfy { areKnown($0.words) }
    }
}
