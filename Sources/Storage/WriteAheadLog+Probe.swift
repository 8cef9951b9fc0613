import Base

extension WriteAheadLog {
    /// The part of `writtenBytes` that is durable.
    package var durableBytes: Int { writtenBytes - (writing?.frame.block.buffer.count ?? 0) }

    /// Makes a durable write where the next frame will go, to test the disk of an idle log. The block is zeroed, as after a torn
    /// frame, and the next frame overwrites it. So the log does not grow, and a crash during the write loses nothing.
    ///
    /// - Returns: the number of the operation. Nil if the segment is full; the next `flush` then writes a seal to a new one.
    package func probe(into operations: inout [DiskOperation]) -> UInt64? {
        check(isIdle && recoveryOperations.isEmpty, "only an idle log is probed")
        guard let current = segments.last, current.number > abandonedThrough,
            position + LogFormat.blockBytes <= current.byteCount
        else {
            endsInSeal = false
            seal()
            return nil
        }
        let block: DiskBlock = DiskBlock(capacity: LogFormat.blockBytes)
        block.buffer.append(zeros: LogFormat.blockBytes)
        return emit(.write(name: current.name, offset: position, block: block), into: &operations)
    }
}
