import Base
import Database
import RESP

/// Passes the commands that this node executes on to the slow log, HOTKEYS, CLUSTER SLOT-STATS and KV.TOP, and tells the state machine
/// which ones those need (docs/internals/profiling.md).
final class Profiler: ExecutionObserver {
    /// What the commands of a slot have cost.
    struct SlotCost {
        var nanoseconds: Int = 0
        var bytesIn: Int = 0
        var bytesOut: Int = 0
    }

    /// A command, in a form that outlives its arguments.
    struct Call {
        let start: Instant
        /// Empty unless the slow log may need them.
        var words: [[UInt8]] = []
        var client: CommandLog.Client?
        var isPrimary: Bool = false
        /// The node of another shard that has the client, if this node must tell it.
        fileprivate var guest: (node: NodeID, subject: ShardProfiling.Subject)?
        fileprivate var keys: [TopKeys.Key] = []
        fileprivate var slot: Int?
        fileprivate var requestBytes: Int = 0
        fileprivate var sampleWeight: Int = 0

        /// Whether this node shows it to `kvctl top` while it runs. A guest learns of it only at its end.
        var isReported: Bool { isPrimary || guest != nil }
    }

    /// With a lower threshold for the slow log, any command may reach it.
    private static let slowTimeOfAnyCommand: Nanoseconds = .milliseconds(1)
    /// A shorter command does not count as execution time by itself, only as a part of its entry.
    private static let notableTime: Nanoseconds = .microseconds(100)

    let log: CommandLog
    let sampler: LoadSampler
    let shards: ShardProfiling
    var hotKeys: HotKeySession?
    /// By slot; empty while `cluster-slot-stats-enabled` is off.
    private(set) var slotCosts: [SlotCost] = []
    /// The read that `GuestReads` is executing.
    var guestRead: (guest: NodeID, position: Int) = (NodeID(0), 0)

    private let context: NodeContext
    private let replica: Replica
    private let clients: ClientTable
    private let arguments: Arguments = Arguments()
    private var suspendedCall: Call?
    /// The `Replica.generation` whose state machine reports to this object.
    private var generation: UInt64?
    private var timesEveryCommand: Bool = false
    /// Whether HOTKEYS or the slot statistics need every command.
    private var countsEveryCommand: Bool = false
    private var isSampling: Bool = false

    init(_ context: NodeContext, _ replication: ReplicaComponents, _ clients: ClientTable) {
        self.context = context
        replica = replication.replica
        self.clients = clients
        log = CommandLog(context)
        sampler = LoadSampler(context, clients)
        shards = ShardProfiling(context, replication, clients, log)
    }

    /// The script that is still running.
    var runningCall: Call? { replica.machine.isSuspended ? suspendedCall : nil }

    func resetSlotCosts() { slotCosts = slotCosts.map { _ in SlotCost() } }

    // MARK: selecting commands

    /// The leader samples the log's commands for its whole shard.
    @inline(never)
    func willApplyEntries() {
        isSampling = sampler.beginBatch(isCounted: replica.leader == context.id)
        followSettings()
    }

    @inline(never)
    func willServe(_ batch: ReadQueue.Batch) {
        isSampling = sampler.beginBatch(isCounted: true)
        followSettings()
        if !timesEveryCommand { return }
        for position in batch.served..<batch.reads.count {
            batch.reads[position].command = batch.reads[position].command.map {
                .passUnretained(replica.machine.variant(of: $0.takeUnretainedValue()))
            }
        }
    }

    private func followSettings() {
        let countsSlots: Bool = context.configuration.countsSlots
        if countsSlots == slotCosts.isEmpty { slotCosts = Array(repeating: SlotCost(), count: countsSlots ? KeySlot.count : 0) }
        countsEveryCommand = countsSlots || hotKeys?.isTracking(context) == true
        let isEveryOne: Bool =
            isSampling || countsEveryCommand || context.configuration.slowTime.map { $0 < Profiler.slowTimeOfAnyCommand } == true
        if generation == replica.generation && isEveryOne == timesEveryCommand { return }
        if generation != replica.generation { replica.machine.reportCommands(to: self, clock: context.options.scriptClock) }
        generation = replica.generation
        timesEveryCommand = isEveryOne
        replica.machine.timeCommands(everyOne: isEveryOne, durationMin: isEveryOne ? Nanoseconds(0) : Profiler.notableTime)
    }

    // MARK: local commands

    /// Runs a command that the node answers itself, and returns how long it took.
    func time(_ command: Command, _ run: () -> Void) -> Nanoseconds {
        let clock: (@Sendable () -> Instant)? =
            timesEveryCommand || !command.flags.contains(.fast) ? context.options.scriptClock : nil
        let start: Instant? = clock?()
        run()
        // It may have been CONFIG SET or HOTKEYS.
        if command.flags.contains(.admin) { followSettings() }
        guard let start, let end = clock?() else { return Nanoseconds(0) }
        return end - start
    }

    func isSlow(_ duration: Nanoseconds) -> Bool { context.configuration.slowTime.map { duration >= $0 } ?? false }

    func noteLocal(_ index: Int, _ arguments: Arguments, of connection: ClientConnection, _ duration: Nanoseconds) {
        if isSlow(duration) { log.note(.slow, Int(duration.rawValue / 1000), index, arguments, of: connection) }
    }

    // MARK: ExecutionObserver

    func executed(_ command: Command, _ words: Arguments.Views, from start: Instant, to end: Instant, replyBytes: Int) {
        if end - start >= Profiler.notableTime { context.requestTimes.noteExecution(from: start, to: end) }
        let (weight, mayBeSlow): (Int, Bool) = (sampler.weightOfNextCommand(), isSlow(end - start))
        if weight == 0 && !mayBeSlow && !countsEveryCommand { return }
        record(describe(command, words, since: start, weight: weight, mayBeSlow: mayBeSlow), end: end, replyBytes: replyBytes)
    }

    func suspended(_ command: Command, _ words: Arguments.Views, since start: Instant) {
        suspendedCall = describe(command, words, since: start, weight: sampler.weightOfNextCommand(), mayBeSlow: true)
    }

    /// The shard could execute nothing else between the script's slices, so that time counts too.
    func suspendedCommandEnded(at end: Instant) {
        guard let call = suspendedCall.take() else { return }
        context.requestTimes.noteExecution(from: call.start, to: end)
        record(call, end: end, replyBytes: 0)
    }

    private func describe(_ command: Command, _ words: Arguments.Views, since start: Instant, weight: Int, mayBeSlow: Bool)
        -> Call
    {
        var call: Call = Call(start: start, sampleWeight: weight)
        arguments.take(words, from: 0, count: words.count)
        if mayBeSlow {
            call.words = log.shortened(command.index, arguments)
            findClient(of: &call)
        }
        if countsEveryCommand { call.requestBytes = Profiler.requestBytes(arguments) }
        if weight > 0 || countsEveryCommand { findKeys(of: command, words, for: &call) }
        arguments.removeAll(keeping: 64)
        return call
    }

    private func findClient(of call: inout Call) {
        let (item, isRead): (StateMachine.Item, Bool) = (replica.machine.current, replica.machine.running.isRead)
        let isResponsible: Bool = isRead || replica.leader == context.id
        if !isRead, case .internalCommand = item.kind {
            call.client = CommandLog.Client(of: nil)
            call.isPrimary = isResponsible
            return
        }
        let node: NodeID = !isRead ? item.owner : item.connection == 0 ? guestRead.guest : context.id
        let isHere: Bool = node == context.id && (isRead || item.incarnation == context.incarnation)
        call.client = (isHere ? clients[item.connection] : nil).map { CommandLog.Client($0) } ?? CommandLog.Client(of: node)
        call.isPrimary = isHere
        if isResponsible && node.shard != context.id.shard {
            call.guest = (node, isRead ? .read(position: guestRead.position) : .write(connection: item.connection))
        }
    }

    private func findKeys(of command: Command, _ words: Arguments.Views, for call: inout Call) {
        let machine: StateMachine = replica.machine
        var command: Command = command
        if command.kind == .once {
            arguments.take(words, from: 2, count: words.count - 2)
            guard case .command(let inner) = replica.table.resolve(arguments) else { return }
            command = inner
        }
        // A command with very many keys makes none of them hot.
        for (index, flags) in (command.keys(in: arguments) ?? []).prefix(64)
        where !flags.contains(.notKey) && index < arguments.count {
            if countsEveryCommand && call.slot == nil { call.slot = machine.sharding.rules.slot(of: arguments[index]) }
            call.keys.append(TopKeys.Key(arguments[index], database: machine.running.database, seed: machine.seed))
        }
    }

    /// The size of a command in RESP.
    private static func requestBytes(_ arguments: Arguments) -> Int {
        func headerBytes(_ number: Int) -> Int { number < 10 ? 4 : 1 + headerBytes(number / 10) }
        return (0..<arguments.count).reduce(headerBytes(arguments.count)) {
            $0 + headerBytes(arguments[$1].count) + arguments[$1].count + 2
        }
    }

    private func record(_ call: Call, end: Instant, replyBytes: Int) {
        let duration: Nanoseconds = end - call.start
        let nanoseconds: Int = Int(duration.rawValue)
        if call.sampleWeight > 0 { sampler.add(call.keys, weight: call.sampleWeight) }
        if let hotKeys, hotKeys.isTracking(context) {
            hotKeys.add(
                call.keys, slot: call.slot, HotKeySession.Cost(nanoseconds: nanoseconds, bytes: call.requestBytes + replyBytes))
        }
        if let slot = call.slot, !slotCosts.isEmpty {
            slotCosts[slot].nanoseconds &+= nanoseconds
            slotCosts[slot].bytesIn &+= call.requestBytes
            slotCosts[slot].bytesOut &+= replyBytes
        }
        guard let client = call.client, isSlow(duration) else { return }
        let entry: CommandLog.Entry = CommandLog.Entry(
            time: context.now, value: Int64(nanoseconds / 1000), words: call.words, client: client, shard: context.id.shard,
            isPrimary: call.isPrimary)
        log.append(entry, to: .slow)
        if let guest = call.guest { shards.report(entry, guest.subject, to: guest.node) }
    }
}
