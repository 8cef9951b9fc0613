import Base
import RESP

// Queries about scripts and functions, for the node.
extension StateMachine {
    /// Whether a command only loads a script, or runs a script or function declared `no-writes`. A write pause need not hold it.
    /// An unknown script counts as writing, because it may be loaded a moment later.
    package func changesNoData(_ command: Command, _ arguments: Arguments) -> Bool {
        if !command.categories.contains(.scripting) { return false }
        return command.kind == .scriptLoad || command.runsScript && flags(command, arguments)?.contains(.noWrites) == true
    }

    /// Whether a scripting command must be refused while disk space is low. A script may grow the data unless it declares
    /// `no-writes` or `allow-oom`.
    package func scriptMayGrow(_ command: Command, _ arguments: Arguments) -> Bool {
        if !command.runsScript { return command.kind == .scriptLoad }
        return flags(command, arguments)?.isDisjoint(with: [.noWrites, .allowOOM]) ?? true
    }

    /// Whether a command that `runsScript` is known to need the log. For an unknown script, `route` decides once the state is
    /// current. A script that inspects the node would fail in the log, so it is tried as a read first.
    package func scriptMayWrite(_ command: Command, _ arguments: Arguments) -> Bool {
        flags(command, arguments)?.isDisjoint(
            with: clusterVersion >= .nodeCommandsInScripts ? [.noWrites, .inspectsNode] : .noWrites) == true
    }

    /// Whether the script that has just run as a read stopped at its first write, without a reply. It must then go through the
    /// log. Discards the attempt's events and deliveries.
    package func takeAbandonedScript() -> Bool {
        guard execution.scripting.runner?.takeAbandonedRun() == true else { return false }
        execution.events.removeAll()
        execution.deliveries.removeAll()
        return true
    }

    /// Where a script runs after it has waited for a read index.
    package enum ScriptRoute {
        /// The script runs only on this node, or fails because it is not found.
        case read
        /// It runs only on this node, after the script cache of all nodes is updated (`scriptCacheUpdate`).
        case readAfterCaching
        /// The script must go through the log.
        case log
    }

    /// The route of a command that `runsScript`, given the current state.
    package func route(_ command: Command, _ arguments: Arguments) -> ScriptRoute {
        if scriptMayWrite(command, arguments) { return .log }
        if clusterVersion >= .scriptEvictionByUse && execution.scripting.cache.isAging(scriptHash(command, arguments)) {
            return .readAfterCaching
        }
        guard command.kind == .eval, let keys = parseInteger(arguments[2]),
            (0...Int64(arguments.count - 3)).contains(keys), execution.script(SHA1.hash(arguments[1])) == nil
        else { return .read }
        return clusterVersion >= .readOnlyScriptCaching ? .readAfterCaching : .log
    }

    /// The internal command for the route `readAfterCaching`.
    package func scriptCacheUpdate(_ command: Command, _ arguments: Arguments) -> [[UInt8]] {
        [[(command.kind == .evalSHA ? InternalCommand.scriptUsed : InternalCommand.cacheScript).rawValue], arguments[1].array]
    }

    func scriptHash(_ command: Command, _ arguments: Arguments) -> [UInt8]? {
        command.kind == .eval ? SHA1.hash(arguments[1]) : command.kind == .evalSHA ? SHA1.hash(digits: arguments[1]) : nil
    }

    /// The source of the script or library that a command runs; nil if it is unknown.
    package func scriptSource(_ command: Command, _ arguments: Arguments) -> ByteView? {
        switch command.kind {
        case .evalSHA: SHA1.hash(digits: arguments[1]).flatMap { execution.script($0) }
        case .functionCall: execution.preparedRunner().source(ofFunction: arguments[1], execution)
        default: arguments[1]
        }
    }

    /// The routing flags of the command's script or function; nil if it is unknown.
    private func flags(_ command: Command, _ arguments: Arguments) -> ScriptFlags? {
        if command.flags.contains(.readonly) { return .noWrites }
        let word = arguments[1]
        switch command.kind {
        case .evalSHA:
            if word.count != SHA1.byteCount * 2 { return nil }
            if let flags = execution.scripting.runner?.flags(ofCalled: word) { return flags }
            return SHA1.hash(digits: word).flatMap { execution.script($0) }.map(flags)
        case .functionCall: return execution.preparedRunner().flags(ofFunction: word)
        default: return flags(of: word)
        }
    }

    private func flags(of source: ByteView) -> ScriptFlags {
        var header = ScriptHeader()
        return ScriptHeader.read(source, into: &header) == nil ? ScriptCallFinder.routingFlags(of: source, header, table) : []
    }

    /// Applies `InternalCommand.cacheScript`: caches a source as EVAL does, if it compiles.
    func applyCacheScript() {
        guard clusterVersion >= .readOnlyScriptCaching, arguments.count == 2 else { return }
        let (source, discardingWriter) = (arguments[1], ReplyWriter(execution.scratch, discards: true))
        let hash = SHA1.hash(source)
        if !execution.preparedRunner().compiles(hash, source, discardingWriter) { return }
        _ = execution.storeScript(hash, source, isLoaded: false)
        execution.withinSlice {}
    }

    /// Applies `InternalCommand.scriptUsed`: postpones the script's eviction.
    func takeScriptUse() {
        guard arguments.count == 2, let hash = SHA1.hash(digits: arguments[1]) else { return }
        execution.noteScriptUse(hash)
        execution.endCommand()
    }

    /// Sets the node that answers node-local commands for scripts that run as reads.
    package func setScriptNode(_ node: any ScriptNode) { execution.preparedRunner().setScriptNode(node) }

    /// Loads the function libraries of a loaded state. This can't be suspended, so a node does it before it may become leader.
    package func loadLibraries() {
        if execution.scripting.cache.libraryCount > 0 { _ = execution.preparedRunner().loadFunctions() }
    }

    /// Whether a running script is suspended. False if a command is suspended only because compiling used up the time slice.
    package var isScriptSuspended: Bool { isSuspended && execution.scripting.runner?.isRunning == true }

    /// The INFO fields for scripts and functions.
    package var scriptStatistics: (scripts: Int, sourceBytes: Int, engineBytes: Int, libraries: Int, functions: Int) {
        let cache = execution.scripting.cache
        let functions = cache.libraryCount == 0 ? 0 : execution.preparedRunner().loadFunctions()
        return (
            cache.count, cache.byteCount + cache.libraryByteCount, execution.scripting.runner?.bytesUsed ?? 0,
            cache.libraryCount, functions
        )
    }
}
