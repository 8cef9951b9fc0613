import Base
import Database
import RESP

/// KV.SNAPSHOT REPORT and RETIRE, with which the backup schedule keeps this node's shard informed (`BackupRecord`).
struct BackupReportCommands: LocalCommandFamily {
    let call: LocalCall
    let own: OwnShard

    private static let intervalSecondsMax: Int64 = 366 * 86_400

    func run(_ local: LocalCommand) {
        var report: BackupRecord.Report = BackupRecord.Report(cluster: context.options.clusterID.low)
        if local == .snapshotReport {
            guard let interval = parseInteger(arguments[2]), (1...Self.intervalSecondsMax).contains(interval),
                let snapshot = parseUnsigned(arguments[3]), let lag = parseInteger(arguments[5]), lag >= -1
            else {
                return replyError(
                    "ERR expected an interval of 1 to \(Self.intervalSecondsMax) seconds, a snapshot ID or 0, and a lag of at least -1"
                )
            }
            report.intervalSeconds = UInt64(interval)
            report.snapshot = snapshot
            report.failure = arguments[4].array
            report.archiveLagMilliseconds = lag < 0 ? nil : UInt64(lag)
            report.archiveFailure = arguments[6].array
        }
        if node.replica.isRefusingCommands { return replyError(node.replica.refusal) }
        if node.space.refused == .all { return replyError(node.space.error) }
        if machine.clusterVersion < .backupReports {
            return replyError("ERR backup reports need cluster version 6; upgrade all nodes")
        }
        own.write(.internalCommand, words: report.words, for: connection)
    }
}
