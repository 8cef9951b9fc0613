import ArgumentParsing
import Base
import RESP

/// The kind of requests that the load generator sends.
package enum Workload: String, CaseIterable, ArgumentValue {
    /// SET of a random key.
    case set
    /// GET of a random key.
    case get
    /// INCR of a random counter.
    case incr
    /// GET and SET, in the proportion of `--read-ratio`.
    case mixed
    /// MULTI, SETs of five random keys, EXEC.
    case transaction

    static let transactionCommands = 5

    /// Whether the workload reads keys, which should then be populated first.
    package var reads: Bool { self == .get || self == .mixed }
    /// The number of replies per request.
    var replies: Int { self == .transaction ? Workload.transactionCommands + 2 : 1 }
}

/// The parameters of a benchmark load.
package struct Load: Sendable {
    package var workload: Workload
    /// The number of connections.
    package var clients: Int
    /// Requests in flight per connection.
    package var pipeline: Int
    /// Size of a value in bytes.
    package var valueBytes: Int
    /// Number of different keys.
    package var keys: Int
    /// Share of GET in `mixed`, 0 to 1.
    package var readRatio: Double
    /// Requests per second; nil sends as fast as the server replies.
    package var rate: Double?
    /// The random seed for keys and values.
    package var seed: UInt64
    /// Whether to use each key once, in order, to populate a server.
    package var isSequential = false

    package init(
        workload: Workload, clients: Int, pipeline: Int, valueBytes: Int, keys: Int, readRatio: Double, rate: Double?,
        seed: UInt64
    ) {
        (self.workload, self.clients, self.pipeline, self.valueBytes) = (workload, clients, pipeline, valueBytes)
        (self.keys, self.readRatio, self.rate, self.seed) = (keys, readRatio, rate, seed)
    }
}

/// Encodes requests by copying a template and filling in the key's digits.
struct RequestEncoder {
    /// A request with zeros where the key's digits go.
    private struct Template {
        let bytes: [UInt8]
        /// The offset after the last digit.
        let digitsEnd: Int
    }

    private let get: Template
    private let set: Template
    private let incr: Template
    private let multi: [UInt8]
    private let exec: [UInt8]
    private let load: Load
    private var random: RandomGenerator
    private var nextKey = 0

    init(_ load: Load) {
        self.load = load
        random = RandomGenerator(seed: load.seed)
        var value = [UInt8](repeating: 0, count: load.valueBytes)
        for index in value.indices { value[index] = 0x21 + UInt8(random.index(below: 94)) }
        get = RequestEncoder.template("GET", "key:", nil)
        set = RequestEncoder.template("SET", "key:", value)
        incr = RequestEncoder.template("INCR", "cnt:", nil)
        multi = Array("*1\r\n$5\r\nMULTI\r\n".utf8)
        exec = Array("*1\r\n$4\r\nEXEC\r\n".utf8)
    }

    /// Keys have 16 bytes: a prefix and 12 digits.
    private static func template(_ command: String, _ prefix: String, _ value: [UInt8]?) -> Template {
        let buffer = ByteBuffer()
        CommandWriter(buffer).command([Array(command.utf8), Array((prefix + "000000000000").utf8)] + (value.map { [$0] } ?? []))
        let bytes = buffer.view.array
        let colon = bytes.firstIndex(of: UInt8(ascii: ":")) ?? 0
        return Template(bytes: bytes, digitsEnd: colon + 13)
    }

    /// Appends `count` requests.
    mutating func append(_ count: Int, to output: ByteBuffer) {
        for _ in 0..<count {
            switch load.workload {
            case .set: append(set, to: output)
            case .get: append(get, to: output)
            case .incr: append(incr, to: output)
            case .mixed:
                let reads = Double(random.next() >> 11) * 0x1p-53 < load.readRatio
                append(reads ? get : set, to: output)
            case .transaction:
                output.append(multi)
                for _ in 0..<Workload.transactionCommands { append(set, to: output) }
                output.append(exec)
            }
        }
    }

    @inline(__always)
    private mutating func append(_ template: Template, to output: ByteBuffer) {
        let destination = output.reserve(template.bytes.count)
        template.bytes.withUnsafeBytes { destination.copyMemory(from: $0) }
        var key = nextKey
        if load.isSequential { nextKey += 1 } else { key = random.index(below: load.keys) }
        var position = template.digitsEnd
        while key > 0 {
            position -= 1
            let (rest, digit) = key.quotientAndRemainder(dividingBy: 10)
            destination[position] = 0x30 + UInt8(truncatingIfNeeded: digit)
            key = rest
        }
        output.commit(template.bytes.count)
    }
}
