import Base
import Commands
import Database
import Testing

struct StateLoaderTests {
    /// Encodes a small state with every type and encoding.
    static func recorded() throws -> (bytes: [UInt8], machine: TestMachine) {
        let machine = TestMachine(seed: 5)
        for command in [
            "SET a 1", "SET b text PX 100000", "APPEND c raw", "RPUSH l a 1 b", "SADD i 1 2 70000", "SADD t a b",
            "ZADD z 1 a 2.5 b",
            "HSET h f v g 2", "HPEXPIRE h 5000 FIELDS 1 f", "XADD x 1-1 f v", "XADD x 1-2 f v", "XDEL x 1-1",
            "XGROUP CREATE x g 0",
            "XREADGROUP GROUP g c STREAMS x >", "KV.SET-PARAMETER list-max-listpack-size 1 set-max-listpack-entries 1",
            "RPUSH chunks a b c", "SADD table a b c", "KV.SET-PARAMETER zset-max-listpack-entries 1 hash-max-listpack-entries 1",
            "ZADD ztable 1 a 2 b 3 c", "HSET htable a b c d", "HPEXPIRE htable 5000 FIELDS 1 a",
        ] {
            machine.run(command)
        }
        return (try encoded(machine.machine), machine)
    }

    static func encoded(_ machine: StateMachine) throws -> [UInt8] {
        let record = try #require(machine.openView())
        let output = ByteBuffer()
        while !record.encode(into: output, budgetBytes: 1 << 20) {}
        return output.view.array
    }

    /// Loads the bytes in chunks of the given size.
    static func load(_ bytes: [UInt8], piece: Int = .max) -> Result<StateMachine, StateFormatError> {
        bytes.withView { view in
            let loader = StateLoader()
            var offset = 0
            do throws(StateFormatError) {
                while offset < view.count {
                    let count = min(piece, view.count - offset)
                    try loader.load(view.slice(offset, count))
                    offset += count
                }
                return .success(try loader.finish())
            } catch {
                return .failure(error)
            }
        }
    }

    @Test func stateLoadsWithAnyChunkSize() throws {
        let (bytes, machine) = try StateLoaderTests.recorded()
        for piece in [1, 2, 3, 7, 64, 1000] {
            let loaded = try StateLoaderTests.load(bytes, piece: piece).get()
            #expect(loaded.digest() == machine.machine.digest())
            #expect(try StateLoaderTests.encoded(loaded) == bytes, "a loaded state encodes to the same bytes")
        }
    }

    /// Verifies a state in chunks of the given size without loading it, and returns its digest.
    static func read(_ bytes: [UInt8], piece: Int = .max, account: MemoryAccount = MemoryAccount()) throws(StateFormatError)
        -> Digest?
    {
        let loader = StateLoader(table: .standard, buildsState: false, account: account)
        var problem: StateFormatError?
        bytes.withView { view in
            var offset = 0
            do throws(StateFormatError) {
                while offset < view.count {
                    let count = min(piece, view.count - offset)
                    try loader.load(view.slice(offset, count))
                    offset += count
                }
                let machine = try loader.finish()
                #expect((0..<16).allSatisfy { machine.keyCount($0) == 0 }, "verifying stores no keys")
            } catch { problem = error }
        }
        if let problem { throw problem }
        return loader.digest
    }

    @Test func anElementThatDoesNotFitIsVerifiedByItsBlocksAlone() throws {
        let machine = TestMachine()
        for key in ["a", "b"] { machine.run(["rpush", key, String(repeating: "x", count: 3 << 20)]) }
        var bytes = try StateLoaderTests.encoded(machine.machine)
        let small = MemoryAccount(limitBytes: 4 << 20)
        #expect(try StateLoaderTests.load(bytes, piece: 100_000).get().digest() == machine.machine.digest())
        for account in [MemoryAccount(), small] {
            #expect(try StateLoaderTests.read(bytes, piece: 100_000, account: account) == machine.machine.digest())
        }
        bytes[bytes.count / 2] ^= 1
        #expect(throws: StateFormatError.self) { try StateLoaderTests.read(bytes, piece: 100_000, account: small) }
    }

    @Test func stateCanBeVerifiedWithoutLoading() throws {
        let (bytes, machine) = try StateLoaderTests.recorded()
        for piece in [1, 7, 100, 5000] {
            #expect(try StateLoaderTests.read(bytes, piece: piece) == machine.machine.digest())
        }
        let large = StateViewTests.large()
        let recorded = try StateLoaderTests.encoded(large.machine)
        #expect(try StateLoaderTests.read(recorded, piece: 10_000) == large.machine.digest())
        #expect(try StateLoaderTests.load(recorded).get().digest() == large.machine.digest())
    }

    @Test("A state that verifies against its digest also loads", arguments: 1...2)
    func stateThatVerifiesAlsoLoads(seed: Int) throws {
        let (bytes, machine) = try StateLoaderTests.recorded()
        var random = RandomGenerator(seed: UInt64(seed) + 100)
        for _ in 0..<1500 {
            let mutated = StateMutation.mutated(bytes, &random)
            guard let digest = try? StateLoaderTests.read(mutated, piece: 1 + random.index(below: 400)) else { continue }
            #expect(digest == machine.machine.digest())
            #expect(throws: Never.self) { try StateLoaderTests.load(mutated).get() }
        }
    }

    @Test func emptyStateRoundTrips() throws {
        let machine = StateMachine(seed: 77)
        let loaded = try StateLoaderTests.load(try StateLoaderTests.encoded(machine)).get()
        #expect(loaded.digest() == machine.digest())
        #expect(loaded.seed == 77)
    }

    @Test func everyBitFlipIsDetected() throws {
        let (bytes, _) = try StateLoaderTests.recorded()
        for index in bytes.indices {
            for bit in [0, 3, 7] {
                var damaged = bytes
                damaged[index] ^= 1 << UInt8(bit)
                guard case .failure(let error) = StateLoaderTests.load(damaged) else {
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
            guard case .failure(let error) = StateLoaderTests.load(Array(bytes[..<count])) else {
                Issue.record("the state loaded from \(count) of \(bytes.count) bytes")
                continue
            }
            #expect(error.reason == .truncated)
        }
        guard case .failure(let error) = StateLoaderTests.load(bytes + [0]) else {
            Issue.record("the state loaded despite a trailing byte")
            return
        }
        #expect(error.reason == .trailing)
    }

    @Test func unknownVersionsAndForeignFilesAreRejected() throws {
        var (bytes, _) = try StateLoaderTests.recorded()
        bytes[8] = 4
        guard case .failure(let newer) = StateLoaderTests.load(bytes) else {
            Issue.record("version 4 must be rejected")
            return
        }
        #expect(newer.reason == .unknownVersion(4))
        #expect(
            newer.text == "state: it has format version 4, but this release reads only versions up to 3 (at byte 0, after 0 keys)"
        )
        guard case .failure(let foreign) = StateLoaderTests.load(Array("REDIS0010".utf8)) else {
            Issue.record("loaded")
            return
        }
        #expect(foreign.reason == .foreign)
    }

    @Test("Mutated bytes in blocks with valid hashes give an error or the original state", arguments: 1...4)
    func mutatedItemsAreRejectedOrHarmless(seed: Int) throws {
        let (bytes, machine) = try StateLoaderTests.recorded()
        var random = RandomGenerator(seed: UInt64(seed))
        let digest = machine.machine.digest()
        for _ in 0..<800 {
            let mutated = StateMutation.mutated(bytes, &random)
            guard case .success(let loaded) = StateLoaderTests.load(mutated, piece: 1 + random.index(below: 400)) else {
                continue
            }
            #expect(loaded.digest() == digest)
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
                for keyspace in machine.execution.keyspaces { keyspace.checkInvariants() }
                var commands = RandomCommands(seed: random.next())
                commands.longEvery = 0
                let driver = TestMachine(machine, like: TestMachine())
                for _ in 0..<5 { driver.run(commands.next().words) }
            }
        }
    }
}

/// Corruption that checksums don't detect.
enum StateMutation {
    /// Mutates the content of some blocks of an encoded state, and recomputes the block hashes.
    static func mutated(_ bytes: [UInt8], _ random: inout RandomGenerator) -> [UInt8] {
        let output = ByteBuffer()
        bytes.withView { view in
            output.append(view.slice(0, 12))
            var (offset, number) = (12, UInt64(0))
            while offset < view.count {
                let count = Int(view.integer(at: offset, as: UInt32.self))
                var block = view.slice(offset + 4, count).array
                offset += count + 12
                for _ in 0...random.index(below: 3) { change(&block, &random) }
                output.append(integer: UInt32(block.count))
                output.append(block)
                let check = block.withView { StateFormat.hash($0, number: number) }
                output.append(integer: check)
                number += 1
            }
        }
        return output.view.array
    }

    private static func change(_ block: inout [UInt8], _ random: inout RandomGenerator) {
        if block.count < 2 { return }
        let place = random.index(below: block.count)
        switch random.index(below: 6) {
        case 0: block[place] ^= 1 << UInt8(random.index(below: 8))
        case 1: block[place] = UInt8(random.index(below: 256))
        case 2: block[place] = [0, 1, 2, 0x7F, 0x80, 0xFF][random.index(below: 6)]
        case 3: block.remove(at: place)
        case 4: block.insert(UInt8(random.index(below: 256)), at: place)
        default:
            let end = min(block.count, place + 1 + random.index(below: 30))
            block.insert(contentsOf: block[place..<end], at: random.index(below: block.count))
        }
    }
}
