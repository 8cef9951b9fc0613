import Base
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

@Suite struct ResetStatTests {
    @Test func theSocketCountersOfRedisRestartAtZero() throws {
        let bench = try Bench()
        let driver: DriverStatistics = bench.context.driverStatistics
        (driver.bytesWritten, driver.reads, driver.writes) = (100, 20, 30)
        expectEqual(bench.ask("CONFIG RESETSTAT"), "+OK")
        (driver.bytesWritten, driver.reads, driver.writes) = (105, 22, 33)
        expectFields(bench.info(), "total_net_output_bytes:5 total_reads_processed:2 total_writes_processed:3 socket_reads:22")
    }
}
