import Base
import Database
import Lua
import RESP

extension ScriptEngine: ScriptRunner {
    func compiles(_ hash: [UInt8], _ source: ByteView, _ reply: ReplyWriter) -> Bool { script(hash, source, reply) != nil }
    func flags(ofCalled digits: ByteView) -> ScriptFlags? { cachedScript(digits)?.routingFlags }
    func flags(ofFunction name: ByteView) -> ScriptFlags? { function(name)?.flags }
    func loadFunctions() -> Int { loadedLibraries().functionCount }
    func setScriptNode(_ node: any ScriptNode) { host.node = node }

    func source(ofFunction name: ByteView, _ execution: Execution) -> ByteView? {
        function(name).flatMap(loadedLibraries().owner).flatMap(execution.library)
    }

    var callsCommands: Bool { host.isRunning }
    var hasWritten: Bool { host.hasWritten }
    var instructions: (used: Int, limit: Int) { (engine.instructionsUsed, engine.limits.instructionsMax) }
    var bytesUsed: Int { engine.bytesUsed }
}

extension ScriptingCommands {
    /// Creates the script runner for a table that has these commands.
    package static func makeRunner(_ execution: Execution) -> any ScriptRunner { ScriptEngine(execution) }

    static func engine(of execution: Execution) -> ScriptEngine { engine(execution.preparedRunner()) }

    /// Downcasts the runner. `as?` would search the runtime's tables at every call.
    static func engine(_ runner: any ScriptRunner) -> ScriptEngine {
        check(type(of: runner) == ScriptEngine.self, "a table with scripting commands has a script runner")
        return unsafeDowncast(runner, to: ScriptEngine.self)
    }
}
