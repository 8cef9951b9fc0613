import Base
import Consensus
import Database
import RESP
import Storage

@testable import DatabaseTestSupport
@testable import Node
@testable import StorageTestSupport
@testable import TestSupport

// The bench plays the other two nodes and the disk.
extension Bench {
    func recordReplies() { replica.sink = sink }

    // MARK: Raft

    func receive(_ body: Message.Body, from node: UInt32 = 1, term: Term? = nil) {
        replica.receive(Message(from: NodeID(node), to: context.id, term: term ?? replica.raft.term, body: body))
        drainRaft()
    }

    /// Makes Raft's writes durable at once and passes the committed entries to the applier. Messages are dropped.
    func drainRaft() {
        while true {
            var effects = RaftEffects()
            replica.drain(into: &effects)
            components.applier.enqueue(effects.committed)
            for grant in effects.readable { components.replication.readIndex.granted(grant) }
            for id in effects.failedReads { components.replication.readIndex.failed(id) }
            guard let persist = effects.persist else { return replica.trackLeader() }
            replica.persisted(persist.sequence)
        }
    }

    /// Makes another node the leader of the next term.
    func follow(_ leader: UInt32 = 1) {
        replica.linkChanged(to: NodeID(leader), isConnected: true)
        receive(.heartbeat(.init(commitIndex: .zero, readRound: 0)), from: leader, term: replica.raft.term.next)
    }

    /// Wins an election and commits the term's first entry.
    func lead() {
        follow()
        replica.linkChanged(to: NodeID(3), isConnected: true)
        receive(.timeoutNow)
        receive(.voteResponse(granted: true))
        acknowledgeLog()
        components.applier.applyCommitted()
        check(replica.isEstablishedLeader, "the bench's node leads")
    }

    /// On the leader: both followers acknowledge every entry.
    func acknowledgeLog() {
        drainRaft()
        for node: UInt32 in [1, 3] {
            receive(.appendResponse(.init(outcome: .accepted(matchIndex: replica.raft.lastIndex), readRound: 0)), from: node)
        }
    }

    /// On a follower of node 1: receives a committed entry with these batches, and does not apply it.
    func commit(_ batches: [UInt8]...) {
        let payload = ByteBuffer()
        CommandBatch.beginPayload(time: context.now.wall, seed: 1, to: payload)
        for batch in batches { payload.append(batch) }
        let last: LogIndex = replica.raft.lastIndex
        let entry = Entry(term: replica.raft.term, index: last.next, kind: .command, payload: payload.view.array)
        let previousTerm: Term = replica.raft.term(at: last) ?? .zero
        receive(
            .append(
                .init(previousIndex: last, previousTerm: previousTerm, entries: [entry], commitIndex: last.next, readRound: 0)))
    }

    // MARK: commands

    /// A batch of another node's commands. Passwords in ACL SETUSER are hashed, as on a real node.
    func batch(_ lines: String..., from owner: UInt32 = 1, incarnation: UInt64 = 1, first: UInt64 = 1) throws -> [UInt8] {
        let items: [[UInt8]] = try lines.map { line in
            let (command, arguments) = command(line)
            if case .setUser = command.access {
                arguments.replace(with: try Rules.withHashedPasswords(arguments.copies, table: replica.table))
            }
            return LogDriver.item(.command, arguments.copies, connection: 1)
        }
        return LogDriver.batch(items, of: NodeID(owner), incarnation: incarnation, first: first)
    }

    /// Adds a command of this node's client 1 to the proposer.
    func submit(_ line: String) {
        CommandBatch.appendItem(database: 0, connection: 1, arguments: command(line).1, to: proposer.queue.openBuffer)
        proposer.itemAdded()
    }

    /// Follows node 1 in a cluster of the newest version, which has users.
    func joinCluster() {
        follow()
        let words: [[UInt8]] = [[InternalCommand.clusterVersion.rawValue], wireIntegers(UInt64(ClusterVersion.newest.rawValue))]
        commit(LogDriver.batch([LogDriver.item(.internalCommand, words, connection: 0)], of: NodeID(1), first: 1))
        components.applier.applyCommitted()
    }

    /// Commits and applies the next command of node 1.
    func execute(_ line: String) throws {
        commit(try batch(line, first: (replica.machine.lastApplied(of: NodeID(1))?.number ?? 0) + 1))
        components.applier.applyCommitted()
    }

    /// The reply to a read of the state as it is.
    func read(_ line: String) -> String {
        let ((command, arguments), output) = (command(line), ByteBuffer())
        replica.machine.read(
            command, arguments: arguments, database: 0, readTime: context.now.wall, random: 0, reply: ReplyWriter(output))
        return output.view.text
    }

    // MARK: the disk

    /// Completes the log's disk operations until it has none left.
    func completeLogWrites() {
        while true {
            var (operations, durable): ([DiskOperation], [WriteAheadLog.Durable]) = ([], [])
            _ = disk.log.flush(into: &operations)
            if operations.isEmpty { return }
            for operation in operations { disk.log.completed(number: operation.number, durable: &durable) }
        }
    }
}

extension ProposalQueue.Batch {
    var bytes: [UInt8] { slice.withView(\.array) }
}
