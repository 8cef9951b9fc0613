import Base

/// All of a Bloom filter but its bits. The filter is a chain of layers, and only the last one takes new items.
///
/// The encoding is that of the first reply of BF.SCANDUMP, little-endian:
///
///     UInt64 items | a UInt32 each: layers, options, expansion | for each layer:
///     a UInt64 each: bytes, bits, items | a Double each: error rate, bits per item | UInt32 hashes | UInt64 capacity | UInt8 0
package struct FilterHeader: Equatable, Sendable {
    /// Why numbers from outside describe no filter that Coracle can use.
    package struct Invalid: Error, Equatable, Sendable {
        package let reason: String

        package init(_ reason: String) { self.reason = reason }
    }

    package struct Layer: Equatable, Sendable {
        /// An RDB file has a layer in one string.
        package static let bytesMax: Int = 512 << 20
        /// Keeps sums and products within an `Int`.
        private static let itemsMax: UInt64 = 1 << 46

        package let capacity: Int
        package let errorRate: Double
        package let bitsPerItem: Double
        package let hashCount: Int
        package let byteCount: Int
        package internal(set) var itemCount: Int

        /// Checks stored numbers, but doesn't compute them again: another C library may have rounded them differently.
        package init(
            capacity: UInt64, errorRate: Double, bitsPerItem: Double, hashes: UInt64, bits: UInt64, items: UInt64,
            exponent: UInt64
        ) throws(Invalid) {
            if exponent != 0 { throw FilterHeader.olderLayout }
            if bits / 8 > Layer.bytesMax { throw Invalid("a layer is larger than the limit of 512 MiB") }
            guard bits > 0, bits % 8 == 0, (1...Layer.itemsMax).contains(capacity), items <= Layer.itemsMax,
                (1...UInt64(FilterHeader.halvingsMax)).contains(hashes), errorRate > 0, errorRate < 1, bitsPerItem > 0,
                bitsPerItem.isFinite
            else { throw Invalid("a layer's size, capacity, error rate or number of hashes is out of range") }
            self.capacity = Int(capacity)
            self.errorRate = errorRate
            self.bitsPerItem = bitsPerItem
            hashCount = Int(hashes)
            byteCount = Int(bits / 8)
            itemCount = Int(items)
        }

        /// An empty layer. The constants are ln(2) and its square, with as many digits as RedisBloom's sizes need.
        ///
        /// - Parameter log: the natural logarithm, with the same result on every machine.
        package init(capacity: Int, errorRate: Double, log: (Double) -> Double) throws(Invalid) {
            if errorRate <= 0 { throw Invalid("a layer's error rate would be 0") }
            let bitsPerItem: Double = -log(errorRate) / 0.480453013918201
            let bits: UInt64 = max(1, UInt64(min(Double(capacity) * bitsPerItem, 0x1p62)))
            try self.init(
                capacity: UInt64(capacity), errorRate: errorRate, bitsPerItem: bitsPerItem,
                hashes: UInt64((0.693147180559945 * bitsPerItem).rounded(.up)), bits: (bits + 63) & ~63, items: 0, exponent: 0)
        }

        package var room: Int { max(0, capacity - itemCount) }
    }

    /// Each layer halves the error rate and has one more hash. No Double is positive after this many halvings.
    package static let halvingsMax: Int = 1100
    package static let encodedBytesMax: Int = 20 + 53 * halvingsMax
    /// 64-bit hashes, and sizes that are no powers of two.
    private static let usualOptions: UInt64 = 5
    private static let nonScalingOption: UInt64 = 8
    package static let olderLayout: Invalid = Invalid("it has the layout of an old RedisBloom, which is not supported")

    package internal(set) var layers: [Layer]
    /// The factor between the capacities of two layers.
    package let expansion: Int
    /// Whether a full filter gets another layer.
    package let scales: Bool

    package init(layers: [Layer], expansion: Int, scales: Bool) {
        self.layers = layers
        self.expansion = expansion
        self.scales = scales
    }

    /// Checks stored numbers.
    package init(layers: [Layer], items: UInt64, options: UInt64, expansion: UInt64) throws(Invalid) {
        if options & ~FilterHeader.nonScalingOption != FilterHeader.usualOptions { throw FilterHeader.olderLayout }
        let scales: Bool = options & FilterHeader.nonScalingOption == 0
        if expansion > UInt32.max || scales && expansion == 0 { throw Invalid("its expansion is out of range") }
        self.init(layers: layers, expansion: Int(expansion), scales: scales)
        if items != itemCount { throw Invalid("its number of items differs from the sum of its layers") }
    }

    package static func layerCount(_ number: UInt64) throws(Invalid) -> Int {
        if number == 0 || number > halvingsMax { throw Invalid("it must have 1 to \(halvingsMax) layers") }
        return Int(number)
    }

    package var options: UInt64 { FilterHeader.usualOptions | (scales ? 0 : FilterHeader.nonScalingOption) }
    package var itemCount: Int { layers.reduce(0) { $0 + $1.itemCount } }
    package var capacity: Int { layers.reduce(0) { $0 + $1.capacity } }
    package var byteCount: Int { layers.reduce(0) { $0 + $1.byteCount } }
    /// How many new items fit without another layer.
    package var room: Int { layers.last?.room ?? 0 }

    /// The bytes of the layer that has this offset, where the layers follow each other; nil if there is none.
    package func range(ofLayerAt offset: Int) -> Range<Int>? {
        var start: Int = 0
        for layer in layers {
            if (start..<start + layer.byteCount).contains(offset) { return start..<start + layer.byteCount }
            start += layer.byteCount
        }
        return nil
    }

    /// The layers that this many new items would add; none if the filter doesn't scale.
    package func layers(forNewItems count: Int, log: (Double) -> Double) throws(Invalid) -> [Layer] {
        var (added, left): ([Layer], Int) = ([], count - room)
        while left > 0, scales, let last = added.last ?? layers.last {
            _ = try FilterHeader.layerCount(UInt64(layers.count + added.count + 1))
            let (capacity, overflow): (Int, Bool) = last.capacity.multipliedReportingOverflow(by: expansion)
            added.append(try Layer(capacity: overflow ? .max : capacity, errorRate: last.errorRate / 2, log: log))
            left -= capacity
        }
        return added
    }

    // MARK: the encoding

    package var encoded: [UInt8] {
        let output: ByteBuffer = ByteBuffer()
        output.append(integer: UInt64(itemCount))
        for number in [layers.count, Int(options), expansion] { output.append(integer: UInt32(number)) }
        for layer in layers {
            for number in [layer.byteCount, 8 * layer.byteCount, layer.itemCount] { output.append(integer: UInt64(number)) }
            output.append(integer: layer.errorRate.bitPattern)
            output.append(integer: layer.bitsPerItem.bitPattern)
            output.append(integer: UInt32(layer.hashCount))
            output.append(integer: UInt64(layer.capacity))
            output.append(byte: 0)
        }
        return withExtendedLifetime(output) { output.view.array }
    }

    package init(encoded bytes: ByteView) throws(Invalid) {
        func word(_ offset: Int) -> UInt64 { bytes.integer(at: offset, as: UInt64.self) }
        func half(_ offset: Int) -> UInt64 { UInt64(bytes.integer(at: offset, as: UInt32.self)) }
        guard bytes.count >= 20, bytes.count == 20 + 53 * half(8) else { throw Invalid("its header has the wrong length") }
        var layers: [Layer] = []
        for index in 0..<(try FilterHeader.layerCount(half(8))) {
            let start: Int = 20 + 53 * index
            layers.append(
                try Layer(
                    capacity: word(start + 44), errorRate: Double(bitPattern: word(start + 24)),
                    bitsPerItem: Double(bitPattern: word(start + 32)), hashes: half(start + 40), bits: word(start + 8),
                    items: word(start + 16), exponent: UInt64(bytes[start + 52])))
            if word(start) != layers[index].byteCount { throw Invalid("a layer's sizes in bits and bytes differ") }
        }
        try self.init(layers: layers, items: word(0), options: half(12), expansion: half(16))
    }
}
