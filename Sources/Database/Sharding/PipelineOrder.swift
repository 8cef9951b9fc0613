/// Which of a connection's pipelined commands must execute in the order sent. Raw values are part of the state file format.
package enum PipelineOrder: Int, CaseIterable, Sendable {
    /// All of them, as in one shard.
    case strict
    /// Those on the same slot, as with a Cluster client.
    case perSlot

    /// The name in `pipeline-order` and KV.PIPELINE.
    package var name: StaticString {
        switch self {
        case .strict: "strict"
        case .perSlot: "per-slot"
        }
    }
}
