import Base

/// The mark-and-sweep garbage collector.
///
/// The script is stopped during a collection, so no write barrier is needed. The host is not blocked: a collection runs in steps,
/// and the
/// run may be paused between them. Only the run's own objects are traced. Old objects never refer to newer ones, except those
/// that the run changed (`HeapState.changes`).
struct Collector {
    enum Phase {
        case idle, marking, sweeping
    }

    var phase = Phase.idle
    /// Marked objects whose references have not been traced yet.
    var pending: [UnsafeMutableRawPointer] = []
    /// The weak tables found while marking. Their dead entries are cleared before the sweep.
    var weak: [Table] = []
    /// The link to the next object to sweep.
    var sweepCursor: UnsafeMutablePointer<UnsafeMutableRawPointer?>?
}

extension Heap {
    /// The minimum allocation between two collections, in bytes, unless the run is near its memory limit.
    static let collectAtLeast = 1 << 20

    // MARK: marking

    @inline(__always)
    func mark(_ value: Value) { if value.bits >= Value.objectsBegin { mark(object: value.address) } }

    @inline(__always)
    func mark(object: UnsafeMutableRawPointer) {
        let header = Heap.header(object)
        if !header.pointee.flags.isDisjoint(with: .settled) { return }
        header.pointee.flags.insert(.marked)
        if header.pointee.kind != .string { state.pointee.collector.pending.append(object) }
    }

    /// Begins a collection. The caller must mark the roots next.
    func beginCollection() {
        check(state.pointee.collector.phase == .idle, "one collection at a time")
        state.pointee.collector.phase = .marking
        for place in state.pointee.declared { mark(place.pointee) }
        for change in state.pointee.changes {
            switch change {
            case .table(let table, _): _ = trace(table)
            case .value(_, let place, _): mark(place.pointee)
            case .identity: break
            }
        }
    }

    /// Continues the collection for about `steps` objects. Returns the unused steps, or nil if the collection is not finished.
    func collect(_ steps: Int) -> Int? {
        var steps = steps
        while state.pointee.collector.phase == .marking {
            guard let object = state.pointee.collector.pending.popLast() else {
                clearWeakTables()
                state.pointee.collector.sweepCursor = nil
                state.pointee.collector.phase = .sweeping
                break
            }
            steps -= trace(object)
            if steps < 0 { return nil }
        }
        while state.pointee.collector.phase == .sweeping {
            steps -= 64
            if steps < 0 { return nil }
            if sweep(256) { finishCollection() }
        }
        return steps
    }

    private func finishCollection() {
        state.pointee.collector.phase = .idle
        state.pointee.collector.pending.removeAll(keepingCapacity: false)
        scheduleCollection()
    }

    /// Schedules the next collection for when memory use has doubled, or earlier if it would reach the limit.
    func scheduleCollection() {
        let live = used
        let next = min(max(live * 2, live + Heap.collectAtLeast), max(state.pointee.limits.bytesMax, live + 1024))
        state.pointee.allocator.collectAt = next + state.pointee.usedBefore
    }

    /// Marks the objects that `object` refers to. Returns the work done, in steps.
    private func trace(_ object: UnsafeMutableRawPointer) -> Int {
        switch Heap.header(object).pointee.kind {
        case .string: return 1
        case .table: return trace(Table(object))
        case .closure:
            let closure = Closure(object)
            mark(object: closure.prototype.object)
            for index in 0..<closure.captureCount { mark(object: UnsafeMutableRawPointer(closure.captures[index])) }
            return 1 + closure.captureCount
        case .native:
            let native = NativeClosure(object)
            for index in 0..<native.capturedCount { mark(native.captured(index).pointee) }
            return 1 + native.capturedCount
        case .captured:
            let variable = object.assumingMemoryBound(to: CapturedVariable.self)
            if let thread = variable.pointee.thread { mark(object: thread) } else { mark(variable.pointee.value) }
            return 1
        case .prototype: return trace(Prototype(object))
        case .thread: return trace(thread: object.assumingMemoryBound(to: Thread.self))
        }
    }

    private func trace(_ prototype: Prototype) -> Int {
        let fields = prototype.fields.pointee
        mark(object: fields.chunk)
        for index in 0..<Int(fields.constantCount) { mark(fields.constants[index]) }
        for index in 0..<Int(fields.childCount) { mark(object: fields.children[index]) }
        for index in 0..<Int(fields.variableCount) { mark(object: fields.variables[index].name) }
        for index in 0..<Int(fields.captureCount) { mark(object: fields.captures[index].name) }
        return 1 + Int(fields.constantCount + fields.variableCount)
    }

    private func trace(_ table: Table) -> Int {
        let fields = table.fields.pointee
        var keepsKeys = true
        var keepsValues = true
        if let metatable = table.metatable {
            mark(object: metatable.object)
            if let mode = metatable.get(state.pointee.modeName, self).string {
                keepsKeys = mode.view.firstIndex(of: UInt8(ascii: "k")) == nil
                keepsValues = mode.view.firstIndex(of: UInt8(ascii: "v")) == nil
                if !keepsKeys || !keepsValues { state.pointee.collector.weak.append(table) }
            }
        }
        // Strings are values, so they are never removed from weak tables.
        for position in 0..<Int(fields.arrayCapacity) where keepsValues || fields.array[position].isString {
            mark(fields.array[position])
        }
        for position in 0..<Int(fields.entryCount) {
            // Mark a key even if its value is nil, because lookups still compare against it.
            let entry = fields.entries + position
            if keepsKeys || entry.pointee.key.isString { mark(entry.pointee.key) }
            if keepsValues || entry.pointee.value.isString { mark(entry.pointee.value) }
        }
        return 1 + Int(fields.arrayCapacity) / 8 + Int(fields.entryCount) / 2
    }

    // MARK: weak tables

    /// Whether the value refers to an object that will be freed.
    private func isDead(_ value: Value) -> Bool {
        value.bits >= Value.objectsBegin && Heap.header(value.address).pointee.flags.isDisjoint(with: .settled)
    }

    private func clearWeakTables() {
        for table in state.pointee.collector.weak {
            let fields = table.fields.pointee
            for position in 0..<Int(fields.arrayCapacity) where isDead(fields.array[position]) { fields.array[position] = .nil }
            for position in 0..<Int(fields.entryCount) {
                let entry = fields.entries + position
                if isDead(entry.pointee.key) {
                    entry.pointee.key = .dead
                    entry.pointee.value = .nil
                } else if isDead(entry.pointee.value) {
                    entry.pointee.value = .nil
                }
            }
        }
        state.pointee.collector.weak.removeAll(keepingCapacity: true)
    }

    // MARK: sweeping

    /// Sweeps up to `count` objects: frees unmarked ones and unmarks the rest. Returns true at the end of the list.
    private func sweep(_ count: Int) -> Bool {
        withUnsafeMutablePointer(to: &state.pointee.objects) { first in
            var position = state.pointee.collector.sweepCursor ?? first
            for _ in 0..<count {
                guard let object = position.pointee else { return true }
                let header = Heap.header(object)
                if header.pointee.flags.contains(.marked) {
                    header.pointee.flags.remove(.marked)
                    position = UnsafeMutableRawPointer(header).assumingMemoryBound(to: UnsafeMutableRawPointer?.self)
                } else {
                    position.pointee = header.pointee.next
                    free(object)
                }
            }
            state.pointee.collector.sweepCursor = position
            return false
        }
    }

    /// Frees an object and the memory that it owns.
    func free(_ object: UnsafeMutableRawPointer) {
        let bytes: Int
        switch Heap.header(object).pointee.kind {
        case .string: bytes = ByteString.bytesOffset + ByteString(object).count
        case .table:
            Table(object).dropParts(self)
            bytes = MemoryLayout<TableObject>.size
        case .closure: bytes = Closure.capturesOffset + Closure(object).captureCount * 8
        case .native: bytes = NativeClosure.valuesOffset + NativeClosure(object).capturedCount * 8
        case .captured: bytes = MemoryLayout<CapturedVariable>.size
        case .prototype:
            dropParts(of: Prototype(object))
            bytes = MemoryLayout<PrototypeObject>.size
        case .thread:
            dropParts(of: object.assumingMemoryBound(to: Thread.self))
            bytes = MemoryLayout<Thread>.size
        }
        state.pointee.allocator.deallocate(object, bytes)
    }
}
