import Base
import Commands
import Consensus
import Database
import Node
import Storage

/// Builds machines, and chooses the options and the release that their nodes start with.
final class MachineFactory: Component {
    let upgrade: RollingUpgrade
    private let activeFaults: ActiveFaults
    /// Draws identities and clocks for all machines.
    private var sharedRandom: RandomGenerator

    init(_ world: World, network: SimulatedNetwork, activeFaults: ActiveFaults) {
        upgrade = RollingUpgrade(world, network: network, activeFaults: activeFaults)
        self.activeFaults = activeFaults
        sharedRandom = world.randomness.generator(for: .machines)
        super.init(world)
    }

    func buildMachines() {
        let clusterID = ClusterID(high: sharedRandom.next(), low: sharedRandom.next())
        for index in 0..<options.shardCount * options.nodeCount {
            let id: NodeID = ShardID(index / options.nodeCount).node(index % options.nodeCount + 1)
            let drawn = NodeIdentity(clusterID: clusterID, nodeID: id, salt: sharedRandom.next())
            let machine = buildMachine(startingPoint?.identities[index] ?? drawn)
            machine.isGone = startingPoint?.gone.contains(machine.id) ?? false
        }
    }

    /// Builds the machine of the next node that joins a shard.
    func buildJoiningMachine(in shard: ShardID) -> Machine {
        let id: NodeID = shard.node(world.group(shard).count + 1)
        let machine: Machine = buildMachine(
            NodeIdentity(clusterID: machines[0].identity.clusterID, nodeID: id, salt: sharedRandom.next()))
        machine.clock.wallOffset = world.group(shard)[0].clock.wallOffset
        return machine
    }

    private func buildMachine(_ identity: NodeIdentity) -> Machine {
        let index: Int = machines.count
        let disk = SimulatedDisk(speed: options.disk, random: world.randomness.generator(for: .disk, of: index))
        activeFaults.setDiskFaults(disk)
        disk.install(NodeIdentity.fileName, bytes: identity.encode())
        disk.durable = DurableContents(of: identity)
        if index < options.shardCount * options.nodeCount {
            for (name, bytes) in startingPoint?.files[index] ?? [:] { disk.install(name, bytes: bytes) }
        }
        let drift =
            options.driftMax == 0 ? 0 : Int64(sharedRandom.next(below: 2 * options.driftMax)) - Int64(options.driftMax)
        // No clock starts earlier than the log's time in the initial state.
        let epoch = max(SimulatedClock.epoch, startingPoint?.wall.microseconds ?? 0)
        var clock = SimulatedClock(
            origin: sharedRandom.next(below: 1 << 40), base: time, driftPartsPerMillion: drift, epoch: epoch)
        if options.wallOffsetMax > 0 { clock.wallOffset = Int64(sharedRandom.next(below: options.wallOffsetMax)) }
        let machine = Machine(
            index: index, identity: identity, disk: disk, clock: clock,
            random: world.randomness.generator(for: .machines, of: index + 1))
        if options.variesAllocations {
            machine.allocations = AllocationHistory(random: world.randomness.generator(for: .allocations, of: index))
        }
        world.add(machine)
        return machine
    }

    func nodeOptions(_ machine: Machine) -> NodeOptions {
        let founders: [NodeID] = world.group(machine.shard).prefix(options.nodeCount).map(\.id)
        let members: [NodeOptions.Member] = (machine.firstMembers.isEmpty ? founders : machine.firstMembers).map(Self.member)
        var result: NodeOptions = options.node
        (result.id, result.raft.id, result.clusterID) = (machine.id, machine.id, machine.identity.clusterID)
        result.members = members.ordered { $0.id < $1.id }
        result.release = upgrade.release(of: machine)
        // Clocks that have not jumped count as correct, so the tolerance must cover their initial offsets.
        let spread = options.planted == .trustOwnClock ? 1 << 40 : options.wallOffsetMax
        result.clockTolerance = Nanoseconds(result.clockTolerance.rawValue + spread * 1000)
        if options.seed % 8 == 1 { result.parameters.append(("tracking-table-max-keys", "\(2 + machine.index)")) }
        result.access.secret = [UInt8(machine.index)]
        if world.hasUsersFile { try? result.access.begin(withUsers: [], path: "users.acl", commands: .standard) }
        if let file = machine.resetUsersFile {
            try? result.access.begin(withUsers: Array(file.utf8), path: "users.acl", commands: .standard)
            let problem: String? = result.access.requestReset()
            check(problem == nil, "the file for a reset is valid")
        }
        if options.belongsToProcedure || options.isSharded && options.seed % 4 == 2 {
            result.server.listeners.http = ClientAddress(text: "machine\(machine.id):7200")
        }
        if options.placesLeaders {
            // The nodes with the same place in their shards count as one machine, although they fail separately.
            let place: UInt32 = machine.id.rawValue % 10_000
            result.server.listeners.location = NodeLocation(machine: "host\(place % 3)", zone: "zone\(place % 3)")
            result.leaders.zone = options.isSharded && options.seed % 3 > 0 ? "" : "zone1"
            result.leaders.delay = .milliseconds(300)
        }
        if options.isSharded {
            let founders: Int = options.shardCount - (options.addsShard ? 1 : 0)
            result.isNewShard = machine.shard.rawValue == founders
            result.slots =
                result.isNewShard
                ? SlotMap(shardCount: 1).resized(to: founders + 1) : founders > 1 ? SlotMap(shardCount: founders) : nil
            let known: Int = result.isNewShard ? 1 : founders
            result.otherShards = machines.filter { $0.shard != machine.shard && $0.shard.rawValue < known && !$0.isGone }.map(
                \.id
            )
            .ordered().map(Self.member)
            result.server.listeners.cluster = ClientAddress(text: "machine\(machine.id):7400")
        }
        return result
    }

    private static func member(_ id: NodeID) -> NodeOptions.Member { NodeOptions.Member(id: id, address: "machine\(id):7100") }
}
