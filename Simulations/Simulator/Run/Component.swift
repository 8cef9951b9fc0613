import Base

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
