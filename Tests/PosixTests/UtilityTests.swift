import Base
import Glibc
import Node
import Synchronization
import Testing

@testable import Posix
@testable import Server

@Suite struct UtilityTests {
    @Test func addressesAreParsedAndFormatted() throws {
        for (text, host, port) in [
            ("127.0.0.1:7001", "127.0.0.1", 7001), ("[::1]:80", "::1", 80), ("node-2.internal:0", "node-2.internal", 0),
            ("h:65535", "h", 65535),
        ] as [(String, String, UInt16)] {
            let address = try HostAndPort(text)
            #expect(address.host == host && address.port == port && address.description == text)
        }
        for text in ["", "host", ":1", "host:", "host:65536", "host:-1", "host:+1", "host:1x", "::1:7001", "[]:1"] {
            #expect(throws: PosixError.self) { try HostAndPort(text) }
        }
    }

    @Test func numericAddressesResolveWithoutALookup() throws {
        for text in ["127.0.0.1:7001", "[::1]:7001", "0.0.0.0:0"] {
            #expect(try SocketAddress.resolve(HostAndPort(text), numericOnly: true).text == text)
        }
        #expect(throws: PosixError.self) { try SocketAddress.resolve(HostAndPort("localhost:1"), numericOnly: true) }
    }

    @Test func aPortInUseIsReported() throws {
        let any = try SocketAddress.resolve(HostAndPort("127.0.0.1:0"), numericOnly: true)
        let statistics = DriverStatistics()
        let backend = try SocketBackend(statistics: statistics)
        let first = try BoundSocket(any)
        let address = first.address
        try backend.listen(on: first, purpose: SocketPurpose(1))
        let error = #expect(throws: PosixError.listen(address: address.text, code: EADDRINUSE)) { try BoundSocket(address) }
        #expect(
            error?.description
                == "can't listen on \(address.text): the port is in use; stop the process that uses it or choose another port")
    }

    private func lookUp(_ addresses: String...) throws -> LookUp {
        let found = try addresses.map { try SocketAddress.resolve(HostAndPort($0), numericOnly: true) }
        return { _ in found }
    }

    @Test func allAddressesOfANameAreListenedOn() throws {
        let name = try HostAndPort("node.test:0")
        // 192.0.2.0/24 is reserved for documentation (RFC 5737), so no machine has this address.
        let (sockets, skipped) = try BoundSocket.all(
            of: name, lookUp: lookUp("127.0.0.1:0", "192.0.2.1:0", "127.0.0.2:0"))
        let port = sockets[0].address.port
        #expect(sockets.map(\.address.text) == ["127.0.0.1:\(port)", "127.0.0.2:\(port)"])
        #expect(skipped == [.listen(address: "192.0.2.1:\(port)", code: EADDRNOTAVAIL)])
        #expect(throws: PosixError.listen(address: "192.0.2.1:0", code: EADDRNOTAVAIL)) {
            try BoundSocket.all(of: name, lookUp: lookUp("192.0.2.1:0"))
        }
        // An address that another process listens on is not skipped, because some clients would connect to that process.
        let taken = sockets[1].address.text
        let listening = try sockets[1].listen(backlog: 1)
        defer { close(listening) }
        #expect(throws: PosixError.listen(address: taken, code: EADDRINUSE)) {
            try BoundSocket.all(of: HostAndPort("node.test:\(port)"), lookUp: lookUp("127.0.0.3:\(port)", taken))
        }
    }

    @Test func aStarMeansAllAddressesOfBothFamilies() throws {
        #expect(try SocketAddress.toBind(HostAndPort("*:7001")).map(\.text) == ["0.0.0.0:7001", "[::]:7001"])
    }

    @Test func bothFamiliesShareAPort() throws {
        guard let all = try? BoundSocket.all(of: HostAndPort("node.test:0"), lookUp: lookUp("[::1]:0", "127.0.0.1:0")) else {
            Issue.record("a machine has 127.0.0.1")
            return
        }
        #expect(all.sockets.count + all.skipped.count == 2)
        #expect(Set(all.sockets.map(\.address.port)).count == 1)
    }

    @Test func timesAreWrittenInUTC() {
        for (seconds, text) in [
            (0, "1970-01-01T00:00:00.000Z"), (951_782_400, "2000-02-29T00:00:00.000Z"),
            (951_868_799, "2000-02-29T23:59:59.000Z"), (1_709_164_800, "2024-02-29T00:00:00.000Z"),
            (1_735_689_599, "2024-12-31T23:59:59.000Z"), (4_102_444_800, "2100-01-01T00:00:00.000Z"),
        ] as [(Int64, String)] {
            #expect(timestamp(WallTime(microseconds: seconds * 1_000_000)) == text)
        }
        #expect(timestamp(WallTime(microseconds: 1_234)) == "1970-01-01T00:00:00.001Z")
    }

    @Test func logLinesAreFilteredByLevelAndSanitized() throws {
        var ends: [Int32] = [0, 0]
        #expect(pipe(&ends) == 0)
        defer { for end in ends { close(end) } }
        let logger = Logger(level: .notice, node: "node 7", descriptor: ends[1])
        logger.log(.info, "not seen")
        logger.log(.warning, "two\nlines\u{1B}[31m")
        var bytes = [UInt8](repeating: 0, count: 4096)
        let count = read(ends[0], &bytes, bytes.count)
        let line = String(decoding: bytes.prefix(max(0, count)), as: UTF8.self)
        #expect(line.hasSuffix("Z warning node 7: two lines [31m\n"))
        #expect(line.utf8.filter { $0 == 0x0A }.count == 1)
        #expect(LogLine.Level(parameter: "debug") == .debug && LogLine.Level(parameter: "loud") == nil)
    }

    @Test(arguments: ["x", "\"\n", "😀"])
    func aLongLogLineIsCutShortAndStaysComplete(_ piece: String) throws {
        var ends: [Int32] = [0, 0]
        #expect(pipe(&ends) == 0)
        defer { for end in ends { close(end) } }
        for (format, ending) in [(Logger.Format.text, "\n"), (.json(NodeID(7)), "\"}\n")] {
            Logger(node: "node 7", format: format, descriptor: ends[1]).log(.error, String(repeating: piece, count: 5000))
            var bytes: [UInt8] = Array(repeating: 0, count: 8192)
            let count: Int = read(ends[0], &bytes, 8192)
            let line: ArraySlice<UInt8> = bytes.prefix(max(0, count))
            #expect((2000...4096).contains(line.count) && line.count { $0 == 0x0A } == 1)
            #expect(line.suffix(ending.utf8.count).elementsEqual(ending.utf8))
        }
    }

    @Test func aRotatedLogFileIsReopened() throws {
        let place = try TemporaryDirectory()
        let path = "\(place.path)/node.log"
        let file = open(path, O_WRONLY | O_CREAT | O_APPEND, 0o644)
        defer { close(file) }
        let logger = Logger(level: .info, node: "node 7", descriptor: file)
        logger.log(.info, "one")
        #expect(rename(path, path + ".1") == 0)
        logger.log(.info, "two")
        #expect(try logger.reopen() == path)
        logger.log(.info, "three")
        // Reopening also works if the file was not moved.
        #expect(try logger.reopen() == path)
        logger.log(.info, "four")
        func lines(_ name: String) -> [String] {
            String(decoding: place.bytes(name), as: UTF8.self).split(separator: "\n").compactMap {
                $0.split(separator: " ").last.map(String.init)
            }
        }
        #expect(lines("node.log.1") == ["one", "two"] && lines("node.log") == ["three", "four"])
        // If no new file can be created, logging continues in the old one.
        #expect(rename(path, path + ".2") == 0 && mkdir(path, 0o755) == 0)
        #expect(throws: PosixError.system(operation: "write to \(path)", code: EISDIR)) { try logger.reopen() }
        logger.log(.info, "five")
        #expect(lines("node.log.2").last == "five")
        #expect(try Logger(node: "node 7", descriptor: -1).reopen() == nil)
    }

    @Test func loggingDoesNotBlockOnAFullPipe() throws {
        var ends: [Int32] = [0, 0]
        #expect(pipe(&ends) == 0)
        defer { for end in ends { close(end) } }
        let logger = Logger(level: .info, node: "node 7", descriptor: ends[1])
        let long = String(repeating: "x", count: 3000)
        for _ in 0..<100 { logger.log(.info, long) }
        _ = fcntl(ends[0], F_SETFL, O_NONBLOCK)
        var bytes = [UInt8](repeating: 0, count: 65_536)
        while read(ends[0], &bytes, bytes.count) > 0 {}
        logger.log(.info, "room again")
        let count = read(ends[0], &bytes, bytes.count)
        let text = String(decoding: bytes.prefix(max(0, count)), as: UTF8.self)
        #expect(text.contains("log lines were dropped because standard error was not being read"))
        #expect(text.hasSuffix("room again\n"))
    }

    @Test func aMailboxIsBoundedAndKeepsItsOrder() throws {
        let mailbox = try Mailbox<Int>(capacity: 3, isWatched: false)
        #expect((1...5).map { mailbox.post($0) } == [true, true, true, false, false])
        #expect(mailbox.waitAndTakeAll() == [1, 2, 3])
        #expect(mailbox.takeAll() == [])
        mailbox.close()
        #expect(!mailbox.post(6))
        #expect(mailbox.waitAndTakeAll() == nil)
    }

    @Test func aWorkerDoesAllItsJobsInOrder() throws {
        let collected = Collected()
        let worker = try WorkerThread<Int>(name: "test", capacity: 10_000) { collected.add($0) }
        for number in 0..<5000 { #expect(worker.post(number)) }
        worker.stop()
        #expect(collected.all == Array(0..<5000))
        #expect(!worker.post(1))
    }

    final class Collected: Sendable {
        private let state = Mutex<[Int]>([])
        func add(_ number: Int) { state.withLock { $0.append(number) } }
        var all: [Int] { state.withLock { $0 } }
    }

    @Test func theFirstSignalShutsDownGracefullyAndTheSecondImmediately() async {
        await #expect(processExitsWith: .success) {
            let harness = try Harness(signals: SignalInbox())
            harness.handler.exitsOnShutdown = false
            pthread_kill(pthread_self(), SIGTERM)
            try harness.turn(until: "shutdown is requested") { harness.handler.events == ["shutdown"] }
            try harness.turns(3)
            guard harness.server.end == nil else { exit(2) }
            pthread_kill(pthread_self(), SIGINT)
            guard harness.server.run() == .interrupted else { exit(3) }
            guard harness.handler.events == ["shutdown"] else { exit(4) }
        }
        await #expect(processExitsWith: .success) {
            let harness = try Harness(signals: SignalInbox())
            pthread_kill(pthread_self(), SIGINT)
            guard harness.server.run() == .finished(code: 0) else { exit(2) }
        }
    }

    /// SIGHUP means that the terminal was closed or a log file was rotated. Not even a repeated one stops the server.
    @Test func sighupDoesNotStopTheServer() async {
        await #expect(processExitsWith: .success) {
            let harness = try Harness(signals: SignalInbox())
            for _ in 0..<3 {
                pthread_kill(pthread_self(), SIGHUP)
                try harness.turns(3)
            }
            guard harness.server.end == nil, harness.handler.events.isEmpty else { exit(2) }
            pthread_kill(pthread_self(), SIGTERM)
            guard harness.server.run() == .finished(code: 0) else { exit(3) }
        }
    }

    @Test func aShutdownThatHangsTimesOut() async {
        await #expect(processExitsWith: .success) {
            var options = ServerOptions()
            options.shutdownTime = .milliseconds(20)
            let harness = try Harness(options: options, signals: SignalInbox())
            harness.handler.exitsOnShutdown = false
            pthread_kill(pthread_self(), SIGTERM)
            guard harness.server.run() == .shutdownTimedOut else { exit(2) }
        }
    }

    @Test func theDescriptorLimitIsRaisedAsFarAsAllowed() async {
        await #expect(processExitsWith: .success) {
            guard DescriptorBudget.claim(forClients: 10).clients == 10 else { exit(2) }
            var limit = rlimit()
            getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit)
            limit.rlim_cur = 256
            setrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit)
            guard DescriptorBudget.claim(forClients: 1000).clients == 1000 else { exit(3) }
            getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit)
            guard limit.rlim_cur >= 1000 else { exit(4) }
        }
    }

    @Test func processInformationIsReported() {
        let statistics = DriverStatistics()
        ProcessInformation.update(statistics)
        #expect(statistics.residentBytes > 1 << 20)
        #expect(statistics.systemMemoryBytes > statistics.residentBytes)
        #expect(statistics.userCPUMicroseconds + statistics.systemCPUMicroseconds > 0)
        #expect(ProcessInformation.executable.hasPrefix("/"))
        #expect(ProcessInformation.operatingSystem.hasPrefix("Linux "))
    }
}
