import Base
import Compression
import Storage

/// Fuzzes the reader of a backup's compressed files.
///
/// Checks: an intact file gives its content at any offset; a changed one gives an error that names it, or the same content; a file
/// that is cut off or extended always gives the error.
struct CompressedFileFuzz: FuzzTarget {
    private static let name: FileName = FileName("file" + Compressor.suffix)

    mutating func run(_ random: inout RandomGenerator) -> FuzzVerdict {
        let content: [UInt8] = generate(&random)
        var file: [UInt8] = compress(content, &random)
        let source: DecompressingSource = DecompressingSource(FuzzDisk([Self.name.text: file]))
        for _ in 0..<3 {
            let (offset, count): (Int, Int) = (random.index(below: content.count + 2), random.index(below: content.count + 2))
            let buffer: ByteBuffer = ByteBuffer()
            guard (try? source.read(Self.name, offset: offset, count: count, into: buffer)) != nil,
                buffer.view.array[...] == content.dropFirst(offset).prefix(count)
            else { return .failed("the \(count) bytes at offset \(offset) of an intact file are wrong", input: file) }
        }
        let size: Int = file.count
        damage(&file, &random)
        do throws(StorageError) {
            let found: [UInt8] = try read(file, step: 1 + random.index(below: 2 * content.count + 1))
            return found == content && file.count == size ? .passed : .failed("a damaged file was accepted", input: file)
        } catch {
            if case .damaged(Self.name.text, _, _) = error { return .passed }
            return .failed("damage was reported as: \(error)", input: file)
        }
    }

    /// Noise, runs and repetitions give all kinds of blocks. A few contents take several blocks.
    private func generate(_ random: inout RandomGenerator) -> [UInt8] {
        let count: Int = random.index(below: random.chance(1, in: 50) ? 700_000 : random.chance(1, in: 10) ? 4 : 3_000)
        let alphabet: Int = 1 << random.index(below: 9)
        var bytes: [UInt8] = []
        while bytes.count < count {
            let length: Int = 1 + random.index(below: min(count - bytes.count, 200))
            if random.chance(1, in: 2) {
                bytes += Array(bytes.dropFirst(random.index(below: bytes.count + 1)).prefix(length))
            } else {
                for _ in 0..<length { bytes.append(UInt8(random.index(below: alphabet))) }
            }
        }
        return bytes
    }

    private func compress(_ content: [UInt8], _ random: inout RandomGenerator) -> [UInt8] {
        let (compressor, buffer): (Compressor, ByteBuffer) = (Compressor(byteCount: content.count), ByteBuffer())
        var offset: Int = 0
        repeat {
            let count: Int = min(content.count - offset, random.index(below: content.count + 1))
            content.withView { compressor.append($0.slice(offset, count), to: buffer) }
            offset += count
        } while offset < content.count
        return buffer.view.array
    }

    private func damage(_ file: inout [UInt8], _ random: inout RandomGenerator) {
        let position: Int = random.index(below: random.chance(1, in: 3) ? min(16, file.count) : file.count)
        switch random.index(below: 5) {
        case 0: file.removeSubrange(position...)
        case 1: file += file[position...]
        case 2: file[position] ^= 1 << random.index(below: 8)
        case 3: for index in position..<min(file.count, position + 512) { file[index] = 0 }
        default: for index in position..<min(file.count, position + 8) { file[index] = UInt8(truncatingIfNeeded: random.next()) }
        }
    }

    private func read(_ file: [UInt8], step: Int) throws(StorageError) -> [UInt8] {
        let source: DecompressingSource = DecompressingSource(FuzzDisk([Self.name.text: file]))
        let buffer: ByteBuffer = ByteBuffer()
        let size: Int = try source.size(of: Self.name)
        repeat { try source.read(Self.name, offset: buffer.count, count: step, into: buffer) } while buffer.count < size
        return buffer.view.array
    }
}
