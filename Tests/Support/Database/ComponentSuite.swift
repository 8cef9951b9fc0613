import Base
import Testing

/// A suite that calls the state machine's components directly.
protocol ComponentSuite {}

extension ComponentSuite {
    /// Unlike `#expect`, this accepts mutating calls, and it compiles quickly with literals.
    func same<Value: Equatable>(_ found: Value, _ expected: Value, _ note: String = "", at: SourceLocation = #_sourceLocation) {
        #expect(found == expected, "\(note)", sourceLocation: at)
    }

    @discardableResult func viewing<Result>(_ text: String, _ body: (ByteView) -> Result) -> Result {
        Array(text.utf8).withView(body)
    }

    func filler(_ count: Int) -> String { String(repeating: "x", count: count) }
}
