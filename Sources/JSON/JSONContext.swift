/// The limits of one command, and the work that it has done. All calls of the command share it.
package final class JSONContext {
    package var limits: JSONLimits
    /// The work so far. It depends only on content and arguments.
    package private(set) var steps: Int = 0
    /// The text written so far.
    package private(set) var outputBytes: Int = 0
    let editor: NodeEditor

    /// - Parameter seed: for the hashes of member names. No result depends on it, but a client who knows it can make lookups
    ///   slow.
    package init(seed: UInt64, limits: JSONLimits = JSONLimits()) {
        self.limits = limits
        editor = NodeEditor(pool: PagePool(), seed: seed)
    }

    /// The bytes of all pages that were written so far, including temporary ones. This may differ between replicas.
    package var writtenBytes: Int { pool.writtenBytes }

    var pool: PagePool { editor.pool }

    @inline(__always)
    package func charge(_ count: Int) throws(JSONError) {
        steps += count
        if steps > limits.stepsMax { throw .exceeded(.steps, limits.stepsMax) }
    }

    /// Charges for comparing, hashing or copying bytes.
    package func charge(bytes: Int) throws(JSONError) { try charge(1 + bytes / 32) }

    /// Charges for finding or counting the children of `container`. A flat value is scanned.
    package func chargeLookup(in container: JSONNode) throws(JSONError) {
        try charge(container.isTree ? 32 : 2 + container.contentBytes / 16)
    }

    /// Charges for a changed copy of `container`.
    func chargeEdit(of container: JSONNode) throws(JSONError) {
        try charge(container.isTree ? 160 : 16 + container.contentBytes / 8)
    }

    /// Charges what removing a child costs beyond `chargeEdit`: an index hashes two names, and three more leaves change.
    func chargeRemoval(at position: Int, from container: JSONNode) throws(JSONError) {
        if container.index == nil { return }
        try charge(bytes: container.child(at: position).name.count + container.child(at: container.count - 1).name.count)
        try charge(320)
    }

    func count(outputBytes bytes: Int) throws(JSONError) {
        outputBytes += bytes
        if outputBytes > limits.outputBytesMax { throw .exceeded(.outputBytes, limits.outputBytesMax) }
    }

    func admit(documentBytes: Int) throws(JSONError) {
        let limit: Int = min(limits.documentBytesMax, JSONLimits.documentBytesCeiling)
        if documentBytes > limit { throw .exceeded(.documentBytes, limit) }
    }

    func admit(depth: Int) throws(JSONError) {
        if depth > JSONLimits.depthMax { throw .exceeded(.depth, JSONLimits.depthMax) }
    }
}
