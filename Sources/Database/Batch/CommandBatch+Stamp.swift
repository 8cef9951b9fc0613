import Base

extension CommandBatch {
    /// Fills in the time and seed of a payload. The leader does this when it proposes the entry, after it has collected the
    /// batches.
    package static func stamp(time: WallTime, seed: UInt64, in payload: ByteBuffer) {
        check(payload.count >= payloadHeaderBytes && payload.view[0] == version, "a payload has a header before it is stamped")
        payload.overwrite(at: 1, integer: time.microseconds)
        payload.overwrite(at: 9, integer: seed)
    }
}
