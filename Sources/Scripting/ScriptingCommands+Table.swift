import Database

/// The data of the commands about scripts and functions.
package enum ScriptingCommands {
    private static let runs: CommandFlags = [.noScript, .skipMonitor, .mayReplicate, .noMandatoryKeys, .stale]
    private static let reads: CommandFlags = [.noScript, .skipMonitor, .readonly, .noMandatoryKeys, .stale]
    private static let written: [KeySpecification] = [.counted(2, [.readWrite, .access, .update])]
    private static let read: [KeySpecification] = [.counted(2, [.readOnly, .access])]

    package static let definitions: [CommandDefinition] = [
        CommandDefinition(
            "eval", "script numkeys:i [key:k...] [arg...]",
            arity: -3, runs, [.scripting], keys: written, group: .scripting, since: "2.6.0",
            complexity: "Depends on the script.", summary: "Runs a Lua script.", scope: .write, body: eval),
        CommandDefinition(
            "eval_ro", "script numkeys:i [key:k...] [arg...]",
            arity: -3, reads, [.scripting], keys: read, group: .scripting, since: "7.0.0",
            complexity: "Depends on the script.", summary: "Runs a Lua script that only reads.", scope: .write, body: evalReadOnly
        ),
        CommandDefinition(
            "evalsha", "sha1 numkeys:i [key:k...] [arg...]",
            arity: -3, runs, [.scripting], keys: written, group: .scripting, since: "2.6.0",
            complexity: "Depends on the script.", summary: "Runs a Lua script that is known, by its SHA-1.", scope: .write,
            body: evalHash),
        CommandDefinition(
            "evalsha_ro", "sha1 numkeys:i [key:k...] [arg...]",
            arity: -3, reads, [.scripting], keys: read, group: .scripting, since: "7.0.0",
            complexity: "Depends on the script.", summary: "Runs a known Lua script that only reads, by its SHA-1.",
            body: evalHashReadOnly),
        CommandDefinition(
            "fcall", "function numkeys:i [key:k...] [arg...]",
            arity: -3, runs, [.scripting], keys: written, group: .scripting, since: "7.0.0",
            complexity: "Depends on the function.", summary: "Calls a function of a library.", scope: .write, body: functionCall),
        CommandDefinition(
            "fcall_ro", "function numkeys:i [key:k...] [arg...]",
            arity: -3, reads, [.scripting], keys: read, group: .scripting, since: "7.0.0",
            complexity: "Depends on the function.", summary: "Calls a function that only reads.", body: functionCallReadOnly),
        CommandDefinition(
            "function", arity: -2, [], group: .scripting, since: "7.0.0", complexity: "Depends on the subcommand.",
            summary: "Commands about libraries of functions.",
            subcommands: [
                CommandDefinition(
                    "delete", "library-name",
                    arity: 3, [.write, .noScript], [.scripting], group: .scripting, since: "7.0.0", complexity: "O(1)",
                    summary: "Deletes a library and its functions.",
                    tips: ["request_policy:all_shards", "response_policy:all_succeeded"], scope: .write, body: functionDelete),
                CommandDefinition(
                    "dump", arity: 2, [.noScript], [.scripting], group: .scripting, since: "7.0.0",
                    complexity: "O(N) for N libraries",
                    summary: "Returns all libraries, for FUNCTION RESTORE.", scope: .read, body: functionDump),
                CommandDefinition(
                    "flush", "[ASYNC | SYNC]",
                    arity: -2, [.write, .noScript], [.scripting], group: .scripting, since: "7.0.0",
                    complexity: "O(N) for N libraries",
                    summary: "Deletes all libraries.",
                    tips: ["request_policy:all_shards", "response_policy:all_succeeded"], scope: .write, body: functionFlush),
                CommandDefinition(
                    "help", arity: 2, [.loading, .stale], [.scripting], group: .scripting, since: "7.0.0", complexity: "O(1)",
                    summary: "Lists the subcommands.", scope: .read, body: functionHelp),
                CommandDefinition(
                    "kill", arity: 2, [.noScript, .allowBusy], [.scripting], group: .scripting, since: "7.0.0",
                    complexity: "O(1)",
                    summary: "Ends the function at work, if it has written nothing.",
                    tips: ["request_policy:all_shards", "response_policy:one_succeeded"], scope: .read, body: functionKill),
                CommandDefinition(
                    "list", "[LIBRARYNAME library-name-pattern] [WITHCODE]",
                    arity: -2, [.noScript], [.scripting], group: .scripting, since: "7.0.0",
                    complexity: "O(N) for N functions",
                    summary: "Tells which libraries and functions there are.",
                    tips: ["nondeterministic_output_order"], scope: .read, body: functionList),
                CommandDefinition(
                    "load", "[REPLACE] function-code",
                    arity: -3, [.write, .denyOOM, .noScript], [.scripting], group: .scripting, since: "7.0.0",
                    complexity: "O(1) for what it runs",
                    summary: "Loads a library of functions.",
                    tips: ["request_policy:all_shards", "response_policy:all_succeeded"], scope: .write, body: functionLoad),
                CommandDefinition(
                    "restore", "serialized-value [FLUSH | APPEND | REPLACE]",
                    arity: -3, [.write, .denyOOM, .noScript], [.scripting], group: .scripting, since: "7.0.0",
                    complexity: "O(N) for N libraries",
                    summary: "Loads what FUNCTION DUMP returned.",
                    tips: ["request_policy:all_shards", "response_policy:all_succeeded"], scope: .write, body: functionRestore),
                CommandDefinition(
                    "stats", arity: 2, [.noScript, .allowBusy], [.scripting], group: .scripting, since: "7.0.0",
                    complexity: "O(1)",
                    summary: "Tells how many libraries and functions there are.",
                    tips: ["nondeterministic_output", "request_policy:all_shards", "response_policy:special"], scope: .read,
                    body: functionStats),
            ]),
        CommandDefinition(
            "script", arity: -2, [], group: .scripting, since: "2.6.0", complexity: "Depends on the subcommand.",
            summary: "Commands about scripts.",
            subcommands: [
                CommandDefinition(
                    "debug", "(YES | SYNC | NO)",
                    arity: 3, [.noScript], [.scripting], group: .scripting, since: "3.2.0", complexity: "O(1)",
                    summary: "Turns the debugger of scripts off; there is none to be turned on.", scope: .read, body: scriptDebug),
                CommandDefinition(
                    "exists", "sha1...",
                    arity: -3, [.noScript], [.scripting], group: .scripting, since: "2.6.0",
                    complexity: "O(N) for N scripts", summary: "Tells which scripts are known.",
                    tips: ["request_policy:all_shards", "response_policy:agg_logical_and"], scope: .read, body: scriptExists),
                CommandDefinition(
                    "flush", "[ASYNC | SYNC]",
                    arity: -2, [.noScript], [.scripting], group: .scripting, since: "2.6.0",
                    complexity: "O(N) for N scripts", summary: "Forgets all scripts.",
                    tips: ["request_policy:all_nodes", "response_policy:all_succeeded"], scope: .write, body: scriptFlush),
                CommandDefinition(
                    "help", arity: 2, [.loading, .stale], [.scripting], group: .scripting, since: "5.0.0", complexity: "O(1)",
                    summary: "Lists the subcommands.", scope: .read, body: scriptHelp),
                CommandDefinition(
                    "kill", arity: 2, [.noScript, .allowBusy], [.scripting], group: .scripting, since: "2.6.0",
                    complexity: "O(1)", summary: "Ends the script at work, if it has written nothing.",
                    tips: ["request_policy:all_shards", "response_policy:one_succeeded"], scope: .read, body: scriptKill),
                CommandDefinition(
                    "load", "script",
                    arity: 3, [.noScript, .stale], [.scripting], group: .scripting, since: "2.6.0",
                    complexity: "O(N) for N bytes of the script", summary: "Keeps a script for EVALSHA.",
                    tips: ["request_policy:all_nodes", "response_policy:all_succeeded"], scope: .write, body: scriptLoad),
            ]),
    ]
}
