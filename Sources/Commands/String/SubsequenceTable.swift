import Base

/// The lengths of the longest common subsequences of all prefixes of two texts, stored as differences: one bit for each pair of
/// prefixes.
///
/// Along a row (a prefix of the first text) the length grows by 0 or 1 with each byte of the second; a clear bit means that it
/// grows. An addition whose carry runs along the row computes 64 of these bits at a time (Hyyrö, "Bit-parallel LCS-length
/// computation revisited", 2004).
struct SubsequenceTable {
    /// The number of 64-bit words in a row.
    private let width: Int
    /// One row for each non-empty prefix of the first text. Without `keepsRows`, only the last row.
    private var rows: [UInt64]
    /// Length of the longest common subsequence of the whole texts.
    let length: Int

    /// Builds the table in `a.count * b.count / 64` steps. With `keepsRows` it also needs that many words of memory.
    init(_ a: [UInt8], _ b: [UInt8], keepsRows: Bool) {
        width = (b.count + 63) / 64
        rows = []
        if a.isEmpty || b.isEmpty {
            length = 0
            return
        }
        let (masks, places) = SubsequenceTable.masks(a, b, width: width)
        rows = [UInt64](repeating: .max, count: keepsRows ? a.count * width : width)
        let width = width
        var row = [UInt64](repeating: .max, count: width)
        rows.withUnsafeMutableBufferPointer { rows in
            row.withUnsafeMutableBufferPointer { row in
                masks.withUnsafeBufferPointer { masks in
                    for index in 0..<a.count {
                        SubsequenceTable.step(row, masks, at: places[Int(a[index])] * width)
                        if keepsRows { for word in 0..<width { rows[index * width + word] = row[word] } }
                    }
                }
            }
        }
        if !keepsRows { rows = row }
        var grown = 0
        for word in 0..<width {
            let bits = min(64, b.count - word * 64)
            let used = bits == 64 ? UInt64.max : (1 << UInt64(bits)) - 1
            grown += (~row[word] & used).nonzeroBitCount
        }
        length = grown
        check(length <= min(a.count, b.count), "a common subsequence is in both texts")
    }

    /// For each distinct byte of the first text, a bit mask of its positions in the second text; and the index from byte to mask.
    private static func masks(_ a: [UInt8], _ b: [UInt8], width: Int) -> (masks: [UInt64], places: [Int]) {
        var places = [Int](repeating: -1, count: 256)
        var count = 0
        for byte in a where places[Int(byte)] < 0 {
            places[Int(byte)] = count
            count += 1
        }
        var masks = [UInt64](repeating: 0, count: count * width)
        for index in 0..<b.count where places[Int(b[index])] >= 0 {
            masks[places[Int(b[index])] * width + index / 64] |= 1 << UInt64(index % 64)
        }
        return (masks, places)
    }

    /// Advances a row to the prefix that is one byte longer. The mask of that byte is at `offset`.
    private static func step(
        _ row: UnsafeMutableBufferPointer<UInt64>, _ masks: UnsafeBufferPointer<UInt64>, at offset: Int
    ) {
        check(offset >= 0 && offset + row.count <= masks.count, "each byte of the first text has a mask of the row's length")
        var carry: UInt64 = 0
        for word in 0..<row.count {
            let old = row[word]
            let mask = masks[offset + word]
            let (sum, first) = old.addingReportingOverflow(old & mask)
            let (total, second) = sum.addingReportingOverflow(carry)
            carry = first || second ? 1 : 0
            row[word] = total | (old & ~mask)
        }
    }

    /// Whether backtracking steps back in the first text, from prefixes of `i` and `j` bytes (both at least 1) whose last bytes
    /// differ. It does if the last byte of the second prefix increases the length.
    func goesBackInFirst(_ i: Int, _ j: Int) -> Bool { rows[(i - 1) * width + (j - 1) / 64] >> UInt64((j - 1) % 64) & 1 == 0 }

    /// Reconstructs the longest common subsequence. The table must be built with `keepsRows`.
    func subsequence(_ a: [UInt8], _ b: [UInt8]) -> [UInt8] {
        var result: [UInt8] = []
        var i = a.count
        var j = b.count
        while i > 0, j > 0 {
            if a[i - 1] == b[j - 1] {
                result.append(a[i - 1])
                i -= 1
                j -= 1
            } else if goesBackInFirst(i, j) {
                i -= 1
            } else {
                j -= 1
            }
        }
        check(result.count == length, "the backtrace visits every match")
        result.reverse()
        return result
    }
}
