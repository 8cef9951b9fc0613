import Base
import Commands
import Database
import Testing

@testable import DatabaseTestSupport
@testable import TestSupport

struct StateLoaderTests {
    /// Encodes a small state with every type and encoding.
    static func recorded() throws -> (bytes: [UInt8], machine: LogDriver) {
        let machine = LogDriver(seed: 5)
        for command in [
            "SET a 1", "SET b text PX 100000", "APPEND c raw", "RPUSH l a 1 b", "SADD i 1 2 70000", "SADD t a b",
            "ZADD z 1 a 2.5 b",
            "HSET h f v g 2", "HPEXPIRE h 5000 FIELDS 1 f", "XADD x 1-1 f v", "XADD x 1-2 f v", "XDEL x 1-1",
            "XGROUP CREATE x g 0",
            "XREADGROUP GROUP g c STREAMS x >", "KV.SET-PARAMETER list-max-listpack-size 1 set-max-listpack-entries 1",
            "RPUSH chunks a b c", "SADD table a b c", "KV.SET-PARAMETER zset-max-listpack-entries 1 hash-max-listpack-entries 1",
            "ZADD ztable 1 a 2 b 3 c", "HSET htable a b c d", "HPEXPIRE htable 5000 FIELDS 1 a",
        ] {
            machine.call(command)
        }
        return (try EncodedState.bytes(of: machine.machine), machine)
    }

    @Test func stateLoadsWithAnyChunkSize() throws {
        let (bytes, machine) = try StateLoaderTests.recorded()
        for piece in [1, 2, 3, 7, 64, 1000] {
            let loaded = try EncodedState.load(bytes, piece: piece).get()
            expectEqual(loaded.digest(), machine.machine.digest())
            try expectEqual(EncodedState.bytes(of: loaded), bytes, "a loaded state encodes to the same bytes")
        }
    }

    @Test func anElementThatDoesNotFitIsVerifiedByItsBlocksAlone() throws {
        let machine = LogDriver()
        for key in ["a", "b"] { machine.call(["rpush", key, String(repeating: "x", count: 3 << 20)]) }
        var bytes = try EncodedState.bytes(of: machine.machine)
        let small = MemoryAccount(limitBytes: 4 << 20)
        try expectEqual(EncodedState.load(bytes, piece: 100_000).get().digest(), machine.machine.digest())
        for account in [MemoryAccount(), small] {
            try expectEqual(EncodedState.verify(bytes, piece: 100_000, account: account), machine.machine.digest())
        }
        bytes[bytes.count / 2] ^= 1
        #expect(throws: StateFormatError.self) { try EncodedState.verify(bytes, piece: 100_000, account: small) }
    }

    @Test func stateCanBeVerifiedWithoutLoading() throws {
        let (bytes, machine) = try StateLoaderTests.recorded()
        for piece in [1, 7, 100, 5000] {
            try expectEqual(EncodedState.verify(bytes, piece: piece), machine.machine.digest())
        }
        let large = StateViewTests.large()
        let recorded = try EncodedState.bytes(of: large.machine)
        try expectEqual(EncodedState.verify(recorded, piece: 10_000), large.machine.digest())
        try expectEqual(EncodedState.load(recorded).get().digest(), large.machine.digest())
    }

    @Test("A state that verifies against its digest also loads", arguments: 1...2)
    func stateThatVerifiesAlsoLoads(seed: Int) throws {
        let (bytes, machine) = try StateLoaderTests.recorded()
        var random = RandomGenerator(seed: UInt64(seed) + 100)
        for _ in 0..<1500 {
            let mutated = StateMutation.mutated(bytes, &random)
            guard let digest = try? EncodedState.verify(mutated, piece: 1 + random.index(below: 400)) else { continue }
            expectEqual(digest, machine.machine.digest())
            #expect(throws: Never.self) { try EncodedState.load(mutated).get() }
        }
    }

    @Test func emptyStateRoundTrips() throws {
        let machine = StateMachine(seed: 77)
        let loaded = try EncodedState.load(try EncodedState.bytes(of: machine)).get()
        expectEqual(loaded.digest(), machine.digest())
        expectEqual(loaded.seed, 77)
    }

    @Test func everyBitFlipIsDetected() throws {
        let (bytes, _) = try StateLoaderTests.recorded()
        for index in bytes.indices {
            for bit in [0, 3, 7] {
                var damaged = bytes
                damaged[index] ^= 1 << UInt8(bit)
                guard case .failure(let error) = EncodedState.load(damaged) else {
                    Issue.record("the state loaded although bit \(bit) of byte \(index) was flipped")
                    continue
                }
                // The version has no checksum. A flip to an older version is detected later in the file.
                #expect(error.offset <= UInt64(max(index, StateFormat.prefixBytes)), "\(error.text)")
            }
        }
    }

    @Test func everyTruncationIsDetected() throws {
        let (bytes, _) = try StateLoaderTests.recorded()
        for count in 0..<bytes.count {
            guard case .failure(let error) = EncodedState.load(Array(bytes[..<count])) else {
                Issue.record("the state loaded from \(count) of \(bytes.count) bytes")
                continue
            }
            expectEqual(error.reason, .truncated)
        }
        guard case .failure(let error) = EncodedState.load(bytes + [0]) else {
            Issue.record("the state loaded despite a trailing byte")
            return
        }
        expectEqual(error.reason, .trailing)
    }

    @Test func unknownVersionsAndForeignFilesAreRejected() throws {
        var (bytes, _) = try StateLoaderTests.recorded()
        bytes[8] = 4
        guard case .failure(let newer) = EncodedState.load(bytes) else {
            Issue.record("version 4 must be rejected")
            return
        }
        expectEqual(newer.reason, .unknownVersion(4))
        expectEqual(
            newer.text, "state: it has format version 4, but this release reads only versions up to 3 (at byte 0, after 0 keys)")
        guard case .failure(let foreign) = EncodedState.load(Array("REDIS0010".utf8)) else {
            Issue.record("loaded")
            return
        }
        expectEqual(foreign.reason, .foreign)
    }

    @Test("Mutated bytes in blocks with valid hashes give an error or the original state", arguments: 1...4)
    func mutatedItemsAreRejectedOrHarmless(seed: Int) throws {
        let (bytes, machine) = try StateLoaderTests.recorded()
        var random = RandomGenerator(seed: UInt64(seed))
        let digest = machine.machine.digest()
        for _ in 0..<800 {
            let mutated = StateMutation.mutated(bytes, &random)
            guard case .success(let loaded) = EncodedState.load(mutated, piece: 1 + random.index(below: 400)) else {
                continue
            }
            expectEqual(loaded.digest(), digest)
        }
    }

    @Test func mutatedItemsWithAValidDigestLoadSafely() throws {
        // Even if a crafted state has a matching digest, loading gives either a valid machine or an error.
        let (bytes, _) = try StateLoaderTests.recorded()
        var random = RandomGenerator(seed: 8)
        for _ in 0..<2_000 {
            let mutated = StateMutation.mutated(bytes, &random)
            mutated.withView { view in
                let loader = StateLoader(checksDigest: false)
                guard (try? loader.load(view)) != nil, let machine = try? loader.finish() else { return }
                for keyspace in machine.internals.keyspaces { keyspace.checkInvariants() }
                var commands = RandomCommands(seed: random.next())
                commands.longEvery = 0
                let driver = LogDriver(machine, like: LogDriver())
                for _ in 0..<5 { driver.call(commands.next().words) }
            }
        }
    }
}
