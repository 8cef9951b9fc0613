import Testing

@testable import Simulator
@testable import TestSupport

@Suite struct ProcedureTests {
    @Test(.long, arguments: RunOptions.procedureNames, [false, true])
    func procedurePassesAndIsReproducible(name: String, isSharded: Bool) {
        var options = isSharded ? RunOptions.sharded(seed: 2) : RunOptions(seed: 1)
        options.onlyProcedure = name
        let report = options.run()
        #expect(report.violation == nil && report.statistics.events > 0, "\(report.summary)")
        expectEqual(options.run().hash, report.hash)
    }
}
