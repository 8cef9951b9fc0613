import Base
import RESP

/// What the backup schedule has reported to this shard (KV.SNAPSHOT REPORT). It is replicated, so that it survives failovers and
/// restarts. Times are log times in milliseconds.
///
///     UInt8 format | UInt64 cluster, interval, first report, last report, snapshot, archive time |
///     UInt32 length and the snapshot's failure | the archive's failure
///
/// The format is 2 if `hasReplacedHistory`, and otherwise 1.
package struct BackupRecord: Equatable {
    /// One report: `InternalCommand.backupReport`. Its arguments are the four numbers, and the two texts. Since cluster version 9, a
    /// byte for `hasReplacedHistory` may follow the numbers.
    package struct Report {
        /// The low half of the cluster ID. A cluster that was restored under another ID inherits the record, but not the schedule.
        package var cluster: UInt64
        /// 0 retires the schedule.
        package var intervalSeconds: UInt64 = 0
        /// The ID of the newest snapshot that this schedule has verified; 0 for none.
        package var snapshot: UInt64 = 0
        /// Nil if the schedule doesn't archive the log.
        package var archiveLagMilliseconds: UInt64?
        package var failure: [UInt8] = []
        package var archiveFailure: [UInt8] = []
        /// Nil if the schedule doesn't know yet.
        package var hasReplacedHistory: Bool?

        package init(cluster: UInt64) { self.cluster = cluster }

        package var words: [[UInt8]] {
            let numbers: [UInt8] = ByteBuffer.bytes { buffer in
                for number in [cluster, intervalSeconds, snapshot, archiveLagMilliseconds ?? .max] {
                    buffer.append(integer: number)
                }
                if let hasReplacedHistory { buffer.append(flag: hasReplacedHistory) }
            }
            let texts: [[UInt8]] = [failure, archiveFailure].map { Array($0.prefix(BackupRecord.textBytesMax)) }
            return [[InternalCommand.backupReport.rawValue], numbers] + texts
        }
    }

    static let textBytesMax: Int = 512

    package var cluster: UInt64 = 0
    package var intervalSeconds: UInt64 = 0
    package var firstReportAt: UInt64 = 0
    package var lastReportAt: UInt64 = 0
    package var snapshot: UInt64 = 0
    /// When the archive last had the whole log; 0 without an archive.
    package var archivedAt: UInt64 = 0
    package var failure: [UInt8] = []
    package var archiveFailure: [UInt8] = []
    /// The backups have data of an earlier history, which this cluster lacks.
    package var hasReplacedHistory: Bool = false

    fileprivate init() {}

    fileprivate init?(_ value: ByteView) {
        var reader: ByteReader = ByteReader(value)
        guard let format = reader.integer(UInt8.self), format == 1 || format == 2, let numbers = reader.bytes(48),
            let count = reader.integer(UInt32.self),
            count <= Self.textBytesMax, let text = reader.bytes(Int(count)), reader.remaining <= Self.textBytesMax
        else { return nil }
        cluster = numbers.integer(at: 0, as: UInt64.self)
        intervalSeconds = numbers.integer(at: 8, as: UInt64.self)
        firstReportAt = numbers.integer(at: 16, as: UInt64.self)
        lastReportAt = numbers.integer(at: 24, as: UInt64.self)
        snapshot = numbers.integer(at: 32, as: UInt64.self)
        archivedAt = numbers.integer(at: 40, as: UInt64.self)
        hasReplacedHistory = format == 2
        failure = text.array
        archiveFailure = value.dropFirst(reader.offset).array
    }

    fileprivate var encoded: [UInt8] {
        ByteBuffer.bytes { value in
            value.append(byte: hasReplacedHistory ? 2 : 1)
            for number in [cluster, intervalSeconds, firstReportAt, lastReportAt, snapshot, archivedAt] {
                value.append(integer: number)
            }
            value.append(integer: UInt32(failure.count))
            value.append(failure)
            value.append(archiveFailure)
        }
    }
}

extension StateMachine {
    /// Nil if no schedule has reported to this cluster, or if it was retired.
    package func backupRecord(ofCluster cluster: UInt64) -> BackupRecord? {
        execution.systemValue(.backup, .empty).flatMap(BackupRecord.init).flatMap { $0.cluster == cluster ? $0 : nil }
    }

    func applyBackupReport(_ reply: ReplyWriter) {
        if clusterVersion < .backupReports { return }
        if applyRemoteCopyReport() { return reply.ok() }
        guard arguments.count == 4, arguments[1].count == 32 || arguments[1].count == 33 && clusterVersion >= .historyIDs,
            max(arguments[2].count, arguments[3].count) <= BackupRecord.textBytesMax
        else { return reply.error(text: "ERR the report is malformed") }
        let numbers: [UInt64] = (0..<4).map { arguments[1].integer(at: 8 * $0, as: UInt64.self) }
        if numbers[1] == 0 {
            execution.removeSystemKey(.backup, .empty)
            removeRemoteCopyRecord()
            return reply.ok()
        }
        let now: UInt64 = UInt64(max(1, execution.nowMilliseconds))
        var record: BackupRecord = backupRecord(ofCluster: numbers[0]) ?? BackupRecord()
        record.cluster = numbers[0]
        record.intervalSeconds = numbers[1]
        if record.firstReportAt == 0 { record.firstReportAt = now }
        record.lastReportAt = now
        // A restarted schedule doesn't know its earlier snapshots.
        record.snapshot = max(record.snapshot, numbers[2])
        record.archivedAt = numbers[3] == .max ? 0 : now - min(numbers[3], now - 1)
        if arguments[1].count == 33 { record.hasReplacedHistory = arguments[1][32] == 1 }
        record.failure = arguments[2].array
        record.archiveFailure = arguments[3].array
        record.encoded.withView { execution.setSystemKey(.backup, .empty, $0) }
        reply.ok()
    }
}

/// The `BackupRecord` and the `RemoteCopyRecord`, present while a schedule is expected to report.
struct BackupSystemTable: SystemTable {
    static let kind: SystemKeyKind = .backup

    func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        key.isEmpty ? BackupRecord(value) != nil : key.array == RemoteCopyRecord.key && RemoteCopyRecord(value) != nil
    }
}
