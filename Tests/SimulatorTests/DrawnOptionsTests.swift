import Base
import Node
import Testing

@testable import Simulator
@testable import TestSupport

@Suite struct DrawnOptionsTests {
    /// The value of every field by its path. Structs of options are expanded.
    private static func fields(of value: Any, prefix: String = "") -> [String: String] {
        var result: [String: String] = [:]
        for case let (label?, child) in Mirror(reflecting: value).children {
            let type: String = "\(Swift.type(of: child))"
            if type.hasSuffix("Options") || type.hasSuffix("Limits") {
                result.merge(fields(of: child, prefix: prefix + label + ".")) { $1 }
            } else {
                result[prefix + label] = label == "commands" ? "" : "\(child)"
            }
        }
        return result
    }

    @Test func everyNodeOptionIsDrawnOrHasAReason() {
        let defaults: [String: String] = Self.fields(of: NodeOptions.template)
        var undrawn: Set<String> = Set(defaults.keys)
        for seed in 1...100 as ClosedRange<UInt64> {
            var (options, random): (NodeOptions, RandomGenerator) = (NodeOptions.template, RandomGenerator(seed: seed))
            options.draw(&random)
            for (name, value) in Self.fields(of: options) where value != defaults[name] { undrawn.remove(name) }
        }
        #expect(defaults["raft.inFlightMax"] != nil && defaults["limits.clientsMax"] != nil)
        expectEqual(
            undrawn.symmetricDifference(NodeOptions.undrawnFields.keys).sorted(), [],
            "draw each field in NodeOptions+Drawn.swift, or list it in undrawnFields")
    }

    @Test func skippedTimeIsNotCountedAsSimulated() {
        var options: RunOptions = RunOptions.quiet(seed: 1, nodes: 3, duration: .milliseconds(1_000))
        (options.faultWeights, options.faultInterval, options.expiryClientCount) = ([(.suspendAll, 1)], .milliseconds(200), 1)
        let simulation: Simulation = Simulation(options)
        let report: RunReport = simulation.run()
        #expect(report.violation == nil, "\(report.summary)")
        #expect(simulation.world.skippedTime > .milliseconds(60_000))
        #expect(report.statistics.simulatedMicroseconds < 20_000_000)
    }
}
