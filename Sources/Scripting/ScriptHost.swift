import Base
import Database
import Lua
import RESP

/// What a script sees of the store: the functions of `redis`.
final class ScriptHost {
    /// The one that it belongs to: who owns the engine, and so this. Not counted, as scripts call many commands.
    unowned(unsafe) let execution: Execution
    let names: LuaNames
    /// Of the replies that the script gets (`redis.setresp`).
    private(set) var version = RESPVersion.two
    /// Nothing may be written.
    private var isReadOnly = false
    private(set) var isRunning = false
    /// Whether the script at work has carried out a command with the flag `write`, which PUBLISH is not.
    private(set) var hasWritten = false
    /// Words and reply of the command at work.
    private let words = ByteBuffer(capacity: 256)
    private let arguments = Arguments()
    private let reply = ByteBuffer(capacity: 256)
    private let writers: (two: ReplyWriter, three: ReplyWriter)
    private let known = KnownCommands()
    /// Instructions that the command at work counts as, beyond what PING does.
    private var commandCost = 0
    /// Whom a script on the way of reads asks for INFO and the like.
    weak var node: (any ScriptNode)?

    /// While a library is loaded: the functions that it has registered.
    private(set) var isLoading = false
    var registered: [ScriptFunction] = []
    /// Whether they count as instructions: not in a library that was accepted before version 3.
    var countsRegistrations = false
    var registeredNames: Set<[UInt8]> = []

    init(_ execution: Execution, _ names: LuaNames) {
        self.execution = execution
        self.names = names
        writers = (ReplyWriter(reply, version: .two), ReplyWriter(reply, version: .three))
    }

    func beginLoading() {
        check(!isRunning && !isLoading, "one script runs at a time")
        isLoading = true
    }

    func endLoading() {
        isLoading = false
        registered = []
        registeredNames = []
    }

    func begin(isReadOnly: Bool) {
        check(!isRunning, "one script runs at a time")
        isRunning = true
        hasWritten = false
        version = .two
        self.isReadOnly = isReadOnly
    }

    func end() {
        isRunning = false
        words.removeAll(keeping: 1 << 16)
        reply.removeAll(keeping: 1 << 16)
    }

    // MARK: the library

    static func library(_ name: String) -> Library {
        Library(
            name,
            [
                ("call", { call throws(Failure) in try run(&call, raises: true) }),
                ("pcall", { call throws(Failure) in try run(&call, raises: false) }),
                ("error_reply", errorReply), ("status_reply", statusReply), ("sha1hex", sha1hex), ("log", log),
                ("setresp", setVersion), ("set_repl", setReplication),
                ("replicate_commands", { call throws(Failure) in call.push(true) }),
                // There is no debugger.
                ("breakpoint", { call throws(Failure) in call.push(false) }), ("debug", { _ throws(Failure) in }),
                ("acl_check_cmd", checkPermission),
            ],
            constants: [
                ("LOG_DEBUG", Value(0)), ("LOG_VERBOSE", Value(1)), ("LOG_NOTICE", Value(2)), ("LOG_WARNING", Value(3)),
                ("REPL_NONE", Value(0)), ("REPL_AOF", Value(1)), ("REPL_SLAVE", Value(2)), ("REPL_REPLICA", Value(2)),
                ("REPL_ALL", Value(3)), ("REDIS_VERSION_NUM", Value(Double(RedisVersion.number))),
            ], texts: [("REDIS_VERSION", RedisVersion.text)])
    }

    /// Scripts that catch an error of `redis.call` get its text, as they did before errors were tables.
    static func replaceProtectedCall(in engine: Engine) throws(Failure) {
        let name = engine.heap.makeString("pcall")
        let function = engine.makeFunction(
            { call throws(Failure) in
                if call.step == 0 { return call.run(call[captured: 0], (0..<call.count).map { call[$0] }, step: 1) }
                let isError = call.answerCount == 2 && !call.answer(0).isTruthy
                let text = isError ? call.answer(1).table?.get(call.heap.makeString("err"), call.heap) : nil
                for index in 0..<call.answerCount {
                    if index == 1, let text, text.string != nil { call.push(text) } else { call.push(call.answer(index)) }
                }
            }, capturing: [engine.globals.get(name, engine.heap)])
        try engine.globals.set(name, function, engine.heap)
    }

    static func host(_ call: Call) -> ScriptHost {
        guard let host = call.host, type(of: host) == ScriptHost.self else { preconditionFailure("scripts run in a store") }
        return unsafeDowncast(host, to: ScriptHost.self)
    }

    /// An error as scripts have it: a table with the text in `err`, which begins with a code.
    private static func error(_ text: ByteView, _ heap: Heap) throws(Failure) -> Value {
        let table = heap.makeTable(entries: 1)
        try table.set(heap.makeString("err"), Value(heap.makeString(text)), heap)
        return Value(table)
    }

    /// The same, thrown.
    static func raised(_ text: StaticString, _ heap: Heap) -> Failure {
        do throws(Failure) { return .value(try error(text, heap)) } catch { return error }
    }

    private static func error(_ text: StaticString, _ heap: Heap) throws(Failure) -> Value { try error(ByteView(text), heap) }

    // MARK: commands

    private static func run(_ call: inout Call, raises: Bool) throws(Failure) { call.push(try result(of: call, raises: raises)) }

    /// Separate from `run`, because each use of an `inout Call` copies all of it.
    @inline(never)
    private static func result(of call: Call, raises: Bool) throws(Failure) -> Value {
        let host: ScriptHost = host(call)
        let heap: Heap = call.heap
        let answer: Value
        var isError: Bool = true
        if let objection = try host.takeWords(call) {
            answer = try error(objection, heap)
        } else {
            // PING takes as long as so many instructions, a short SET as 150, and more bytes take longer.
            try call.charge(30 + host.words.count / 32)
            host.commandCost = 0
            if let objection = host.carryOut(host.execution) {
                answer = try error(objection, heap)
            } else {
                let reply = host.reply.view
                try call.charge(host.commandCost + reply.count / 16)
                if host.execution.scriptSlice <= 0 { call.giveUpBudget() }
                try heap.requireRoom(forString: reply.count)
                isError = reply[0] == UInt8(ascii: "-")
                var reader = LuaValueReader(bytes: reply, heap: heap, names: host.names)
                answer = try reader.next()
            }
        }
        if isError && raises { throw .value(answer) }
        return answer
    }

    /// Takes the arguments of `redis.call` as a command's words; returns what is wrong with them.
    private func takeWords(_ call: Call) throws(Failure) -> StaticString? {
        if !isRunning { return "ERR redis.call/pcall can only be called inside a script invocation" }
        if call.count == 0 { return "ERR Please specify at least one argument for this redis lib call" }
        words.truncate(to: 0)
        arguments.removeAll(over: .empty)
        for index in 0..<call.count {
            let start = words.count
            if let number = call[index].number, execution.clusterVersion >= .third,
                !(number.magnitude <= 0x1p62 && Double(Int64(number)) == number)
            {
                try call.charge(100)
                words.append(text: formatDouble(number))
            } else if !call.appendBytes(index, to: words) {
                return "ERR Lua redis lib command arguments must be strings or integers"
            }
            // Every argument may be the same long string.
            if words.count > execution.budget.workBytes { throw .limit(.memory) }
            arguments.append(offset: start, count: words.count - start)
        }
        arguments.rebase(words.view)
        return nil
    }

    /// Carries out the command in `arguments`; returns why not.
    private func carryOut(_ execution: Execution) -> StaticString? {
        reply.truncate(to: 0)
        if execution.clusterVersion >= .second, let found = known.find(arguments[0]) {
            return found._withUnsafeGuaranteedRef { command in
                command.accepts(argumentCount: arguments.count)
                    ? carryOut(command, execution)
                    : "ERR Wrong number of args calling Redis command from script"
            }
        }
        let command: Command
        switch execution.resolveForScript(arguments) {
        case .command(let found): command = found
        case .wrongArgumentCount: return "ERR Wrong number of args calling Redis command from script"
        case .unknownCommand, .unknownSubcommand: return "ERR Unknown Redis command called from script"
        }
        if command.flags.contains(.noScript)
            || execution.clusterVersion < .second && command.definition.traits.contains(.noScriptInVersion1)
        {
            return "ERR This Redis command is not allowed from script"
        }
        if command.body != nil {
            if command.isNodeSpecific && !execution.isRead { return Execution.nodeSpecificError }
            known.note(arguments[0], command)
            return carryOut(command, execution)
        }
        if execution.checksRights, execution.refuses(command, arguments, .lua, writers.two) { return nil }
        if isReadOnly && (command.flags.contains(.write) || command.flags.contains(.mayReplicate)) { return ScriptHost.onlyReads }
        let writer = version == .two ? writers.two : writers.three
        switch command.kind {
        case .select: return select(writer)
        case .ping where arguments.count > 2 && execution.clusterVersion >= .third:
            return "ERR wrong number of arguments for 'ping' command"
        case .ping: arguments.count > 1 ? writer.bulk(arguments[1]) : writer.simple("PONG")
        case .echo: writer.bulk(arguments[1])
        case .wait: return wait(writer)
        case .keySlot: writer.integer(KeySlot.of(arguments[2]))
        case .clusterConnectionMode:
            if execution.clusterVersion < .third { return Execution.nodeSpecificError }
            writer.ok()
        default:
            guard execution.isRead, node?.answerScript(command, arguments, version, into: reply) == true else {
                return Execution.nodeSpecificError
            }
            // INFO takes about as long as this.
            commandCost = 50_000
        }
        return nil
    }

    private func carryOut(_ command: Command, _ execution: Execution) -> StaticString? {
        if execution.checksRights, execution.refuses(command, arguments, .lua, writers.two) { return nil }
        if isReadOnly && isRefusedToReaders(command) { return ScriptHost.onlyReads }
        if !execution.admits(command, arguments.views, inScriptThatWrote: hasWritten, writers.two) { return nil }
        if command.flags.contains(.write) { hasWritten = true }
        let database = execution.database
        let work: CommandWork = command.work
        execution.scriptMeter.work = work == .argumentsAndReply ? 0 : work.before(command, arguments, execution)
        reply.limitGrowth(to: execution.budget.workBytes)
        execution.call(command, arguments.views, reply: version == .two ? writers.two : writers.three)
        if reply.endLimit() {
            reply.removeAll()
            let isWrite: Bool = command.flags.contains(.write)
            writers.two.error(text: Execution.replyTooLarge(limit: execution.budget.workBytes, wasExecuted: isWrite))
        }
        commandCost = 120
        if !command.flags.contains(.fast) || reply.count > 256 { count(work, of: command, execution) }
        execution.deliveries.called(
            command, arguments.views, database: database, hasFailed: !reply.isEmpty && reply.view[0] == UInt8(ascii: "-"),
            by: execution.isRead ? nil : execution.item.owner)
        return nil
    }

    /// Counts the work of the command that was carried out. Before version 3 it counts for the slice alone.
    private func count(_ kind: CommandWork, of command: Command, _ execution: Execution) {
        if let less = kind.endedEarly(arguments, reply: reply.view) { execution.scriptMeter.work = less }
        let type = reply.view[0]
        // SORT may fail at its last element, whereas LCS refuses what would take too long.
        if type != UInt8(ascii: "-") || kind != .pairsOfBytes {
            // Elements take longer than the bytes of one string.
            let work =
                max(0, execution.scriptMeter.work + kind.after(arguments, execution))
                + (type == UInt8(ascii: "$") ? 0 : reply.count / 4)
            if execution.clusterVersion >= .third { commandCost += work } else { execution.scriptSlice -= work }
        }
        if execution.scriptMeter.isTurnLong?() == true { execution.scriptSlice = 0 }
    }

    /// From version 3 on the flags decide, as in Redis: also of PFCOUNT, and of SORT without STORE.
    private func isRefusedToReaders(_ command: Command) -> Bool {
        command.scope(of: arguments) == .write
            || execution.clusterVersion >= .third && (command.flags.contains(.write) || command.flags.contains(.mayReplicate))
    }

    /// WAIT: how many nodes have something, each node knows by itself, and here all must have the same. So it is as if the timeout had passed.
    private func wait(_ writer: ReplyWriter) -> StaticString? {
        if parseInteger(arguments[1]) == nil { return "ERR value is not an integer or out of range" }
        guard let timeout = parseInteger(arguments[2]) else { return "ERR timeout is not an integer or out of range" }
        if timeout < 0 { return "ERR timeout is negative" }
        writer.integer(0)
        return nil
    }

    private static let onlyReads: StaticString = "ERR Write commands are not allowed from read-only scripts."

    private func select(_ writer: ReplyWriter) -> StaticString? {
        guard let number = parseInteger(arguments[1]) else { return "ERR value is not an integer or out of range" }
        if number < 0 || number >= Int64(Execution.databases) { return "ERR DB index is out of range" }
        execution.select(Int(number))
        writer.ok()
        return nil
    }

    // MARK: replies and settings

    private static func errorReply(_ call: inout Call) throws(Failure) {
        guard call.count == 1, let text = call[0].string?.view else {
            return call.push(try error("ERR wrong number or type of arguments", call.heap))
        }
        let message = ByteBuffer(capacity: text.count + 4)
        // "-CODE text" has its code, and so has any other text with a blank.
        let rest = text.count > 0 && text[0] == UInt8(ascii: "-") ? text.dropFirst(1) : text
        if rest.firstIndex(of: 0x20) == nil { message.append("ERR ") }
        message.append(rest)
        while message.count > 0, [0x0A, 0x0D].contains(message.view[message.count - 1]) {
            message.truncate(to: message.count - 1)
        }
        call.push(try error(message.view, call.heap))
    }

    private static func statusReply(_ call: inout Call) throws(Failure) {
        guard call.count == 1, call[0].string != nil else {
            return call.push(try error("ERR wrong number or type of arguments", call.heap))
        }
        let table = call.heap.makeTable(entries: 1)
        try table.set(call.heap.makeString("ok"), call[0], call.heap)
        call.push(Value(table))
    }

    private static func sha1hex(_ call: inout Call) throws(Failure) {
        if call.count != 1 { throw raised("ERR wrong number of arguments", call.heap) }
        let bytes = ByteBuffer()
        _ = call.appendText(0, to: bytes)
        try call.charge(bytes.count)
        SHA1.digits(of: SHA1.hash(bytes.view)).withView { call.push($0) }
    }

    /// The first argument as a number. From version 3 on as Redis reads it: a string will do, and a fraction is dropped.
    private static func setting(_ call: Call) -> Double? {
        host(call).execution.clusterVersion < .third ? call[0].number : (try? call.integer(0)).map { Double($0) }
    }

    /// `redis.log`: one line, in the log of the node that has the client.
    private static func log(_ call: inout Call) throws(Failure) {
        if call.count < 2 { throw raised("ERR redis.log() requires two arguments or more.", call.heap) }
        guard let level = setting(call) else {
            throw raised("ERR First argument must be a number (log level).", call.heap)
        }
        if !(0..<4).contains(level) { throw raised("ERR Invalid debug level.", call.heap) }
        let text = ByteBuffer(capacity: 64)
        // The arguments may repeat one long string thousands of times. What the log would cut off is charged, but not copied.
        var omittedBytes: Int = 0
        for index in 1..<call.count {
            if index > 1 { text.append(" ") }
            if text.count >= Deliveries.logLineBytesMax, let string = call[index].string {
                omittedBytes += string.view.count
            } else {
                _ = call.appendText(index, to: text)
            }
        }
        try call.charge(1000 + text.count + omittedBytes)
        let execution = host(call).execution
        execution.deliveries.log(level: Int(level), text.view, by: execution.isRead ? nil : execution.item.owner)
    }

    private static func setVersion(_ call: inout Call) throws(Failure) {
        if call.count != 1 { throw raised("ERR redis.setresp() requires one argument.", call.heap) }
        guard let number = setting(call), number == 2 || number == 3 else {
            throw raised("ERR RESP version must be 2 or 3.", call.heap)
        }
        host(call).version = number == 3 ? .three : .two
    }

    /// `redis.set_repl`: what a script writes is on every node, whatever it wishes for.
    private static func setReplication(_ call: inout Call) throws(Failure) {
        if call.count != 1 { throw raised("ERR redis.set_repl() requires two arguments.", call.heap) }
        guard let flags = setting(call), flags >= 0, flags <= 3 else {
            throw raised("ERR Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.", call.heap)
        }
        if flags != 3 {
            throw raised("ERR redis.set_repl: what a script writes is on every node here", call.heap)
        }
    }

    /// `redis.acl_check_cmd`: whether the script's user may run a command.
    private static func checkPermission(_ call: inout Call) throws(Failure) {
        let host = host(call)
        if let objection = try host.takeWords(call) { throw .value(try error(objection, call.heap)) }
        guard case .command(let command) = host.execution.resolveForScript(host.arguments) else {
            throw raised("ERR Invalid command passed to redis.acl_check_cmd()", call.heap)
        }
        if host.execution.checksRights { try call.charge(30 + host.words.count / 32) }
        call.push(host.execution.denial(of: command, host.arguments) == nil)
    }
}
