import Base

/// What a run changed in an object that is older than itself, as it was before.
///
/// At the end of a run everything that it made is dropped at once and every change is taken back. So each run finds the same
/// state, whatever ran before it on the same node, and nothing old ever refers to something dropped.
enum Change {
    /// The whole table. From the first change on it has parts of its own in the run's memory.
    case table(Table, TableObject)
    /// One value inside an object.
    case value(UnsafeMutableRawPointer, UnsafeMutablePointer<Value>, Value)
    /// The number that `tostring` showed.
    case identity(UnsafeMutableRawPointer)
}

extension Heap {
    @inline(__always)
    static func header(_ object: UnsafeMutableRawPointer) -> UnsafeMutablePointer<ObjectHeader> {
        object.assumingMemoryBound(to: ObjectHeader.self)
    }

    /// To be called before a value inside an object is overwritten that is no table.
    @inline(__always)
    func willChange(_ place: UnsafeMutablePointer<Value>, of object: UnsafeMutableRawPointer) {
        if Heap.header(object).pointee.flags.contains(.old) { noteChange(place, of: object) }
    }

    @inline(never)
    private func noteChange(_ place: UnsafeMutablePointer<Value>, of object: UnsafeMutableRawPointer) {
        // Notes don't count as the run's memory, so a loop must not add one for each assignment.
        let header = Heap.header(object)
        if header.pointee.flags.contains(.noted) { return }
        if header.pointee.kind == .captured { header.pointee.flags.insert(.noted) }
        state.pointee.changes.append(.value(object, place, place.pointee))
    }

    /// The number by which `tostring` tells objects apart: the same on every machine.
    func identity(of object: UnsafeMutableRawPointer) -> UInt32 {
        let header = Heap.header(object)
        if header.pointee.identity == 0 {
            header.pointee.identity = state.pointee.nextIdentity
            state.pointee.nextIdentity += 1
            if header.pointee.flags.contains(.old) { state.pointee.changes.append(.identity(object)) }
        }
        return header.pointee.identity
    }
}

extension Table {
    /// Makes a write to a guarded table possible, or throws where scripts may not write.
    @inline(never)
    func allowWrite(_ heap: Heap) throws(Failure) {
        if isReadOnly { throw .machine("Attempt to modify a readonly table") }
        noteChange(heap)
    }

    /// Gives an old table parts of the run's own, which may be changed.
    func noteChange(_ heap: Heap) {
        let old = fields.pointee
        if !old.header.flags.contains(.old) { return }
        heap.state.pointee.changes.append(.table(self, old))
        fields.pointee.header.flags.remove(.old)
        if old.arrayCapacity > 0 {
            let bytes = Int(old.arrayCapacity) * 8
            let copy = heap.state.pointee.allocator.allocate(bytes)
            copy.copyMemory(from: old.array, byteCount: bytes)
            heap.charge(bytes: bytes)
            fields.pointee.array = copy.assumingMemoryBound(to: Value.self)
        }
        if old.buckets != heap.state.pointee.emptyBuckets {
            let capacity = Int(old.bucketMask) + 1
            let copy = heap.state.pointee.allocator.allocate(Table.entryBytes(capacity))
            copy.copyMemory(from: old.entries, byteCount: Table.entryBytes(capacity))
            heap.charge(bytes: Table.entryBytes(capacity))
            fields.pointee.entries = copy.assumingMemoryBound(to: Entry.self)
            fields.pointee.buckets = (copy + capacity * MemoryLayout<Entry>.stride).assumingMemoryBound(to: UInt32.self)
        }
    }
}

extension Table {
    /// Gives the table a metatable, or none.
    func setMetatable(_ metatable: Table?, _ heap: Heap) throws(Failure) {
        if !fields.pointee.header.flags.isDisjoint(with: .guarded) { try allowWrite(heap) }
        fields.pointee.metatable = metatable?.object
    }
}

extension Heap {
    /// Lets a collection begin between the next two instructions.
    func requestCollection() {
        if state.pointee.allocator.collectAt != .max { state.pointee.allocator.requestCollection() }
    }
}
