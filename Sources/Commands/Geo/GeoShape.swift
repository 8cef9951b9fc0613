import Base

/// The circle, rectangle or polygon that a search covers.
///
/// Every value is computed with `Trigonometry`, in the same order as in Redis (geohash_helper.c), because the distances that
/// STOREDIST stores are replicated state.
struct GeoShape {
    /// The shape and its size, in the requested unit.
    enum Kind {
        case circle(radius: Double)
        case box(width: Double, height: Double)
        case polygon(GeoPolygon)
    }

    let center: GeoHash.Position
    let kind: Kind
    /// The length of the requested unit in metres.
    let unit: Double
    /// The cosine of the centre's latitude.
    private let centerCosine: Double
    /// Positions beyond this distance, which includes a margin, are rejected by cheap tests.
    private var farDistance: Double = .infinity
    /// The threshold of `isFar`, and the smallest product of the cosines of two latitudes within `farDistance`.
    private var farSquare: Double = .infinity
    private var cosines: Double = 0

    /// The earth's quadratic mean radius in metres (WGS 84).
    static let earthRadius = 6372797.560856
    static let radiansPerDegree = Double.pi / 180
    /// Half of the world's width in metres, in the Mercator projection.
    private static let mercatorMax = 20037726.37

    init(center: GeoHash.Position, kind: Kind, unit: Double) {
        self.center = center
        self.kind = kind
        self.unit = unit
        centerCosine = Trigonometry.cosine(center.latitude * GeoShape.radiansPerDegree)
        if case .circle(let radius) = kind { ignore(beyond: radius * unit) }
    }

    /// Allows `distance(to:)` and `misses` to treat positions that are more than `distance` metres away as outside.
    mutating func ignore(beyond distance: Double) {
        // The margin is larger than any rounding error.
        farDistance = distance * 1.000001 + 1
        farSquare = (farDistance / (2 * GeoShape.earthRadius)) * (farDistance / (2 * GeoShape.earthRadius))
        // The cosine changes by at most the change of the angle, which gives a lower bound for any latitude in the circle.
        cosines = centerCosine * max(0, centerCosine - farDistance / GeoShape.earthRadius)
    }

    // MARK: distances, in metres

    /// The distance along a meridian.
    private static func latitudeDistance(_ a: Double, _ b: Double) -> Double {
        earthRadius * (b * radiansPerDegree - a * radiansPerDegree).magnitude
    }

    /// The great-circle distance of two positions (haversine).
    static func distance(_ a: GeoHash.Position, _ b: GeoHash.Position) -> Double {
        distance(a, b, cosine: Trigonometry.cosine(a.latitude * radiansPerDegree))
    }

    private static func distance(_ a: GeoHash.Position, _ b: GeoHash.Position, cosine: Double) -> Double {
        let v = Trigonometry.sine((b.longitude * radiansPerDegree - a.longitude * radiansPerDegree) / 2)
        if v == 0 { return latitudeDistance(a.latitude, b.latitude) }
        let latitude = b.latitude * radiansPerDegree
        let u = Trigonometry.sine((latitude - a.latitude * radiansPerDegree) / 2)
        let haversine = u * u + cosine * Trigonometry.cosine(latitude) * v * v
        return 2 * earthRadius * Trigonometry.arcsine(haversine.squareRoot())
    }

    /// A quick test that a position is certainly beyond `farDistance`. It compares a lower bound of the position's haversine
    /// (x - x^3/6 for sin x, and the smallest cosine) with the haversine of that distance.
    @inline(__always)
    private func isFar(_ position: GeoHash.Position) -> Bool {
        if GeoShape.latitudeDistance(position.latitude, center.latitude) > farDistance { return true }
        let beside = (position.longitude - center.longitude).magnitude * (GeoShape.radiansPerDegree / 2)
        // More than 180 degrees of longitude away, the position gets closer again from the other side, so the bound doesn't hold.
        if beside > Double.pi / 2 { return false }
        let along = (position.latitude - center.latitude).magnitude * (GeoShape.radiansPerDegree / 2)
        let (v, u) = (beside - beside * beside * beside / 6, along - along * along * along / 6)
        return u * u + cosines * v * v > farSquare
    }

    /// Whether all positions in a cell are certainly outside, because its nearest latitude and longitude are.
    func misses(_ cell: GeoHash) -> Bool {
        let area: GeoHash.Area = cell.area
        // A cell that reaches around the far side of the earth may be nearer from there.
        if max(center.longitude - area.longitudes.lowerBound, area.longitudes.upperBound - center.longitude) > 180 {
            return false
        }
        // As in `GeoHash.position`, a cell beyond the grid counts as its edge.
        let longitude: Double = GeoHash.clamped(GeoHash.clamped(center.longitude, area.longitudes), GeoHash.longitudes)
        let latitude: Double = GeoHash.clamped(GeoHash.clamped(center.latitude, area.latitudes), GeoHash.latitudes)
        return isFar(GeoHash.Position(longitude: longitude, latitude: latitude))
    }

    /// The distance of a position from the centre; nil if it lies outside.
    @inline(__always)
    func distance(to position: GeoHash.Position) -> Double? { isFar(position) ? nil : exactDistance(to: position) }

    private func exactDistance(to position: GeoHash.Position) -> Double? {
        switch kind {
        case .circle(let radius):
            let distance = GeoShape.distance(center, position, cosine: centerCosine)
            return distance > radius * unit ? nil : distance
        case .box(let width, let height):
            if GeoShape.latitudeDistance(position.latitude, center.latitude) > height * unit / 2 { return nil }
            let beside = GeoHash.Position(longitude: center.longitude, latitude: position.latitude)
            if GeoShape.distance(position, beside) > width * unit / 2 { return nil }
            return GeoShape.distance(center, position, cosine: centerCosine)
        case .polygon(let polygon):
            return polygon.contains(position) ? GeoShape.distance(center, position, cosine: centerCosine) : nil
        }
    }

    // MARK: cells to search

    /// The shape's bounds, and the distance of its farthest point in metres.
    private var reach: (bounds: Bounds, radius: Double) {
        switch kind {
        case .circle(let radius):
            return (bounds(height: unit * radius, width: unit * radius), radius * unit)
        case .box(let width, let height):
            let diagonal = ((width / 2) * (width / 2) + (height / 2) * (height / 2)).squareRoot()
            return (bounds(height: unit * height / 2, width: unit * width / 2), diagonal * unit)
        case .polygon(let polygon):
            return (polygon.bounds, polygon.radius)
        }
    }

    /// The rectangle around the shape, in degrees; it may go beyond the grid.
    struct Bounds {
        var west: Double
        var east: Double
        var south: Double
        var north: Double

        func isWithinOneCell(of cell: GeoHash.Area) -> Bool {
            func reaches(_ range: ClosedRange<Double>, _ low: Double, _ high: Double) -> Bool {
                let size: Double = range.upperBound - range.lowerBound
                return range.lowerBound - size <= low && high <= range.upperBound + size
            }
            return reaches(cell.longitudes, west, east) && reaches(cell.latitudes, south, north)
        }
    }

    /// A position in the middle cell of the search. A polygon's centre may lie on the grid's edge, or beyond it.
    private var middle: GeoHash.Position {
        guard case .polygon = kind else { return center }
        return GeoHash.Position(
            longitude: GeoHash.clamped(center.longitude, -180...179.999_999),
            latitude: GeoHash.clamped(center.latitude, -85.051_128...85.051_128))
    }

    /// The bounds of a shape that reaches so many metres from its centre.
    private func bounds(height: Double, width: Double) -> Bounds {
        let degrees = GeoShape.radiansPerDegree
        let latitude = height / GeoShape.earthRadius / degrees
        // Use the edge nearer to the pole, where the shape's width spans the most degrees of longitude.
        let edge = center.latitude < 0 ? center.latitude - latitude : center.latitude + latitude
        let longitude = width / GeoShape.earthRadius / Trigonometry.cosine(edge * degrees) / degrees
        return Bounds(
            west: center.longitude - longitude, east: center.longitude + longitude, south: center.latitude - latitude,
            north: center.latitude + latitude)
    }

    /// The step count of the finest grid in which one cell and its neighbours cover the shape.
    private func step(_ radius: Double) -> Int {
        if radius == 0 { return GeoHash.stepMax }
        var step = 1
        var range = radius
        while range < GeoShape.mercatorMax {
            range *= 2
            step += 1
        }
        step -= 2
        if center.latitude > 66 || center.latitude < -66 { step -= 1 }
        if center.latitude > 80 || center.latitude < -80 { step -= 1 }
        return min(max(step, 1), GeoHash.stepMax)
    }

    /// The neighbours of a cell in the order in which they are searched, as steps to the east and the north.
    private static let directions: InlineArray<8, (Int, Int)> = [
        (0, 1), (0, -1), (1, 0), (-1, 0), (1, 1), (-1, 1), (1, -1), (-1, -1),
    ]

    /// The cells that together cover a shape: nine at most.
    struct Cells {
        private var cells: InlineArray<9, GeoHash>
        private(set) var count = 1

        @inline(__always)
        fileprivate init(_ first: GeoHash) { cells = .init(repeating: first) }

        @inline(__always) subscript(index: Int) -> GeoHash { cells[index] }

        @inline(__always)
        fileprivate mutating func append(ifNew cell: GeoHash) {
            for index in 0..<count where cells[index].bits == cell.bits { return }
            cells[count] = cell
            count += 1
        }
    }

    /// The cells that together cover the shape, in the order in which they are searched; no cell twice.
    var cells: Cells {
        let (bounds, radius): (Bounds, Double) = reach
        let middle: GeoHash.Position = self.middle
        var step = self.step(radius)
        var hash = GeoHash(middle, step: step)
        if step > 1, !isCovered(bounds, around: hash) {
            step -= 1
            hash = GeoHash(middle, step: step)
        }
        // Valkey stops here, and misses members of some wide polygons.
        while step > 1, case .polygon = kind, !bounds.isWithinOneCell(of: hash.area) {
            step -= 1
            hash = GeoHash(middle, step: step)
        }
        let area = hash.area
        // Sides on which the middle cell already covers the shape.
        let (noSouth, noNorth) = (area.latitudes.lowerBound < bounds.south, area.latitudes.upperBound > bounds.north)
        let (noWest, noEast) = (area.longitudes.lowerBound < bounds.west, area.longitudes.upperBound > bounds.east)
        var cells = Cells(hash)
        for index in 0..<GeoShape.directions.count {
            let (east, north) = GeoShape.directions[index]
            if step >= 2, (north < 0 && noSouth) || (north > 0 && noNorth) || (east < 0 && noWest) || (east > 0 && noEast) {
                continue
            }
            cells.append(ifNew: hash.neighbour(east: east, north: north))
        }
        return cells
    }

    private func isCovered(_ bounds: Bounds, around hash: GeoHash) -> Bool {
        let north = hash.neighbour(east: 0, north: 1).area.latitudes.upperBound
        let south = hash.neighbour(east: 0, north: -1).area.latitudes.lowerBound
        let east = hash.neighbour(east: 1, north: 0).area.longitudes.upperBound
        let west = hash.neighbour(east: -1, north: 0).area.longitudes.lowerBound
        return !(north < bounds.north || south > bounds.south || east < bounds.east || west > bounds.west)
    }
}
