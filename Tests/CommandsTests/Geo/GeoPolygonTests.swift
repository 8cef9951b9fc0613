import Base
import Testing

@testable import Commands
@testable import DatabaseTestSupport
@testable import TestSupport

/// BYPOLYGON. The distances and errors are those of Valkey 9.1.
@Suite struct GeoPolygonTests {
    private let machine = LogDriver("GEOADD p 13.36 38.11 Pal 15.08 37.5 Cat 12 37 x 179.5 0 e -179.5 0 w 0 0 o")
    private let triangle = "BYPOLYGON 3 12 36 16 36 14 42"

    @Test func distancesCountFromTheCentre() {
        machine.expect(
            """
            GEOSEARCH p \(triangle) WITHDIST ASC => *2|*2|$3|Pal|$10|57123.9237|*2|$3|Cat|$11|110668.9146
            GEOSEARCH p DESC COUNT 1 \(triangle) => *1|$3|Cat
            GEOSEARCH p BYPOLYGON 3 0 0 1 1 0 1 \(triangle) COUNT 1 ANY => *1|$3|Pal
            GEOSEARCH p BYPOLYGON 3 0 0 0 0 0 0 => *0
            GEOSEARCH none \(triangle) => *0
            GEOSEARCHSTORE d p \(triangle) STOREDIST => :2
            ZRANGE d 0 -1 WITHSCORES => *4|$3|Pal|$20|5.712392373248351e+4|$3|Cat|$20|1.106689146025651e+5
            GEOSEARCHSTORE d none \(triangle) => :0
            EXISTS d => :0
            """)
    }

    @Test func edgesDoNotCrossTheAntimeridian() {
        machine.expect(
            """
            GEOSEARCH p BYPOLYGON 4 179 -1 -179 -1 -179 1 179 1 => *1|$1|o
            GEOSEARCHSTORE d p BYPOLYGON 4 -180 -85 180 -85 180 85 -180 85 => :6
            """)
    }

    @Test func invalidPolygonsAreRejected() {
        let tooFew = "-ERR GEOSEARCH BYPOLYGON must have at least 3 vertices"
        for other in ["FROMMEMBER Pal", "FROMLONLAT 1 1", "BYRADIUS 1 m", "BYBOX 1 1 m"] {
            machine.expect("GEOSEARCH p \(other) \(triangle) => -ERR syntax error")
            machine.expect("GEOSEARCH p \(triangle) \(other) => -ERR syntax error")
        }
        machine.expect(
            """
            GEOSEARCH p BYPOLYGON 2 12 36 16 36 => \(tooFew)
            GEOSEARCH p BYPOLYGON 3 12 36 16 36 14 => \(tooFew)
            GEOSEARCH p BYPOLYGON 99999999999 12 36 16 36 14 42 => -ERR invalid number of vertices
            GEOSEARCH p BYPOLYGON 3 200 36 16 36 14 42 => -ERR invalid longitude,latitude pair 200.000000,36.000000
            GEORADIUS p 1 1 1 m \(triangle) => -ERR syntax error
            GEOSEARCH p BYPOLYGON 10001\(String(repeating: " 1 1", count: 10_001)) => -ERR … and the limit is 10000
            """)
    }

    /// The expected members come from testing every member against every edge.
    @Test func theSearchFindsEveryMemberInside() {
        var random = RandomGenerator(seed: 1)
        func draw(_ low: Double, _ high: Double) -> Double { low + (high - low) * Double(random.next() >> 11) * 0x1p-53 }
        var positions: [GeoHash.Position] = []
        for number in 0..<300 {
            let position = GeoHash.Position(longitude: draw(-180, 180), latitude: draw(-85, 85))
            machine.call("GEOADD world \(position.longitude) \(position.latitude) \(number)")
            positions.append(GeoHash(position).position)
        }
        var total = 0
        for _ in 0..<100 {
            let (west, south) = (draw(-180, 170), draw(-85, 80))
            let (east, north) = (draw(west, 180), draw(south, 85))
            let corners = (0..<3 + random.index(below: 12)).map { _ in (x: draw(west, east), y: draw(south, north)) }
            let inside = positions.indices.filter { index in
                let (x, y) = (positions[index].longitude, positions[index].latitude)
                return zip(corners, corners.dropFirst() + corners.prefix(1)).count { a, b in
                    (a.y > y) != (b.y > y) && x < a.x + (b.x - a.x) * (y - a.y) / (b.y - a.y)
                } % 2 == 1
            }
            let words = corners.map { "\($0.x) \($0.y)" }.joined(separator: " ")
            let reply = machine.run("GEOSEARCH world BYPOLYGON \(corners.count) \(words)")
            expectEqual(reply.split(separator: "|").compactMap { Int($0) }.sorted(), inside, "\(words)")
            total += inside.count
        }
        #expect(total > 100)
    }

    /// Every edge of this zigzag spans all its latitudes.
    private func zigzag(vertices: Int) -> String {
        "BYPOLYGON \(vertices) " + (0..<vertices).map { "\(Double($0) / Double(vertices)) \($0 % 2)" }.joined(separator: " ")
    }

    @Test func scriptsAreChargedForTheComparisons() {
        machine.call("GEOADD q " + (0..<100).map { "0.5 0.5 \($0)" }.joined(separator: " "))
        machine.call("KV.SET-PARAMETER script-max-instructions 100000")
        let script = ["EVAL", "for i = 1, 2 do redis.call(unpack(ARGV)) end", "0"]
        func run(_ key: String) -> String {
            machine.call(script + ["GEOSEARCH", key] + zigzag(vertices: 1000).split(separator: " ").map(String.init))
        }
        expectEqual(run("p"), "$-1\r\n")
        #expect(run("q").contains("which is the limit"))
    }

    @Test(.long) func aSearchStopsAtItsWorkLimit() {
        machine.call("GEOADD q " + (0..<10_002).map { "0.5 0.5 \($0)" }.joined(separator: " "))
        machine.expect(
            """
            GEOSEARCHSTORE p q \(zigzag(vertices: 10_000)) => -ERR the search exceeds the limit of 100000000 comparisons …
            ZCARD p => :6
            """)
    }
}
