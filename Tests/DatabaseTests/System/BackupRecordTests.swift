import Base
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

@Suite struct BackupRecordTests {
    private func report(snapshot: UInt64, cluster: UInt64 = 7, interval: UInt64 = 60, to driver: LogDriver) {
        var report: BackupRecord.Report = BackupRecord.Report(cluster: cluster)
        report.intervalSeconds = interval
        report.snapshot = snapshot
        report.failure = Array(repeating: 0x61, count: 600)
        driver.send(report.words, kind: .internalCommand)
    }

    @Test func theNewestVerifiedSnapshotStaysUntilTheScheduleIsRetired() throws {
        let driver: LogDriver = LogDriver()
        report(snapshot: 5, to: driver)
        report(snapshot: 0, to: driver)
        try driver.reload()
        let record: BackupRecord = try #require(driver.machine.backupRecord(ofCluster: 7))
        #expect(record.snapshot == 5 && record.archivedAt == 0 && record.failure.count == 512)
        // A restored cluster has another ID, and its own schedule.
        expectEqual(driver.machine.backupRecord(ofCluster: 8), nil)
        report(snapshot: 0, cluster: 8, to: driver)
        expectEqual(driver.machine.backupRecord(ofCluster: 8)?.snapshot, 0)
        report(snapshot: 0, cluster: 8, interval: 0, to: driver)
        expectEqual(driver.machine.backupRecord(ofCluster: 8), nil)
    }

    private func reportCopy(lag: UInt64, to driver: LogDriver) -> RemoteCopyRecord? {
        driver.send(RemoteCopyRecord.report(cluster: 7, lagMilliseconds: lag, failure: [1]), kind: .internalCommand)
        return driver.machine.remoteCopyRecord(ofCluster: 7)
    }

    @Test func theTimeOfTheRemoteCopyOutlivesARestartOfTheSchedule() throws {
        let driver: LogDriver = LogDriver()
        expectEqual(reportCopy(lag: RemoteCopyRecord.unknownLag, to: driver)?.copiedAt, 0)
        let record = reportCopy(lag: 5, to: driver)
        #expect(record?.copiedAt ?? 0 > 0)
        try driver.reload()
        expectEqual(reportCopy(lag: RemoteCopyRecord.unknownLag, to: driver), record)
        expectEqual(driver.machine.remoteCopyRecord(ofCluster: 8), nil)
        expectEqual(reportCopy(lag: RemoteCopyRecord.noRemote, to: driver), nil)
        _ = reportCopy(lag: 5, to: driver)
        report(snapshot: 0, interval: 0, to: driver)
        expectEqual(driver.machine.remoteCopyRecord(ofCluster: 7), nil)
        expectEqual(reportCopy(lag: 5, to: LogDriver(version: .sixth)), nil)
    }

    @Test func version5StoresNothing() {
        let driver: LogDriver = LogDriver(version: .fifth)
        report(snapshot: 5, to: driver)
        expectEqual(driver.machine.backupRecord(ofCluster: 7), nil)
    }

    @Test func aDamagedRecordIsRejected() {
        let driver: LogDriver = LogDriver()
        driver.run("set a 1")
        Wire().byte(1).u64(1, 2, 3).bytes.withView { driver.execution.setSystemKey(.backup, .empty, $0) }
        #expect((try? driver.reload()) == nil)
    }
}
