import Base
import Synchronization

/// A bounded queue of messages with payloads, from one thread to one other. It takes no lock, so a thread that the kernel has
/// preempted never holds up the other.
///
/// Positions count bytes since the start. A message is contiguous, and is read in place.
final class Channel<Message: BitwiseCopyable>: Sendable {
    private struct Header: BitwiseCopyable {
        /// `skipsToStart` if the rest of the storage is unused.
        var payloadBytes: Int
        var message: Message
    }

    private static var skipsToStart: Int { -1 }
    private let capacity: Int
    private let address: UInt
    private let published: Atomic<Int> = Atomic(0)
    private let released: Atomic<Int> = Atomic(0)

    init(capacity: Int) {
        check(capacity.nonzeroBitCount == 1 && capacity >= 4096, "a channel's capacity is a power of two")
        self.capacity = capacity
        address = UInt(bitPattern: UnsafeMutableRawPointer.allocate(byteCount: capacity, alignment: 64))
    }

    deinit { place(0).deallocate() }

    private func place(_ position: Int) -> UnsafeMutableRawPointer {
        UnsafeMutableRawPointer(bitPattern: address).unsafelyUnwrapped + (position & (capacity - 1))
    }

    private func bytesToEnd(from position: Int) -> Int { capacity - (position & (capacity - 1)) }
    private static func size(payloadBytes: Int) -> Int { (MemoryLayout<Header>.stride + payloadBytes + 7) & ~7 }

    /// The sending thread's end.
    struct Writer {
        private let channel: Channel
        private var position: Int = 0
        private var publishedPosition: Int = 0
        /// A cached bound on `position`, so that most writes don't touch the reader's counter.
        private var end: Int = 0

        init(_ channel: Channel) { self.channel = channel }

        /// Adds a message, which the reader sees after `publish`. False if there is no room for it yet.
        mutating func write(_ message: Message, _ payload: ByteView = .empty) -> Bool {
            let (size, rest): (Int, Int) = (Channel.size(payloadBytes: payload.count), channel.bytesToEnd(from: position))
            check(size <= channel.capacity / 2, "every message fits into an empty channel")
            let start: Int = size <= rest ? position : position + rest
            if start + size > end {
                end = channel.released.load(ordering: .sequentiallyConsistent) + channel.capacity
                if start + size > end { return false }
            }
            if start != position { channel.place(position).storeBytes(of: Channel.skipsToStart, as: Int.self) }
            let place: UnsafeMutableRawPointer = channel.place(start)
            place.storeBytes(of: Header(payloadBytes: payload.count, message: message), as: Header.self)
            if !payload.isEmpty {
                (place + MemoryLayout<Header>.stride).copyMemory(from: payload.start, byteCount: payload.count)
            }
            position = start + size
            return true
        }

        /// Returns whether there was anything to publish.
        mutating func publish() -> Bool {
            if publishedPosition == position { return false }
            publishedPosition = position
            channel.published.store(position, ordering: .sequentiallyConsistent)
            return true
        }
    }

    /// The receiving thread's end.
    struct Reader {
        private let channel: Channel
        private var position: Int = 0
        private var releasedPosition: Int = 0
        private var end: Int = 0

        init(_ channel: Channel) { self.channel = channel }

        /// Makes the messages that have been published so far available to `next`. Returns whether there are any.
        @discardableResult mutating func refresh() -> Bool {
            end = channel.published.load(ordering: .sequentiallyConsistent)
            return position < end
        }

        /// The payload is valid until `release`.
        mutating func next() -> (message: Message, payload: ByteView)? {
            if position == end { return nil }
            if channel.place(position).load(as: Int.self) == Channel.skipsToStart {
                position += channel.bytesToEnd(from: position)
            }
            let place: UnsafeMutableRawPointer = channel.place(position)
            let header: Header = place.load(as: Header.self)
            position += Channel.size(payloadBytes: header.payloadBytes)
            check(position <= end, "only whole messages are published")
            return (header.message, ByteView(start: place + MemoryLayout<Header>.stride, count: header.payloadBytes))
        }

        /// Returns the space of the messages that have been read to the writer. False if there were none.
        mutating func release() -> Bool {
            if releasedPosition == position { return false }
            releasedPosition = position
            channel.released.store(position, ordering: .sequentiallyConsistent)
            return true
        }
    }
}
