import Base

/// The main thread's time for one pass over the whole state, such as a state file or a digest.
struct PassCost {
    /// For data that no pass has measured. It is about the cost of saving small keys, which are the most expensive.
    private static let nanosecondsPerByte: UInt64 = 8

    /// The last pass, and the size of its data.
    var time: Nanoseconds = Nanoseconds(0)
    var dataBytes: Int = 0

    func estimate(dataBytes current: Int) -> Nanoseconds {
        if current < dataBytes { return Nanoseconds(UInt64(Double(time.rawValue) * Double(current) / Double(dataBytes))) }
        return Nanoseconds(time.rawValue + UInt64(current - dataBytes) * PassCost.nanosecondsPerByte)
    }

    mutating func add(_ slice: Nanoseconds) { time = Nanoseconds(time.rawValue + slice.rawValue) }
}
