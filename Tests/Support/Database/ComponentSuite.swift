import Base

/// A suite that calls the state machine's components directly.
protocol ComponentSuite {}

extension ComponentSuite {
    @discardableResult func viewing<Result>(_ text: String, _ body: (ByteView) -> Result) -> Result {
        Array(text.utf8).withView(body)
    }

    func filler(_ count: Int) -> String { String(repeating: "x", count: count) }
}
