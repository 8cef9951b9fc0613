import Base
import Commands
import Database
import Forms
import Simulator
import Structures

/// Serializes a point-in-time view of a state machine while commands change it, and loads the result with and without damage.
///
/// Checks: the view and the loaded state have the digest that the state had when the view was opened; damage that the block
/// hashes do not reveal gives an error or a valid state; nothing crashes.
struct StateFuzz: FuzzTarget {
    private var covered = FormCounts()
    var forms: FormCounts? { covered }

    init() {}

    mutating func run(_ random: inout RandomGenerator) -> FuzzVerdict {
        let drawn = DrawnCommands(seed: random.next())
        for _ in 0...random.index(below: 300) { _ = drawn.next() }
        if random.chance(1, in: 4) { drawn.beginInPieces() }
        let digest = drawn.machine.digest()
        guard let stateView = drawn.machine.openView() else {
            return .failed("can't open a view, although none is open", input: [])
        }
        let output = ByteBuffer()
        let budget = 1 + random.index(below: 3000)
        while !stateView.encode(into: output, budgetBytes: budget) {
            for _ in 0..<random.index(below: 5) { _ = drawn.next() }
        }
        if stateView.digest != digest {
            return .failed("the view's digest differs from the state's digest when it was opened", input: [])
        }
        var loaded: StateMachine?
        if let problem = StateFuzz.load(output.view, digest, &random, into: &loaded) { return .failed(problem, input: []) }
        if let loaded { covered.add(FormSurvey(loaded).forms) }
        for _ in 0..<20 {
            let damaged = StateFuzz.damaged(output.view, &random)
            let problem = damaged.withView { StateFuzz.load($0, nil, &random, into: &loaded) }
            if let problem { return .failed(problem, input: damaged) }
        }
        return .passed
    }

    /// Loads the bytes in chunks and returns what is wrong with the result. Without a digest, an error is as acceptable as a
    /// valid state.
    private static func load(
        _ bytes: ByteView, _ digest: Digest?, _ random: inout RandomGenerator, into loaded: inout StateMachine?
    ) -> String? {
        let loader = StateLoader(checksDigest: digest != nil)
        let longest = random.chance(1, in: 4) ? 20 : 4000
        var offset = 0
        do {
            while offset < bytes.count {
                let count = min(1 + random.index(below: longest), bytes.count - offset)
                try loader.load(bytes.slice(offset, count))
                offset += count
            }
            let machine = try loader.finish()
            loaded = machine
            for keyspace in machine.internals.keyspaces { keyspace.checkInvariants() }
            return digest == nil || machine.digest() == digest ? nil : "the loaded state has a different digest"
        } catch {
            return digest == nil ? nil : "a valid serialized state failed to load: \(error)"
        }
    }

    /// A copy with some changes to the blocks' contents and with recomputed hashes.
    private static func damaged(_ view: ByteView, _ random: inout RandomGenerator) -> [UInt8] {
        let output = ByteBuffer()
        output.append(view.slice(0, StateFormat.prefixBytes))
        var (offset, number) = (StateFormat.prefixBytes, UInt64(0))
        while offset < view.count {
            let count = Int(view.integer(at: offset, as: UInt32.self))
            var block = view.slice(offset + StateFormat.blockHeaderBytes, count).array
            offset += StateFormat.blockHeaderBytes + count + StateFormat.blockTrailerBytes
            if random.chance(1, in: 2) { change(&block, &random) }
            output.append(integer: UInt32(block.count))
            output.append(block)
            output.append(integer: block.withView { StateFormat.hash($0, number: number) })
            number += 1
        }
        return output.view.array
    }

    private static func change(_ block: inout [UInt8], _ random: inout RandomGenerator) {
        for _ in 0...random.index(below: 3) where block.count > 1 {
            let position = random.index(below: block.count)
            switch random.index(below: 5) {
            case 0: block[position] ^= 1 << UInt8(random.index(below: 8))
            case 1: block[position] = [0, 1, 2, 0x7F, 0x80, 0xFF][random.index(below: 6)]
            case 2: block.remove(at: position)
            case 3: block.insert(UInt8(random.index(below: 256)), at: position)
            default:
                let end = min(block.count, position + 1 + random.index(below: 40))
                block.insert(contentsOf: block[position..<end], at: random.index(below: block.count))
            }
        }
    }
}
