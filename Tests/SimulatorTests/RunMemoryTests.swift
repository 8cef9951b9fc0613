import Base
import Testing

@testable import Simulator

/// A search runs thousands of seeds in one process.
@Suite struct RunMemoryTests {
    @Test(arguments: [false, true]) func aFinishedRunIsFreed(isSharded: Bool) {
        var options =
            isSharded
            ? RunOptions.sharded(seed: 3, shardCount: 2, nodeCount: 1, duration: .milliseconds(200))
            : RunOptions(seed: 3, nodeCount: 1, duration: .milliseconds(200))
        options.endsWithProcedure = false
        weak var world: World?
        do {
            let simulation = Simulation(options)
            world = simulation.world
            #expect(simulation.run().violation == nil)
        }
        #expect(world == nil)
    }
}
