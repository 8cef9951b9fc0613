import ReferenceModel

/// MULTI blocks of any commands.
final class TransactionFeature: Component, Feature {
    static let name: String = "multi"

    func drawStep(_ draw: Draw) -> [Words] {
        [["MULTI"]] + (0..<draw.number(0...4)).map { _ in draw.anyCommand() } + [[draw.oneIn(10) ? "DISCARD" : "EXEC"]]
    }
}
