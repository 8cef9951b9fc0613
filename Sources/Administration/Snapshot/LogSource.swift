import Base
import Client
import Consensus
import Database
import Node
import RESP
import Transfer

/// Fetches committed entries with KV.SNAPSHOT LOG. It prefers the leader, and uses any other node that has the entries.
final class LogSource {
    /// One reply.
    struct Page {
        let node: Int
        /// The oldest entry that the node still has.
        let firstIndex: LogIndex
        let commitIndex: LogIndex
        let appliedIndex: LogIndex
        /// 0 if the node knows no leader.
        let leader: Int
        let entries: [Entry]
        /// `ShardRecord.identity`; 0 in an unsharded cluster.
        let identity: UInt64
        let shardCount: Int
        let history: HistoryID
    }

    private static let statusTimeout: Nanoseconds = .milliseconds(1_000)
    private static let replyTimeout: Nanoseconds = .milliseconds(3_000)
    /// The pause between attempts to move to the leader, which may be unreachable from here.
    private static let moveInterval: Nanoseconds = .milliseconds(10_000)

    let shard: ShardID
    private var cluster: ClusterFile
    private var current: (node: Int, connection: Connection)?
    /// The node to ask first.
    private var preferred: Int?
    private var nextMove: Instant = monotonicNow()
    private var nextDiscovery: Instant = monotonicNow()

    init(_ cluster: ClusterFile, shard: ShardID = .first) { (self.cluster, self.shard) = (cluster, shard) }

    var isConnected: Bool { current != nil }

    /// Asks the nodes in turn, until one has entry `index` or is waiting for it. If none does, returns the most advanced reply of a
    /// node that has compacted that entry.
    func page(from index: LogIndex) throws(Failure) -> Page {
        var compacted: Page?
        var failures: [(node: Int, failure: Failure)] = []
        for node in cluster.nodes(in: shard).sorted(by: { rank($0) < rank($1) }) {
            do throws(Failure) {
                let page: Page = try ask(node, from: index)
                if page.entries.isEmpty && page.firstIndex > index && page.appliedIndex >= index {
                    if page.appliedIndex > compacted?.appliedIndex ?? .zero { compacted = page }
                    continue
                }
                // A node without a leader may be cut off while the others commit.
                if page.entries.isEmpty && page.leader == 0 { throw Failure("it knows no leader") }
                if page.entries.isEmpty && compacted != nil { continue }
                follow(page)
                return page
            } catch { failures.append((node.id, error)) }
        }
        rediscover()
        if let compacted { return compacted }
        current = nil
        if failures.isEmpty { throw Failure("no node of shard \(shard) is known") }
        if failures.count > 1 && failures.allSatisfy({ $0.failure.message == failures[0].failure.message }) {
            throw Failure("every node: \(failures[0].failure.message)")
        }
        throw Failure(failures.map { "node \($0.node): \($0.failure.message)" }.joined(separator: "; "))
    }

    /// The position of the log, without entries.
    func position() throws(Failure) -> Page {
        let page: Page = try page(from: LogIndex(UInt64(Int64.max)))
        // A follower may lag far behind.
        return preferred == page.node ? page : try self.page(from: LogIndex(UInt64(Int64.max)))
    }

    private func rank(_ node: ClusterFile.Node) -> (Int, Int) {
        (node.id == preferred ? 0 : node.id == current?.node ? 1 : cluster.suspects.contains(node.id) ? 3 : 2, node.id)
    }

    private func follow(_ page: Page) {
        preferred = page.node
        // Only the leader advances an idle shard's log, so follow its successor at once.
        if page.leader == page.node { nextMove = monotonicNow() }
        guard page.leader != 0, page.leader != page.node, monotonicNow() >= nextMove else { return }
        nextMove = monotonicNow() + Self.moveInterval
        if !cluster.nodes.contains(where: { $0.id == page.leader }) { rediscover() }
        preferred = page.leader
    }

    private func rediscover() {
        if monotonicNow() < nextDiscovery { return }
        cluster = cluster.rediscovered()
        nextDiscovery = monotonicNow() + Self.moveInterval
    }

    private func ask(_ node: ClusterFile.Node, from index: LogIndex) throws(Failure) -> Page {
        let connection: Connection
        if let current, current.node == node.id {
            connection = current.connection
            self.current = nil
        } else {
            connection = try Connection(to: node.client)
            try Servers.requireNode(of: cluster.clusterID, connection, deadline: monotonicNow() + Self.statusTimeout)
        }
        let reply: Reply = try connection.ask(["KV.SNAPSHOT", "LOG", "\(index)"], deadline: monotonicNow() + Self.replyTimeout)
        if reply.isError { throw Failure(printable(reply.text ?? "error")) }
        let fields: [Reply] = reply.elements ?? []
        let numbers: [UInt64] = fields.compactMap { if case .integer(let number) = $0 { UInt64(exactly: number) } else { nil } }
        guard numbers.count >= 4, case .bulk(let records)? = fields.dropFirst(4).first,
            let entries = records.withView({ EntryRecords.decode($0, first: index) }),
            entries.last?.index.rawValue ?? 0 <= numbers[1]
        else { throw Failure("unexpected reply to KV.SNAPSHOT LOG from \(node.client)") }
        current = (node.id, connection)
        return Page(
            node: node.id, firstIndex: LogIndex(numbers[0]), commitIndex: LogIndex(numbers[1]),
            appliedIndex: LogIndex(numbers[2]), leader: Int(numbers[3]), entries: entries,
            identity: fields.dropFirst(5).first?.text.flatMap { UInt64($0, radix: 16) } ?? 0,
            shardCount: Int(clamping: numbers.dropFirst(4).first ?? 1), history: HistoryID(text: fields.dropFirst(7).first?.text))
    }
}
