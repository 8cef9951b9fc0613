import Database

// The data of the sorted set commands; their bodies are in Commands.
enum SortedSetCommands {
    private static let weighted = "numkeys:i key:k... [WEIGHTS weight:d...] [AGGREGATE (SUM | MIN | MAX)]"

    static let definitions: [CommandDefinition] = [
        CommandDefinition(
            "bzmpop", "timeout:d numkeys:i key:k... (MIN | MAX) [COUNT count:i]",
            arity: -5, [.write, .blocking], [.sortedSet], keys: [.counted(2, [.readWrite, .access, .delete])],
            group: .sortedSet, since: "7.0.0",
            complexity: "O(K + M log N) for K keys looked at and M members returned",
            summary: "As ZMPOP; waits for a member where there is none.", body: bzmpop),
        CommandDefinition(
            "bzpopmax", "key:k... timeout:d",
            arity: -3, [.write, .fast, .blocking], [.sortedSet],
            keys: [.keys(from: 1, to: -2, [.readWrite, .access, .delete])], group: .sortedSet, since: "5.0.0",
            complexity: "O(log N)",
            summary: "Removes and returns the highest member of the first sorted set that has any, or waits for one.",
            body: bzpopmax),
        CommandDefinition(
            "bzpopmin", "key:k... timeout:d",
            arity: -3, [.write, .fast, .blocking], [.sortedSet],
            keys: [.keys(from: 1, to: -2, [.readWrite, .access, .delete])], group: .sortedSet, since: "5.0.0",
            complexity: "O(log N)",
            summary: "Removes and returns the lowest member of the first sorted set that has any, or waits for one.",
            body: bzpopmin),
        CommandDefinition(
            "zadd", "key:k [NX | XX] [GT | LT] [CH] [INCR] (score:d member)...",
            arity: -4, [.write, .denyOOM, .fast], [.sortedSet], keys: [.key(1, [.readWrite, .update])], group: .sortedSet,
            since: "1.2.0",
            complexity: "O(log N) for each member",
            summary: "Adds members with scores, or changes the scores of members that are there.", body: zadd),
        CommandDefinition(
            "zcard", "key:k",
            arity: 2, [.readonly, .fast], [.sortedSet], keys: [.key(1, [.readOnly])], group: .sortedSet, since: "1.2.0",
            complexity: "O(1)",
            summary: "Counts the members of a sorted set.", body: zcard),
        CommandDefinition(
            "zcount", "key:k min:d max:d",
            arity: 4, [.readonly, .fast], [.sortedSet], keys: [.key(1, [.readOnly, .access])], group: .sortedSet,
            since: "2.0.0",
            complexity: "O(log N)",
            summary: "Counts the members whose scores are in a range.", body: zcount),
        CommandDefinition(
            "zdiff", "numkeys:i key:k... [WITHSCORES]",
            arity: -3, [.readonly], [.sortedSet], keys: [.counted(1, [.readOnly, .access])], group: .sortedSet,
            since: "6.2.0",
            complexity: "O(L + (N-K) log N) for L members of all sets, N of the first, K of the result",
            summary: "Returns the members of a sorted set that none of the others has.", body: zdiff),
        CommandDefinition(
            "zdiffstore", "destination:k numkeys:i key:k...",
            arity: -4, [.write, .denyOOM], [.sortedSet],
            keys: [.key(1, [.overwrite, .update]), .counted(2, [.readOnly, .access])], group: .sortedSet, since: "6.2.0",
            complexity: "O(L + (N-K) log N) for L members of all sets, N of the first, K of the result",
            summary: "Stores the members of a sorted set that none of the others has.", body: zdiffstore),
        CommandDefinition(
            "zincrby", "key:k increment:d member",
            arity: 4, [.write, .denyOOM, .fast], [.sortedSet], keys: [.key(1, [.readWrite, .access, .update])],
            group: .sortedSet, since: "1.2.0",
            complexity: "O(log N)",
            summary: "Adds to the score of a member; an absent one counts as 0.", body: zincrby),
        CommandDefinition(
            "zinter", "\(weighted) [WITHSCORES]",
            arity: -3, [.readonly], [.sortedSet], keys: [.counted(1, [.readOnly, .access])], group: .sortedSet,
            since: "6.2.0",
            complexity: "O(N*K + M log M) for N members of the smallest of K sets and M of the result",
            summary: "Returns the members that all sets have, with their scores combined.", body: zinter),
        CommandDefinition(
            "zintercard", "numkeys:i key:k... [LIMIT limit:i]",
            arity: -3, [.readonly], [.sortedSet], keys: [.counted(1, [.readOnly, .access])], group: .sortedSet,
            since: "7.0.0",
            complexity: "O(N*K) for N members of the smallest of K sets",
            summary: "Counts the members that all sets have.", body: zintercard),
        CommandDefinition(
            "zinterstore", "destination:k \(weighted)",
            arity: -4, [.write, .denyOOM], [.sortedSet],
            keys: [.key(1, [.overwrite, .update]), .counted(2, [.readOnly, .access])], group: .sortedSet, since: "2.0.0",
            complexity: "O(N*K + M log M) for N members of the smallest of K sets and M of the result",
            summary: "Stores the members that all sets have, with their scores combined.", body: zinterstore),
        CommandDefinition(
            "zlexcount", "key:k min max",
            arity: 4, [.readonly, .fast], [.sortedSet], keys: [.key(1, [.readOnly, .access])], group: .sortedSet,
            since: "2.8.9",
            complexity: "O(log N)",
            summary: "Counts the members between two, where all scores are equal.", body: zlexcount),
        CommandDefinition(
            "zmpop", "numkeys:i key:k... (MIN | MAX) [COUNT count:i]",
            arity: -4, [.write], [.sortedSet], keys: [.counted(1, [.readWrite, .access, .delete])], group: .sortedSet,
            since: "7.0.0",
            complexity: "O(K + M log N) for K keys looked at and M members returned",
            summary: "Pops members from the first sorted set among several that has any.", body: zmpop),
        CommandDefinition(
            "zmscore", "key:k member...",
            arity: -3, [.readonly, .fast], [.sortedSet], keys: [.key(1, [.readOnly, .access])], group: .sortedSet,
            since: "6.2.0",
            complexity: "O(N) for N members asked for",
            summary: "Returns the scores of several members.", body: zmscore),
        CommandDefinition(
            "zpopmax", "key:k [count:i]",
            arity: -2, [.write, .fast], [.sortedSet], keys: [.key(1, [.readWrite, .access, .delete])],
            group: .sortedSet, since: "5.0.0",
            complexity: "O(M log N) for M members returned",
            summary: "Removes and returns the members with the highest scores.", body: zpopmax),
        CommandDefinition(
            "zpopmin", "key:k [count:i]",
            arity: -2, [.write, .fast], [.sortedSet], keys: [.key(1, [.readWrite, .access, .delete])],
            group: .sortedSet, since: "5.0.0",
            complexity: "O(M log N) for M members returned",
            summary: "Removes and returns the members with the lowest scores.", body: zpopmin),
        CommandDefinition(
            "zrandmember", "key:k [count:i [WITHSCORES]]",
            arity: -2, [.readonly], [.sortedSet], keys: [.key(1, [.readOnly, .access])], group: .sortedSet,
            since: "6.2.0",
            complexity: "O(M log N) for M members returned",
            summary: "Returns members chosen at random.", tips: ["nondeterministic_output"], body: zrandmember),
        CommandDefinition(
            "zrange", "key:k start stop [BYSCORE | BYLEX] [REV] [LIMIT (offset:i count:i)] [WITHSCORES]",
            arity: -4, [.readonly], [.sortedSet], keys: [.key(1, [.readOnly, .access])], group: .sortedSet,
            since: "1.2.0",
            complexity: "O(log N + M) for M members returned",
            summary: "Returns the members in a range of ranks, scores or names.", body: zrange),
        CommandDefinition(
            "zrangebylex", "key:k min max [LIMIT (offset:i count:i)]",
            arity: -4, [.readonly], [.sortedSet], keys: [.key(1, [.readOnly, .access])], group: .sortedSet,
            since: "2.8.9",
            complexity: "O(log N + M) for M members returned",
            summary: "Returns the members between two, where all scores are equal.", body: zrangebylex),
        CommandDefinition(
            "zrangebyscore", "key:k min:d max:d [WITHSCORES] [LIMIT (offset:i count:i)]",
            arity: -4, [.readonly], [.sortedSet], keys: [.key(1, [.readOnly, .access])], group: .sortedSet,
            since: "1.0.5",
            complexity: "O(log N + M) for M members returned",
            summary: "Returns the members whose scores are in a range.", body: zrangebyscore),
        CommandDefinition(
            "zrangestore", "dst:k src:k min max [BYSCORE | BYLEX] [REV] [LIMIT (offset:i count:i)]",
            arity: -5, [.write, .denyOOM], [.sortedSet],
            keys: [.key(1, [.overwrite, .update]), .key(2, [.readOnly, .access])], group: .sortedSet, since: "6.2.0",
            complexity: "O(log N + M) for M members stored",
            summary: "Stores the members in a range of ranks, scores or names.", body: zrangestore),
        CommandDefinition(
            "zrank", "key:k member [WITHSCORE]",
            arity: -3, [.readonly, .fast], [.sortedSet], keys: [.key(1, [.readOnly, .access])], group: .sortedSet,
            since: "2.0.0",
            complexity: "O(log N)",
            summary: "Returns the rank of a member from the lowest score.", body: zrank),
        CommandDefinition(
            "zrem", "key:k member...",
            arity: -3, [.write, .fast], [.sortedSet], keys: [.key(1, [.readWrite, .delete])], group: .sortedSet,
            since: "1.2.0",
            complexity: "O(M log N) for M members",
            summary: "Removes members; the key goes with the last one.", body: zrem),
        CommandDefinition(
            "zremrangebylex", "key:k min max",
            arity: 4, [.write], [.sortedSet], keys: [.key(1, [.readWrite, .delete])], group: .sortedSet,
            since: "2.8.9",
            complexity: "O(log N + M) for M members removed",
            summary: "Removes the members between two, where all scores are equal.", body: zremrangebylex),
        CommandDefinition(
            "zremrangebyrank", "key:k start:i stop:i",
            arity: 4, [.write], [.sortedSet], keys: [.key(1, [.readWrite, .delete])], group: .sortedSet,
            since: "2.0.0",
            complexity: "O(log N + M) for M members removed",
            summary: "Removes the members in a range of ranks.", body: zremrangebyrank),
        CommandDefinition(
            "zremrangebyscore", "key:k min:d max:d",
            arity: 4, [.write], [.sortedSet], keys: [.key(1, [.readWrite, .delete])], group: .sortedSet,
            since: "1.2.0",
            complexity: "O(log N + M) for M members removed",
            summary: "Removes the members whose scores are in a range.", body: zremrangebyscore),
        CommandDefinition(
            "zrevrange", "key:k start:i stop:i [WITHSCORES]",
            arity: -4, [.readonly], [.sortedSet], keys: [.key(1, [.readOnly, .access])], group: .sortedSet,
            since: "1.2.0",
            complexity: "O(log N + M) for M members returned",
            summary: "Returns the members in a range of ranks from the highest score.", body: zrevrange),
        CommandDefinition(
            "zrevrangebylex", "key:k max min [LIMIT (offset:i count:i)]",
            arity: -4, [.readonly], [.sortedSet], keys: [.key(1, [.readOnly, .access])], group: .sortedSet,
            since: "2.8.9",
            complexity: "O(log N + M) for M members returned",
            summary: "Returns the members between two backwards, where all scores are equal.", body: zrevrangebylex),
        CommandDefinition(
            "zrevrangebyscore", "key:k max:d min:d [WITHSCORES] [LIMIT (offset:i count:i)]",
            arity: -4, [.readonly], [.sortedSet], keys: [.key(1, [.readOnly, .access])], group: .sortedSet,
            since: "2.2.0",
            complexity: "O(log N + M) for M members returned",
            summary: "Returns the members whose scores are in a range, highest first.", body: zrevrangebyscore),
        CommandDefinition(
            "zrevrank", "key:k member [WITHSCORE]",
            arity: -3, [.readonly, .fast], [.sortedSet], keys: [.key(1, [.readOnly, .access])], group: .sortedSet,
            since: "2.0.0",
            complexity: "O(log N)",
            summary: "Returns the rank of a member from the highest score.", body: zrevrank),
        CommandDefinition(
            "zscan", "key:k \(ArgumentSyntax.scan)",
            arity: -3, [.readonly], [.sortedSet], keys: [.key(1, [.readOnly, .access])], group: .sortedSet,
            since: "2.8.0",
            complexity: "O(1) for a call, O(N) for a whole scan of N members",
            summary: "Returns some of a sorted set's members with scores and where to go on.", tips: ["nondeterministic_output"],
            body: zscan),
        CommandDefinition(
            "zscore", "key:k member",
            arity: 3, [.readonly, .fast], [.sortedSet], keys: [.key(1, [.readOnly, .access])], group: .sortedSet,
            since: "1.2.0",
            complexity: "O(1)",
            summary: "Returns the score of a member.", body: zscore),
        CommandDefinition(
            "zunion", "\(weighted) [WITHSCORES]",
            arity: -3, [.readonly], [.sortedSet], keys: [.counted(1, [.readOnly, .access])], group: .sortedSet,
            since: "6.2.0",
            complexity: "O(N + M log M) for N members of all sets and M of the result",
            summary: "Returns the members that at least one of the sets has, with their scores combined.", body: zunion),
        CommandDefinition(
            "zunionstore", "destination:k \(weighted)",
            arity: -4, [.write, .denyOOM], [.sortedSet],
            keys: [.key(1, [.overwrite, .update]), .counted(2, [.readOnly, .access])], group: .sortedSet, since: "2.0.0",
            complexity: "O(N + M log M) for N members of all sets and M of the result",
            summary: "Stores the members that at least one of the sets has, with their scores combined.", body: zunionstore),
    ]
}
