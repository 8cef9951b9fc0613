import Base
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

@Suite struct MoveCursorTests {
    @Test func stateWithACursorBeyondTheLastKeyspaceIsRejected() throws {
        let shard = ShardDriver(0)
        var move = SlotMove(phase: .copying, isSource: true, peer: ShardID(1), id: 1, slots: SlotSet([0..<1]))
        move.cursor = KeyCursor(database: KeyCursor.end.database, position: 1)
        move.encoded.withView { shard.execution.setSystemKey(.slotMove, .empty, $0) }
        #expect(try !shard.reloadIfAccepted())
        shard.tell(.moveStep, 1, 1, 1)
    }
}
