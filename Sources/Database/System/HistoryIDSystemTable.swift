import Base

/// The shard's `HistoryID`, in a single system key.
struct HistoryIDSystemTable: SystemTable {
    static let kind: SystemKeyKind = .historyID

    func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        key.isEmpty && value.count == HistoryID.byteCount && HistoryID(bytes: value).isNamed
    }
}

extension StateMachine {
    package var historyID: HistoryID { execution.systemValue(.historyID, .empty).map(HistoryID.init(bytes:)) ?? .unnamed }

    /// Applies `InternalCommand.historyNamed`.
    func nameHistory(_ numbers: [UInt64]) {
        guard clusterVersion >= .historyIDs, numbers.count == 2, numbers[0] != 0, !historyID.isNamed else { return }
        store(HistoryID(value: numbers[0], parent: numbers[1]))
    }

    /// For a state that becomes a new cluster. An unnamed one is named when its cluster version rises.
    package func beginRestoredHistory(random: UInt64) {
        if historyID.isNamed { store(HistoryID(random: random, parent: historyID.value)) }
    }

    private func store(_ id: HistoryID) {
        ByteBuffer.bytes { id.append(to: $0) }.withView { execution.setSystemKey(.historyID, .empty, $0) }
    }
}
