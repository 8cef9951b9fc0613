import Base
import Node

@testable import Simulator

/// Commands on the keys of other shards.
final class ForwardingDrills: Drill, DrillSuite {
    static var exercises: [Exercise] {
        [exercise("forwarding", forwarding), exercise("singleNodes", forwarding) { $0.nodeCount = 1 }]
    }

    override class func configure(_ options: inout RunOptions, _ random: inout RandomGenerator) { options.shardCount = 2 }

    /// Every node serves the keys of every shard without waiting for a timer.
    func forwarding() throws(Violation) {
        let (one, other): (String, String) = (key("a", in: 0), key("b", in: 1))
        for machine in machines {
            try open(machine).check([
                "SET \(one) 'x y'": "+OK", "INCR \(other)": ":1", "MGET \(one) \(other) none": "[x y 1 nil]",
                "INCR \(one)": "-ERR…integer…", "DEL \(one) \(other)": ":2",
            ])
            try require(try get(machine, "/ready").status == 200, "node \(machine.id) is not ready")
        }
    }
}
