import Base
import RESP

/// What the backup schedule has reported about its off-site copy (KV.SNAPSHOT REMOTE). Times are log times in milliseconds.
///
///     UInt64 cluster, first report, time of the copy | the failure
package struct RemoteCopyRecord: Equatable {
    /// In place of a lag: the schedule has no remote.
    package static let noRemote: UInt64 = .max
    /// In place of a lag: the schedule has not completed a copy since it started.
    package static let unknownLag: UInt64 = .max - 1
    static let key: [UInt8] = [1]

    /// As in `BackupRecord`.
    fileprivate let cluster: UInt64
    package let firstReportAt: UInt64
    /// The remote has the backups up to this time; 0 before the first copy.
    package fileprivate(set) var copiedAt: UInt64 = 0
    package fileprivate(set) var failure: [UInt8] = []

    /// One report: `InternalCommand.backupReport` with two arguments.
    package static func report(cluster: UInt64, lagMilliseconds: UInt64, failure: [UInt8]) -> [[UInt8]] {
        let numbers: [UInt8] = ByteBuffer.bytes { buffer in
            for number in [cluster, lagMilliseconds] { buffer.append(integer: number) }
        }
        return [[InternalCommand.backupReport.rawValue], numbers, Array(failure.prefix(BackupRecord.textBytesMax))]
    }

    fileprivate init(cluster: UInt64, now: UInt64) {
        self.cluster = cluster
        firstReportAt = now
    }

    init?(_ value: ByteView) {
        guard value.count >= 24, value.count - 24 <= BackupRecord.textBytesMax else { return nil }
        cluster = value.integer(at: 0, as: UInt64.self)
        firstReportAt = value.integer(at: 8, as: UInt64.self)
        copiedAt = value.integer(at: 16, as: UInt64.self)
        failure = value.dropFirst(24).array
    }

    fileprivate var encoded: [UInt8] {
        ByteBuffer.bytes { value in
            for number in [cluster, firstReportAt, copiedAt] { value.append(integer: number) }
            value.append(failure)
        }
    }
}

extension StateMachine {
    /// Nil unless this cluster's schedule has a remote.
    package func remoteCopyRecord(ofCluster cluster: UInt64) -> RemoteCopyRecord? {
        let value: ByteView? = RemoteCopyRecord.key.withView { execution.systemValue(.backup, $0) }
        return value.flatMap { RemoteCopyRecord($0) }.flatMap { $0.cluster == cluster ? $0 : nil }
    }

    func removeRemoteCopyRecord() {
        if clusterVersion >= .remoteCopyReports { RemoteCopyRecord.key.withView { _ = execution.removeSystemKey(.backup, $0) } }
    }

    /// Returns false if the arguments are not such a report.
    func applyRemoteCopyReport() -> Bool {
        guard clusterVersion >= .remoteCopyReports, arguments.count == 3, arguments[1].count == 16,
            arguments[2].count <= BackupRecord.textBytesMax
        else { return false }
        let cluster: UInt64 = arguments[1].integer(at: 0, as: UInt64.self)
        let lag: UInt64 = arguments[1].integer(at: 8, as: UInt64.self)
        if lag == RemoteCopyRecord.noRemote {
            removeRemoteCopyRecord()
            return true
        }
        let now: UInt64 = UInt64(max(1, execution.nowMilliseconds))
        var record: RemoteCopyRecord = remoteCopyRecord(ofCluster: cluster) ?? RemoteCopyRecord(cluster: cluster, now: now)
        if lag != RemoteCopyRecord.unknownLag { record.copiedAt = now - min(lag, now - 1) }
        record.failure = arguments[2].array
        RemoteCopyRecord.key.withView { key in record.encoded.withView { execution.setSystemKey(.backup, key, $0) } }
        return true
    }
}
