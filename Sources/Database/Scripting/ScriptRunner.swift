import Base
import RESP

/// The interface through which the state machine runs scripts and functions (`ScriptEngine` in the module `Scripting`).
package protocol ScriptRunner: AnyObject {
    /// Compiles a source; returns false after replying with an error.
    func compiles(_ hash: [UInt8], _ source: ByteView, _ reply: ReplyWriter) -> Bool
    /// Releases a compiled script.
    func dropCompiled(_ hash: [UInt8])
    /// The routing flags of a script (`ScriptCallFinder`); nil unless EVALSHA has already run it with this hexadecimal hash.
    func flags(ofCalled digits: ByteView) -> ScriptFlags?
    /// The declared flags of a function; nil if it does not exist.
    func flags(ofFunction name: ByteView) -> ScriptFlags?
    /// The source of a function's library; nil if the function does not exist.
    func source(ofFunction name: ByteView, _ execution: Execution) -> ByteView?
    /// Loads the state's libraries if they are not loaded yet; returns the number of functions.
    func loadFunctions() -> Int
    /// Sets the node that answers node-local commands for scripts that run as reads.
    func setScriptNode(_ node: any ScriptNode)

    /// Whether a script or function is running or suspended.
    var isRunning: Bool { get }
    /// Whether the running script is a function (FCALL).
    var isFunctionRunning: Bool { get }
    /// The running function's name, or the running script's hash.
    var runningName: [UInt8]? { get }
    /// Whether the commands executing now were called by a script.
    var callsCommands: Bool { get }
    /// Whether the script has called a write command.
    var hasWritten: Bool { get }
    /// The instructions that the script has used, and its limit.
    var instructions: (used: Int, limit: Int) { get }
    /// Resumes the suspended script; calls `willReply` before it replies.
    func resumeScript(_ execution: Execution, _ willReply: () -> Void)
    /// Aborts the suspended script with an error.
    func killByUser(_ execution: Execution, _ willReply: () -> Void)
    /// Discards the suspended script without a reply.
    func drop()
    /// Whether the last script ran as a read and stopped at a write, without a reply. Returns true only once.
    func takeAbandonedRun() -> Bool

    /// The number of scripts and functions started.
    var runCount: UInt64 { get }
    /// The runner's memory use.
    var bytesUsed: Int { get }
}

extension Execution {
    /// Returns the script runner, after calling `ScriptMeter.willWork` because slow work may follow. The runner is created on
    /// first use, so a store without scripts never has one.
    package func preparedRunner() -> any ScriptRunner {
        scripting.meter.willWork?()
        if let runner = scripting.runner { return runner }
        let created = table.makeScriptRunner(self)
        scripting.setRunner(created)
        return created
    }
}
