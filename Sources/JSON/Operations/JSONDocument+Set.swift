import Base

extension JSONDocument {
    /// The options NX and XX of JSON.SET.
    package enum SetCondition: Sendable {
        case always, ifAbsent, ifPresent
    }

    package struct Deletion: Equatable, Sendable {
        /// The number of removed values, without those inside another one.
        package let count: Int
        /// Whether the root was selected, or has lost its last child. Redis deletes the key then, and so must the caller.
        package let removesKey: Bool
    }

    /// JSON.SET: replaces the selected values. If there are none, it adds the member that the path names, provided that its
    /// object exists. Returns whether the document has changed.
    package mutating func set(
        _ path: JSONPath, to value: JSONDocument, when condition: SetCondition = .always, _ context: JSONContext
    )
        throws(JSONError) -> Bool
    {
        let locations: [Location] = try locateOutermost(path, context)
        if locations.isEmpty ? condition == .ifPresent : condition == .ifAbsent { return false }
        if locations.isEmpty { return try addMember(path, value, context) }
        try JSONDocument.admit(value, at: locations, context)
        return try edit(locations, context) { _, _ in value.root }
    }

    /// JSON.MERGE: applies a merge patch (RFC 7396) to the selected values. If there are none, it adds a member as `set` does,
    /// with the patch as it is.
    package mutating func merge(_ path: JSONPath, patch: JSONDocument, _ context: JSONContext) throws(JSONError) -> Bool {
        let locations: [Location] = try locate(path.query.segments, context)
        if locations.isEmpty { return try addMember(path, patch, context) }
        try JSONDocument.admit(patch, at: locations, context)
        return try edit(locations, context) { node, _ throws(JSONError) in try JSONDocument.merged(node, patch.root, context) }
    }

    /// JSON.DEL. If the root is selected, the document stays as it is.
    package mutating func delete(_ path: JSONPath, _ context: JSONContext) throws(JSONError) -> Deletion {
        if path.isRoot { return Deletion(count: 1, removesKey: true) }
        let locations: [Location] = try locateOutermost(path, context)
        let parents: [Location] = locations.map { Array($0.dropLast()) }
        let isChanged: Bool = try edit(parents, order: locations.indices.reversed(), context) { parent, index throws(JSONError) in
            let position: Int = Int(locations[index][parents[index].count])
            try context.chargeRemoval(at: position, from: parent)
            return context.editor.removing(at: position, from: parent)
        }
        return Deletion(count: locations.count, removesKey: isChanged && root.contentBytes == 0)
    }

    /// JSON.CLEAR: empties arrays and objects, and sets numbers to 0. Returns how many of the outermost matches have changed.
    package mutating func clear(_ path: JSONPath, _ context: JSONContext) throws(JSONError) -> Int {
        var count: Int = 0
        try edit(locateOutermost(path, context), context) { node, _ in
            if node.isContainer ? node.contentBytes == 0 : (node.number?.double ?? 0) == 0 { return nil }
            count += 1
            return node.isContainer ? context.editor.empty(node.layout) : context.editor.number(.integer(0))
        }
        return count
    }

    private static func admit(_ value: JSONDocument, at locations: [Location], _ context: JSONContext) throws(JSONError) {
        try context.admit(depth: value.root.depth + locations.reduce(0) { max($0, $1.count) })
    }

    /// Adds the member that a path without matches names.
    private mutating func addMember(_ path: JSONPath, _ value: JSONDocument, _ context: JSONContext) throws(JSONError) -> Bool {
        guard path.query.isStatic, let last = path.query.segments.last?.selectors[0] else { throw .pathNotStatic }
        let parents: [Location] = try locate(path.query.segments.dropLast(), context)
        return try edit(parents, context) { parent, _ throws(JSONError) in
            if case .index = last { throw .indexOutOfRange }
            guard case .name(let name) = last, parent.type == .object else { return nil }
            try context.admit(depth: path.query.segments.count + value.root.depth)
            return context.editor.adding(name.withView(context.editor.string), value.root, to: parent)
        }
    }

    private static func merged(_ target: JSONNode?, _ patch: JSONNode, _ context: JSONContext) throws(JSONError) -> JSONNode {
        if patch.type != .object { return patch }
        let editor: NodeEditor = context.editor
        let mark: Int = context.pool.mark
        var object: JSONNode = target.flatMap { $0.type == .object ? $0 : nil } ?? editor.empty(.object)
        for member in patch.children {
            try context.charge(bytes: member.name.count)
            try context.chargeEdit(of: object)
            let old: JSONChild? = object.member(member.name)
            if member.value.type != .null {
                let value: JSONNode = try merged(old?.value, member.value, context)
                object = old.map { editor.replacing($0, of: object, by: value) } ?? editor.adding(member.name, value, to: object)
            } else if let old {
                try context.chargeRemoval(at: old.position, from: object)
                object = editor.removing(at: old.position, from: object)
            }
            object = JSONNode(onlyValueOf: context.pool.release(from: mark, keeping: object))
        }
        return object
    }
}
