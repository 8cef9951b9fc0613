import Base
import Database
import RESP

/// FCALL and FUNCTION.
extension ScriptingCommands {
    static let functionDefinitions: [CommandDefinition] = [
        CommandDefinition(
            "fcall", "function numkeys:i [key:k...] [arg...]",
            arity: -3, runFlags, [.scripting], keys: writtenKeys, sharding: .gathered, group: .scripting, since: "7.0.0",
            complexity: "Depends on the function.", summary: "Calls a function from a loaded library.", kind: .functionCall,
            body: .write(functionCall, reply: .storedData, work: .argumentsAndReply)),
        CommandDefinition(
            "fcall_ro", "function numkeys:i [key:k...] [arg...]",
            arity: -3, readOnlyRunFlags, [.scripting], keys: readKeys, sharding: .gathered, group: .scripting, since: "7.0.0",
            complexity: "Depends on the function.", summary: "Calls a read-only function.", kind: .functionCall,
            body: .read(functionCallReadOnly, reply: .replicated, work: .argumentsAndReply)),
        CommandDefinition(
            "function", arity: -2, [], group: .scripting, since: "7.0.0", complexity: "Depends on the subcommand.",
            summary: "Manages function libraries.",
            subcommands: [
                CommandDefinition(
                    "delete", "library-name",
                    arity: 3, [.write, .noScript], [.scripting], sharding: .placed(.setting), group: .scripting, since: "7.0.0",
                    complexity: "O(1)",
                    summary: "Deletes a library and its functions.",
                    tips: ["request_policy:all_shards", "response_policy:all_succeeded"],
                    body: .write(functionDelete, reply: .short, work: .argumentsAndReply)),
                CommandDefinition(
                    "dump", arity: 2, [.noScript], [.scripting], sharding: .placed(.anyShard), group: .scripting, since: "7.0.0",
                    complexity: "O(N) for N libraries",
                    summary: "Serializes all libraries for FUNCTION RESTORE.",
                    body: .read(functionDump, reply: .replicated, work: .argumentsAndReply)),
                CommandDefinition(
                    "flush", "[ASYNC | SYNC]",
                    arity: -2, [.write, .noScript], [.scripting], sharding: .placed(.setting), group: .scripting, since: "7.0.0",
                    complexity: "O(N) for N libraries",
                    summary: "Deletes all libraries.",
                    tips: ["request_policy:all_shards", "response_policy:all_succeeded"],
                    body: .write(functionFlush, reply: .short, work: .argumentsAndReply)),
                CommandDefinition(
                    "help", arity: 2, [.loading, .stale], [.scripting], group: .scripting, since: "7.0.0", complexity: "O(1)",
                    summary: "Lists the subcommands.", kind: .help,
                    body: .read(functionHelp, reply: .replicated, work: .argumentsAndReply)),
                CommandDefinition(
                    "kill", arity: 2, [.noScript, .allowBusy], [.scripting], sharding: .placed(.anyShard), group: .scripting,
                    since: "7.0.0", complexity: "O(1)",
                    summary: "Stops the running function, unless it has already written data.",
                    tips: ["request_policy:all_shards", "response_policy:one_succeeded"], kind: .functionKill,
                    body: .read(functionKill, reply: .replicated, work: .argumentsAndReply)),
                CommandDefinition(
                    "list", "[LIBRARYNAME library-name-pattern] [WITHCODE]",
                    arity: -2, [.noScript], [.scripting], sharding: .placed(.anyShard), group: .scripting, since: "7.0.0",
                    complexity: "O(N) for N functions",
                    summary: "Lists the loaded libraries and their functions.",
                    tips: ["nondeterministic_output_order"],
                    body: .read(functionList, reply: .replicated, work: .argumentsAndReply)),
                CommandDefinition(
                    "load", "[REPLACE] function-code",
                    arity: -3, [.write, .denyOOM, .noScript], [.scripting], sharding: .placed(.setting), group: .scripting,
                    since: "7.0.0", complexity: "Depends on the library.", summary: "Loads a function library on all nodes.",
                    tips: ["request_policy:all_shards", "response_policy:all_succeeded"],
                    body: .write(functionLoad, reply: .short, work: .argumentsAndReply)),
                CommandDefinition(
                    "restore", "serialized-value [FLUSH | APPEND | REPLACE]",
                    arity: -3, [.write, .denyOOM, .noScript], [.scripting], sharding: .placed(.setting), group: .scripting,
                    since: "7.0.0", complexity: "O(N) for N libraries", summary: "Loads libraries from a FUNCTION DUMP payload.",
                    tips: ["request_policy:all_shards", "response_policy:all_succeeded"],
                    body: .write(functionRestore, reply: .short, work: .argumentsAndReply)),
                CommandDefinition(
                    "stats", arity: 2, [.noScript, .allowBusy], [.scripting], sharding: .placed(.anyShard), group: .scripting,
                    since: "7.0.0", complexity: "O(1)", summary: "Returns the number of libraries and functions.",
                    tips: ["nondeterministic_output", "request_policy:all_shards", "response_policy:special"],
                    kind: .functionStats,
                    body: .read(functionStats, reply: .replicated, work: .argumentsAndReply)),
            ]),
    ]

    private static func functionCall(_ execution: Execution) { call(execution, isReadOnly: false) }
    private static func functionCallReadOnly(_ execution: Execution) { call(execution, isReadOnly: true) }

    private static func call(_ execution: Execution, isReadOnly: Bool) {
        let (arguments, reply) = (execution.arguments, execution.reply)
        guard let function = engine(of: execution).function(arguments[1]) else { return reply.error("ERR Function not found") }
        guard let keys = parseInteger(arguments[2]) else { return reply.error("ERR Bad number of keys provided") }
        if keys > Int64(arguments.count - 3) { return reply.error("ERR Number of keys can't be greater than number of args") }
        if keys < 0 { return reply.error("ERR Number of keys can't be negative") }
        if isReadOnly && !function.flags.contains(.noWrites) {
            return reply.error("ERR Can not execute a script with write flag using *_ro command.")
        }
        engine(of: execution).run(function, keys: Int(keys), isReadOnly: isReadOnly)
    }

    // MARK: libraries

    /// FUNCTION LOAD [REPLACE] code
    private static func functionLoad(_ execution: Execution) {
        let (arguments, reply) = (execution.arguments, execution.reply)
        var replaces = false
        for index in 2..<arguments.count - 1 {
            if !arguments[index].equalsIgnoringCase("replace") {
                return unknown("ERR Unknown option given: ", arguments[index], reply)
            }
            replaces = true
        }
        let source = arguments[arguments.count - 1]
        var header = ScriptHeader()
        if let rejection = ScriptHeader.readLibrary(source, into: &header) { return reply.error(text: rejection) }
        if !replaces && execution.library(header.name) != nil {
            return reply.error(text: ErrorText.libraryExists(header.name))
        }
        load([source.array], execution) { [name = header.name] rejection in
            if let rejection { return rejection.withView { reply.error($0) } }
            name.withView { reply.bulk($0) }
        }
    }

    /// Loads libraries and stores their sources, all or nothing. `done` gets the error text, if any, possibly in a later slice.
    private static func load(_ sources: [[UInt8]], _ execution: Execution, done: @escaping ([UInt8]?) -> Void) {
        let engine = engine(of: execution)
        if sources.reduce(execution.scripting.cache.libraryByteCount, { $0 + $1.count }) > ScriptEngine.librariesBytesMax {
            return done(
                Array("ERR the libraries would have more than \(ScriptEngine.librariesBytesMax) bytes, which is the limit".utf8))
        }
        // The existing libraries must be loaded before one is added.
        _ = engine.loadedLibraries()
        let usesNewLimits = execution.clusterVersion >= .scriptSourceLimits
        var loaded: [(library: FunctionLibrary, source: [UInt8])] = []
        var rejection: [UInt8]?
        execution.inSlices(sources[...]) { source in
            if rejection != nil { return }
            switch source.withView({ engine.load($0, isNew: usesNewLimits) }) {
            case .success(let library): loaded.append((library, source))
            case .failure(let error): rejection = error.text
            }
        } then: { [unowned execution] in
            rejection =
                rejection
                ?? engine.rejectionReason(adding: loaded.map(\.library), usesNewLimits: usesNewLimits).map { Array($0.utf8) }
            execution.inSlices(loaded[...]) { one in
                if rejection == nil { keep(one.library, one.source, engine) } else { engine.discard(one.library) }
            } then: {
                done(rejection)
            }
        }
    }

    private static func keep(_ library: FunctionLibrary, _ source: [UInt8], _ engine: ScriptEngine) {
        engine.add(library)
        source.withView { engine.host.execution.storeLibrary(library.name, $0) }
    }

    private static func functionDelete(_ execution: Execution) {
        let name = execution.arguments[2].array
        if !execution.deleteLibrary(name) { return execution.reply.error(text: ErrorText.libraryNotFound) }
        execution.reply.ok()
    }

    private static func functionFlush(_ execution: Execution) {
        let arguments = execution.arguments
        if arguments.count > 3 {
            return CommandTable.subcommandSyntaxError(container: "FUNCTION", arguments[1], execution.reply)
        }
        if arguments.count == 3, !Execution.isFlushMode(arguments[2]) {
            return execution.reply.error("ERR FUNCTION FLUSH only supports SYNC|ASYNC option")
        }
        execution.deleteAllLibraries()
        execution.reply.ok()
    }

    private static func functionList(_ execution: Execution) {
        let (arguments, reply) = (execution.arguments, execution.reply)
        var (withCode, pattern, index) = (false, ByteView?.none, 2)
        while index < arguments.count {
            if !withCode && arguments[index].equalsIgnoringCase("withcode") {
                withCode = true
            } else if pattern == nil && arguments[index].equalsIgnoringCase("libraryname") {
                if index == arguments.count - 1 { return reply.error("ERR library name argument was not given") }
                index += 1
                pattern = arguments[index]
            } else {
                return unknown("ERR Unknown argument ", arguments[index], reply)
            }
            index += 1
        }
        let libraries = engine(of: execution).loadedLibraries().ordered.filter { library in
            guard let pattern else { return true }
            return library.name.withView { globMatch(pattern, $0, ignoringCase: true) }
        }
        reply.array(libraries.count)
        for library in libraries {
            reply.map(withCode ? 4 : 3)
            reply.bulk("library_name")
            library.name.withView { reply.bulk($0) }
            reply.bulk("engine")
            reply.bulk("LUA")
            reply.bulk("functions")
            reply.array(library.functions.count)
            for function in library.functions { describe(function, reply) }
            if withCode {
                reply.bulk("library_code")
                reply.bulk(execution.library(library.name) ?? .empty)
            }
        }
    }

    /// Replies with an error that quotes an argument, up to its first zero byte.
    private static func unknown(_ start: StaticString, _ word: ByteView, _ reply: ReplyWriter) {
        let text = ByteBuffer(capacity: 128)
        text.append(start)
        CommandTable.append(word, max: .max, to: text)
        reply.error(text.view)
    }

    private static func describe(_ function: ScriptFunction, _ reply: ReplyWriter) {
        reply.map(3)
        reply.bulk("name")
        function.name.withView { reply.bulk($0) }
        reply.bulk("description")
        if let description = function.description { description.withView { reply.bulk($0) } } else { reply.null() }
        reply.bulk("flags")
        let names = ScriptFlags.names.filter { function.flags.contains($0.flag) }.map(\.name)
        reply.set(names.count)
        for name in names { Array(name.utf8).withView { reply.simple($0) } }
    }

    /// FUNCTION STATS. No function is running when this body executes. While one runs, the node answers the command itself.
    private static func functionStats(_ execution: Execution) {
        let libraries = engine(of: execution).loadedLibraries()
        let reply = execution.reply
        reply.map(2)
        reply.bulk("running_script")
        reply.null()
        reply.bulk("engines")
        reply.map(1)
        reply.bulk("LUA")
        reply.map(2)
        reply.bulk("libraries_count")
        reply.integer(libraries.count)
        reply.bulk("functions_count")
        reply.integer(libraries.functionCount)
    }

    // MARK: DUMP and RESTORE

    private static func functionDump(_ execution: Execution) {
        let payload = ByteBuffer(capacity: 256)
        for name in execution.libraryNames() {
            payload.append(byte: RDBFormat.library)
            RDBWriter(payload).string(execution.library(name) ?? .empty)
        }
        DumpPayload.appendFooter(to: payload)
        execution.reply.bulk(payload.view)
    }

    private static func functionRestore(_ execution: Execution) {
        let (arguments, reply) = (execution.arguments, execution.reply)
        if arguments.count > 4 { return CommandTable.subcommandSyntaxError(container: "FUNCTION", arguments[1], reply) }
        let policy = arguments.count == 4 ? arguments[3].text.lowercased() : "append"
        if !["append", "replace", "flush"].contains(policy) {
            return reply.error("ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.")
        }
        guard let (body, _) = DumpPayload.open(arguments[2]) else {
            return reply.error("ERR DUMP payload version or checksum are wrong")
        }
        var sources: [[UInt8]] = []
        let reader = RDBReader(body)
        do throws(RDBError) {
            while reader.offset < body.count {
                if try reader.byte() != RDBFormat.library { return reply.error("ERR given type is not a function") }
                sources.append(try reader.string().array)
            }
        } catch { return reply.error("ERR failed loading the given functions payload") }
        restore(sources, policy, execution)
    }

    private static func restore(_ sources: [[UInt8]], _ policy: String, _ execution: Execution) {
        let (engine, reply) = (engine(of: execution), execution.reply)
        // Each library has at least one function.
        if execution.clusterVersion >= .scriptSourceLimits && sources.count > ScriptEngine.functionsMax {
            return reply.error(text: ScriptEngine.tooManyFunctions)
        }
        if policy == "append" {
            for source in sources {
                var header = ScriptHeader()
                if let rejection = source.withView({ ScriptHeader.readLibrary($0, into: &header) }) {
                    return Array(rejection.utf8).withView { reply.error($0) }
                }
                if execution.library(header.name) != nil {
                    return reply.error(text: "ERR Library \(String(decoding: header.name, as: UTF8.self)) already exists")
                }
            }
        }
        let before = policy == "flush" ? execution.libraryNames().map { execution.library($0)?.array ?? [] } : []
        if policy == "flush" { execution.deleteAllLibraries() }
        load(sources, execution) { [unowned execution] rejection in
            guard let rejection else { return reply.ok() }
            // All or nothing: restore the previous libraries.
            execution.inSlices(before[...]) { source in
                if case .success(let library) = source.withView({ engine.load($0, isNew: false) }) {
                    keep(library, source, engine)
                }
            } then: {
                rejection.withView { reply.error($0) }
            }
        }
    }

    private static func functionKill(_ execution: Execution) {
        execution.reply.error(text: ErrorText.notBusy)
    }

    private static func functionHelp(_ execution: Execution) {
        CommandHelp.reply(
            "FUNCTION",
            [
                "DELETE <LIBRARY NAME>", "    Delete a library.", "DUMP", "    Return all libraries, for FUNCTION RESTORE.",
                "FLUSH [ASYNC|SYNC]", "    Delete all libraries.", "KILL", "    End the function at work.",
                "LIST [LIBRARYNAME PATTERN] [WITHCODE]", "    Tell which libraries and functions there are.",
                "LOAD [REPLACE] <FUNCTION CODE>", "    Keep a library of functions, on every node.",
                "RESTORE <PAYLOAD> [FLUSH|APPEND|REPLACE]", "    Load what FUNCTION DUMP returned.", "STATS",
                "    Tell how many libraries and functions there are.",
            ], execution.reply)
    }
}

extension Execution {
    private func libraryKey(_ name: [UInt8]) -> [UInt8] { [UInt8(ascii: "f")] + name }

    /// The source of a library.
    func library(_ name: [UInt8]) -> ByteView? { libraryKey(name).withView { systemValue(.script, $0) } }

    func storeLibrary(_ name: [UInt8], _ source: ByteView) {
        if let before = library(name) { scripting.cache.libraryRemoved(bytes: before.count) }
        scripting.cache.libraryAdded(bytes: source.count)
        libraryKey(name).withView { setSystemKey(.script, $0, source) }
    }

    func libraryNames() -> [[UInt8]] {
        var names: [[UInt8]] = []
        forEachSystemKey(.script) { key, _, _ in if key[0] == UInt8(ascii: "f") { names.append(key.dropFirst(1).array) } }
        return names.ordered { $0.lexicographicallyPrecedes($1) }
    }

    /// Removes a library; false if it does not exist.
    func deleteLibrary(_ name: [UInt8]) -> Bool {
        guard let source = library(name) else { return false }
        scripting.cache.libraryRemoved(bytes: source.count)
        scripting.runner.map(ScriptingCommands.engine)?.removeLibrary(name)
        return libraryKey(name).withView { removeSystemKey(.script, $0) }
    }

    func deleteAllLibraries() {
        scripting.runner.map(ScriptingCommands.engine)?.removeLibraries()
        for name in libraryNames() { _ = deleteLibrary(name) }
    }
}
