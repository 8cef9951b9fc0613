import Base

/// What every object of the heap begins with.
struct ObjectHeader {
    /// The object that was made before this one.
    var next: UnsafeMutableRawPointer?
    var kind: ObjectKind
    var flags: ObjectFlags
    /// Of a table: for each metamethod that is often looked for, whether it is known to be absent.
    var absentEvents: UInt16 = 0
    /// The number that `tostring` shows; 0 until it is asked for.
    var identity: UInt32 = 0
}

enum ObjectKind: UInt8 {
    case string, table, closure, native, thread, prototype, captured
}

struct ObjectFlags: OptionSet {
    let rawValue: UInt8
    /// Reached by the collection that is under way.
    static let marked = ObjectFlags(rawValue: 1)
    /// Made before this run: a run that changes it notes first what was there.
    static let old = ObjectFlags(rawValue: 2)
    /// Scripts may not write to the table.
    static let readOnly = ObjectFlags(rawValue: 4)
    /// An old captured variable whose first value this run has noted.
    static let noted = ObjectFlags(rawValue: 8)
    /// A collection has nothing to do with the object any more.
    static let settled: ObjectFlags = [.marked, .old]
    /// A write needs more than a store.
    static let guarded: ObjectFlags = [.old, .readOnly]
}

/// What the heap knows; stands behind a constant pointer so that no access to it counts references or is checked for exclusivity.
struct HeapState {
    var allocator = Allocator()
    /// Of what was made outside of runs while a run is under way, and the other way round.
    var otherAllocator = Allocator()
    /// The newest object of the run.
    var objects: UnsafeMutableRawPointer?
    /// Bytes that were in use when the run began.
    var usedBefore = 0
    /// Instructions of the run that aren't part of the budget under way.
    var instructionsLeft = 0
    var collector = Collector()
    var limits: Limits
    /// Of the hashes of strings. No order that a script sees depends on it.
    let seed: UInt64
    /// The identity that the next object gets that is asked for one.
    var nextIdentity: UInt32 = 1
    /// What the run changed in old objects.
    var changes: [Change] = []
    /// Global variables that each run sets, and that are nil between two.
    var declared: [UnsafeMutablePointer<Value>] = []
    /// The buckets of every table without hash part: one that is empty.
    let emptyBuckets: UnsafeMutablePointer<UInt32>
    /// Strings that the library has: names in programs are these objects.
    var names = StringPool()
    var emptyString: ByteString
    /// "__mode"
    var modeName: ByteString
}

/// Objects and their memory. A handle of one word: copies are the same heap.
package struct Heap: BitwiseCopyable {
    let state: UnsafeMutablePointer<HeapState>

    init(limits: Limits, seed: UInt64) {
        let emptyBuckets = UnsafeMutablePointer<UInt32>.allocate(capacity: 1)
        emptyBuckets.initialize(to: Entry.none)
        state = .allocate(capacity: 1)
        // The empty string is no object of the heap, and never freed by it.
        let empty = UnsafeMutableRawPointer.allocate(byteCount: 32, alignment: 16)
        empty.initializeMemory(as: ObjectHeader.self, to: ObjectHeader(next: nil, kind: .string, flags: .old))
        empty.storeBytes(of: 0, toByteOffset: ByteString.hashOffset, as: UInt64.self)
        state.initialize(
            to: HeapState(
                limits: limits, seed: seed, emptyBuckets: emptyBuckets, emptyString: ByteString(empty),
                modeName: ByteString(empty)))
    }

    func destroy() {
        state.pointee.allocator.destroy()
        state.pointee.otherAllocator.destroy()
        state.pointee.emptyBuckets.deallocate()
        state.pointee.emptyString.object.deallocate()
        state.deinitialize(count: 1)
        state.deallocate()
    }

    /// Memory for an object with its header filled in.
    @inline(__always)
    func makeObject(_ kind: ObjectKind, bytes: Int) -> UnsafeMutableRawPointer {
        let object = state.pointee.allocator.allocate(bytes)
        object.initializeMemory(as: ObjectHeader.self, to: ObjectHeader(next: state.pointee.objects, kind: kind, flags: []))
        state.pointee.objects = object
        return object
    }

    /// A string whose `count` bytes the caller writes before it makes anything else.
    @inline(__always)
    func makeString(count: Int) -> ByteString {
        check(count <= Limits.stringBytesEver, "who makes a long string asks for room first")
        let object = makeObject(.string, bytes: ByteString.bytesOffset + count)
        object.storeBytes(of: 0, toByteOffset: ByteString.hashOffset, as: UInt32.self)
        object.storeBytes(of: UInt32(truncatingIfNeeded: count), toByteOffset: ByteString.countOffset, as: UInt32.self)
        return ByteString(object)
    }

    /// A string with a copy of the bytes, whose making counts.
    package func makeString(_ bytes: ByteView) -> ByteString {
        charge(bytes: bytes.count)
        let string = makeString(count: bytes.count)
        (string.object + ByteString.bytesOffset).copyMemory(from: bytes.start, byteCount: bytes.count)
        return string
    }

    /// A string with the UTF-8 bytes of a text. Not for hot paths.
    package func makeString(_ text: String) -> ByteString {
        var copy = text
        return copy.withUTF8 { makeString(ByteView(UnsafeRawBufferPointer($0))) }
    }

    /// The hash of a string, which is never 0.
    @inline(__always)
    func hash(_ string: ByteString) -> UInt32 {
        let known = string.storedHash
        return known != 0 ? known : computeHash(string)
    }

    @inline(never)
    private func computeHash(_ string: ByteString) -> UInt32 {
        let value = hash(of: string.view)
        string.storedHash = value
        return value
    }

    /// The hash that a string of these bytes has.
    func hash(of bytes: ByteView) -> UInt32 { UInt32(truncatingIfNeeded: Base.hash(bytes, seed: state.pointee.seed)) | 1 }

    /// Bytes that the run has in use.
    var used: Int { state.pointee.allocator.used - state.pointee.usedBefore }

    /// Whether the run has more memory in use than it may reach between two collections.
    var isFull: Bool { used > state.pointee.limits.bytesMax + state.pointee.limits.stringBytesMax }

    /// Instructions that the run has left. A collection that is due doesn't count.
    var instructionsLeft: Int {
        let budget = state.pointee.allocator.budget
        return state.pointee.instructionsLeft + budget + (budget < -Allocator.collectionDue / 2 ? Allocator.collectionDue : 0)
    }

    /// Counts work on so many bytes as instructions of the run. Where it has none left, it ends behind the instruction under way.
    @inline(__always)
    func charge(bytes: Int) { if bytes >= 64 { state.pointee.allocator.budget -= bytes >> 4 } }

    /// Counts work as so many instructions of the run.
    @inline(__always)
    func charge(steps: Int) { state.pointee.allocator.budget -= steps }

    /// Counts values that are copied from one place of a stack to another: there may be thousands in one instruction.
    @inline(__always)
    func charge(values: Int) { if values >= 16 { state.pointee.allocator.budget -= values >> 2 } }

    /// Throws where the run hasn't so many instructions left. What it had is used up then, and no more: the work isn't done.
    @inline(never)
    func requireInstructions(_ steps: Int) throws(Failure) {
        let left = instructionsLeft
        if steps <= left { return }
        charge(steps: max(left + 1, 0))
        throw .limit(.instructions)
    }

    /// Throws where the run has no instructions left: for native functions that go on after work that was counted.
    @inline(__always)
    func requireInstructions() throws(Failure) {
        if state.pointee.allocator.budget < 0 && instructionsLeft < 0 { throw .limit(.instructions) }
    }

    /// Whether a native function has counted so much since the run had `left` instructions that it should let the machine pause.
    func isTurnOver(since left: Int) -> Bool { left - instructionsLeft > StringLibrary.stepsPerTurn }

    /// Throws unless a string of `bytes` bytes is allowed and there is memory for it. To be called before anything is built that
    /// is much larger than what it is built from.
    ///
    /// What is in use may be garbage, as nothing is collected here: so there is room for one more string than the limit allows.
    package func requireRoom(forString bytes: Int) throws(Failure) {
        let limits = state.pointee.limits
        if bytes > limits.stringBytesMax { throw .message("string length overflow") }
        if bytes > limits.bytesMax + limits.stringBytesMax - used { throw .limit(.memory) }
    }

    /// Throws when the run has used more memory than it may.
    package func requireRoom() throws(Failure) { if isFull { throw .limit(.memory) } }
}
