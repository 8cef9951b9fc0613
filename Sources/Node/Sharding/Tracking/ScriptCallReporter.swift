import Base
import Database

/// Has the calls of scripts reported at the end of a turn, before `GuestHost` sends the scripts' replies.
final class ScriptCallReporter: NodeComponent {
    private let context: NodeContext
    private let replica: Replica
    private let monitors: MonitorFeed
    private let interests: GuestInterests
    /// The `Replica.generation` that collects the calls of this node's own transactions; nil without monitors.
    private var monitored: UInt64?

    init(_ context: NodeContext, _ replica: Replica, _ monitors: MonitorFeed, _ interests: GuestInterests) {
        self.context = context
        self.replica = replica
        self.monitors = monitors
        self.interests = interests
    }

    func beforeProposing() {
        let wanted: UInt64? = monitors.isActive ? replica.generation : nil
        guard wanted != monitored, let shard = replica.machine.shard else { return }
        monitored = wanted
        shard.scriptCalls.set(monitors.isActive ? .lines : [], for: context.id)
    }

    func afterProposing() { interests.reportScriptCalls() }
}
