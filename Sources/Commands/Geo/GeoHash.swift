import Base

/// A cell of the grid in which the geo commands store positions. The latitude and longitude ranges are each halved `step` times,
/// and the resulting bits are interleaved. With 26 steps a cell has 52 bits, which a sorted set's score holds exactly.
///
/// Sources: Niemeyer's geohash; the ranges and the order of the bits as in Redis's geohash.c (the Web Mercator limits of
/// EPSG:900913).
struct GeoHash: Equatable {
    var bits: UInt64
    var step: Int

    /// The number of steps in a score.
    static let stepMax = 26
    @inline(__always) static var longitudes: ClosedRange<Double> { -180.0...180.0 }
    @inline(__always) static var latitudes: ClosedRange<Double> { -85.05112878...85.05112878 }

    /// A rectangle of positions, in degrees.
    struct Area {
        var longitudes: ClosedRange<Double>
        var latitudes: ClosedRange<Double>
    }

    /// A position, in degrees.
    struct Position: Equatable {
        var longitude: Double
        var latitude: Double

        /// Whether the position lies within the grid.
        var isValid: Bool { GeoHash.longitudes.contains(longitude) && GeoHash.latitudes.contains(latitude) }
    }

    init(bits: UInt64, step: Int) {
        self.bits = bits
        self.step = step
    }

    /// The cell of a position, within the given latitude range (by default the Web Mercator range).
    init(_ position: Position, step: Int = stepMax, latitudes: ClosedRange<Double> = latitudes) {
        check(position.isValid && step >= 1 && step <= GeoHash.stepMax, "a position lies in the grid")
        let cells = Double(1 << UInt64(step))
        let (height, west) = (latitudes.upperBound - latitudes.lowerBound, GeoHash.longitudes.lowerBound)
        let latitude = (position.latitude - latitudes.lowerBound) / height * cells
        let longitude = (position.longitude - west) / (GeoHash.longitudes.upperBound - west) * cells
        self.init(bits: GeoHash.spread(UInt32(latitude)) | GeoHash.spread(UInt32(longitude)) << 1, step: step)
    }

    /// The cell that a score encodes. Any score is accepted: one that GEOADD can't produce is converted as Redis does on x86-64.
    @inline(__always)
    init(score: Double) {
        self.init(bits: GeoHash.truncated(score), step: GeoHash.stepMax)
    }

    /// The score of a cell of the finest grid.
    var score: Double { Double(bits) }

    /// The half-open range of the scores of all positions in the cell.
    var scores: (from: Double, to: Double) {
        let shift = UInt64(2 * (GeoHash.stepMax - step))
        return (Double(bits << shift), Double((bits &+ 1) << shift))
    }

    /// Converts any double to an integer as x86-64 does.
    static func truncated(_ value: Double) -> UInt64 {
        if value < 0x1p63 { return value >= -0x1p63 ? UInt64(bitPattern: Int64(value)) : 1 << 63 }
        return value < 0x1p64 ? UInt64(value) : 0
    }

    // MARK: position

    /// The rectangle that the cell covers.
    @inline(__always) var area: Area {
        let latitude = GeoHash.gather(bits)
        let longitude = GeoHash.gather(bits >> 1)
        return Area(
            longitudes: edges(longitude, GeoHash.longitudes), latitudes: edges(latitude, GeoHash.latitudes))
    }

    @inline(__always)
    private func edges(_ cell: UInt32, _ range: ClosedRange<Double>) -> ClosedRange<Double> {
        let scale = range.upperBound - range.lowerBound
        check(step >= 0 && step <= GeoHash.stepMax, "a geohash's step count is within bounds")
        // Two to the power of -step: multiplying by it is exact.
        let part = Double(bitPattern: UInt64(1023 - step) << 52)
        let low = range.lowerBound + Double(cell) * part * scale
        let high = range.lowerBound + Double(cell &+ 1) * part * scale
        // The bounds are reversed only for a score that encodes no valid position and lies beyond the last cell.
        return low <= high ? low...high : high...low
    }

    /// The middle of the cell.
    @inline(__always) var position: Position {
        let area = self.area
        let longitude = (area.longitudes.lowerBound + area.longitudes.upperBound) / 2
        let latitude = (area.latitudes.lowerBound + area.latitudes.upperBound) / 2
        return Position(
            longitude: GeoHash.clamped(longitude, GeoHash.longitudes), latitude: GeoHash.clamped(latitude, GeoHash.latitudes))
    }

    static func clamped(_ value: Double, _ range: ClosedRange<Double>) -> Double {
        min(max(value, range.lowerBound), range.upperBound)
    }

    /// The cell at an offset to the east and north, wrapping around at the edges. As in Redis, a position at the maximum
    /// coordinate is in an extra cell past the last one, and that index is not wrapped on an axis whose offset is 0.
    func neighbour(east: Int, north: Int) -> GeoHash {
        let longitude = moved(GeoHash.gather(bits >> 1), by: east)
        let latitude = moved(GeoHash.gather(bits), by: north)
        return GeoHash(bits: GeoHash.spread(latitude) | GeoHash.spread(longitude) << 1, step: step)
    }

    private func moved(_ cell: UInt32, by cells: Int) -> UInt32 {
        if cells == 0 { return cell }
        return (cell &+ UInt32(truncatingIfNeeded: cells)) & UInt32(truncatingIfNeeded: (1 << UInt64(step)) - 1)
    }

    // MARK: bits

    /// Moves bit n to bit 2n, for interleaving.
    private static func spread(_ value: UInt32) -> UInt64 {
        var bits = UInt64(value)
        bits = (bits | bits << 16) & 0x0000_FFFF_0000_FFFF
        bits = (bits | bits << 8) & 0x00FF_00FF_00FF_00FF
        bits = (bits | bits << 4) & 0x0F0F_0F0F_0F0F_0F0F
        bits = (bits | bits << 2) & 0x3333_3333_3333_3333
        return (bits | bits << 1) & 0x5555_5555_5555_5555
    }

    /// The inverse of `spread`: moves bit 2n to bit n.
    private static func gather(_ value: UInt64) -> UInt32 {
        var bits = value & 0x5555_5555_5555_5555
        bits = (bits | bits >> 1) & 0x3333_3333_3333_3333
        bits = (bits | bits >> 2) & 0x0F0F_0F0F_0F0F_0F0F
        bits = (bits | bits >> 4) & 0x00FF_00FF_00FF_00FF
        bits = (bits | bits >> 8) & 0x0000_FFFF_0000_FFFF
        return UInt32(truncatingIfNeeded: bits | bits >> 16)
    }
}
