import Base
import Database

/// A part of a simulation, with its own state. A component refers only to components that were created before it, so calls go in
/// one direction (`Simulation.init`). This class gives it short names for the parts of `World` that nearly all code reads.
class Component {
    final let world: World
    final let options: RunOptions

    init(_ world: World) { (self.world, options) = (world, world.options) }

    final var time: Instant { world.time }
    final var phase: Phase { world.phases.current }
    final var machines: [Machine] { world.machines }
    final var clients: [Client] { world.clients }
    final var startingPoint: StartingPoint? { world.startingPoint }

    /// Adds a line to the trace.
    final func note(_ line: @autoclosure () -> String) { if world.tracer != nil { world.note(line()) } }
}

/// A component that exists once for each Raft group. An unsharded cluster has one group.
class GroupComponent: Component {
    final let shard: ShardID

    init(_ world: World, shard: ShardID) {
        self.shard = shard
        super.init(world)
    }

    /// The machines of its group, in order of id.
    final var group: [Machine] { world.group(shard) }
}
