import Base
import Consensus
import Node
import Testing

@testable import Simulator

extension SimulationTests {
    @Test(arguments: [PlantedFault.trimTooFar, .keepUnknown, .trustUnread])
    func mutantOfStateFilesIsFound(fault: PlantedFault) { expectFoundInStateFiles(fault) }

    /// A list whose state file could not be opened again.
    @Test func mutantEmptyChunkIsFound() {
        expectFound(.keepEmptyChunk, seeds: 1...20) { options in
            options.stateFiles.logBytesMin = 1 << 15
            options.generatorCount = 4
        }
    }

    @Test func mutantAcknowledgingBeforeTheSyncIsFound() {
        expectFound(.acknowledgeBeforeSync, seeds: 1...4) { options in
            options.faultWeights = [(.crashAfterReply, 1)]
            options.faultInterval = .milliseconds(300)
            options.faultDuration = .milliseconds(100)
            options.disk.write = .microseconds(2_000)...Nanoseconds.microseconds(4_000)
            options.writesInline = false
        }
    }

    @Test func mutantCommittingAnOlderTermIsFound() {
        expectFound(.commitOlderTermByCounting, seeds: 1...12) { options in
            options.faultWeights = [(.figure8, 1)]
            options.raft.appendBytesMax = 1
            options.faultInterval = .milliseconds(100)
        }
    }

    @Test func mutantVotingAfterDataLossIsFound() {
        expectFound(.trustForgetful, seeds: 1...12) { options in
            options.faultWeights = [(.lostCopy, 1)]
            options.faultInterval = .milliseconds(200)
        }
    }

    @Test func mutantForgettingAVoteIsFound() {
        expectFound(.skipVotePersistence, seeds: 1...40) { options in
            options.faultWeights = [(.doubleVote, 1)]
            // Both candidates must start together, and still be candidates when the restarted voter may vote again after 200 ms.
            (options.raft.electionTimeoutMin, options.raft.electionTimeoutMax) = (.milliseconds(400), .milliseconds(420))
            options.faultInterval = .milliseconds(100)
        }
    }
}

extension StatefulClientTests {
    @Test(arguments: faults.filter { !$0.mutants.isEmpty })
    func mutantIsFoundByStatefulClients(fault: PlantedFault) { expectFound(fault) }
}

extension ContinuationTests {
    // `restoreOldRuns` fails an assertion in a node, which would stop the test process. Run it with `kvsim --fault`.
    @Test(arguments: [PlantedFault.restoreWithoutTail, .restoreLowestCommit])
    func mutantOfRestoringIsFound(fault: PlantedFault) {
        for seed in 1...16 as ClosedRange<UInt64> {
            // Long enough for a cut with committed but unapplied entries: one node has them in every other seed, three nodes in
            // one of ten. Parts with different commit indexes need several nodes.
            let nodes = fault == .restoreWithoutTail ? 1 : 3
            let options = ContinuationTests.options(seed, nodes: nodes, duration: .milliseconds(4_000), planted: fault)
            guard let violation = options.run().violation else { continue }
            #expect(violation.kind == .restoration, "\(fault.rawValue) was found as \(violation)")
            return
        }
        Issue.record("\(fault.rawValue) was not found")
    }
}

@Suite struct CutOracleMutantTests {
    private static func run(_ seed: UInt64, _ fault: PlantedFault?) -> RunReport {
        var options = RunOptions(seed: seed, nodeCount: 3, duration: .milliseconds(2_000), planted: fault)
        options.takesSnapshots = true
        options.snapshotInterval = .milliseconds(20)
        options.faultWeights = [(.resetLink, 2), (.resetNode, 1), (.isolateNode, 1)]
        options.faultInterval = .milliseconds(60)
        options.faultDuration = .milliseconds(100)
        return options.run()
    }

    /// The same seed passes without the bug, so the bug causes the failure.
    @Test(arguments: [PlantedFault.loseMarkers, .noMarkersAtOpening, .stopRecordingEarly])
    func mutantOfSnapshotsIsFound(fault: PlantedFault) {
        for seed in 1...8 as ClosedRange<UInt64> {
            let clean = Self.run(seed, nil)
            #expect(clean.violation == nil, "\(clean.summary)")
            guard clean.statistics.completeSnapshots > 3, let violation = Self.run(seed, fault).violation else { continue }
            #expect(violation.kind == .cut, "\(fault.rawValue) was found as \(violation)")
            return
        }
        Issue.record("\(fault.rawValue) was not found")
    }
}
