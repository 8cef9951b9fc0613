import Base
import RESP

// What nodes ask of scripts and functions.
extension StateMachine {
    /// Whether a command runs a script or a function that says of itself that it writes nothing, or only keeps a script: whoever holds
    /// writes up need not hold it. One that isn't known here may be a moment later.
    package func changesNoData(_ command: Command, _ arguments: Arguments) -> Bool {
        if !command.categories.contains(.scripting) { return false }
        return command.kind == .scriptLoad || command.runsScript && flags(command, arguments)?.contains(.noWrites) == true
    }

    /// Whether a command about scripts is refused while disks are short of room. What a script does is not known before, unless it says so.
    package func scriptMayGrow(_ command: Command, _ arguments: Arguments) -> Bool {
        if !command.runsScript { return command.kind == .scriptLoad }
        return flags(command, arguments)?.isDisjoint(with: [.noWrites, .allowOOM]) ?? true
    }

    /// Whether a command that `runsScript` is known to need the log. Of one that is not known here, `route` tells when the state is up to date.
    package func scriptMayWrite(_ command: Command, _ arguments: Arguments) -> Bool {
        flags(command, arguments)?.contains(.noWrites) == false
    }

    /// What becomes of a script that has waited for a read index.
    package enum ScriptRoute {
        /// It runs on this node alone, or is not found.
        case read
        /// Likewise, when all nodes have its source for EVALSHA (`Notice.scriptOffered`).
        case readWhenKept
        /// It goes through the log after all.
        case log
    }

    /// The route of a command that `runsScript`, by the state as it is.
    package func route(_ command: Command, _ arguments: Arguments) -> ScriptRoute {
        if scriptMayWrite(command, arguments) { return .log }
        guard command.kind == .eval, let keys = parseInteger(arguments[2]),
            (0...Int64(arguments.count - 3)).contains(keys), execution.script(SHA1.hash(arguments[1])) == nil
        else { return .read }
        return clusterVersion >= .third ? .readWhenKept : .log
    }

    /// What the script of a command that `runsScript` says of itself; nil where it is not known.
    private func flags(_ command: Command, _ arguments: Arguments) -> ScriptFlags? {
        if command.flags.contains(.readonly) { return .noWrites }
        let word = arguments[1]
        switch command.kind {
        case .evalSHA:
            if word.count != SHA1.byteCount * 2 { return nil }
            if let flags = execution.scriptRunner?.flags(ofCalled: word) { return flags }
            return SHA1.hash(digits: word).flatMap { execution.script($0) }.map(flags)
        case .functionCall: return execution.runnerForWork().flags(ofFunction: word)
        default: return flags(of: word)
        }
    }

    private func flags(of source: ByteView) -> ScriptFlags {
        var header = ScriptHeader()
        return ScriptHeader.read(source, into: &header) == nil ? header.flags : []
    }

    /// `Notice.scriptOffered`: keeps a source as EVAL does, if it compiles.
    func takeOfferedScript() {
        guard clusterVersion >= .third, arguments.count == 2 else { return }
        let (source, nobody) = (arguments[1], ReplyWriter(execution.scratch, discards: true))
        let hash = SHA1.hash(source)
        if !execution.runnerForWork().compiles(hash, source, nobody) { return }
        _ = execution.keepScript(hash, source, isLoaded: false)
        execution.withinSlice {}
    }

    /// Says whom scripts on the way of reads ask for what only their node knows.
    package func letScriptsAsk(_ node: any ScriptNode) { execution.runnerForWork().letScriptsAsk(node) }

    /// Loads the libraries of a state that was read. That can't pause, so a node does it before it may lead.
    package func loadLibraries() {
        if execution.scripts.libraryCount > 0 { _ = execution.runnerForWork().loadFunctions() }
    }

    /// Whether a script is suspended, and not just a command that has compiled something.
    package var isScriptSuspended: Bool { isSuspended && execution.scriptRunner?.isAtWork == true }

    /// What INFO tells of scripts and functions.
    package var scriptFigures: (scripts: Int, sourceBytes: Int, engineBytes: Int, libraries: Int, functions: Int) {
        let shelf = execution.scripts
        let functions = shelf.libraryCount == 0 ? 0 : execution.runnerForWork().loadFunctions()
        return (
            shelf.count, shelf.byteCount + shelf.libraryByteCount, execution.scriptRunner?.bytesUsed ?? 0,
            shelf.libraryCount, functions
        )
    }
}

extension Command {
    /// Whether it is EVAL, EVALSHA or FCALL, or the _RO form of one.
    package var runsScript: Bool { categories.contains(.scripting) && words == 1 }
}
