import Base
import Client
import Glibc

/// A *series* is a directory on the remote with one unbroken history of a cluster. The local backup directory stores its name.
///
/// A schedule changes only its own series. So neither a lost backup directory nor a cluster that starts again empty can displace
/// what the remote has.
enum BackupSeries {
    private static let prefix: String = "series-"
    private static let lossMark: String = "-after-loss"

    private static func path(in backups: String) -> String { backups + "/.series" }

    static func isName(_ text: String) -> Bool {
        text.hasPrefix(prefix) && text.allSatisfy { $0 == "-" || $0.isASCII && ($0.isLetter || $0.isNumber) }
    }

    /// Whether the schedule had found that the cluster doesn't continue its earlier backups. The remote may lack the proof.
    static func followsDataLoss(_ name: String) -> Bool { name.contains(lossMark) }

    static func current(in backups: String) throws(Failure) -> String? {
        try readFile(path(in: backups)).map { String(decoding: $0, as: UTF8.self) }.flatMap { isName($0) ? $0 : nil }
    }

    static func continueOrBegin(in backups: String, of clusterID: ClusterID) throws(Failure) -> String {
        if let name = try current(in: backups), name.hasSuffix("\(clusterID)") { return name }
        let now: Int64 = wallMilliseconds()
        let mark: String = try BackupDirectory.setAside(in: backups, of: clusterID).isEmpty ? "" : lossMark
        let name: String = "\(prefix)\(UTC.name(milliseconds: now))-\(String(now).suffix(3))\(mark)-\(clusterID)"
        try end(in: backups)
        let file: NewFile = try NewFile(path(in: backups), replaces: false)
        try file.write(Array(name.utf8))
        try file.finish()
        return name
    }

    static func end(in backups: String) throws(Failure) {
        if isAbsent(path(in: backups)) { return }
        if unlink(path(in: backups)) != 0 { throw .system("can't remove '\(path(in: backups))'") }
        try syncDirectory(backups)
    }
}
