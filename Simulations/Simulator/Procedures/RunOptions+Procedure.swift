import Base
import Node
import Storage

extension RunOptions {
    package static var procedureNames: [String] { Procedure.types.map { $0.name } }

    /// The cluster of a `Procedure`: default limits, and no clients or faults but the procedure's.
    static func procedure(_ type: Procedure.Type, isSharded: Bool, _ random: inout RandomGenerator) -> RunOptions {
        var options: RunOptions = plain(nodes: random.choice(of: isSharded ? [1, 3, 3] : [1, 3, 3, 3, 5]))
        for omission in Omission.all { omission.apply(&options) }
        options.seed = random.next() >> 1
        options.shardCount = isSharded ? random.choice(of: [2, 2, 3]) : 1
        options.belongsToProcedure = true
        options.changesMembers = false
        // As `Server` does. A node that has refused a peer dials it again only after that report.
        options.reportsOwnCloses = true
        let delay: UInt64 = random.choice(of: [30, 300, 2_000])
        options.delay = .microseconds(delay)...Nanoseconds.microseconds(3 * delay)
        options.disk.write = .microseconds(20)...Nanoseconds.microseconds(random.choice(of: [100, 3_000]))
        options.writesInline = random.chance(1, in: 2)
        options.splitsOneIn = 8
        options.faultDuration = .milliseconds(random.choice(of: [30, 200]))
        options.node.scriptQuota = 2_000
        options.node.scriptSlice = 500
        // A restarted node then loads what the procedure has stored from a state file.
        if random.chance(2, in: 3) { options.stateFiles.logBytesMin = random.choice(of: [1 << 12, 1 << 15]) }
        type.configure(&options)
        return options
    }
}
