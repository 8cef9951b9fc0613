import Base
import Glibc
import Node
import Testing

@testable import Posix
@testable import Server
@testable import TestSupport

@Suite struct DescriptorTests {
    @Test(arguments: [(65_536, 10_000, 65_440), (1024, 768, 928), (200, 68, 134)] as [(Int, Int, Int32)])
    func theLimitIsDividedBetweenClientsOtherSocketsAndFiles(limit: Int, clients: Int, ceiling: Int32) {
        let budget = DescriptorBudget(limit: limit, clientsWanted: 10_000)
        #expect(budget.clients == clients && budget.socketCeiling == ceiling)
    }

    @Test(arguments: [EMFILE, ENFILE]) func runningOutOfDescriptorsDoesNotBlameTheDisk(code: Int32) {
        let text = DiskFailure(file: "log", operation: "create", code: code).description
        #expect(text.contains("ulimit -n") && !text.contains("disk"))
        #expect(PosixError.directory(path: "data", operation: "open", code: code).description.contains("ulimit -n"))
        #expect(descriptorAdvice(for: errorText(code)) != nil && descriptorAdvice(for: errorText(EIO)) == nil)
    }

    /// Runs in a separate process, because other tests open descriptors too.
    @Test func atTheCeilingLingeringConnectionsAreClosedBeforeNewOnesAreRefused() async {
        await #expect(processExitsWith: .success) {
            let ceiling: Int32 = 100
            var options = ServerOptions()
            options.drainTime = .milliseconds(3_600_000)
            let harness = try Harness(options: options, backend: .init(descriptorCeiling: ceiling))
            var clients: [TestClient] = []
            // The client sockets also use descriptors of this process, so some are reserved for the server.
            let heldBack = (0..<10).map { _ in dup(2) }
            while dup(2) < ceiling {}
            for descriptor in heldBack { close(descriptor) }
            func connect() throws -> TestClient {
                var held: [Int32] = []
                repeat { held.append(dup(2)) } while held[held.count - 1] < ceiling
                defer { for descriptor in held { close(descriptor) } }
                clients.append(try TestClient(port: harness.clientPort))
                return clients[clients.count - 1]
            }
            for number in 1...30 as ClosedRange<UInt64> {
                let client = try connect()
                client.send("x")
                try harness.turn(until: "it is served") { client.text == "x" }
                if number > 20 { continue }
                harness.wish { $0.closeClients.append((ConnectionID(number), afterOutput: true)) }
                try harness.turn(until: "it lingers") { harness.handler.closes(of: number) == 1 }
            }
            let refused = try connect()
            try harness.turn(until: "it is refused") { refused.text == "-ERR max number of clients reached\r\n" }
            if harness.server.backend.lower.slots.contains(where: { $0.descriptor >= ceiling }) { exit(2) }
        }
    }

    @Test func submissionsBlockOnlyIfAllOfThemSleep() {
        var now = Instant(nanoseconds: 0)
        #expect(!DiskProbe.alwaysSleeps(clock: { now }) { $0 < 100 })
        #expect(DiskProbe.alwaysSleeps(clock: { now }) { _ in true })
        var count = 0
        let slowDiskBlocks = DiskProbe.alwaysSleeps(clock: { now }) { _ in
            (now, count) = (now + .milliseconds(100), count + 1)
            return true
        }
        #expect(slowDiskBlocks && count == 8)
    }

    @Test(arguments: [DiskMode.auto, .async]) func aThreadWritesTheLogWhereSubmissionBlocks(mode: DiskMode) throws {
        let (temporary, statistics) = (try TemporaryDirectory(), DriverStatistics())
        let probe = DiskProbe.Result(typical: .microseconds(100), isDirect: true, submissionBlocks: true)
        let queue = try DiskQueue(
            directory: DataDirectory(path: temporary.path), mode: mode, probe: probe, statistics: statistics)
        queue.stop()
        withExtendedLifetime(temporary) { expectEqual(statistics.diskMode, .thread) }
    }
}
