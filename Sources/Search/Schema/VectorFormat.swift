import Base

/// The attributes of a VECTOR field, and the arithmetic on its vectors.
///
/// A vector is kept as its squared norm (Double) and its elements, padded with zeros to a multiple of 16. They are doubles for
/// FLOAT64, and otherwise floats.
struct VectorFormat {
    enum Element: String, CaseIterable {
        case float32 = "FLOAT32"
        case float64 = "FLOAT64"
        case float16 = "FLOAT16"
        case bfloat16 = "BFLOAT16"
        case int8 = "INT8"
        case uint8 = "UINT8"

        var byteCount: Int {
            switch self {
            case .float64: 8
            case .float32: 4
            case .float16, .bfloat16: 2
            case .int8, .uint8: 1
            }
        }
    }

    enum Metric: String, CaseIterable {
        case squaredEuclidean = "L2"
        case innerProduct = "IP"
        case cosine = "COSINE"
    }

    private(set) var element: Element = .float32
    private(set) var metric: Metric = .squaredEuclidean
    private(set) var dimensions: Int = 0
    /// The search is exhaustive in any case, so only FT.INFO shows these.
    private(set) var isHNSW: Bool = false
    private(set) var edges: Int = 16
    private(set) var constructionCandidates: Int = 200
    private(set) var queryCandidates: Double?
    private(set) var epsilon: Double?

    init() {}

    init(_ outer: inout ArgumentReader) throws(SearchError) {
        try outer.refuse(["svs-vamana"])
        isHNSW = outer.take("hnsw")
        if !isHNSW && !outer.take("flat") { throw SearchError("the algorithm of a vector field is FLAT or HNSW") }
        var reader: ArgumentReader = ArgumentReader(try outer.list())
        var (element, metric): (Element?, Metric?) = (nil, nil)
        while !reader.isAtEnd {
            if reader.take("type") {
                element = try VectorFormat.choice(reader.word())
            } else if reader.take("distance_metric") {
                metric = try VectorFormat.choice(reader.word())
            } else if reader.take("dim") {
                dimensions = try reader.integer(in: 1...SearchLimits.dimensionsMax)
            } else if isHNSW && reader.take("m") {
                edges = try reader.integer(in: 0...Int(Int32.max))
            } else if isHNSW && reader.take("ef_construction") {
                constructionCandidates = try reader.integer(in: 0...Int(Int32.max))
            } else if isHNSW && reader.take("ef_runtime") {
                queryCandidates = try reader.number(in: 0...Double.infinity)
            } else if isHNSW && reader.take("epsilon") {
                epsilon = try reader.number(in: 0...Double.infinity)
            } else if reader.take("initial_cap") || reader.take("block_size") {
                _ = try reader.number(in: 0...Double.infinity)
            } else {
                throw reader.unknownArgument
            }
        }
        guard let element, let metric, dimensions > 0 else {
            throw SearchError("a vector field needs TYPE, DIM and DISTANCE_METRIC")
        }
        self.element = element
        self.metric = metric
    }

    private static func choice<Choice: CaseIterable & RawRepresentable<String>>(_ word: [UInt8]) throws(SearchError) -> Choice {
        if let found = Choice.allCases.first(where: { $0.rawValue.utf8.map(lowercased) == word.map(lowercased) }) { return found }
        throw SearchError("`\(word.shown)` is none of \(Choice.allCases.map(\.rawValue).joined(separator: ", "))")
    }

    // MARK: reading

    var blobBytes: Int { dimensions * element.byteCount }
    private var blocks: Int { (dimensions + 15) / 16 }
    var storedBytes: Int { 8 + blocks * (element == .float64 ? 128 : 64) }

    /// Returns false if the blob has another size, or an element that is not finite.
    func append(blob: ByteView, to output: ByteBuffer) -> Bool {
        if blob.count != blobBytes { return false }
        return append(to: output) { index in
            switch element {
            case .float32: Double(Float(bitPattern: blob.integer(at: 4 * index, as: UInt32.self)))
            case .float64: Double(bitPattern: blob.integer(at: 8 * index, as: UInt64.self))
            case .float16: VectorFormat.half(blob.integer(at: 2 * index, as: UInt16.self))
            case .bfloat16: Double(Float(bitPattern: UInt32(blob.integer(at: 2 * index, as: UInt16.self)) << 16))
            case .int8: Double(Int8(bitPattern: blob[index]))
            case .uint8: Double(blob[index])
            }
        }
    }

    /// The same for the numbers of a JSON array.
    func append(numbers: [Double], to output: ByteBuffer) -> Bool {
        numbers.count == dimensions && append(to: output) { numbers[$0] }
    }

    private func append(to output: ByteBuffer, _ number: (Int) -> Double) -> Bool {
        let start: Int = output.count
        if !store(to: output, number) { return false }
        let norm: Double = Double(bitPattern: output.view.integer(at: start, as: UInt64.self))
        if metric != .cosine || (1e-20...1e20).contains(norm) { return true }
        // The sums would overflow or lose all digits. A power of two changes no angle.
        let largest: Double = (0..<dimensions).reduce(0) { max($0, number($1).magnitude) }
        if largest == 0 { return true }
        output.truncate(to: start)
        return store(to: output) { number($0) / largest.binade }
    }

    private func store(to output: ByteBuffer, _ number: (Int) -> Double) -> Bool {
        let start: Int = output.count
        output.append(zeros: 8)
        for index in 0..<dimensions {
            let value: Double = number(index)
            if element == .float64 ? !value.isFinite : !Float(value).isFinite { return false }
            if element == .float64 { output.append(double: value) } else { output.append(integer: Float(value).bitPattern) }
        }
        output.append(zeros: start + storedBytes - output.count)
        let vector: ByteView = output.view.dropFirst(start)
        output.overwrite(at: start, integer: sum(vector, vector, ofDifferences: false).bitPattern)
        return true
    }

    private static func half(_ bits: UInt16) -> Double {
        let (exponent, fraction): (Int, Double) = (Int(bits >> 10 & 31), Double(bits & 1023))
        if exponent == 31 { return .nan }
        let magnitude: Double = (exponent == 0 ? 2 * fraction : 1024 + fraction) * Double(1 << exponent) * 0x1p-25
        return bits >> 15 == 0 ? magnitude : -magnitude
    }

    // MARK: distances

    /// The steps of work for one distance.
    var steps: Int { 2 + blocks }

    /// The distance of two kept vectors. It is infinite if the calculation overflows.
    func distance(_ a: ByteView, _ b: ByteView) -> Double {
        var distance: Double = sum(a, b, ofDifferences: metric == .squaredEuclidean)
        if metric == .innerProduct { distance = 1 - distance }
        if metric == .cosine {
            let norms: Double =
                Double(bitPattern: a.integer(at: 0, as: UInt64.self)) * Double(bitPattern: b.integer(at: 0, as: UInt64.self))
            distance = norms == 0 ? 1 : 1 - distance / norms.squareRoot()
            if !distance.isNaN { distance = min(max(distance, 0), 2) }
        }
        if distance.isNaN { return .infinity }
        return element == .float64 ? distance : Double(Float(distance))
    }

    private func sum(_ a: ByteView, _ b: ByteView, ofDifferences: Bool) -> Double {
        check(a.count >= storedBytes && b.count >= storedBytes, "both vectors have the field's size")
        return element == .float64
            ? sum(Double.self, a.start + 8, b.start + 8, ofDifferences: ofDifferences)
            : Double(sum(Float.self, a.start + 8, b.start + 8, ofDifferences: ofDifferences))
    }

    /// There are always 16 partial sums, and Swift fuses no multiplication with an addition. So every processor gets the same bits.
    @inline(__always)
    private func sum<Scalar: SIMDScalar & BinaryFloatingPoint>(
        _ type: Scalar.Type, _ a: UnsafeRawPointer, _ b: UnsafeRawPointer, ofDifferences: Bool
    ) -> Scalar {
        var sums: SIMD16<Scalar> = .zero
        for block in 0..<blocks {
            let offset: Int = block &* MemoryLayout<SIMD16<Scalar>>.size
            let x: SIMD16<Scalar> = a.loadUnaligned(fromByteOffset: offset, as: SIMD16<Scalar>.self)
            let y: SIMD16<Scalar> = b.loadUnaligned(fromByteOffset: offset, as: SIMD16<Scalar>.self)
            if ofDifferences {
                let difference: SIMD16<Scalar> = x - y
                sums += difference * difference
            } else {
                sums += x * y
            }
        }
        var total: Scalar = 0
        for lane in 0..<16 { total += sums[lane] }
        return total
    }
}
