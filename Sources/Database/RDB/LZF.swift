import Base

/// The LZF format, which Redis uses for strings: runs of literal bytes, and back-references up to 8 KiB away.
enum LZF {
    /// The maximum expansion ratio: three input bytes can produce 264.
    static let expansionMax = 88

    /// Decompresses `input` into `output`, which must be empty. Returns false if the input is corrupt or does not produce exactly
    /// `expected` bytes; the output is then unusable.
    static func decompress(_ input: ByteView, expected: Int, into output: ByteBuffer) -> Bool {
        check(output.isEmpty, "a string is decompressed into an empty buffer")
        if expected <= 0 || expected > input.count.multipliedReportingOverflow(by: expansionMax).partialValue { return false }
        let space = output.reserve(expected)
        guard let base = space.baseAddress else { return false }
        let source = input.start
        let count = input.count
        var read = 0
        var written = 0
        while read < count {
            let control = Int(source.load(fromByteOffset: read, as: UInt8.self))
            read += 1
            if control < 32 {
                let run = control + 1
                if run > count - read || run > expected - written { return false }
                if run <= 8 && count - read >= 8 && expected - written >= 8 {
                    let word = source.loadUnaligned(fromByteOffset: read, as: UInt64.self)
                    base.storeBytes(of: word, toByteOffset: written, as: UInt64.self)
                } else {
                    (base + written).copyMemory(from: source + read, byteCount: run)
                }
                read += run
                written += run
                continue
            }
            var run = control >> 5 + 2
            if run == 9 {
                if read >= count { return false }
                run += Int(source.load(fromByteOffset: read, as: UInt8.self))
                read += 1
            }
            if read >= count { return false }
            let distance = (control & 0x1F) << 8 | Int(source.load(fromByteOffset: read, as: UInt8.self)) + 1
            read += 1
            if distance > written || run > expected - written { return false }
            copy(base + (written - distance), base + written, run, distance: distance, space: expected - written)
            written += run
        }
        if written != expected { return false }
        output.commit(written)
        return true
    }

    /// Copies a back-reference. Short runs are copied exactly: the next read may be of these bytes, and store forwarding is
    /// faster if one store wrote them.
    @inline(__always)
    private static func copy(
        _ source: UnsafeRawPointer, _ target: UnsafeMutableRawPointer, _ run: Int, distance: Int, space: Int
    ) {
        if distance < run || run > 16 { return repeated(source, target, run, space: space) }
        if run >= 8 {
            ends(source, target, run, as: UInt64.self)
        } else if run >= 4 {
            ends(source, target, run, as: UInt32.self)
        } else {
            ends(source, target, run, as: UInt16.self)
        }
    }

    /// Copies a run as two possibly overlapping words.
    @inline(__always)
    private static func ends<Word: FixedWidthInteger & BitwiseCopyable>(
        _ source: UnsafeRawPointer, _ target: UnsafeMutableRawPointer, _ run: Int, as type: Word.Type
    ) {
        let last = run - MemoryLayout<Word>.size
        let (front, back) = (source.loadUnaligned(as: type), source.loadUnaligned(fromByteOffset: last, as: type))
        target.storeBytes(of: front, as: type)
        target.storeBytes(of: back, toByteOffset: last, as: type)
    }

    /// Copies a back-reference that may overlap its target, in which case the bytes repeat.
    @inline(__always)
    private static func repeated(_ source: UnsafeRawPointer, _ target: UnsafeMutableRawPointer, _ count: Int, space: Int) {
        var index = 0
        // Copy eight bytes at a time if the distance allows it. Excess bytes are overwritten later.
        if UnsafeRawPointer(target) - source >= 8, count + 8 <= space {
            while index < count {
                target.storeBytes(
                    of: source.loadUnaligned(fromByteOffset: index, as: UInt64.self), toByteOffset: index, as: UInt64.self)
                index += 8
            }
            return
        }
        while index < count {
            target.storeBytes(of: source.load(fromByteOffset: index, as: UInt8.self), toByteOffset: index, as: UInt8.self)
            index += 1
        }
    }
}
