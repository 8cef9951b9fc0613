import Base
import RESP

extension Connection {
    /// Opts out of the cluster's `read-consistency`. A tool that copies or compares data would miss acknowledged writes with local reads.
    package func withLinearizableReads() throws(Failure) -> Connection {
        let deadline: Instant = monotonicNow() + .milliseconds(10_000)
        let reply: Reply = try ask(["KV.CONSISTENCY", "LINEARIZABLE"], deadline: deadline)
        guard reply.isError, let error = reply.text else { return self }
        // After ERR the server has no other mode. After NOAUTH or DENIED, the tool's first command fails with its own advice.
        if reply.hasCode(.generic, .noAuthentication, .denied) { return self }
        if reply.errorCode != .noPermission { throw Failure("\(address)", reply: reply) }
        let info: String = try ask(["INFO", "coracle"], deadline: deadline).text ?? ""
        if !info.split(whereSeparator: \.isNewline).contains("read_consistency:local") { return self }
        throw Failure(
            "\(address): \(error). The cluster's reads may be stale, so this command needs the permission +kv.consistency")
    }
}
