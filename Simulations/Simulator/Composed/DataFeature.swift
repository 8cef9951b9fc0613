import ReferenceModel

/// Commands on a few keys that all clients share.
final class DataFeature: Component, Feature {
    static let name: String = "data"

    func drawCommand(_ draw: Draw) -> Words? {
        let key: String = "string\(draw.number(0...2))"
        if draw.oneIn(2) { return ["GET", key] }
        return ["SET", key, draw.client.nextToken()] + (draw.oneIn(3) ? ["PX", "\(draw.number(1...100))"] : [])
    }
}
