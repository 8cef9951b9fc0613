import Base
import Database
import RESP

/// The answer to a `scriptKill` frame: one byte for the case, then an error's text.
package enum KillOutcome: Equatable {
    case killed
    case notBusy
    /// The kill is proposed, but the shard has lost its leader or the link has closed.
    case unknown
    case refused(String)

    private static let plain: [KillOutcome] = [.killed, .notBusy, .unknown]
    private static let errorBytesMax: Int = 4096

    package init?(_ payload: ByteView) {
        guard !payload.isEmpty, payload.count <= KillOutcome.errorBytesMax, payload[0] <= KillOutcome.plain.count else {
            return nil
        }
        self = payload[0] < KillOutcome.plain.count ? KillOutcome.plain[Int(payload[0])] : .refused(payload.dropFirst(1).text)
    }

    func encode(into output: ByteBuffer) {
        output.append(byte: UInt8(KillOutcome.plain.firstIndex(of: self) ?? KillOutcome.plain.count))
        if case .refused(let error) = self { output.append(Array(error.utf8.prefix(KillOutcome.errorBytesMax - 1))) }
    }

    /// The client gets the outcome with the highest rank.
    fileprivate var rank: Int {
        switch self {
        case .notBusy: 0
        case .refused: 1
        case .unknown: 2
        case .killed: 3
        }
    }
}

/// Sends SCRIPT KILL and FUNCTION KILL to the other shards, when this node runs no script. They have frames of their own, because a
/// guest's commands would wait for the script.
final class ScriptKillSender: NodeComponent {
    /// One request to every other shard. Only one round is in flight, so the frames need no ids.
    private struct Round {
        let clients: [ConnectionID]
        var awaited: [(node: RemoteNode, link: PeerLink)] = []
        var outcome: KillOutcome = .notBusy

        mutating func add(_ other: KillOutcome) { if other.rank > outcome.rank { outcome = other } }
    }

    private let context: NodeContext
    private let clients: ClientTable
    private let links: ShardLinks
    private let responder: Responder
    private var round: Round?
    /// The clients for later rounds.
    private var waiting: [(client: ConnectionID, isFunction: Bool)] = []

    init(_ context: NodeContext, _ clients: ClientTable, _ links: ShardLinks, _ responder: Responder) {
        self.context = context
        self.clients = clients
        self.links = links
        self.responder = responder
    }

    func take(_ request: Request, of connection: ClientConnection) -> Dispatch {
        responder.beginWait(for: request, of: connection)
        waiting.removeAll { clients[$0.client] == nil }
        waiting.append((connection.id, request.command.kind == .functionKill))
        context.isTurnWanted = true
        return .taken
    }

    /// Returns false if the frame is malformed or unexpected.
    func receiveOutcome(_ payload: ByteView, on link: PeerLink) -> Bool {
        guard let outcome = KillOutcome(payload), let position = round?.awaited.firstIndex(where: { $0.link === link }) else {
            return false
        }
        round?.awaited.remove(at: position)
        round?.add(outcome)
        return true
    }

    func beforeProposing() {
        while round != nil || !waiting.isEmpty {
            var current: Round = round.take() ?? begin()
            if current.awaited.contains(where: { $0.node.link !== $0.link }) { current.add(.unknown) }
            current.awaited.removeAll { $0.node.link !== $0.link }
            if !current.awaited.isEmpty {
                round = current
                return
            }
            for client in current.clients { answer(client, current.outcome) }
        }
    }

    private func begin() -> Round {
        let isFunction: Bool = waiting[0].isFunction
        var round: Round = Round(clients: waiting.filter { $0.isFunction == isFunction }.map(\.client))
        waiting.removeAll { $0.isFunction == isFunction }
        for shard in links.slots.shards where shard != context.id.shard {
            // A node that was elected during the script is not known as the leader yet, but any node can propose the kill.
            let target: RemoteNode? = links[shard].leader ?? links[shard].nodes.first { $0.status?.role.serves == true }
            guard let target, let link = target.link else {
                round.add(.refused(ErrorText.noLeaderForKill(in: shard)))
                continue
            }
            links.transport.send(.scriptKill, on: link) { $0.append(byte: isFunction ? 1 : 0) }
            round.awaited.append((target, link))
        }
        return round
    }

    private func answer(_ client: ConnectionID, _ outcome: KillOutcome) {
        switch outcome {
        case .killed: responder.endShardWait(of: client) { $0.ok() }
        case .notBusy: responder.endShardWait(of: client) { $0.error(text: ScriptSupervisor.notBusyError) }
        case .refused(let error): responder.endShardWait(of: client) { $0.error(text: error) }
        case .unknown: responder.giveUp(on: client)
        }
    }

    var leak: String? { round == nil && waiting.isEmpty ? nil : "SCRIPT KILL for other shards" }
}

/// Executes SCRIPT KILL and FUNCTION KILL for the nodes of other shards.
///
/// The request goes to all shards, and must not stop their healthy scripts. So, as in Redis, it waits until the running script has
/// ended or has passed `busy-reply-threshold`.
final class ScriptKillReceiver: NodeComponent {
    private struct Request {
        let node: RemoteNode
        let link: PeerLink
        let isFunction: Bool
        /// `Replica.generation` and `StateMachine.scriptsStarted` on arrival, which identify the script.
        let target: (generation: UInt64, number: UInt64)
        /// Set once the kill is proposed.
        var script: StateMachine.LoggedScript?
        var outcome: KillOutcome?
    }

    private let context: NodeContext
    private let replica: Replica
    private let scripts: ScriptSupervisor
    private let links: ShardLinks
    /// At most one for each node.
    private var requests: [Request] = []

    init(_ context: NodeContext, _ replica: Replica, _ scripts: ScriptSupervisor, _ links: ShardLinks) {
        self.context = context
        self.replica = replica
        self.scripts = scripts
        self.links = links
    }

    private var latestScript: (generation: UInt64, number: UInt64) { (replica.generation, replica.machine.scriptsStarted) }

    /// Returns false if the frame is malformed.
    func receiveRequest(_ payload: ByteView, from node: RemoteNode, on link: PeerLink) -> Bool {
        guard payload.count == 1, payload[0] <= 1 else { return false }
        var request: Request = Request(node: node, link: link, isFunction: payload[0] == 1, target: latestScript)
        if node.status == nil {
            request.outcome = .refused(ErrorText.ignoredNode(node.id, by: context.id.shard))
        }
        requests.removeAll { $0.node === node }
        requests.append(request)
        return true
    }

    func beforeProposing() {
        for position in requests.indices where requests[position].outcome == nil {
            var request: Request = requests[position]
            request.outcome = request.script.map(outcome(ofKilling:)) ?? start(&request)
            requests[position] = request
        }
    }

    /// Nil while the request waits.
    private func start(_ request: inout Request) -> KillOutcome? {
        guard replica.machine.isScriptSuspended, latestScript == request.target, request.node.link === request.link else {
            return .notBusy
        }
        if context.configuration.busyTime != nil && !scripts.isOverdue { return nil }
        if let error = scripts.refusalOfKill(isFunction: request.isFunction) { return .refused(error) }
        guard let script = replica.machine.loggedScript else {
            replica.sink.killRead()
            return .killed
        }
        scripts.proposeKill(script)
        request.script = script
        return nil
    }

    private func outcome(ofKilling script: StateMachine.LoggedScript) -> KillOutcome? {
        let machine: StateMachine = replica.machine
        if machine.loggedScript != script { return machine.hasEnded(script) ? .killed : .notBusy }
        if machine.scriptHasWritten { return .refused(ScriptSupervisor.hasWrittenError) }
        return replica.isRefusingCommands ? .unknown : nil
    }

    /// The answers follow this turn's status, so that the client's next command doesn't get BUSY for the killed script.
    func afterProposing() {
        if requests.isEmpty { return }
        for request in requests where request.node.link === request.link {
            if let outcome = request.outcome {
                links.transport.send(.scriptKillOutcome, on: request.link) { outcome.encode(into: $0) }
            }
        }
        requests.removeAll { $0.outcome != nil }
    }

    var leak: String? { requests.isEmpty ? nil : "SCRIPT KILL of other shards" }
}
