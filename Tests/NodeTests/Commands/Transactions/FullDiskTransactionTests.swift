import Base
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

@Suite struct FullDiskTransactionTests: ClientSuite {
    let bench: Bench

    @Test func whileNoQuorumCanWriteOnlyATransactionThatReadsIsAccepted() {
        let (writer, reader) = (client(), client())
        expectEqual(send("MULTI;DEL k", writer), "+OK +QUEUED")
        for node: UInt32 in [1, 3] {
            bench.link(to: node)
            bench.peer(node).diskSpace.level = .exhausted
        }
        parts.replication.space.evaluate()
        expectLines([send("EXEC", writer), send("MULTI;GET k;EXEC", reader)], "-EXECABORT …DISKFULL …", "+OK +QUEUED")
    }
}
