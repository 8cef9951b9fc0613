import Base
import Commands
import Consensus
import Database
import RESP
import Storage
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import Restoring
@testable import StorageTestSupport
@testable import TestSupport

/// Rebuilding the state at a chosen entry from the disks of stopped nodes, and listing the commands of a log.
@Suite struct PointInTimeRecoveryTests {
    private let cluster: MiniCluster
    private let leader: MiniCluster.Machine
    private let place: Int

    init() throws {
        cluster = try MiniCluster(3) { options in
            options.scriptSlice = 1_000
            options.scriptQuota = 20_000
            options.stateFiles.tailBytes = 0
            options.limits.unfragmentedBytesMax = 2_000
            options.limits.fragmentBytesMax = 1_000
        }
        place = cluster.elect()
        try #require(place >= 0)
        leader = cluster.machines[place]
        // kvd writes this file; the node itself does not.
        let members = MemberList(cluster.machines.map(\.id)).encode()
        for machine in cluster.machines { machine.disk.files[MemberList.fileName] = members }
        cluster.run(milliseconds: 600)
    }

    /// Executes commands; returns the index of the last entry.
    @discardableResult private func write(_ commands: String..., on machine: MiniCluster.Machine? = nil) throws -> LogIndex {
        for command in commands {
            let reply = cluster.ask(command, machine ?? leader, milliseconds: 60)
            #expect(!reply.isEmpty && !reply.hasPrefix("-"), "\(command.prefix(40)): \(reply)")
        }
        return try #require((machine ?? leader).node).machine.appliedIndex
    }

    private func stopped(_ machine: MiniCluster.Machine) throws -> StoppedNode {
        try StoppedNode(machine.disk, identity: NodeIdentity(clusterID: cluster.clusterID, nodeID: machine.id, salt: 7))
    }

    private func recover(
        _ target: PointInTimeRecovery.Target, from machines: [MiniCluster.Machine]? = nil, allowsMinority: Bool = false
    ) throws -> PointInTimeRecovery {
        try PointInTimeRecovery(
            (machines ?? cluster.machines).map(stopped), to: target, allowsMinority: allowsMinority, commands: .standard,
            scriptQuota: 20_000)
    }

    private func listed() throws -> [LoggedCommand] {
        var lister = CommandLister(shortens: true)
        var commands: [LoggedCommand] = []
        try stopped(leader).forEachEntry(after: .zero) { entry in
            if entry.kind == .command { commands += entry.payload.withView { lister.list($0) }?.commands ?? [] }
        }
        return commands
    }

    @Test func indexAndTimeChooseTheLastEntry() throws {
        let index = try write("SET a 1", "SET b 2")
        let time = cluster.now.wall
        cluster.run(milliseconds: 10)
        try write("FLUSHALL", "SET c 3")
        for target in [PointInTimeRecovery.Target.index(index), .time(time)] {
            let recovery = try recover(target)
            #expect(recovery.machine.keyCount(0) == 2 && recovery.hasQuorum && recovery.machine.nodesWithSessions.isEmpty)
            expectEqual(recovery.excluded.commands.map(\.command.text), ["FLUSHALL", "SET c 3"])
        }
        let whole = try recover(.endOfLog)
        #expect(whole.machine.keyCount(0) == 1 && whole.excluded.commandCount == 0)
        let last = whole.machine.appliedIndex
        #expect(throws: PointInTimeRecoveryError.beyondLog(last.next, last: last)) { try recover(.index(last.next)) }
    }

    @Test func aTimeBeforeTheClusterExistedIsRefused() throws {
        try write("SET a 1")
        let error = #expect(throws: PointInTimeRecoveryError.self) { try recover(.time(WallTime(microseconds: 1_000_000))) }
        guard case .beforeCluster(let first) = error else { throw try #require(error) }
        try expectEqual(recover(.time(first)).machine.time, first)
    }

    @Test func olderStateFileOrAnotherNodeReachesFurtherBack() throws {
        let first = try write("SET a 1")
        let second = try write("SET b 1", "SAVE")
        let third = try write("SET c 1")
        try write("SET d 1", "SAVE", "SET e 1")
        #expect(try stopped(leader).baseIndex > first)
        try expectEqual(recover(.index(third), from: [leader]).machine.keyCount(0), 3)
        let early = try recover(.index(first))
        #expect(early.machine.keyCount(0) == 1 && early.source != leader.id)
        let error = #expect(throws: PointInTimeRecoveryError.self) { try recover(.index(first), from: [leader]) }
        guard case .compacted(let earliest, _) = error else { throw try #require(error) }
        expectEqual(earliest, second)
    }

    @Test func uncommittedEntriesOfADeposedLeaderAreNotApplied() throws {
        try write("SET kept 1")
        let others = (0..<3).filter { $0 != place }
        for other in others { cluster.crash(other) }
        cluster.send("SET lost1 1\r\nSET lost2 1\r\n", cluster.connect(leader), leader)
        cluster.run(milliseconds: 20)
        cluster.crash(place)
        try expectEqual(recover(.endOfLog, from: [leader], allowsMinority: true).machine.keyCount(0), 3)
        for other in others { try cluster.start(cluster.machines[other]) }
        let successor = cluster.elect()
        try #require(successor >= 0)
        try write("SET later 1", on: cluster.machines[successor])
        try expectEqual(recover(.endOfLog).machine.keyCount(0), 2)
        // The old leader's files now contain both histories.
        try cluster.start(leader)
        cluster.run(milliseconds: 1_000)
        try expectEqual(recover(.endOfLog, from: [leader], allowsMinority: true).machine.keyCount(0), 2)
    }

    @Test func minorityIsRefusedBeyondItsCommitIndex() throws {
        let index = try write("SET a 1")
        try write("SET b 1")
        let committed = try stopped(leader).commitIndex
        let voters = cluster.machines.map(\.id)
        #expect(throws: PointInTimeRecoveryError.noQuorum(counted: [leader.id], voters: voters, committed: committed)) {
            try recover(.endOfLog, from: [leader])
        }
        #expect(try !recover(.index(index), from: [leader]).hasQuorum)
        #expect(throws: PointInTimeRecoveryError.duplicateNode(leader.id)) { try recover(.endOfLog, from: [leader, leader]) }
    }

    @Test func scriptKilledByALaterEntryStaysKilled() throws {
        let before = try write("SET a 1")
        let client = cluster.connect(leader)
        cluster.send("EVAL \"for i = 1, 3000000 do end redis.call('set', 'late', 1)\" 0\r\n", client, leader)
        for _ in 0..<300 where leader.node?.machine.isSuspended == false {
            cluster.now.instant = cluster.now.instant + .milliseconds(1)
            cluster.settle(rounds: 1)
        }
        let index = try #require(leader.node?.machine.loggedScript?.entry)
        #expect(cluster.ask("SCRIPT KILL", leader, milliseconds: 100) == "+OK\r\n" && index > before)
        try expectEqual(recover(.index(index)).machine.keyCount(0), 1)
    }

    @Test func largeCommandsAndTransactionsAreListed() throws {
        let value = String(repeating: "v", count: 5_000)
        let last = try write("MULTI\r\nINCR n\r\nSET \"a b\" \"\\x00\\n\"\r\nEXEC", "SET large \(value)")
        let commands = try listed().filter { $0.kind == .command || $0.kind == .transaction }
        expectEqual(commands.map(\.text), ["INCR n", #"SET "a b" "\x00\n""#, "SET large \(value.prefix(64))..."])
        #expect(commands.map(\.kind) == [.transaction, .transaction, .command] && commands.last?.isTruncated == true)
        // A command is left out as a whole if its last fragment is.
        let recovery = try recover(.index(last.previous))
        #expect(recovery.machine.keyCount(0) == 2 && recovery.excluded.commands.map(\.command) == commands.suffix(1))
    }

    @Test func passwordHashesAreNotListed() throws {
        try write("ACL SETUSER alice on >secret", "CONFIG SET requirepass secret")
        let texts = try listed().filter { $0.kind != .internal }.map { $0.text.lowercased() }
        expectEqual(texts, ["acl setuser (redacted)", "kv.set-parameter requirepass-hash (redacted)"])
    }
}
