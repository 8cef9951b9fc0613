import Foundation
import Testing

@testable import TestSupport

extension ClusterTests {
    /// Acknowledged writes survive, whichever nodes are killed.
    @Suite struct NodeKills {
        @Test(.long) func twentyLeaderKillsUnderLoadLoseNothingAndSpareOtherClients() throws {
            try TestCluster.run { cluster in
                var recoveries: [Duration] = []
                let journals = try Load.run(on: cluster) { load in
                    for round in 1...20 {
                        let leader = try cluster.waitUntilReady()
                        try load.waitForProgress(30)
                        let survivors = cluster.nodes.filter { $0.id != leader.id }
                        let probes = try survivors.map { try $0.connect() }
                        for probe in probes { _ = try probe.call("PING") }
                        leader.kill()
                        let begin = ContinuousClock.now
                        for probe in probes { try probe.send([["SET", "probe", "\(round)"]]) }
                        try eventually("a survivor acknowledges a write", every: .milliseconds(1), seen: { cluster.lastWords }) {
                            probes.contains(where: \.isReadable)
                        }
                        recoveries.append(ContinuousClock.now - begin)
                        for probe in probes { #expect(try probe.receive() == .ok) }
                        try leader.start()
                    }
                    try cluster.waitUntilReady()
                    try load.waitForProgress()
                }
                var audit = try Audit(cluster)
                audit.compare(with: journals)
                audit.expectClean(cluster)
                // A kill leaves at most one command of unknown outcome per client of the killed node.
                #expect(journals.reduce(0) { $0 + $1.unknownCount } <= 20 * journals.count / 3)
                recoveries.sort()
                print(
                    "20 leaders killed, \(journals.reduce(0) { $0 + $1.acknowledgedCount }) writes acknowledged; first acknowledged "
                        + "write on a survivor after \(recoveries[10].milliseconds) ms (median), "
                        + "\(recoveries[19].milliseconds) ms (longest)")
            }
        }

        @Test func allNodesKilledAtOnceUnderLoadLoseNothing() throws {
            try TestCluster.run { cluster in
                let journals = try Load.run(on: cluster) { load in
                    for _ in 0..<3 {
                        try load.waitForProgress(200)
                        for node in cluster.nodes { node.expectEnd() }
                        for node in cluster.nodes { node.process?.signal(SIGKILL) }
                        for node in cluster.nodes { node.kill() }
                        for node in cluster.nodes { try node.start() }
                        try cluster.waitUntilReady()
                    }
                    try load.waitForProgress(100)
                }
                var audit = try Audit(cluster)
                audit.compare(with: journals)
                audit.expectClean(cluster)
            }
        }

        @Test func followerKilledUnderLoadDoesNotAffectOtherNodesClients() throws {
            try TestCluster.run { cluster in
                let leader = try cluster.waitUntilReady()
                let journals = try Load.run(on: cluster) { load in
                    for follower in cluster.nodes where follower.id != leader.id {
                        try load.waitForProgress()
                        follower.kill()
                        try load.waitForProgress()
                        try follower.start()
                        try cluster.waitUntilReady()
                    }
                }
                var audit = try Audit(cluster)
                audit.compare(with: journals)
                audit.expectClean(cluster)
            }
        }

        @Test func aWriteIsAcknowledgedOnlyOnceAQuorumIsBack() throws {
            try TestCluster.run { cluster in
                let leader = try cluster.waitUntilReady()
                let others = cluster.nodes.filter { $0.id != leader.id }
                let client = try leader.connect()
                #expect(try client.call("INCR", "counter").integer == 1)
                for node in others { node.kill() }
                try client.send([["INCR", "counter"]])
                // Wait until the leader notices that it has lost its quorum.
                try eventually("the leader steps down") { leader.status()?.role != "leader" }
                #expect(!client.isReadable)
                try others[0].start()
                #expect(try client.receive().integer == 2)
                try others[1].start()
                try cluster.waitUntilReady()
                for node in cluster.nodes { #expect(try node.connect().call("GET", "counter") == .text("2")) }
            }
        }

        @Test func gracefulShutdownTransfersLeadershipAndExitsWithCodeZero() throws {
            try TestCluster.run { cluster in
                let journals = try Load.run(on: cluster) { load in
                    for _ in 0..<3 {
                        let leader = try cluster.waitUntilReady()
                        #expect(try leader.terminate() == .exited(0))
                        try load.waitForProgress(30)
                        try leader.start()
                    }
                    try cluster.waitUntilReady()
                }
                var audit = try Audit(cluster)
                audit.compare(with: journals)
                audit.expectClean(cluster)
            }
        }
    }

    /// Tests that the audit detects violations.
    @Suite struct AuditChecks {
        /// A client's journal with ten writes of each kind: nine acknowledged, and the last with an unknown outcome.
        private func journal() -> Journal {
            var journal = Journal(node: 1, number: 0)
            journal.counter.acknowledged = 9
            journal.counter.unknown = 1
            journal.list.next = 10
            journal.list.unknown = [9]
            journal.unique.next = 10
            journal.unique.unknown = [9]
            return journal
        }

        private func content(of journal: Journal) -> Audit.Content {
            var content: Audit.Content = [:]
            content["counter:\(journal.name)"] = .string("9")
            content["list:\(journal.name)"] = .list((0..<9).map(String.init))
            for number in 0..<9 { content["unique:\(journal.name):\(number)"] = .string(journal.value(number)) }
            return content
        }

        private func faults(_ change: (inout Audit.Content, Journal) -> Void) -> Int {
            let journal = journal()
            var content = content(of: journal)
            change(&content, journal)
            var audit = Audit.synthetic(content)
            audit.compare(with: [journal])
            return audit.faults.count
        }

        @Test func auditDetectsLostDuplicateAndUnexpectedWrites() {
            #expect(faults { _, _ in } == 0)
            // A write with an unknown outcome may be present or absent.
            #expect(faults { content, journal in content["counter:\(journal.name)"] = .string("10") } == 0)
            #expect(faults { content, journal in content["list:\(journal.name)"] = .list((0..<10).map(String.init)) } == 0)
            #expect(
                faults { content, journal in content["unique:\(journal.name):9"] = .string(journal.value(9)) } == 0)
            // Lost writes.
            #expect(faults { content, journal in content["counter:\(journal.name)"] = .string("8") } == 1)
            #expect(faults { content, journal in content["unique:\(journal.name):4"] = nil } == 1)
            #expect(faults { content, journal in content["list:\(journal.name)"] = .list((1..<9).map(String.init)) } == 1)
            #expect(faults { content, journal in content["counter:\(journal.name)"] = nil } == 1)
            // Duplicate writes.
            #expect(faults { content, journal in content["counter:\(journal.name)"] = .string("11") } == 1)
            #expect(
                faults { content, journal in content["list:\(journal.name)"] = .list(["0", "1", "1"] + (2..<9).map(String.init)) }
                    == 1)
            // Reordered writes, and values that were never written.
            #expect(
                faults { content, journal in content["list:\(journal.name)"] = .list(["1", "0"] + (2..<9).map(String.init)) } == 1
            )
            #expect(faults { content, journal in content["unique:\(journal.name):10"] = .string(journal.value(10)) } == 1)
            #expect(faults { content, journal in content["unique:\(journal.name):4"] = .string("else") } == 1)
            // A violation that the client observed itself.
            var journal = journal()
            journal.failed(.closed, isExcused: false)
            var audit = Audit.synthetic(content(of: journal))
            audit.compare(with: [journal])
            #expect(audit.faults.count == 1)
        }
    }
}
