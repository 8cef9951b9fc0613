import Base
import Database
import Lua
import RESP

/// Runs the scripts and functions of an `Execution`. Made when the first one comes: a store without scripts pays nothing for them.
final class ScriptEngine {
    /// A script that was compiled.
    final class Script {
        let unit: Engine.Unit
        let header: ScriptHeader
        /// The hash in digits.
        let digits: [UInt8]
        /// Whether it is known to be within `newSourceLimits`.
        var passesAsNew = false

        init(_ unit: Engine.Unit, _ header: ScriptHeader, _ hash: [UInt8]) {
            self.unit = unit
            self.header = header
            digits = SHA1.digits(of: hash)
        }
    }

    /// What the source of a library may take, which runs in one go. The log may have sources that reach it: a lower limit would carry out
    /// something else when they are replayed.
    static let loadLimits: Limits = {
        var limits = Limits()
        limits.instructionsMax = 20_000_000
        limits.bytesMax = 256 << 20
        return limits
    }()
    /// The same for what comes from version 3 on. The compiler can't pause, so what takes it far longer than its bytes has a limit.
    static let newSourceLimits: Limits = {
        var limits = loadLimits
        limits.longNumbersMax = 4096
        limits.formatBytesMax = 1 << 16
        return limits
    }()
    /// Memory of compiled scripts, after which all are compiled anew.
    private static let compiledBytesMax = 64 << 20

    let engine: Engine
    let host: ScriptHost
    /// The global variables of functions; and those of a library while it is loaded, which has nothing but `redis` then.
    let functionGlobals: Table
    let loadGlobals: Table
    /// Libraries by name; nil until they are needed after a start.
    var libraries: [FunctionLibrary]?
    private var compiled: [[UInt8]: Script] = [:]
    private var compiledBytes = 0
    /// Scripts that EVALSHA has found, by the last bits of their hashes: most calls are of a few.
    private var called = [Script?](repeating: nil, count: 64)
    private let names: LuaNames
    /// KEYS and ARGV, which scripts have as global variables.
    private var variables: [Engine.Variable] = []

    /// Of the run that has begun and is not over: the name of the function or the hash of the script, where its reply goes, and the database that
    /// was selected before. Set in place, as to hand them on costs a short script more than its own work.
    private(set) var isAtWork = false
    private(set) var isFunctionAtWork = false
    private var label: [UInt8] = []
    private var reply: ReplyWriter
    private var database = 0
    /// Runs that have begun.
    private(set) var runCount: UInt64 = 0
    /// Work of a collection counts in a slice, too: as much as this for each of its steps.
    private static let collectionStep = 1 << 14
    /// To compile a byte takes as long as so many instructions.
    static let instructionsPerByte = 10

    init(_ execution: Execution) {
        engine = Engine(limits: ScriptEngine.loadLimits, seed: execution.seed)
        names = LuaNames(engine)
        host = ScriptHost(execution, names)
        reply = execution.reply
        engine.host = host
        (functionGlobals, loadGlobals) = (engine.heap.makeTable(entries: 64), engine.heap.makeTable(entries: 64))
        do throws(Failure) {
            try ScriptHost.replaceProtectedCall(in: engine)
            try copyGlobals(to: functionGlobals)
            for name in ["redis", "server"] {
                for table in [engine.globals, functionGlobals] { try engine.install(ScriptHost.library(name), in: table) }
                try engine.install(ScriptHost.loadLibrary(name), in: loadGlobals)
                if let library = loadGlobals.get(engine.heap.makeString(name), engine.heap).table { engine.seal(library) }
            }
        } catch { unreachable("an engine has its libraries") }
        for table in [engine.globals, functionGlobals, loadGlobals] { engine.seal(table) }
        variables = engine.declare(["KEYS", "ARGV"], in: engine.globals)
    }

    private func copyGlobals(to table: Table) throws(Failure) {
        var place = 0
        while let (key, value) = engine.globals.next(&place) { try table.set(key, value, engine.heap) }
        try table.set(engine.heap.makeString("_G"), Value(table), engine.heap)
    }

    // MARK: scripts

    /// The script of a hash, compiled if need be; nil after the error was replied, or left for the next slice.
    func script(_ hash: [UInt8], _ source: ByteView, _ reply: ReplyWriter) -> Script? {
        let execution = host.execution
        let known = compiled[hash]
        if let known, known.passesAsNew { return known }
        // The state decides which limits count, never what this node has compiled or run before.
        let isNew = execution.clusterVersion >= .third && execution.script(hash) == nil
        if let known, !isNew { return known }
        forget(hash)
        engine.limits = isNew ? ScriptEngine.newSourceLimits : ScriptEngine.loadLimits
        var header = ScriptHeader()
        if let objection = ScriptHeader.read(source, into: &header, at: execution.clusterVersion) {
            reply.error(text: objection)
            return nil
        }
        // The compiler can't stand still in the middle, but what follows it can wait: one turn has one long source at the most.
        execution.scriptSlice -= source.count * ScriptEngine.instructionsPerByte
        do throws(Engine.CompileError) {
            let unit = try engine.compile(source.dropFirst(header.byteCount), name: ByteView("@user_script"))
            if compiledBytes + unit.bytes > ScriptEngine.compiledBytesMax { forgetScripts() }
            let script = Script(unit, header, hash)
            script.passesAsNew = isNew
            compiled[hash] = script
            compiledBytes += unit.bytes
            return script
        } catch {
            let text = ByteBuffer(capacity: 128)
            text.append("ERR Error compiling script (new function): ")
            text.append(error.message)
            execution.withinSlice { reply.error(text.view) }
            return nil
        }
    }

    func forget(_ hash: [UInt8]) {
        guard let script = compiled.removeValue(forKey: hash) else { return }
        compiledBytes -= script.unit.bytes
        let place = script.digits.withView(ScriptEngine.place)
        if called[place] === script { called[place] = nil }
        engine.discard(script.unit)
    }

    /// The script of a hash in digits, where EVALSHA has found it before and it is still kept.
    func calledBefore(_ digits: ByteView) -> Script? {
        guard let script = called[ScriptEngine.place(digits)], script.digits.withView({ $0.equals(digits) }) else { return nil }
        return script
    }

    /// Notes a script that is kept.
    func noteCall(_ script: Script) { called[script.digits.withView(ScriptEngine.place)] = script }

    private static func place(_ digits: ByteView) -> Int { Int(digits[38] & 7) << 3 | Int(digits[39] & 7) }

    private func forgetScripts() {
        for hash in compiled.keys.ordered(by: { $0.lexicographicallyPrecedes($1) }) { forget(hash) }
        check(compiledBytes == 0, "no script is left")
    }

    // MARK: running

    /// Runs a script whose arguments are the command's from index 3 on, the keys first.
    func run(_ script: Script, keys: Int, isReadOnly: Bool) {
        let execution = host.execution
        if !execution.admitsScript(declaring: script.header.byteCount == 0 ? nil : script.header.flags) { return }
        begin(label: script.digits, isReadOnly: isReadOnly || script.header.flags.contains(.noWrites), globals: nil, execution)
        guard let (keys, arguments) = tables(keys, execution) else { return }
        engine.set(variables[0], keys)
        engine.set(variables[1], arguments)
        engine.call(script.unit.function, with: [])
        goOn(execution) {}
    }

    /// Calls a function with the keys and the other arguments.
    func run(_ function: ScriptFunction, keys: Int, isReadOnly: Bool) {
        let execution = host.execution
        if !execution.admitsScript(declaring: function.flags) { return }
        begin(
            label: function.name, isReadOnly: isReadOnly || function.flags.contains(.noWrites), globals: functionGlobals,
            execution)
        guard let (keys, arguments) = tables(keys, execution) else { return }
        engine.call(function.callback, with: [keys, arguments])
        goOn(execution) {}
    }

    private func begin(label: [UInt8], isReadOnly: Bool, globals: Table?, _ execution: Execution) {
        check(!isAtWork, "one script runs at a time")
        // Nothing can be compiled while a script stands still, and somebody may ask for the libraries.
        if libraries == nil && execution.scripts.libraryCount > 0 { _ = loadedLibraries() }
        isAtWork = true
        isFunctionAtWork = globals != nil
        runCount += 1
        self.label = label
        reply = execution.reply
        database = execution.database
        var limits = execution.clusterVersion >= .third ? ScriptEngine.newSourceLimits : ScriptEngine.loadLimits
        limits.instructionsMax = execution.scriptLimits.instructions
        limits.bytesMax = execution.scriptBytesMax
        if limits.bytesMax < execution.scriptLimits.bytes { limits.stringBytesMax = min(limits.stringBytesMax, limits.bytesMax) }
        limits.boundsTableWork = execution.clusterVersion >= .fourth
        engine.limits = limits
        engine.begin(seed: execution.random.next(), globals: globals)
        host.begin(isReadOnly: isReadOnly || execution.isRead)
        if !execution.isRead { execution.scriptOrders.scriptBegins(execution.clusterVersion) }
        execution.clock.scriptBegins()
    }

    /// The keys and the other arguments of the command; nil after the error was replied.
    private func tables(_ keys: Int, _ execution: Execution) -> (keys: Value, arguments: Value)? {
        let words = execution.arguments
        do throws(Failure) {
            return (try table(words, 3, keys), try table(words, 3 + keys, words.count - 3 - keys))
        } catch {
            reply.error("ERR the arguments of the script take more memory than a script may have")
            end(execution)
            return nil
        }
    }

    private func table(_ words: Arguments.Views, _ first: Int, _ count: Int) throws(Failure) -> Value {
        let heap = engine.heap
        let table = heap.makeTable(array: count)
        for index in 0..<count {
            let word = words[first + index]
            try heap.requireRoom(forString: word.count)
            table.fill(index + 1, Value(heap.makeString(word)))
        }
        return Value(table)
    }

    /// Goes on with the run until it is over, has used up what is left of the slice, or stands where it needs an order: then it is suspended.
    ///
    /// - Parameter willReply: called before it replies.
    func goOn(_ execution: Execution, _ willReply: () -> Void) {
        check(isAtWork, "a run goes on that has begun")
        if execution.scriptSlice <= 0 {
            // Earlier scripts of this turn have used it up, or the compiler.
            execution.isSuspended = true
            return
        }
        let isRead = execution.isRead
        while true {
            let before = engine.instructionsUsed
            // Long arguments may have taken more than the first stretch.
            if !isRead && before > execution.scriptOrders.allowed && !engine.isCollecting {
                execution.scriptOrders.isAwaited = true
            }
            if !isRead && execution.scriptOrders.isAwaited {
                switch execution.scriptOrders.follow(used: before, hasWritten: host.hasWritten, entry: execution.entryIndex) {
                case .goesOn: break
                case .ends: return endForUser(execution, willReply)
                case .waits:
                    execution.isSuspended = true
                    return
                }
            }
            let allowed = isRead ? .max : execution.scriptOrders.allowed
            let progress = engine.resume(budget: min(max(1, execution.scriptSlice), allowed - before))
            execution.scriptSlice -= max(engine.instructionsUsed - before, 0)
            if case .paused = progress {
                execution.scriptSlice -= ScriptEngine.collectionStep
                // At the end of a stretch. A collection that has begun decides first whether there is memory left: the same on every node.
                if engine.instructionsUsed > allowed && !engine.isCollecting { continue }
                if execution.scriptSlice > 0 { continue }
                execution.isSuspended = true
                return
            }
            willReply()
            finish(progress)
            return end(execution)
        }
    }

    private func end(_ execution: Execution) {
        isAtWork = false
        host.end()
        engine.end()
        execution.select(database)
    }

    /// Ends the run at work with an error, as somebody wants to have it ended.
    func endForUser(_ execution: Execution, _ willReply: () -> Void) {
        check(isAtWork, "a run ends that has begun")
        willReply()
        let text = ByteBuffer(capacity: 128)
        text.append("ERR Script killed by user with ")
        text.append(isFunctionAtWork ? "FUNCTION" : "SCRIPT")
        text.append(" KILL. script: ")
        text.append(label)
        reply.error(text.view)
        end(execution)
    }

    /// The name of the function at work, or the hash of the script.
    var nameAtWork: [UInt8]? { isAtWork ? label : nil }

    /// Gives up the run at work.
    func drop() {
        check(isAtWork, "a run is given up that has begun")
        end(host.execution)
    }

    /// Goes on with the source of a library to its end.
    func resumeLoading() -> Engine.Progress {
        var progress = engine.resume(budget: .max)
        while case .paused = progress { progress = engine.resume(budget: .max) }
        return progress
    }

    private func finish(_ progress: Engine.Progress) {
        if case .finished(let values) = progress {
            LuaReply(
                heap: engine.heap, names: names, writer: reply, scriptVersion: host.version,
                countsEmptySlots: engine.limits.boundsTableWork
            ).write(values.count > 0 ? values[0] : .nil)
            return
        }
        let text = failure(progress)
        if let position = engine.failurePosition {
            text.append(" script: ")
            text.append(label)
            text.append(", on @")
            text.append(position.source)
            text.append(":")
            text.append(decimal: Int64(position.line))
            text.append(".")
        } else if case .exceeded = progress {
            text.append(" script: ")
            text.append(label)
        }
        reply.error(text.view)
    }

    /// The text of an error that nobody caught, or of a limit.
    func failure(_ progress: Engine.Progress) -> ByteBuffer {
        let text = ByteBuffer(capacity: 128)
        switch progress {
        case .failed(let error):
            if let table = error.table {
                if let message = table.get(engine.heap.makeString("err"), engine.heap).string {
                    text.append(message.view)
                } else {
                    text.append("ERR the script ended with a table that has no text in 'err'")
                }
            } else {
                text.append("ERR ")
                text.append(engine.text(of: error))
            }
        case .exceeded(.instructions):
            text.append("ERR the script was stopped after ")
            text.append(decimal: Int64(engine.limits.instructionsMax))
            text.append(" instructions, which is the limit")
        case .exceeded(.memory) where isAtWork && engine.limits.bytesMax < host.execution.scriptLimits.bytes:
            text.append(
                text:
                    "OOM the script was stopped: the nodes can spare only \(MemoryBudget.text(engine.limits.bytesMax)) for its Lua heap."
            )
        case .exceeded(.memory):
            text.append("ERR the script was stopped when it had ")
            text.append(decimal: Int64(engine.limits.bytesMax))
            text.append(" bytes, which is the limit")
        case .finished, .paused, .waiting: unreachable("a run that has an error ended with one")
        }
        return text
    }
}
