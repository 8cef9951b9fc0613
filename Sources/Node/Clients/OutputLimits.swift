import Base

/// The output buffer limits of a client class (`client-output-buffer-limit`).
struct OutputLimits {
    /// The hard limit in bytes, at which a client is closed; 0 for none.
    var hard = 0
    /// The soft limit in bytes, which a client may exceed for at most `softTime`; `Int.max` for none.
    var soft = Int.max
    var softTime = Nanoseconds.milliseconds(0)

    /// The lower of the two limits.
    var lowest: Int { min(hard == 0 ? Int.max : hard, soft) }

    private static let classes = ["normal", "slave", "pubsub"]

    /// Merges the settings in `text` (four words per class) with `current` into `normalized`. Returns the error, or nil.
    static func rejectionReason(to text: String, current: String, normalized: inout String) -> String? {
        let fields = text.split(separator: " ").map(String.init)
        var values = current.split(separator: " ").map(String.init)
        if fields.isEmpty || fields.count % 4 != 0 { return "Wrong number of arguments in buffer limit configuration." }
        for start in stride(from: 0, to: fields.count, by: 4) {
            let name = fields[start].lowercased() == "replica" ? "slave" : fields[start].lowercased()
            guard let place = classes.firstIndex(of: name) else {
                return "Invalid client class specified in buffer limit configuration."
            }
            guard let hard = parseMemorySize(fields[start + 1]),
                let soft = parseMemorySize(fields[start + 2]),
                let seconds = Int32(fields[start + 3]), seconds >= 0
            else { return "Error in hard, soft or soft_seconds setting in buffer limit configuration." }
            values.replaceSubrange(place * 4..<place * 4 + 4, with: [name, String(hard), String(soft), String(seconds)])
        }
        normalized = values.joined(separator: " ")
        return nil
    }

    /// The limits of all classes but `pubsub`, in a text that `rejectionReason` has normalized.
    static func ignoredPart(of text: String) -> [Substring] { text.split(separator: " ").dropLast(4) }

    /// Reads the limits of one class from a text that `rejectionReason` has normalized.
    init(of name: String, in text: String) {
        let fields = text.split(separator: " ").map(String.init)
        guard let place = fields.firstIndex(of: name), place + 3 < fields.count, let hard = Int(fields[place + 1]),
            let soft = Int(fields[place + 2]), let seconds = UInt64(fields[place + 3])
        else {
            unreachable("every client class has output limits")
        }
        self.hard = hard
        // As in Redis, a soft limit with a time of 0 is disabled.
        self.soft = soft == 0 || seconds == 0 ? Int.max : soft
        softTime = .milliseconds(seconds * 1000)
    }
}
