/// How much of each channel is kept for subscribers that come back: parameters of the cluster. Where one is 0, nothing is.
package struct HistoryLimits: Equatable {
    var messages = 1000
    /// Of the messages of one channel, with their names.
    var bytes = 1 << 20
    var seconds = 300
    /// `pubsub-resume-by-name`.
    var resumesByName: Bool = true

    package var isOff: Bool { messages == 0 || bytes == 0 || seconds == 0 }

    /// Whether a named subscriber continues where the last one of its name left.
    var resumes: Bool { resumesByName && !isOff }

    static let resumeParameter: ClusterParameter = ClusterParameter(
        name: "pubsub-resume-by-name", range: 0...1, words: ["no", "yes"], version: .fourth
    ) { values, value in
        if let value { values.history.resumesByName = value == 1 }
        return values.history.resumesByName ? 1 : 0
    }

    /// Bytes of all channels.
    static let allBytesMax = 64 << 20
    /// Channels of which only the last offset is known.
    static let restingMax = 65_536
    /// Bytes of their names.
    static let restingBytesMax = 16 << 20
    /// What a message takes besides its bytes.
    static let messageOverhead = 96
    /// Messages that one PUBLISH makes room for at most.
    static let removedPerMessage = 32
    /// Bytes that a subscriber is given when it comes back; the oldest beyond that count as missed.
    static let returnBytesMax = 8 << 20

    /// Who left is remembered for so long, or as long as messages are kept.
    static let departureSeconds = 3600
    /// Subscribers that left and are remembered.
    static let departuresMax = 65_536
    /// Bytes of a client's name with which it can come back.
    static let nameBytesMax = 256
}
