import ReferenceModel

/// Commands of all data types on a few keys that all clients share. A key is named after its usual type, such as `list0`.
final class DataFeature: Component, Feature {
    static let name: String = "data"

    /// Resizing is slow in the model, so a run does it at most once.
    private var hasResized: Bool = false

    func drawCommand(_ draw: Draw) -> Words? { DataDraw.command(of: draw.choice(DataDraw.types), draw) }

    func drawStep(_ draw: Draw) -> [Words] {
        guard draw.oneIn(20), options.latencyBound == nil else { return drawCommand(draw).map { [$0] } ?? [] }
        let type: String = draw.choice(DataDraw.types)
        let data: DataDraw = DataDraw(draw, key: DataDraw.key(of: type, draw))
        // Runs with tiny fragments can't afford large commands.
        guard draw.oneIn(3), draw.client.generator.bytesMax > 6_000 else { return data.expiryStep() }
        if !hasResized && options.seed % 2 == 0 {
            hasResized = true
            return data.resizingStep()
        }
        return [data.bulkCommand(type)]
    }
}
