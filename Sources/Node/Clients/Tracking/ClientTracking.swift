/// What CLIENT TRACKING has turned on for a connection.
final class ClientTracking {
    struct Options: OptionSet {
        let rawValue: UInt8
        /// It is told of all keys with its prefixes, whether it has read them or not.
        static let broadcasts = Options(rawValue: 1)
        /// Only keys are noted that are read right behind CLIENT CACHING YES.
        static let optIn = Options(rawValue: 2)
        /// Keys are not noted that are read right behind CLIENT CACHING NO.
        static let optOut = Options(rawValue: 4)
        /// It is not told of its own changes.
        static let noLoop = Options(rawValue: 8)
    }

    /// CLIENT CACHING is about one command.
    enum Caching {
        case none
        /// The next command that is taken.
        case next
        /// The one that was taken last.
        case present
    }

    var options: Options = []
    /// The connection that is told instead; 0 for none.
    var redirection: UInt64 = 0
    /// That connection is gone.
    var isBroken = false
    var caching = Caching.none
    /// With `broadcasts`, in order.
    var prefixes: [[UInt8]] = []

    /// Its letters in CLIENT LIST.
    var marks: String { "t" + (isBroken ? "R" : "") + (options.contains(.broadcasts) ? "B" : "") }

    /// Whether the keys are noted that the present command reads.
    var notesKeys: Bool {
        if options.contains(.broadcasts) { return false }
        if options.contains(.optIn) { return caching == .present }
        return !options.contains(.optOut) || caching != .present
    }

    /// A command was taken. CLIENT CACHING applies to this one alone.
    func noteCommand() {
        if caching == .next { caching = .present }
    }
}
