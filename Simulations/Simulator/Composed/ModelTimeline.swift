import Base
import Consensus
import Database
import ReferenceModel

/// Applies the committed log to the reference model, and keeps the model's recent states and its outputs.
final class ModelTimeline: Component {
    private var decoder: LogDecoder = LogDecoder()
    private var log: CommittedEntries = CommittedEntries()
    private var applied: LogIndex = .zero
    /// The states from `firstVersion` on. Each entry with commands makes a version.
    private var states: RingBuffer<Model> = RingBuffer()
    let pushLog: PushLog = PushLog()
    private var firstVersion: Int = 0
    private var inboxes: [ClientID: Inbox] = [:]
    /// The state after every entry that any node knows to be committed.
    private(set) var latest: Model = Model()

    /// Whether a node has reported a lost link. With short timeouts, that happens without any fault.
    private(set) var hasLostContact: Bool = false

    var users: UserHistory = UserHistory()
    /// The delivery ids that the model has been told.
    private var identified: Set<UInt64> = []

    /// What the model has produced for one connection and its client has not received yet.
    final class Inbox {
        let subscriber: Subscriber = Subscriber()
        /// Each output with the version that produced it.
        var outputs: [(output: Output, version: Int)] = []
        /// Once the connection has ended: its commands that the log may still execute.
        var remainder: ArraySlice<Words>?
        /// The number of the last link that a node has accepted with this id.
        var linkNumber: Int?
        /// The watches that its node keeps outside the log.
        var localWatches: [LocalWatch] = []
    }

    override init(_ world: World) {
        states.append(latest)
        super.init(world)
    }

    var latestVersion: Int { firstVersion + states.count - 1 }

    subscript(version: Int) -> Model { states[version - firstVersion] }

    func inbox(of client: ClientID) -> Inbox {
        if let inbox = inboxes[client] { return inbox }
        let inbox: Inbox = Inbox()
        inboxes[client] = inbox
        return inbox
    }

    /// The keys that any client watches outside the log, in ascending order.
    func locallyWatchedKeys(in database: Int) -> [String] {
        inboxes.values.flatMap(\.localWatches).filter { $0.latest.database == database }.map(\.latest.name).sorted()
    }

    /// Call with the ids of one entry and client in ascending order.
    func identifyDelivery(of entry: UInt64, to client: ClientID, as id: UInt64) {
        if !identified.contains(id) && latest.identifyDelivery(of: entry, to: client, as: id) { identified.insert(id) }
    }

    /// The state as of an entry; nil if the model has forgotten it or not reached it.
    func state(at index: LogIndex) -> Model? {
        if index > applied { return nil }
        return (0..<states.count).last { states[$0].index <= index.rawValue }.map { states[$0] }
    }

    /// Drops the states that no unanswered command can refer to, except for a few that a new state file may hold.
    func forget(before version: Int) {
        while firstVersion < version - 128, states.popFirst() != nil { firstVersion += 1 }
    }

    /// Call after each turn of a node.
    func observe(_ raft: Raft, committed: CommittedLog) throws(Violation) {
        for entry in try log.take(from: raft, committed: committed) {
            applied = entry.index
            if entry.kind == .command { try apply(entry) }
        }
    }

    private func apply(_ entry: Entry) throws(Violation) {
        guard var decoded = try? decoder.decode(entry.payload.array, index: entry.index.rawValue, term: entry.term.rawValue)
        else {
            throw Violation(.model, "entry \(entry.index) is malformed")
        }
        users.translate(&decoded)
        for case .internalCommand(let code, let arguments) in decoded.items.lazy.map(\.content) {
            if code == InternalCommand.contactLost.rawValue { hasLostContact = true }
            note("model: entry \(entry.index) has internal command \(code) \(arguments.map(\.number))")
        }
        for (client, output) in latest.apply(decoded) {
            note("model: entry \(entry.index) gives \(client.node).\(client.incarnation).\(client.connection) \(output)")
            if case .pushed(let push) = output {
                inbox(of: client).subscriber.expect(push, from: latest.index)
                continue
            }
            try inbox(of: client).checkAfterEnd(output, of: client)
            inbox(of: client).outputs.append((output, latestVersion + 1))
        }
        users.record(latest)
        pushLog.note(latest)
        states.append(latest)
    }
}
