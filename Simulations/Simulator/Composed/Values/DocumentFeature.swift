import ReferenceModel

/// JSON documents that get many edits, because few other commands use their keys.
final class DocumentFeature: Component, Feature {
    static let name: String = "documents"

    private var quota: Rehearsal.Quota = Rehearsal.Quota()

    private func drawKey(_ draw: Draw) -> String { draw.choice(["json2", "json2", "json0", "json1"]) }

    func drawCommand(_ draw: Draw) -> Words? { DocumentDraw(draw, key: drawKey(draw)).command() }

    /// No other client changes this key, so the rehearsal is usually exact.
    func drawUrgentStep(_ draw: Draw) -> [Words]? {
        guard quota.take(draw, options) else { return nil }
        return Rehearsal.transaction(draw) { DocumentDraw($0, key: "json1\(draw.client.index)").command() }
    }

    func drawStep(_ draw: Draw) -> [Words] {
        let key: String = drawKey(draw)
        let document: DocumentDraw = DocumentDraw(draw, key: key)
        switch draw.number(0...19) {
        // A copy shares its pages with the original.
        case 0: return [["COPY", key, drawKey(draw), "REPLACE"]]
        case 1: return [["PEXPIRE", key, "\(draw.choice([20, 5_000]))"]]
        case 2...4: return [document.command(), document.readBack()]
        case 5...8: return Rehearsal.transaction(draw) { DocumentDraw($0, key: key).command() }
        default: return (0..<draw.number(1...2)).map { _ in document.command() }
        }
    }
}
