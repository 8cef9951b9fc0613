/// Replicated limits on each channel's message history. Setting any of them to 0 disables the history.
package struct HistoryLimits: Equatable {
    var messages = 1000
    /// The maximum size of one channel's messages, including the channel name.
    var bytes = 1 << 20
    var seconds = 300
    /// `pubsub-resume-by-name`.
    var resumesByName: Bool = true

    package var isOff: Bool { messages == 0 || bytes == 0 || seconds == 0 }

    /// Whether a named subscriber resumes from the position of the previous subscriber with that name.
    var resumes: Bool { resumesByName && !isOff }

    static let resumeParameter: ClusterParameter = ClusterParameter(
        name: "pubsub-resume-by-name", range: 0...1, words: ["no", "yes"], version: .fourth
    ) { values, value in
        if let value { values.history.resumesByName = value == 1 }
        return values.history.resumesByName ? 1 : 0
    }

    /// The maximum size of the history across all channels.
    static let allBytesMax = 64 << 20
    /// The maximum number of empty channels whose last offset is remembered.
    static let emptyChannelsMax = 65_536
    /// The maximum total size of their names.
    static let emptyChannelBytesMax = 16 << 20
    /// The bytes charged for each message in addition to its stored size.
    static let messageOverhead = 96
    /// The maximum number of messages trimmed in one pass of a PUBLISH.
    static let removedPerMessage = 32
    /// The maximum number of messages trimmed at the end of an entry.
    static let removedPerEntry: Int = 256
    /// The maximum bytes replayed to a resuming subscriber. Older messages are reported as a gap.
    static let returnBytesMax = 8 << 20

    /// How long a departure (a disconnected named subscriber's position) is kept. `seconds` applies instead if it is longer.
    static let departureSeconds = 3600
    /// The maximum number of stored departures.
    static let departuresMax = 65_536
    /// The maximum length of a client name that can resume.
    static let nameBytesMax = 256
}
