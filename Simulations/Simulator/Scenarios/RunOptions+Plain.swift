import Base
import Consensus
import Node
import Storage

extension RunOptions {
    /// The options for scenarios: no random faults, and constant latencies.
    static func plain(nodes: Int) -> RunOptions {
        var options = RunOptions(seed: 1, nodeCount: nodes, duration: .milliseconds(1_000_000_000), allowsStress: false)
        options.isScripted = true
        options.node = NodeOptions.template
        options.log.segmentBytes = 64 * 4096
        (options.absenceTimeout, options.reverseDialTimeout) = (.milliseconds(2_000), .milliseconds(1_000))
        options.digestCheckInterval = nil
        let write = Nanoseconds.microseconds(200)
        options.disk = SimulatedDisk.Speed(write: write...write, create: write...write, read: write...write)
        options.writesInline = false
        options.turn = .microseconds(10)...Nanoseconds.microseconds(10)
        options.driftMax = 0
        options.wallOffsetMax = 0
        options.delay = .microseconds(100)...Nanoseconds.microseconds(100)
        options.lateOneIn = 1 << 60
        options.splitsOneIn = 1 << 60
        options.capacity = 1 << 20
        options.faultWeights = []
        options.mixesReleases = false
        options.corruptsDisks = false
        options.filesLostOneIn = 0
        options.takesSnapshots = false
        options.reportsOwnCloses = false
        return options
    }

    /// A cluster with default options and no faults, where one client sends a command about once a second.
    package static func quiet(seed: UInt64, nodes: Int, duration: Nanoseconds) -> RunOptions {
        var options = plain(nodes: nodes)
        for omission in Omission.all { omission.apply(&options) }
        (options.seed, options.duration, options.isScripted) = (seed, duration, false)
        options.thinkTime = .milliseconds(1_000)
        return options
    }
}

/// The operation that a `ClusterScenario` needs.
extension Simulation {
    /// Runs until `isDone` returns true, but at most for `span`. Returns the final result of `isDone`.
    func advance(by span: Nanoseconds, until isDone: () -> Bool) throws(Violation) -> Bool {
        let end = world.time + span
        while !isDone() {
            guard let next = world.queue.nextTime, next <= end else {
                world.time = end
                return isDone()
            }
            try step()
        }
        return true
    }
}
