import Base

extension JSONDocument {
    /// Returns the value that replaces a selected one, or nil to leave it. The second argument is the index of its location.
    typealias Change = (JSONNode, Int) throws(JSONError) -> JSONNode?

    /// Applies `change` at all locations, or throws and leaves the document as it was. Returns whether a value was replaced.
    ///
    /// Later and deeper locations come first, so that no change shifts a location that is still to come. A location that is
    /// listed twice is changed twice.
    @discardableResult
    mutating func edit(_ locations: [Location], _ context: JSONContext, _ change: Change) throws(JSONError) -> Bool {
        let order: [Int] = locations.indices.sorted { first, second in
            locations[first] == locations[second] ? first < second : locations[second].lexicographicallyPrecedes(locations[first])
        }
        return try edit(locations, order: order, context, change)
    }

    mutating func edit(_ locations: [Location], order: [Int], _ context: JSONContext, _ change: Change) throws(JSONError) -> Bool
    {
        let mark: Int = context.pool.mark
        defer { context.pool.release(from: mark) }
        var latest: JSONPage?
        for index in order {
            let before: JSONNode = latest.map(JSONNode.init(onlyValueOf:)) ?? root
            let after: JSONNode? = try JSONDocument.edit(before, at: locations[index][...], context) { node throws(JSONError) in
                try change(node, index)
            }
            guard let after else { continue }
            if after.encodedBytes > encodedBytes { try context.admit(documentBytes: after.encodedBytes) }
            if after.encodedBytes - encodedBytes > max(0, context.limits.growthBytesMax) {
                throw .exceeded(.growthBytes, context.limits.growthBytesMax)
            }
            latest = context.pool.release(from: mark, keeping: after)
        }
        guard let latest else { return false }
        self = JSONDocument(sharing: latest)
        return true
    }

    private static func edit(
        _ node: JSONNode, at location: ArraySlice<Int32>, _ context: JSONContext,
        _ change: (JSONNode) throws(JSONError) -> JSONNode?
    ) throws(JSONError) -> JSONNode? {
        guard let position = location.first else {
            try context.chargeEdit(of: node)
            return try change(node)
        }
        try context.chargeLookup(in: node)
        let child: JSONChild = node.child(at: Int(position))
        guard let value = try edit(child.value, at: location.dropFirst(), context, change) else { return nil }
        try context.chargeEdit(of: node)
        return context.editor.replacing(child, of: node, by: value)
    }

    /// Changes each selected value that `change` has a result for. Returns the results in the order of the matches.
    mutating func update<Result>(
        _ path: JSONPath, _ context: JSONContext,
        _ change: (JSONNode, _ depth: Int) throws(JSONError) -> (value: JSONNode?, result: Result)?
    ) throws(JSONError) -> [Result?] {
        let locations: [Location] = try locate(path.query.segments, context)
        var results: [Result?] = [Result?](repeating: nil, count: locations.count)
        try edit(locations, context) { node, index throws(JSONError) in
            guard let (value, result) = try change(node, locations[index].count) else { return nil }
            results[index] = result
            return value
        }
        return results
    }

    /// The distinct selected locations that are not inside another one, in ascending order.
    func locateOutermost(_ path: JSONPath, _ context: JSONContext) throws(JSONError) -> [Location] {
        var outermost: [Location] = []
        for location in try locate(path.query.segments, context).sorted(by: { $0.lexicographicallyPrecedes($1) }) {
            if let last = outermost.last, location.starts(with: last) { continue }
            outermost.append(location)
        }
        return outermost
    }
}
