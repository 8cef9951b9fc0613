import Base
import Foundation
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

@Suite struct ErrorPageTests {
    /// `CORACLE_REWRITE=1 swift test --filter PageTests` regenerates the page. Review the diff before you commit it.
    @Test func thePageIsCurrent() throws {
        let path = repositoryURL("docs/reference/errors.md")
        if ProcessInfo.processInfo.environment["CORACLE_REWRITE"] == "1" {
            try ErrorPage.text.write(to: path, atomically: true, encoding: .utf8)
        }
        let isCurrent = try String(contentsOf: path, encoding: .utf8) == ErrorPage.text
        #expect(isCurrent, "docs/reference/errors.md is out of date: run CORACLE_REWRITE=1 swift test --filter PageTests")
    }

    @Test func everyCodeIsDeclared() {
        expectEqual(Set(DeclaredError.allCases.map(\.facts.code)), Set(ErrorCode.allCases))
    }

    /// Clients retry on these codes without reading the text.
    @Test func noTemporaryErrorFollowsAnExecutedCommand() {
        for error in DeclaredError.allCases where ErrorPage.section(of: error.facts) == .temporary {
            expectEqual(error.facts.executed, .no, "\(error)")
        }
    }

    /// The errors whose patterns on the page match a text.
    private func rows(matching text: String) -> [DeclaredError] {
        DeclaredError.allCases.filter { error in
            error.facts.patterns.contains { pattern in
                let parts = "\(error.facts.code.rawValue) \(pattern)".components(separatedBy: "...")
                let expression = parts.map(NSRegularExpression.escapedPattern).joined(separator: ".*")
                return text.range(of: "^\(expression)$", options: .regularExpression) != nil
            }
        }
    }

    @Test func aTextLeadsTheReaderToExactlyOneRow() {
        let budget = MemoryBudget()
        let samples: [(DeclaredError, String)] = [
            (.ownDiskFull, ErrorText.ownDiskFull),
            (.maxmemory, ErrorText.maxmemory),
            (.maxmemory, ErrorText.maxmemory(needed: 2, available: 1)),
            (.nodeMemory, ErrorText.nodeMemory(budget, needed: nil)),
            (.nodeMemory, ErrorText.nodeMemory(budget, needed: 1)),
            (.nodeMemory, ErrorText.drainLimit(budget)),
            (.stateShare, ErrorText.shareUsedUp(.watches, share: 1, nodeLimit: 2)),
            (.largeRequest, ErrorText.temporaryMemory(needed: 2, available: 1, on: 1)),
            (.largeRequest, ErrorText.commandTooLarge(bytes: 2, limit: 1, on: 1)),
            (.largeRequest, ErrorText.commandTooLarge(bytes: 2, limit: 1, forwardedTo: .first)),
            (.largeRequest, ErrorText.inputTooLarge(limit: 1, on: NodeID(1))),
            (.largeRequest, ErrorText.transactionTooLarge(limit: 1, on: NodeID(1))),
            (.largeReadReply, ErrorText.replyTooLarge(limit: 1, wasExecuted: false)),
            (.largeWriteReply, ErrorText.replyWouldNotFit(bytes: 2, limit: 1)),
            (.largeAcrossShards, ErrorText.tooLargeAcrossShards("replies", limit: 1)),
            (.memoryContention, ErrorText.otherReplies(limit: 1)),
            (.memoryContention, ErrorText.otherLargeCommands),
            (.lostReply, ErrorText.replyTooLarge(limit: 1, wasExecuted: true)),
            (.lostRepliesAcrossShards, ErrorText.repliesLostAcrossShards(limit: 1)),
            (.scriptRolledBack, ErrorText.scriptRolledBack(budget)),
            (.scriptRolledBack, ErrorText.rolledBack(.script, budget, limit: .heap(1))),
            (.scriptRolledBack, ErrorText.rolledBack(.transaction, budget, limit: .oldAndNewData(1))),
            (.scriptMemory, ErrorText.scriptHeap(limit: 1)),
            (.scriptMemory, ErrorText.scriptGrowth(budget)),
            (.tooManyClients, ErrorText.tooManyClients),
            (.scriptFailed, ErrorText.scriptStopped(instructions: 1)),
            (.scriptFailed, ErrorText.scriptStopped(bytes: 1)),
            (.reusedID, ErrorText.idOfBlockedCommand),
            (.reusedID, ErrorText.idOfExecutedCommand),
            (.replyNotStored, ErrorText.replyNotStored(bytes: 2, limit: 1)),
            (.unconfirmedChange, ErrorText.unconfirmedChange(by: [.first])),
            (.unconfirmedPause, ErrorText.unconfirmedPause(by: [NodeID(2)])),
            (.upgradeNeeded, ErrorText.upgradeNeeded),
        ]
        for (error, text) in samples { expectEqual(rows(matching: text), [error], "\(text)") }
    }

    @Test func theCodeIsTheWholeFirstWord() {
        let samples: [(String, ErrorCode?)] = [
            (ErrorText.noLeader, .clusterDown), ("BUSY a script", .busy), ("BUSYKEY Target", .busyKey), ("OOM", .outOfMemory),
            ("BUSYNESS of a script", nil), ("busy", nil), ("", nil),
        ]
        for (text, code) in samples {
            expectEqual(ErrorCode(ofText: text), code, "\(text)")
            expectEqual(Array("-\(text)\r\n".utf8).withView { ErrorCode(ofReply: $0) }, code, "\(text)")
        }
        expectEqual(ErrorCode(ofReply: ByteView("+OOM\r\n")), nil)
        expectEqual(ErrorCode(ofReply: .empty), nil)
    }
}
