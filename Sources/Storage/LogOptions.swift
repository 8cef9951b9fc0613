import Base

/// The sizes of a write-ahead log. They may change between restarts, because each segment's header holds its own size.
package struct LogOptions: Equatable, Sendable {
    /// Size of a segment file in bytes, a multiple of the block size, at least four blocks. An entry that does not fit gets
    /// a segment of its own size.
    package var segmentBytes: Int
    /// How many zeroed segments are prepared in advance.
    package var spareSegments: Int
    /// Segments no longer needed are kept for reuse as long as there are at most this many spares.
    package var recycledSegmentsMax: Int
    /// The approximate size limit of a frame. A frame is closed when the next record would exceed it.
    package var frameBytesMax: Int

    package init(segmentBytes: Int = 64 << 20, spareSegments: Int = 1, recycledSegmentsMax: Int = 4, frameBytesMax: Int = 4 << 20)
    {
        self.segmentBytes = segmentBytes
        self.spareSegments = spareSegments
        self.recycledSegmentsMax = recycledSegmentsMax
        self.frameBytesMax = frameBytesMax
    }

    /// Stops the process if the sizes are inconsistent.
    func checkInvariants() {
        check(segmentBytes % LogOptions.blockBytes == 0, "the segment size is a multiple of the block size")
        check(segmentBytes >= 4 * LogOptions.blockBytes, "a segment is at least four blocks")
        check(spareSegments >= 1 && recycledSegmentsMax >= spareSegments, "there is at least one spare segment")
        check(frameBytesMax >= LogOptions.blockBytes, "the frame size limit is at least one block")
    }

    /// The unit of writing in bytes: frames begin at multiples of it, and a written block is never written again.
    package static let blockBytes = 4096
    /// The largest payload of one entry (600 MiB). Larger commands are rejected before they reach the log.
    package static let entryBytesMax = 600 << 20
}
