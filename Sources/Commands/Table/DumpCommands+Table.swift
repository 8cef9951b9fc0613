import Database

// The data of the commands that move values between servers. The bodies are in Commands/Key.
enum DumpCommands {
    static let definitions: [CommandDefinition] = [
        CommandDefinition(
            "dump", "key:k",
            arity: 2, [.readonly], [.keyspace], keys: [.key(1, [.readOnly, .access])], group: .generic, since: "2.6.0",
            complexity: "O(N) for a value of N bytes", summary: "Returns the value of a key in Redis's file format.",
            tips: ["nondeterministic_output"], body: dump),
        CommandDefinition(
            "migrate",
            "host port:i key:k destination-db:i timeout:i [COPY] [REPLACE] [AUTH password] [AUTH2 "
                + "(username password)] [KEYS key:k...]",
            arity: -6, [], [.keyspace, .dangerous], group: .generic, since: "2.6.0", complexity: "O(1)",
            summary: "Refused: a node speaks only to the nodes of its cluster.", scope: .local),
        CommandDefinition(
            "restore", "key:k ttl:i serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds:i] [FREQ frequency:i]",
            arity: -4, [.write, .denyOOM], [.keyspace, .dangerous], keys: [.key(1, [.overwrite, .update])],
            group: .generic, since: "2.6.0", complexity: "O(N) for a value of N bytes, O(N*log(N)) for sorted sets",
            summary: "Makes a key of a value that DUMP returned.", body: restore),
    ]
}
