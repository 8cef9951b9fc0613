import Base
import Database
import RESP

/// KV.SNAPSHOT REPORT, REMOTE and RETIRE, with which the backup schedule keeps this node's shard informed (`BackupRecord`).
struct BackupReportCommands: LocalCommandFamily {
    let call: LocalCall
    let own: OwnShard

    private static let intervalSecondsMax: Int64 = 366 * 86_400

    func run(_ local: LocalCommand) {
        if local == .snapshotRemote { return reportRemoteCopy() }
        var report: BackupRecord.Report = BackupRecord.Report(cluster: context.options.clusterID.low)
        if local == .snapshotReport {
            // A colon and 1 or 0 after the ID say whether the cluster has replaced a history. The arity is part of version 8's rules.
            let id: ByteView = arguments[3]
            let hasFlag: Bool =
                id.count > 2 && id[id.count - 2] == UInt8(ascii: ":") && node.replica.clusterVersion >= .historyIDs
            guard let interval = parseInteger(arguments[2]), (1...Self.intervalSecondsMax).contains(interval),
                let snapshot = parseUnsigned(id.slice(0, id.count - (hasFlag ? 2 : 0))), let lag = parseInteger(arguments[5]),
                lag >= -1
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
            if hasFlag { report.hasReplacedHistory = id[id.count - 1] == UInt8(ascii: "1") }
        }
        propose(report.words)
    }

    private func reportRemoteCopy() {
        guard let lag = parseInteger(arguments[2]), lag >= -2 else { return replyError("ERR expected a lag of at least -2") }
        let stored: UInt64 = lag >= 0 ? UInt64(lag) : lag == -1 ? RemoteCopyRecord.noRemote : RemoteCopyRecord.unknownLag
        propose(
            RemoteCopyRecord.report(cluster: context.options.clusterID.low, lagMilliseconds: stored, failure: arguments[3].array))
    }

    private func propose(_ words: [[UInt8]]) {
        if node.replica.isRefusingCommands { return replyError(node.replica.refusal) }
        if node.space.refused == .all { return replyError(node.space.error) }
        own.write(.internalCommand, words: words, for: connection)
    }
}
