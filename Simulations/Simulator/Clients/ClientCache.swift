/// A client-side cache: the values that a client has read and that were not invalidated since (CLIENT TRACKING).
struct ClientCache {
    /// The tracking mode, which decides the keys that it gets invalidations for.
    enum Mode: String, CaseIterable {
        /// Keys that it has read.
        case reads = ""
        /// Keys that it has read after CLIENT CACHING YES.
        case optIn = " OPTIN"
        /// Keys that it has read, except for its own changes.
        case noLoop = " NOLOOP"
        /// All keys with a prefix.
        case broadcasts = " BCAST PREFIX "
    }

    var mode = Mode.reads
    var values: [Int: Reply] = [:]
}

/// The command that a reply to a caching client belongs to. Keys are identified by number.
enum CachingStep {
    case read(Int)
    /// INCR, DEL and PEXPIRE.
    case incremented(Int)
    case removed(Int)
    case limited
}
