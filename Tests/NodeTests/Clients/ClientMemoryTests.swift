import Base
import RESP
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// How `ClientTable` shares the memory that the node can spare for replies and input.
@Suite struct ClientMemoryTests {
    private let bench: Bench
    private let clients: ClientTable

    init() throws {
        bench = try Bench()
        clients = bench.clients
    }

    private func bytes(mebibytes: Int) -> [UInt8] { [UInt8](repeating: 0x61, count: mebibytes << 20) }

    @Test func aReplyOverTheLimitBecomesAnErrorAndEarlierRepliesStay() {
        let connection = bench.connect()
        bench.context.account.limitBytes = 2 << 20
        connection.writer.ok()
        let start: Int = connection.output.count
        clients.limitReply(connection, wasExecuted: true)
        bytes(mebibytes: 4).withView { connection.writer.bulk($0) }
        clients.endReplyLimit(connection, from: start, wasExecuted: true)
        let output: String = connection.output.view.text
        #expect(output.hasPrefix("+OK\r\n-OOM") && output.hasSuffix("the command was executed\r\n"))
    }

    @Test func aClientsBuffersAreChargedUntilItLeaves() {
        let account: MemoryAccount = bench.context.account
        let before: Int = account.usedBytes
        do {
            let connection = bench.connect(1)
            connection.output.append(bytes(mebibytes: 2))
            connection.input.append(bytes(mebibytes: 1))
            #expect(account.usedBytes - before > 3_000_000)
            _ = clients.remove(connection.id)
        }
        expectEqual(account.usedBytes, before)
    }

    @Test func largeInputsShareTheLimit() {
        let (first, second) = (bench.connect(1), bench.connect(2))
        bench.context.account.limitBytes = 8 << 20
        for connection in [first, second] {
            connection.input.append(bytes(mebibytes: 4))
            clients.regulateReading(connection)
        }
        #expect(!first.isClosing && second.isClosing && second.input.isEmpty)
        #expect(second.output.view.text.hasPrefix("-OOM") && bench.context.effects.closeClients.map(\.afterOutput) == [true])
    }

    @Test func clientsThatWaitForTheProposalQueueResumeInOrder() {
        let ids: [ConnectionID] = [ConnectionID(3), ConnectionID(1), ConnectionID(2)]
        for id in ids { clients.waitForCapacity(id) }
        #expect(!clients.hasResumable && clients.leak != nil)
        clients.capacityIsFree()
        #expect(clients.takeResumable() == ids && clients.leak == nil)
    }
}
