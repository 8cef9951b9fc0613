import Base
import Commands
import Database
import HTTP
import Storage
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import StorageTestSupport
@testable import TestSupport

/// How a node runs its components, and what it tells the driver between turns.
@Suite struct NodeTurnTests {
    private struct Names: ComponentVisitor {
        var names: [String] = []
        mutating func apply(to component: some NodeComponent) { names.append("\(type(of: component))") }
    }

    private func handle(_ event: NodeEvent, _ console: Console) {
        console.node.handle(event, now: console.cluster.now, into: &console.machine.effects)
    }

    @Test(arguments: [false, true]) func everyComponentRunsOncePerPhase(isSharded: Bool) throws {
        let bench = try Bench { if isSharded { $0.slots = SlotMap(shardCount: 2) } }
        func owned(by owner: Any) -> Set<String> {
            Mirror(reflecting: owner).children.reduce(into: []) { names, child in
                let name: String = "\(type(of: child.value))"
                if child.value is any NodeComponent { names.insert(name) }
                if name.hasSuffix("Components") { names.formUnion(owned(by: child.value)) }
            }
        }
        var visited = Names()
        bench.components.forEach(&visited)
        let idle: Set<String> = isSharded ? [] : owned(by: bench.components.sharding)
        expectEqual(visited.names.sorted(), owned(by: bench.components).subtracting(idle).sorted())
        let order: [String] = [
            "Applier", "ReadServer", "BackgroundScheduler", "StateFileSaver", "Disk", "LogWriter", "ReplyGate",
        ]
        expectEqual(visited.names.filter(order.contains), order)
    }

    @Test func aDiskResultStopsAtTheComponentThatTakesIt() {
        final class Idle: NodeComponent {}
        final class Owner: NodeComponent {
            func diskCompleted(_ operation: UInt64) -> Bool { true }
            func diskRead(_ operation: UInt64, _ bytes: ByteView) -> Bool { true }
            func diskRefused(_ operation: UInt64, _ reason: String) -> Bool { true }
        }
        for outcome: DiskResult.Outcome in [.completed, .read(.empty), .refused("")] {
            var result = DiskResult(operation: 1, outcome: outcome)
            result.apply(to: Idle())
            expectEqual(result.isTaken, false)
            result.apply(to: Owner())
            result.apply(to: Idle())
            expectEqual(result.isTaken, true)
        }
    }

    @Test func noEffectIsLeftForTheNextTurn() throws {
        let bench = try Bench { try? $0.access.begin(withUsers: [], path: "users", commands: .standard) }
        expectEqual(bench.takeTurnRequest(), false)
        bench.disk.emit(.remove(name: FileName("a")))
        _ = bench.ask("ACL SAVE")
        var effects: NodeEffects = bench.context.effects
        let (client, link, peer) = (ConnectionID(1), PeerLinkID(1), NodeID(1))
        (effects.peerOutput, effects.closePeers, effects.dial) = ([link], [link], [peer])
        (effects.clientOutput, effects.awaitArrival, effects.awaitOutput) = ([client], [client], [(client, 1)])
        (effects.closeClients, effects.reading, effects.addresses) = ([(client, true)], [(client, true)], [(peer, "a:1")])
        (effects.settings, effects.exit, effects.log) = (DriverSettings(), 0, [LogLine(.info, "")])
        effects.answers = [(HTTPRequestID(1), HTTPResponse(.ok, ""))]
        func counts() -> Set<Int> {
            Set(Mirror(reflecting: effects).children.map { Mirror(reflecting: $0.value).children.count })
        }
        expectEqual(counts(), [1])
        effects.removeAll()
        expectEqual(counts(), [0])
    }

    @Test func startUpHandsTheDriverItsFirstWork() throws {
        let cluster = try MiniCluster(1) { $0.parameters = [("tcp-keepalive", "7")] }
        let effects: NodeEffects = cluster.machines[0].effects
        expectEqual(effects.settings?.keepaliveSeconds, 7)
        expectEqual(effects.disk.isEmpty, false)
        expectEqual(cluster.machines[0].node?.context.statistics.turns, 1)
        expectEqual(effects.log.count { $0.message.fits("node 1, incarnation …; last entry 0, term 0, applied 0") }, 1)
    }

    @Test func aRefusedDiskOperationAsksForATurn() throws {
        let console = try Console()
        expectEqual(console.node.context.isTurnWanted, false)
        handle(.diskRefused(number: 1_000_000, reason: "full"), console)
        expectEqual(console.node.nextDeadline, console.cluster.now.instant)
    }

    @Test func pollingMayBeDeferredAfterMoreThanTenMillisecondsOfWrites() throws {
        let console = try Console()
        console.cluster.isDiskRunning = false
        console.expect("PING => +PONG\nINCR a =>\nINCR a =>\nwait 10")
        expectEqual(console.node.canDeferClientPolling, false)
        console.wait(1)
        expectEqual(console.node.canDeferClientPolling, true)
    }

    /// Each CLIENT LIST waits for the read before it, so each pair needs a round.
    @Test func aTurnHasFourRoundsAndThenAsksForAnother() throws {
        let console = try Console()
        console.ask("GET k")
        let before: UInt64 = console.node.context.statistics.readRequests
        console.cluster.send(String(repeating: "GET k\r\nCLIENT LIST\r\n", count: 6), ConnectionID(1), console.machine)
        for (requests, wantsTurn): (UInt64, Bool) in [(4, true), (6, false)] {
            handle(.turnEnded, console)
            expectEqual(console.node.context.statistics.readRequests - before, requests)
            expectEqual(console.node.context.isTurnWanted, wantsTurn)
        }
    }

    @Test(arguments: [false, true]) func onlyALeaderWithNothingToSendAppliesInTheTurnOfTheCommit(hasMore: Bool) throws {
        let console = try Console()
        console.cluster.isDiskRunning = false
        console.expect("INCR a =>")
        for operation in console.machine.operations { handle(.diskCompleted(number: operation.number), console) }
        if hasMore { console.cluster.send("INCR b\r\n", ConnectionID(1), console.machine) }
        handle(.turnEnded, console)
        expectEqual(console.node.output(of: ConnectionID(1))?.isEmpty, hasMore)
        expectEqual([console.node.hasEntriesToApply, console.node.context.isTurnWanted], [hasMore, hasMore])
        console.node.components.replication.replica.beginResync()
        expectEqual(console.node.hasEntriesToApply, false)
    }

    @Test func aNodeIsFreedWhileATransactionIsSuspended() throws {
        weak var replica: Replica?
        do {
            let console = try Console { $0.scriptSlice = 100 }
            console.expect("MULTI => +OK\nEVAL 'while true do end' 0 => +QUEUED\nCLIENT INFO => +QUEUED\nEXEC =>")
            replica = console.node.components.replication.replica
            expectEqual(replica?.machine.isSuspended, true)
        }
        expectEqual(replica == nil, true)
    }

    @Test func identifiersAreOrderedAndNameTheirShard() {
        for (number, isLess): (UInt64, Bool) in [(1, true), (2, false), (3, false)] {
            expectEqual(ConnectionID(number) < ConnectionID(2), isLess)
            expectEqual(PeerLinkID(number) < PeerLinkID(2), isLess)
            expectEqual(HTTPRequestID(number) < HTTPRequestID(2), isLess)
        }
        let id = ConnectionID(number: 100_007, on: ShardID(249).node(3))
        expectEqual([id.rawValue, id.shardNumber], [2_490_000_100_300_007, 249])
        expectEqual([2, 3, 1003].map { id.wasAssigned(by: ShardID(249).node($0)) }, [false, true, true])
    }

    @Test func optionsOrderTheMembersAndBoundTheBuffers() {
        let members: [NodeOptions.Member] = [2, 3, 1].map { NodeOptions.Member(id: NodeID($0), address: "host\($0):1") }
        var options = NodeOptions(
            id: NodeID(1), clusterID: ClusterID(high: 1, low: 2), members: members, commands: .standard, release: .current)
        expectEqual(options.members.map(\.id.rawValue), [1, 2, 3])
        options.laterMembers = [NodeOptions.Member(id: NodeID(4), address: "later:1")]
        expectEqual([2, 4, 5].map { options.peerAddress(of: NodeID($0)) }, ["host2:1", "later:1", ""])
        let limits: NodeLimits = options.limits
        expectEqual(limits.fragmentWindowBytes, 2 * limits.fragmentBytesMax)
        expectEqual(
            [limits.sharedPayloadBytesMin, limits.batchBytesMax, limits.peerOutputBytesMax], [8192, 1_048_576, 1_073_741_824])
        expectEqual([options.dialRetryMin, options.dialRetryMax], [.milliseconds(20), .milliseconds(500)])
    }
}
