import Base
import Consensus
import Database
import Storage

/// The node's access to its data directory: the write-ahead log, and the numbering of all disk operations.
final class Disk: NodeComponent {
    let log: WriteAheadLog
    private let context: NodeContext
    /// When something was last appended to the log; nil once the log is sealed (`LogWriter`).
    private(set) var appendedAt: Instant?
    /// Since when the log has had no segment to write to; nil while it has one.
    private var blockedSince: Instant?
    /// Outstanding reads of files that are being verified.
    private var readsBack: [(operation: UInt64, file: FileReadBack)] = []

    init(_ context: NodeContext, log: WriteAheadLog) {
        self.context = context
        self.log = log
    }

    /// Asks the driver for an operation and returns its number.
    @discardableResult func emit(_ action: DiskOperation.Action) -> UInt64 { log.emit(action, into: &context.effects.disk) }
    func emit(_ actions: [DiskOperation.Action]) -> [UInt64] { actions.map { emit($0) } }

    /// Asks for log entries; nil if they can't be read now.
    func requestEntries(from index: LogIndex, bytesMax: Int) -> UInt64? {
        log.requestEntries(group: .first, from: index, bytesMax: bytesMax, into: &context.effects.disk)
    }

    func noteAppend() { appendedAt = context.now.instant }

    func seal(commitIndex: LogIndex) {
        log.append(commitHint: commitIndex, group: .first)
        log.seal()
        appendedAt = nil
    }

    func noteLog(isBlocked: Bool) { blockedSince = isBlocked ? blockedSince ?? context.now.instant : nil }

    var isLogBlocked: Bool { blockedSince != nil }

    /// Whether the disk has been full for so long that clients should try another node.
    var isStuck: Bool { blockedSince.map { context.now.instant - $0 > context.options.noLeaderGrace } ?? false }

    // MARK: reading files back

    func readBack(_ writer: StateFileWriter, buildsState: Bool = false, survey: StateSurvey? = nil) -> FileReadBack {
        FileReadBack(
            writer.name, byteCount: writer.byteCount, kind: writer.header.kind, buildsState: buildsState,
            options: context.options, account: context.account, survey: survey)
    }

    /// Requests the next chunk of a file, if it needs one.
    func readMore(_ file: FileReadBack) {
        guard let (offset, count) = file.nextChunk(max: context.options.stateFiles.fetchChunkBytes) else { return }
        file.asks(for: count)
        readsBack.append((emit(.read(name: file.name, offset: offset, count: count)), file))
    }

    func isReadingBack(_ name: FileName) -> Bool { readsBack.contains { $0.file.name == name } }

    /// Counts a file that failed verification, and returns the reason for the operator.
    func noteFailure(of file: FileReadBack, _ error: StorageError) -> String {
        if file.isContentInvalid { context.statistics.invalidFilesWritten += 1 }
        return "\(error)"
    }

    func diskRead(_ operation: UInt64, _ bytes: ByteView) -> Bool {
        takeReadBack(operation)?.take(bytes) != nil
    }

    func diskRefused(_ operation: UInt64, _ reason: String) -> Bool {
        takeReadBack(operation)?.refuse(reason) != nil
    }

    private func takeReadBack(_ operation: UInt64) -> FileReadBack? {
        guard let position = readsBack.firstIndex(where: { $0.operation == operation }) else { return nil }
        context.isTurnWanted = true
        return readsBack.remove(at: position).file
    }

    var leak: String? { !log.isIdle ? "log writes" : !readsBack.isEmpty ? "disk reads" : nil }
}
