import Base
import Database
import RESP

package enum ScriptingCommands {
    package static let definitions: [CommandDefinition] = .sorted(basicDefinitions, functionDefinitions)

    static let runFlags: CommandFlags = [.noScript, .skipMonitor, .mayReplicate, .noMandatoryKeys, .stale]
    static let readOnlyRunFlags: CommandFlags = [.noScript, .skipMonitor, .readonly, .noMandatoryKeys, .stale]
    static let writtenKeys: [KeySpecification] = [.counted(2, [.readWrite, .access, .update])]
    static let readKeys: [KeySpecification] = [.counted(2, [.readOnly, .access])]

    private static let basicDefinitions: [CommandDefinition] = [
        CommandDefinition(
            "eval", "script numkeys:i [key:k...] [arg...]",
            arity: -3, runFlags, [.scripting], keys: writtenKeys, sharding: .gathered, group: .scripting, since: "2.6.0",
            complexity: "Depends on the script.", summary: "Runs a Lua script.", kind: .eval,
            body: .write(eval, reply: .storedData, work: .argumentsAndReply)),
        CommandDefinition(
            "eval_ro", "script numkeys:i [key:k...] [arg...]",
            arity: -3, readOnlyRunFlags, [.scripting], keys: readKeys, sharding: .gathered, group: .scripting, since: "7.0.0",
            complexity: "Depends on the script.", summary: "Runs a Lua script that may not write.", kind: .eval,
            body: .write(evalReadOnly, reply: .storedData, work: .argumentsAndReply)),
        CommandDefinition(
            "evalsha", "sha1 numkeys:i [key:k...] [arg...]",
            arity: -3, runFlags, [.scripting], keys: writtenKeys, sharding: .gathered, group: .scripting, since: "2.6.0",
            complexity: "Depends on the script.", summary: "Runs a cached Lua script, identified by its SHA-1.", kind: .evalSHA,
            body: .write(evalHash, reply: .storedData, work: .argumentsAndReply)),
        CommandDefinition(
            "evalsha_ro", "sha1 numkeys:i [key:k...] [arg...]",
            arity: -3, readOnlyRunFlags, [.scripting], keys: readKeys, sharding: .gathered, group: .scripting, since: "7.0.0",
            complexity: "Depends on the script.",
            summary: "Runs a cached Lua script that may not write, identified by its SHA-1.",
            kind: .evalSHA,
            body: .read(evalHashReadOnly, reply: .replicated, work: .argumentsAndReply)),
        CommandDefinition(
            "script", arity: -2, [], group: .scripting, since: "2.6.0", complexity: "Depends on the subcommand.",
            summary: "Manages the script cache and running scripts.",
            subcommands: [
                CommandDefinition(
                    "debug", "(YES | SYNC | NO)",
                    arity: 3, [.noScript], [.scripting], sharding: .placed(.anyShard), group: .scripting, since: "3.2.0",
                    complexity: "O(1)", summary: "Accepts only NO, because there is no script debugger.",
                    body: .read(scriptDebug, reply: .replicated, work: .argumentsAndReply)),
                CommandDefinition(
                    "exists", "sha1...",
                    arity: -3, [.noScript], [.scripting], sharding: .placed(.anyShard), group: .scripting, since: "2.6.0",
                    complexity: "O(N) for N scripts", summary: "Checks which of the given SHA-1 digests are in the script cache.",
                    tips: ["request_policy:all_shards", "response_policy:agg_logical_and"],
                    body: .read(scriptExists, reply: .replicated, work: .argumentsAndReply)),
                CommandDefinition(
                    "flush", "[ASYNC | SYNC]",
                    arity: -2, [.noScript], [.scripting], sharding: .placed(.setting), group: .scripting, since: "2.6.0",
                    complexity: "O(N) for N scripts", summary: "Empties the script cache on all nodes.",
                    tips: ["request_policy:all_nodes", "response_policy:all_succeeded"],
                    body: .write(scriptFlush, reply: .short, work: .argumentsAndReply)),
                CommandDefinition(
                    "help", arity: 2, [.loading, .stale], [.scripting], group: .scripting, since: "5.0.0", complexity: "O(1)",
                    summary: "Lists the subcommands.", kind: .help,
                    body: .read(scriptHelp, reply: .replicated, work: .argumentsAndReply)),
                CommandDefinition(
                    "kill", arity: 2, [.noScript, .allowBusy], [.scripting], sharding: .placed(.anyShard), group: .scripting,
                    since: "2.6.0", complexity: "O(1)", summary: "Stops the running script, unless it has already written data.",
                    tips: ["request_policy:all_shards", "response_policy:one_succeeded"], kind: .scriptKill,
                    body: .read(scriptKill, reply: .replicated, work: .argumentsAndReply)),
                CommandDefinition(
                    "load", "script",
                    arity: 3, [.noScript, .stale], [.scripting], sharding: .placed(.setting), group: .scripting, since: "2.6.0",
                    complexity: "O(N) for N bytes of the script",
                    summary: "Adds a script to the script cache on all nodes, for EVALSHA.",
                    tips: ["request_policy:all_nodes", "response_policy:all_succeeded"], kind: .scriptLoad,
                    body: .write(scriptLoad, reply: .short, work: .argumentsAndReply)),
                CommandDefinition(
                    "show", "sha1",
                    arity: 3, [.noScript, .stale], [.scripting], sharding: .placed(.anyShard), group: .scripting, since: "8.0.0",
                    complexity: "O(N) for N bytes of the script", summary: "Returns the source of a cached script, as in Valkey.",
                    version: .seventh, body: .read(scriptShow, reply: .replicated, work: .argumentsAndReply)),
            ]),
    ]

    private static func eval(_ execution: Execution) { run(execution, isReadOnly: false) }
    private static func evalReadOnly(_ execution: Execution) { run(execution, isReadOnly: true) }
    private static func evalHash(_ execution: Execution) { runByHash(execution, isReadOnly: false) }
    private static func evalHashReadOnly(_ execution: Execution) { runByHash(execution, isReadOnly: true) }

    /// The `numkeys` argument. Returns nil after replying with an error.
    private static func keyCount(_ execution: Execution) -> Int? {
        guard let count = parseInteger(execution.arguments[2]) else {
            execution.notInteger()
            return nil
        }
        if count > Int64(execution.arguments.count - 3) {
            execution.reply.error("ERR Number of keys can't be greater than number of args")
            return nil
        }
        if count < 0 {
            execution.reply.error("ERR Number of keys can't be negative")
            return nil
        }
        return Int(count)
    }

    private static func run(_ execution: Execution, isReadOnly: Bool) {
        guard let keys = keyCount(execution) else { return }
        let source = execution.arguments[1]
        guard let hash = hash(of: source, execution) else { return }
        let engine = engine(of: execution)
        guard let script = engine.script(hash, source, execution.reply), mayRun(script, isReadOnly, execution) else { return }
        engine.run(script, keys: keys, isReadOnly: isReadOnly)
        // The node stored the script through the log before this read (`ScriptRoute`).
        if execution.isRead { return }
        // Store the script after the run. Storing may evict other scripts, or this one if the cache has no space, and it must run
        // anyway.
        if execution.isSuspended {
            return execution.afterScriptEnds { [unowned execution] in _ = execution.storeScript(hash, source, isLoaded: false) }
        }
        _ = execution.storeScript(hash, source, isLoaded: false)
    }

    /// The SHA-1 of a source. If the source exceeds the length limit, hashing it would be slow, so from cluster version 3 on this
    /// replies with an error and returns nil.
    private static func hash(of source: ByteView, _ execution: Execution) -> [UInt8]? {
        if source.count <= ScriptEngine.loadLimits.sourceBytesMax || execution.clusterVersion < .scriptSourceLimits {
            return SHA1.hash(source)
        }
        execution.reply.error(
            text: "ERR Error compiling script (new function): source text of \(source.count) bytes, and "
                + "\(ScriptEngine.newSourceLimits.sourceBytesMax) are the limit")
        return nil
    }

    /// A script that declares flags must declare `no-writes` to run through a read-only command.
    private static func mayRun(_ script: ScriptEngine.Script, _ isReadOnly: Bool, _ execution: Execution) -> Bool {
        if !isReadOnly || script.header.byteCount == 0 || script.header.flags.contains(.noWrites) { return true }
        let reply = execution.reply
        execution.withinSlice { reply.error("ERR Can not execute a script with write flag using *_ro command.") }
        return false
    }

    private static func runByHash(_ execution: Execution, isReadOnly: Bool) {
        let unknown: StaticString = "NOSCRIPT No matching script. Please use EVAL."
        // An argument of the wrong length can't be a hash. This error takes precedence over errors in the other arguments.
        if execution.arguments[1].count != SHA1.byteCount * 2 { return execution.reply.error(unknown) }
        guard let keys = keyCount(execution) else { return }
        if let engine = execution.scripting.runner.map(engine), let script = engine.cachedScript(execution.arguments[1]) {
            execution.scripting.meter.willWork?()
            execution.noteScriptUse(script.hash)
            if mayRun(script, isReadOnly, execution) { engine.run(script, keys: keys, isReadOnly: isReadOnly) }
            return
        }
        guard let hash = SHA1.hash(digits: execution.arguments[1]), let source = execution.script(hash) else {
            return execution.reply.error(unknown)
        }
        let engine = engine(of: execution)
        guard let script = engine.script(hash, source, execution.reply) else { return }
        engine.cacheForEvalHash(script)
        execution.noteScriptUse(hash)
        if mayRun(script, isReadOnly, execution) { engine.run(script, keys: keys, isReadOnly: isReadOnly) }
    }

    // MARK: SCRIPT

    private static func scriptLoad(_ execution: Execution) {
        let source = execution.arguments[2]
        guard let hash = hash(of: source, execution) else { return }
        if engine(of: execution).script(hash, source, execution.reply) == nil { return }
        let (rejection, reply) = (execution.storeScript(hash, source, isLoaded: true), execution.reply)
        execution.withinSlice {
            if let rejection { return reply.error(text: rejection) }
            hexadecimalDigits(of: hash).withView { reply.bulk($0) }
        }
    }

    private static func scriptExists(_ execution: Execution) {
        let arguments = execution.arguments
        execution.reply.array(arguments.count - 2)
        for index in 2..<arguments.count {
            let isKnown = SHA1.hash(digits: arguments[index]).map { execution.script($0) != nil } ?? false
            execution.reply.integer(isKnown ? 1 : 0)
        }
    }

    private static func scriptShow(_ execution: Execution) {
        guard let hash = SHA1.hash(digits: execution.arguments[2]), let source = execution.script(hash) else {
            return execution.reply.error("NOSCRIPT No matching script.")
        }
        execution.reply.bulk(source)
    }

    private static func scriptFlush(_ execution: Execution) {
        let arguments = execution.arguments
        if arguments.count > 3 || arguments.count == 3 && !Execution.isFlushMode(arguments[2]) {
            return execution.reply.error("ERR SCRIPT FLUSH only support SYNC|ASYNC option")
        }
        execution.removeAllScripts()
        execution.reply.ok()
    }

    /// No script is running when this body executes. While one runs, the node answers SCRIPT KILL itself.
    private static func scriptKill(_ execution: Execution) { execution.reply.error(text: ErrorText.notBusy) }

    private static func scriptDebug(_ execution: Execution) {
        let word = execution.arguments[2]
        if word.equalsIgnoringCase("no") { return execution.reply.ok() }
        if !word.equalsIgnoringCase("yes") && !word.equalsIgnoringCase("sync") {
            return execution.reply.error("ERR Use SCRIPT DEBUG YES/SYNC/NO")
        }
        execution.reply.error("ERR there is no debugger for scripts; use SCRIPT DEBUG NO")
    }

    private static func scriptHelp(_ execution: Execution) {
        let show: [String] =
            execution.clusterVersion >= .optionsOfValkey9 ? ["SHOW <sha1>", "    Return a script's source."] : []
        CommandHelp.reply(
            "SCRIPT",
            [
                "DEBUG NO", "    There is no debugger.", "EXISTS <sha1> [<sha1> ...]", "    Tell which scripts are known.",
                "FLUSH [ASYNC|SYNC]", "    Forget all scripts, on every node.", "KILL", "    End the script at work.",
                "LOAD <script>", "    Keep a script for EVALSHA, on every node.",
            ] + show, execution.reply)
    }
}
