import ReferenceModel

/// Bloom filters that grow, fill up, and share their pages with copies.
final class FilterFeature: Component, Feature {
    static let name: String = "filters"

    func drawCommand(_ draw: Draw) -> Words? { FilterFeature.command(on: "filter\(draw.number(0...1))", draw) }

    static func command(on key: String, _ draw: any Drawing) -> Words {
        let known: [String] = draw.model.data.live(key, in: draw.database)?.value.names ?? []
        let items: Words = (0..<draw.number(1...4)).map { _ in
            known.isEmpty || draw.oneIn(2) ? DataDraw.text(draw) : draw.choice(known)
        }
        // The largest has several pages.
        let capacity: String = "\(draw.choice([1, 3, 10, draw.client.sendsLargeValues ? 3_000 : 20]))"
        let growth: Words = draw.choice([[], ["NONSCALING"], ["EXPANSION", "1"]])
        switch draw.number(0...11) {
        case 0...1: return ["BF.RESERVE", key, "0.01", capacity] + growth
        case 2...4: return ["BF.INSERT", key, "CAPACITY", capacity] + growth + ["ITEMS"] + items
        case 5: return ["BF.ADD", key, items[0]]
        case 6: return ["BF.MADD", key] + items
        case 7: return ["BF.CARD", key]
        case 8: return DataDraw(draw, key: key).keyCommand()
        default: return ["BF.MEXISTS", key] + items
        }
    }
}
