import Base

/// How far a starting node has got with its files.
package struct LoadingProgress: Sendable {
    /// A node that has not advanced for this long is reported as hung. A step is about 1 MiB, but may hold slow scripts.
    package static let stallTime: Nanoseconds = .milliseconds(600_000)

    /// What is being done to the bytes, such as "read".
    let verb: String
    let doneBytes: Int
    let totalBytes: Int
    let advancedAt: Instant

    package init(_ verb: String, done: Int, total: Int, at now: Instant) {
        self.verb = verb
        doneBytes = done
        totalBytes = total
        advancedAt = now
    }

    private var percent: Int { totalBytes > 0 ? doneBytes * 100 / totalBytes : 0 }

    package var text: String { "\(doneBytes >> 20) of \(totalBytes >> 20) MiB \(verb) (\(percent) %)" }

    /// The fields that Redis has in INFO while it loads.
    var info: String {
        "# Persistence\r\nloading:1\r\nasync_loading:0\r\nloading_total_bytes:\(totalBytes)\r\nloading_loaded_bytes:\(doneBytes)\r\n"
            + "loading_loaded_perc:\(percent).00\r\n"
    }
}
