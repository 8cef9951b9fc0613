import Database

// The data of the list commands; their bodies are in Commands.
enum ListCommands {
    static let definitions: [CommandDefinition] = [
        CommandDefinition(
            "blmove", "source:k destination:k (LEFT | RIGHT) (LEFT | RIGHT) timeout:d",
            arity: 6, [.write, .denyOOM, .blocking], [.list],
            keys: [.key(1, [.readWrite, .access, .delete]), .key(2, [.readWrite, .insert])], group: .list, since: "6.2.0",
            complexity: "O(1)",
            summary: "As LMOVE; waits for an element where there is none.", body: blmove),
        CommandDefinition(
            "blmpop", "timeout:d numkeys:i key:k... (LEFT | RIGHT) [COUNT count:i]",
            arity: -5, [.write, .blocking], [.list], keys: [.counted(2, [.readWrite, .access, .delete])], group: .list,
            since: "7.0.0",
            complexity: "O(N+M) for N keys looked at and M elements returned",
            summary: "As LMPOP; waits for an element where there is none.", body: blmpop),
        CommandDefinition(
            "blpop", "key:k... timeout:d",
            arity: -3, [.write, .blocking], [.list],
            keys: [.keys(from: 1, to: -2, [.readWrite, .access, .delete])], group: .list, since: "2.0.0",
            complexity: "O(N) for N keys looked at",
            summary: "Removes and returns the first element of the first list that has any, or waits for one.", body: blpop),
        CommandDefinition(
            "brpop", "key:k... timeout:d",
            arity: -3, [.write, .blocking], [.list],
            keys: [.keys(from: 1, to: -2, [.readWrite, .access, .delete])], group: .list, since: "2.0.0",
            complexity: "O(N) for N keys looked at",
            summary: "Removes and returns the last element of the first list that has any, or waits for one.", body: brpop),
        CommandDefinition(
            "brpoplpush", "source:k destination:k timeout:d",
            arity: 4, [.write, .denyOOM, .blocking], [.list],
            keys: [.key(1, [.readWrite, .access, .delete]), .key(2, [.readWrite, .insert])], group: .list, since: "2.2.0",
            complexity: "O(1)",
            summary: "As RPOPLPUSH; waits for an element where there is none.", body: brpoplpush),
        CommandDefinition(
            "lindex", "key:k index:i",
            arity: 3, [.readonly], [.list], keys: [.key(1, [.readOnly, .access])], group: .list, since: "1.0.0",
            complexity: "O(log N) and the walk through one chunk",
            summary: "Returns the element at an index.", body: lindex),
        CommandDefinition(
            "linsert", "key:k (BEFORE | AFTER) pivot element",
            arity: 5, [.write, .denyOOM], [.list], keys: [.key(1, [.readWrite, .insert])], group: .list,
            since: "2.2.0",
            complexity: "O(N) for N elements before the pivot",
            summary: "Inserts an element before or after the first one that equals a pivot.", body: linsert),
        CommandDefinition(
            "llen", "key:k",
            arity: 2, [.readonly, .fast], [.list], keys: [.key(1, [.readOnly])], group: .list, since: "1.0.0",
            complexity: "O(1)",
            summary: "Counts the elements of a list.", body: llen),
        CommandDefinition(
            "lmove", "source:k destination:k (LEFT | RIGHT) (LEFT | RIGHT)",
            arity: 5, [.write, .denyOOM], [.list],
            keys: [.key(1, [.readWrite, .access, .delete]), .key(2, [.readWrite, .insert])], group: .list, since: "6.2.0",
            complexity: "O(1)",
            summary: "Takes an element from one end of a list and pushes it to an end of another, or of the same.", body: lmove),
        CommandDefinition(
            "lmpop", "numkeys:i key:k... (LEFT | RIGHT) [COUNT count:i]",
            arity: -4, [.write], [.list], keys: [.counted(1, [.readWrite, .access, .delete])], group: .list,
            since: "7.0.0",
            complexity: "O(N+M) for N keys looked at and M elements returned",
            summary: "Pops elements from the first list among several that has any.", body: lmpop),
        CommandDefinition(
            "lpop", "key:k [count:i]",
            arity: -2, [.write, .fast], [.list], keys: [.key(1, [.readWrite, .access, .delete])], group: .list,
            since: "1.0.0",
            complexity: "O(N) for N elements returned",
            summary: "Removes and returns the first elements of a list.", body: lpop),
        CommandDefinition(
            "lpos", "key:k element [RANK rank:i] [COUNT num-matches:i] [MAXLEN len:i]",
            arity: -3, [.readonly], [.list], keys: [.key(1, [.readOnly, .access])], group: .list, since: "6.0.6",
            complexity: "O(N) for N elements looked at",
            summary: "Returns where elements equal to a given one are.", body: lpos),
        CommandDefinition(
            "lpush", "key:k element...",
            arity: -3, [.write, .denyOOM, .fast], [.list], keys: [.key(1, [.readWrite, .insert])], group: .list,
            since: "1.0.0",
            complexity: "O(N) for N elements",
            summary: "Puts elements in front of a list; makes the key when it is absent.", body: lpush),
        CommandDefinition(
            "lpushx", "key:k element...",
            arity: -3, [.write, .denyOOM, .fast], [.list], keys: [.key(1, [.readWrite, .insert])], group: .list,
            since: "2.2.0",
            complexity: "O(N) for N elements",
            summary: "Puts elements in front of a list that exists.", body: lpushx),
        CommandDefinition(
            "lrange", "key:k start:i stop:i",
            arity: 4, [.readonly], [.list], keys: [.key(1, [.readOnly, .access])], group: .list, since: "1.0.0",
            complexity: "O(log N + M) for M elements returned",
            summary: "Returns the elements between two indexes.", body: lrange),
        CommandDefinition(
            "lrem", "key:k count:i element",
            arity: 4, [.write], [.list], keys: [.key(1, [.readWrite, .delete])], group: .list, since: "1.0.0",
            complexity: "O(N) for N elements looked at",
            summary: "Removes elements that equal a given one.", body: lrem),
        CommandDefinition(
            "lset", "key:k index:i element",
            arity: 4, [.write, .denyOOM], [.list], keys: [.key(1, [.readWrite, .update])], group: .list, since: "1.0.0",
            complexity: "O(log N) and the walk through one chunk",
            summary: "Replaces the element at an index.", body: lset),
        CommandDefinition(
            "ltrim", "key:k start:i stop:i",
            arity: 4, [.write], [.list], keys: [.key(1, [.readWrite, .delete])], group: .list, since: "1.0.0",
            complexity: "O(N) for N elements removed",
            summary: "Keeps only the elements between two indexes.", body: ltrim),
        CommandDefinition(
            "rpop", "key:k [count:i]",
            arity: -2, [.write, .fast], [.list], keys: [.key(1, [.readWrite, .access, .delete])], group: .list,
            since: "1.0.0",
            complexity: "O(N) for N elements returned",
            summary: "Removes and returns the last elements of a list.", body: rpop),
        CommandDefinition(
            "rpoplpush", "source:k destination:k",
            arity: 3, [.write, .denyOOM], [.list],
            keys: [.key(1, [.readWrite, .access, .delete]), .key(2, [.readWrite, .insert])], group: .list, since: "1.2.0",
            complexity: "O(1)",
            summary: "Takes the last element of a list and pushes it in front of another, or of the same.", body: rpoplpush),
        CommandDefinition(
            "rpush", "key:k element...",
            arity: -3, [.write, .denyOOM, .fast], [.list], keys: [.key(1, [.readWrite, .insert])], group: .list,
            since: "1.0.0",
            complexity: "O(N) for N elements",
            summary: "Puts elements behind a list; makes the key when it is absent.", body: rpush),
        CommandDefinition(
            "rpushx", "key:k element...",
            arity: -3, [.write, .denyOOM, .fast], [.list], keys: [.key(1, [.readWrite, .insert])], group: .list,
            since: "2.2.0",
            complexity: "O(N) for N elements",
            summary: "Puts elements behind a list that exists.", body: rpushx),
    ]
}
