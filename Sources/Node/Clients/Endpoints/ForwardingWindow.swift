/// Limits a connection's forwarded commands whose replies may be large. Their size can't be estimated, so each pipeline starts with
/// a few, and the limit doubles with every round trip.
struct ForwardingWindow {
    private static let sizeMax: Int = 128

    private var size: Int = NodeLimits().forwardingWindowMin
    private var wasFilled: Bool = false

    /// Call before the first command of a connection that has none in flight.
    mutating func beginRound(sizeMin: Int) {
        size = wasFilled ? min(2 * size, ForwardingWindow.sizeMax) : sizeMin
        wasFilled = false
    }

    mutating func admits(_ inFlight: Int) -> Bool {
        if inFlight >= size { wasFilled = true }
        return inFlight < size
    }
}
