import Base

/// The area of BYPOLYGON. As in Valkey, its edges are straight lines in longitude and latitude, so none crosses the antimeridian,
/// and a position is inside if a ray to the east crosses an odd number of edges.
///
/// An instance serves one search, and counts its work.
final class GeoPolygon {
    static let verticesMax: Int = 10_000
    /// The limit on the comparisons of a position with an edge, in one search.
    static let comparisonsMax: Int = 100_000_000
    private static let bandsMax: Int = 64

    let bounds: GeoShape.Bounds
    /// The direction of the sum of the vertices, seen from the middle of the earth. Distances count from here.
    let center: GeoHash.Position
    private(set) var comparisons: Int = 0

    private let vertices: [GeoHash.Position]
    /// For each band of latitudes, the edges that reach into it. Edge `n` leads from vertex `n` to the one before it.
    private var bands: [[UInt16]]

    init(_ vertices: [GeoHash.Position]) {
        check(vertices.count >= 3 && vertices.count <= GeoPolygon.verticesMax, "a polygon's vertex count is within bounds")
        var bounds: GeoShape.Bounds = GeoShape.Bounds(west: .infinity, east: -.infinity, south: .infinity, north: -.infinity)
        var (x, y, z): (Double, Double, Double) = (0, 0, 0)
        let radians: Double = GeoShape.radiansPerDegree
        for vertex in vertices {
            bounds.west = min(bounds.west, vertex.longitude)
            bounds.east = max(bounds.east, vertex.longitude)
            bounds.south = min(bounds.south, vertex.latitude)
            bounds.north = max(bounds.north, vertex.latitude)
            let cosine: Double = Trigonometry.cosine(vertex.latitude * radians)
            x += cosine * Trigonometry.cosine(vertex.longitude * radians)
            y += cosine * Trigonometry.sine(vertex.longitude * radians)
            z += Trigonometry.sine(vertex.latitude * radians)
        }
        self.bounds = bounds
        self.vertices = vertices
        center = GeoHash.Position(
            longitude: Trigonometry.arctangent(y: y, x: x) / radians,
            latitude: Trigonometry.arctangent(y: z, x: (x * x + y * y).squareRoot()) / radians)
        bands = Array(repeating: [], count: min(vertices.count, GeoPolygon.bandsMax))
        for edge in vertices.indices {
            let (first, second): (Int, Int) = (band(of: vertices[edge].latitude), band(of: end(of: edge).latitude))
            for index in min(first, second)...max(first, second) { bands[index].append(UInt16(edge)) }
        }
    }

    /// Whether the search has run into `comparisonsMax`. Its result is then incomplete.
    var isExhausted: Bool { comparisons > GeoPolygon.comparisonsMax }

    /// The distance of the farthest corner of `bounds` from the centre, in metres.
    var radius: Double {
        var radius: Double = 0
        for longitude in [bounds.west, bounds.east] {
            for latitude in [bounds.south, bounds.north] {
                radius = max(radius, GeoShape.distance(center, GeoHash.Position(longitude: longitude, latitude: latitude)))
            }
        }
        return radius
    }

    func contains(_ position: GeoHash.Position) -> Bool {
        let (longitude, latitude): (Double, Double) = (position.longitude, position.latitude)
        guard longitude >= bounds.west, longitude <= bounds.east, latitude >= bounds.south, latitude <= bounds.north, !isExhausted
        else { return false }
        let edges: [UInt16] = bands[band(of: latitude)]
        comparisons += edges.count
        var isInside: Bool = false
        for edge in edges {
            let (from, to): (GeoHash.Position, GeoHash.Position) = (vertices[Int(edge)], end(of: Int(edge)))
            if (from.latitude > latitude) == (to.latitude > latitude) { continue }
            let offset: Double = (to.longitude - from.longitude) * (latitude - from.latitude) / (to.latitude - from.latitude)
            if longitude < offset + from.longitude { isInside.toggle() }
        }
        return isInside
    }

    private func end(of edge: Int) -> GeoHash.Position { vertices[(edge == 0 ? vertices.count : edge) - 1] }

    /// It never decreases with the latitude, which must lie within `bounds`.
    private func band(of latitude: Double) -> Int {
        if latitude >= bounds.north { return bands.count - 1 }
        return min(Int((latitude - bounds.south) / (bounds.north - bounds.south) * Double(bands.count)), bands.count - 1)
    }
}
