import Base
import JSON
import RESP

/// Reads the values that a reply has for each key.
struct ContentLoader {
    private struct Column {
        let name: [UInt8]
        let identifier: [UInt8]
        let path: JSONPath?
    }

    private static let keyName: [UInt8] = Array("__key".utf8)

    private let plan: SearchPlan
    private let meter: WorkMeter
    private let json: JSONContext = JSONContext(seed: 0)
    private var probes: [(position: Int, name: [UInt8])] = []
    private var columns: [Column] = []
    private var bytes: Int = 0

    init(_ plan: SearchPlan, _ definition: IndexDefinition, _ meter: WorkMeter) throws(SearchError) {
        self.plan = plan
        self.meter = meter
        json.limits.outputBytesMax = plan.bytesMax
        var wanted: [[UInt8]] = plan.query.probes.compactMap(\.name)
        if case .field(let position) = plan.order { wanted.append(definition.fields[position].name) }
        if definition.isJSON { wanted.append([UInt8(ascii: "$")]) }
        for item in plan.request.returned ?? wanted.map({ SearchRequest.Returned(identifier: $0, name: $0) }) {
            if let probe = plan.query.probes.firstIndex(where: { $0.name == item.identifier }) {
                probes.append((probe, item.name))
            } else if let field = definition.position(of: item.identifier).map({ definition.fields[$0] }) {
                columns.append(Column(name: item.name, identifier: field.identifier, path: field.path))
            } else {
                let isPath: Bool = definition.isJSON && item.identifier.first == UInt8(ascii: "$")
                columns.append(
                    Column(name: item.name, identifier: item.identifier, path: isPath ? try Field.path(item.identifier) : nil))
            }
        }
    }

    mutating func content(of record: Record, at key: [UInt8], distances: [Double?]) throws(SearchError) -> [Row.Value] {
        var values: [Row.Value] = []
        for probe in probes {
            if let distance = distances[probe.position] {
                try add(probe.name, ContentLoader.text(ofDistance: distance), to: &values)
            }
        }
        try meter.charge(40 + 20 * columns.count)
        for column in columns where column.identifier == ContentLoader.keyName { try add(column.name, key, to: &values) }
        switch record.content {
        case .hash(let hash):
            for column in columns where column.identifier != ContentLoader.keyName {
                // The name of the sort field must not hide a stored field.
                let stored: [UInt8]? = plan.request.returned == nil ? hash.value(of: column.name) : nil
                if let text = stored ?? hash.value(of: column.identifier) { try add(column.name, text, to: &values) }
            }
            if plan.request.returned != nil { break }
            let taken: [[UInt8]] = values.map(\.name)
            hash.forEach { name, text in
                if bytes > plan.bytesMax || taken.contains(name) { return }
                try? add(name, text, to: &values)
            }
            if bytes > plan.bytesMax { throw plan.tooLarge }
            try meter.charge(0)
        case .json(let document):
            for column in columns {
                guard let path = column.path, let text = try text(at: path, in: document) else { continue }
                try add(column.name, text, to: &values)
            }
        }
        return values
    }

    private mutating func add(_ name: [UInt8], _ text: [UInt8]?, to values: inout [Row.Value]) throws(SearchError) {
        let size: Int = 96 + name.count + (text?.count ?? 0)
        bytes += size
        if bytes > plan.bytesMax { throw plan.tooLarge }
        values.append(Row.Value(name: name, text: text))
        try meter.charge(size / 16)
    }

    /// Nil if the path selects nothing, and `.some(nil)` for null.
    private func text(at path: JSONPath, in document: JSONDocument) throws(SearchError) -> [UInt8]?? {
        let (output, steps): (ByteBuffer, Int) = (ByteBuffer(), json.steps)
        json.limits.stepsMax = steps + SearchLimits.pathStepsMax
        defer {
            meter.add(json.steps - steps)
            withExtendedLifetime((document, output)) {}
        }
        do throws(JSONError) {
            let matches: [JSONNode] = try document.select(path, json)
            guard let first = matches.first else { return nil }
            if plan.request.dialect >= 3 || first.isContainer {
                try JSONTextWriter.write(plan.request.dialect >= 3 ? .array(matches) : .value(first), to: output, json)
                return output.view.array
            }
            if let boolean = first.boolean { return [UInt8(ascii: boolean ? "1" : "0")] }
            switch first.number {
            case .float(let number): return Array(formatDouble(number).utf8)
            case .integer(let number): return Array(String(number).utf8)
            case .unsigned(let number): return Array(String(number).utf8)
            case nil: return .some(first.type == .null ? nil : first.withBytes { $0.array })
            }
        } catch {
            throw SearchError(error.message)
        }
    }

    /// C's `%.12g`, rounded from the shortest digits of the number.
    static func text(ofDistance value: Double) -> [UInt8] {
        if value == 0 || !value.isFinite { return Array(formatDouble(value == 0 ? 0 : value).utf8) }
        let zero: UInt8 = UInt8(ascii: "0")
        let parts: [Substring] = formatDouble(value.magnitude).split(separator: "e")
        let mantissa: [UInt8] = Array(parts[0].utf8)
        let all: [UInt8] = mantissa.filter { $0 >= zero }
        let significant: [UInt8] = Array(all.drop { $0 == zero })
        var exponent: Int = (mantissa.firstIndex(of: UInt8(ascii: ".")) ?? all.count) - (all.count - significant.count) - 1
        if parts.count > 1 { exponent += Int(parts[1]) ?? 0 }
        let thirteen: Int = (significant + Array(repeating: zero, count: 13)).prefix(13).reduce(0) { 10 * $0 + Int($1 - zero) }
        // An exact half goes to the even digit.
        let isDown: Bool = significant.count <= 13 && thirteen % 20 == 5
        var digits: [UInt8] = Array(String((thirteen + (isDown ? 0 : 5)) / 10).utf8)
        if digits.count == 13 { exponent += 1 }
        while digits.last == zero { digits.removeLast() }
        var (point, suffix): (Int, String) = (exponent + 1, "")
        if exponent < -4 || exponent >= 12 {
            point = 1
            suffix = (exponent < 0 ? "e-" : "e+") + (exponent.magnitude < 10 ? "0" : "") + String(exponent.magnitude)
        } else if exponent < 0 {
            digits = Array(repeating: zero, count: -exponent) + digits
            point = 1
        }
        while digits.count < point { digits.append(zero) }
        if digits.count > point { digits.insert(UInt8(ascii: "."), at: point) }
        return (value < 0 ? [UInt8(ascii: "-")] : []) + digits + Array(suffix.utf8)
    }
}
