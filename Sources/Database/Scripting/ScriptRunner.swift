import Base
import RESP

/// What the state machine asks of whatever runs its scripts and functions (`ScriptEngine` of the module `Scripting`).
package protocol ScriptRunner: AnyObject {
    /// Compiles a source; false after the error was replied.
    func compiles(_ hash: [UInt8], _ source: ByteView, _ reply: ReplyWriter) -> Bool
    /// Lets go of what was compiled.
    func forget(_ hash: [UInt8])
    /// What a script says of itself, where EVALSHA has found it by these digits before.
    func flags(ofCalled digits: ByteView) -> ScriptFlags?
    /// What a function says of itself; nil where there is none of this name.
    func flags(ofFunction name: ByteView) -> ScriptFlags?
    /// Loads the state's libraries unless that is done; returns how many functions they have.
    func loadFunctions() -> Int
    /// Says whom scripts on the way of reads ask for what only their node knows.
    func letScriptsAsk(_ node: any ScriptNode)

    /// Whether a run has begun and is not over.
    var isAtWork: Bool { get }
    /// Whether that is of a function.
    var isFunctionAtWork: Bool { get }
    /// The name of the function at work, or the hash of the script.
    var nameAtWork: [UInt8]? { get }
    /// Whether commands that are carried out now are a script's.
    var callsCommands: Bool { get }
    /// Whether the run has called a command that writes.
    var hasWritten: Bool { get }
    /// What the run has taken, and what it may.
    var instructions: (used: Int, limit: Int) { get }
    /// Goes on with the suspended run; calls `willReply` before it replies.
    func goOn(_ execution: Execution, _ willReply: () -> Void)
    /// Ends it with an error.
    func endForUser(_ execution: Execution, _ willReply: () -> Void)
    /// Gives it up without a reply.
    func drop()

    /// Runs that have begun.
    var runCount: UInt64 { get }
    /// Its memory.
    var bytesUsed: Int { get }
}

extension Execution {
    /// The runner, for something that may take long. A store without scripts never has one.
    package func runnerForWork() -> any ScriptRunner {
        scriptMeter.willWork?()
        if let scriptRunner { return scriptRunner }
        let made = table.makeScriptRunner(self)
        scriptRunner = made
        return made
    }
}
