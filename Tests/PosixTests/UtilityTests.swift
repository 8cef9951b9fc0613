import Base
import Glibc
import Synchronization
import Testing

@testable import Posix
@testable import TestSupport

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
            try expectEqual(SocketAddress.resolve(HostAndPort(text), numericOnly: true).text, text)
        }
        let error = #expect(throws: PosixError.self) { try SocketAddress.resolve(HostAndPort("localhost:1"), numericOnly: true) }
        #expect(error?.description.hasPrefix("can't resolve 'localhost': ") == true)
    }

    @Test func aPortInUseIsReported() throws {
        let any = try SocketAddress.resolve(HostAndPort("127.0.0.1:0"), numericOnly: true)
        let first = try BoundSocket(any)
        let address = first.address
        let listening = try first.listen(backlog: 1)
        defer { close(listening) }
        let error = #expect(throws: PosixError.listen(address: address.text, code: EADDRINUSE)) { try BoundSocket(address) }
        expectEqual(
            error?.description,
            "can't listen on \(address.text): the port is in use; stop the process that uses it or choose another port")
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
        expectEqual(sockets.map(\.address.text), ["127.0.0.1:\(port)", "127.0.0.2:\(port)"])
        expectEqual(skipped, [.listen(address: "192.0.2.1:\(port)", code: EADDRNOTAVAIL)])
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
        try expectEqual(SocketAddress.toBind(HostAndPort("*:7001")).map(\.text), ["0.0.0.0:7001", "[::]:7001"])
    }

    @Test func bothFamiliesShareAPort() throws {
        guard let all = try? BoundSocket.all(of: HostAndPort("node.test:0"), lookUp: lookUp("[::1]:0", "127.0.0.1:0")) else {
            Issue.record("a machine has 127.0.0.1")
            return
        }
        expectEqual(all.sockets.count + all.skipped.count, 2)
        expectEqual(Set(all.sockets.map(\.address.port)).count, 1)
    }

    @Test func aMailboxIsBoundedAndKeepsItsOrder() throws {
        let mailbox = try Mailbox<Int>(capacity: 3, isWatched: false)
        expectEqual((1...5).map { mailbox.post($0) }, [true, true, true, false, false])
        expectEqual(mailbox.waitAndTakeAll(), [1, 2, 3])
        expectEqual(mailbox.takeAll(), [])
        mailbox.close()
        #expect(!mailbox.post(6))
        #expect(mailbox.waitAndTakeAll() == nil)
    }

    @Test func aWorkerDoesAllItsJobsInOrder() throws {
        let collected = Collected()
        let worker = try WorkerThread<Int>(name: "test", capacity: 10_000) { collected.add($0) }
        for number in 0..<5000 { #expect(worker.post(number)) }
        worker.stop()
        expectEqual(collected.all, Array(0..<5000))
        #expect(!worker.post(1))
    }

    final class Collected: Sendable {
        private let state = Mutex<[Int]>([])
        func add(_ number: Int) { state.withLock { $0.append(number) } }
        var all: [Int] { state.withLock { $0 } }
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
}
