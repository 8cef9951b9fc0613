import Base
import Node
import Storage

/// The drills of one topic.
protocol DrillSuite: Drill {
    static var exercises: [Exercise] { get }
}

extension DrillSuite {
    /// - Parameter adjust: changes the options after the suite's `configure`.
    static func exercise(
        _ name: String, _ steps: @escaping (Self) -> () throws(Violation) -> Void,
        adjust: @escaping (inout RunOptions) -> Void = { _ in }
    ) -> Exercise {
        Exercise(name: "\(Self.self).\(name)") { options, random in
            configure(&options, &random)
            adjust(&options)
            let drill: Self = Self(options, random: random)
            return (drill, steps(drill))
        }
    }
}

/// The steps of one drill, and the cluster that they need.
package struct Exercise {
    package let name: String
    fileprivate let prepare: (inout RunOptions, inout RandomGenerator) -> (drill: Drill, steps: () throws(Violation) -> Void)

    func run(after main: World) throws(Violation) {
        var random: RandomGenerator = RandomGenerator(seed: name.utf8.reduce(main.options.seed) { $0 &* 31 &+ UInt64($1) })
        var options: RunOptions = RunOptions.quiet(seed: random.next(), nodes: 3, duration: .milliseconds(1_000_000_000))
        (options.isScripted, options.continuesFromCuts, options.faultDuration) = (true, false, .milliseconds(10))
        (options.changesMembers, options.takesSnapshots, options.reportsOwnCloses) = (false, true, random.chance(1, in: 2))
        (options.log, options.stateFiles) = (LogOptions(segmentBytes: 16 * 4096), StateFileOptions())
        options.omittedFeatures.removeAll { $0 == ReshardingApplication.name }
        let (drill, steps): (Drill, () throws(Violation) -> Void) = prepare(&options, &random)
        main.note("another cluster runs the drill \(name)")
        drill.world.tracer = main.tracer
        let began: Instant = drill.world.time
        defer {
            main.trace.add(drill.world.trace.value)
            main.statistics.drills += 1
            main.statistics.drillMicroseconds += (drill.world.time - began).rawValue / 1000
        }
        do throws(Violation) {
            try drill.begin()
            try steps()
            try drill.finish()
        } catch {
            throw Violation(error.kind, "drill \(name): \(error.message)")
        }
    }
}
