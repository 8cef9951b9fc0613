import Base
import Consensus
import Database
import Storage

/// The state that all components of a node share: identity, options, the current time, randomness and the collected effects.
final class NodeContext {
    let options: NodeOptions
    let id: NodeID
    /// Identifies this start of the node (docs/design.md, 5.1).
    let incarnation: Incarnation
    let startedAt: Instant
    let traits: CommandTraits
    let topology: Topology
    let driverStatistics: DriverStatistics = DriverStatistics()
    let payloads: PayloadPool
    /// `MemoryManager` sets its limit.
    let account: MemoryAccount = MemoryAccount()
    let requestTimes: RequestTimes = RequestTimes()

    /// The time of the current event. Its wall time is the cluster's (`ClusterTime`).
    var now: Now
    var causalClock: CausalClock = CausalClock()
    var random: RandomGenerator
    var effects: NodeEffects = NodeEffects()
    var statistics: NodeStatistics
    /// The parameters of CONFIG SET that are local to this node.
    var configuration: ServerConfiguration = ServerConfiguration()
    /// Whether the driver should end another turn without waiting for an event.
    var isTurnWanted: Bool = false
    /// Set by `BackgroundScheduler`.
    var throttle: WriteThrottle = WriteThrottle()
    var lifecycle: Lifecycle = Lifecycle()
    var peerRejections: PeerRejections = PeerRejections()
    /// Recorded for the simulator's checkers while they are not nil.
    var channelEvents: [ChannelEvent]?
    var readEvents: ReadEventLog?

    init(options: NodeOptions, incarnation: Incarnation, now: Now, random: RandomGenerator) {
        self.options = options
        id = options.id
        self.incarnation = incarnation
        startedAt = now.instant
        traits = CommandTraits(
            options.commands, hasClusterPort: options.server.listeners.cluster != nil, isSharded: options.slots != nil)
        topology = Topology(options)
        payloads = PayloadPool(sharedBytesMin: options.limits.sharedPayloadBytesMin)
        self.now = now
        self.random = random
        statistics = NodeStatistics(options.commands)
        configuration.start(clientsMax: options.limits.clientsMax)
        configuration.start(commandBytesMax: options.limits.commandBytesMax)
    }

    /// Sets the parameters that the node was started with. Call it once the effects go to the driver.
    func startParameters() {
        for (name, value) in options.parameters {
            if let warning = configuration.start(name, value) { log(.warning, warning) }
        }
        effects.settings = configuration.driver
    }

    /// How many bytes of replies the node may produce ahead of a client.
    @inline(__always) var aheadBytesMax: Int { min(options.limits.clientAheadBytesMax, account.shareBytes) }

    func log(_ level: LogLine.Level, _ message: String, as event: LogLine.Event? = nil) {
        effects.log.append(LogLine(level, message, event: event))
    }
}
