import Base
import RESP

/// Learns which commands were executed, and how long they took. Nothing flows back, so no result depends on it.
package protocol ExecutionObserver: AnyObject {
    /// The command has replied. Its arguments are valid during this call.
    func executed(_ command: Command, _ arguments: Arguments.Views, from start: Instant, to end: Instant, replyBytes: Int)
    /// The command continues in later turns. `suspendedCommandEnded` follows, unless the state is dropped.
    func suspended(_ command: Command, _ arguments: Arguments.Views, since start: Instant)
    func suspendedCommandEnded(at end: Instant)
}

/// Measures the execution time of commands (docs/internals/profiling.md). It is not replicated.
///
/// Reading a clock around every SET would cost a tenth of a follower's work. So the measuring is part of a command's body, and only
/// of those that can be slow. Every other command has a `timedVariant`, which is executed while `timesEveryCommand` is set.
package struct CommandTimer {
    /// A fast command with fewer arguments can't be slow.
    private static let argumentsMin: Int = 64

    fileprivate var observer: (any ExecutionObserver)?
    /// Without a clock, as in the simulator, every command takes no time.
    fileprivate var clock: (@Sendable () -> Instant)?
    /// Shorter commands are not reported.
    fileprivate var durationMin: Nanoseconds = Nanoseconds(0)
    fileprivate var timesEveryCommand: Bool = false
    fileprivate var isEnabled: Bool = false
    /// The calls of a script or of KV.ONCE are part of the outer command.
    var isRunning: Bool = false

    /// The body of a command, with the measuring that it needs.
    static func body(of definition: CommandDefinition, isAlwaysTimed: Bool) -> CommandFunction? {
        guard let body = definition.body else { return nil }
        let function: CommandFunction = body.function
        let isFast: Bool = definition.flags.contains(.fast) || isSingleStringWrite(definition, body)
        if isAlwaysTimed || !isFast { return { $0.runTimed(function) } }
        if definition.arity > 0 || isSingleStringWrite(definition, body) { return function }
        // A pop is slow with a large count, which is its only optional argument.
        let isPop: Bool = body.scope == .write && body.replySize == .storedData && definition.group != .string
        let limit: Int = isPop ? -definition.arity : argumentsMin
        return { $0.arguments.count > limit ? $0.runTimed(function) : function($0) }
    }

    /// SET is not `fast` in Redis, because it may free a collection. Here that happens in the background.
    private static func isSingleStringWrite(_ definition: CommandDefinition, _ body: CommandBody) -> Bool {
        definition.group == .string && body.scope == .write && body.work == .argumentsAndReply
            && CommandPlacement(definition) == .firstKey
    }
}

extension Execution {
    /// The variant of a command to execute now. Both have the same effect.
    @inline(never)
    package func variant(of command: Command) -> Command {
        local.timer.timesEveryCommand ? command.timedVariant ?? command : command
    }

    @inline(__always)
    func runTimed(_ body: CommandFunction) {
        if local.timer.isEnabled && !local.timer.isRunning && !origin.isForecast { measure(body) } else { body(self) }
    }

    private var timerNow: Instant { local.timer.clock?() ?? Instant(nanoseconds: 0) }

    @inline(never)
    private func measure(_ body: CommandFunction) {
        let (timed, words, writer): (Unmanaged<Command>, Arguments.Views, ReplyWriter) = (
            .passUnretained(command), arguments, reply
        )
        let replyStart: Int = writer.bufferedBytes
        local.timer.isRunning = true
        let start: Instant = timerNow
        body(self)
        if isSuspended { return measureRest(of: timed.takeUnretainedValue(), words, since: start) }
        let end: Instant = timerNow
        local.timer.isRunning = false
        // A blocked command is reported by the retry that answers it, and an abandoned poll by its run in the log.
        if end - start < local.timer.durationMin || !isRead && blocking.isStillBlocked || local.polls.isAbandoned { return }
        local.timer.observer?.executed(
            timed.takeUnretainedValue(), words, from: start, to: end, replyBytes: max(0, writer.bufferedBytes - replyStart))
    }

    @inline(never)
    private func measureRest(of timed: Command, _ words: Arguments.Views, since start: Instant) {
        local.timer.observer?.suspended(timed, words, since: start)
        afterScriptEnds { [unowned self] in
            local.timer.isRunning = false
            local.timer.observer?.suspendedCommandEnded(at: timerNow)
        }
    }
}

extension StateMachine {
    /// - Parameter observer: nil ends the measuring.
    package func reportCommands(to observer: (any ExecutionObserver)?, clock: (@Sendable () -> Instant)?) {
        execution.local.timer.observer = observer
        execution.local.timer.clock = clock
        timeCommands(everyOne: false, durationMin: Nanoseconds(.max))
    }

    /// Selects the commands that are reported.
    package func timeCommands(everyOne: Bool, durationMin: Nanoseconds) {
        execution.local.timer.timesEveryCommand = everyOne
        execution.local.timer.durationMin = durationMin
        execution.local.timer.isEnabled =
            execution.local.timer.observer != nil && (everyOne || execution.local.timer.clock != nil)
        selectItemTable()
    }

    func selectItemTable() {
        if execution.local.timer.timesEveryCommand && timedTable == nil { timedTable = table.timed(at: clusterVersion) }
        itemTable = execution.local.timer.timesEveryCommand ? timedTable ?? table : table
    }
}

extension StateMachine {
    package func variant(of command: Command) -> Command { execution.variant(of: command) }
}
