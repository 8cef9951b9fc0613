import Base
import RESP
import Testing

@testable import Node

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
        clients.setMemoryLimit(1 << 20)
        connection.writer.ok()
        let start: Int = connection.output.count
        clients.limitReply(connection)
        bytes(mebibytes: 4).withView { connection.writer.bulk($0) }
        clients.endReplyLimit(connection, from: start, wasExecuted: true)
        let output: String = connection.output.view.text
        #expect(output.hasPrefix("+OK\r\n-OOM") && output.hasSuffix("the command was executed\r\n"))
    }

    @Test func slowReadersLowerTheLimitUntilTheyCatchUpOrLeave() {
        let (first, second) = (bench.connect(1), bench.connect(2))
        clients.setMemoryLimit(8 << 20)
        for connection in [first, second] {
            connection.output.append(bytes(mebibytes: 2))
            clients.didReply(connection)
        }
        #expect(first.isSlowReader && clients.memoryLimit == 6 << 20)
        clients.markCaughtUp(first)
        #expect(clients.memoryLimit == 7 << 20)
        _ = clients.remove(second.id)
        #expect(clients.memoryLimit == 8 << 20)
    }

    @Test func largeInputsShareTheLimit() {
        let (first, second) = (bench.connect(1), bench.connect(2))
        clients.setMemoryLimit(4 << 20)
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
