import RESP

/// A reply that is a list of names and values.
extension Reply {
    package func value(named name: String) -> Reply? {
        let all: [Reply] = elements ?? []
        return stride(from: 0, to: all.count - 1, by: 2).first { all[$0].text == name }.map { all[$0 + 1] }
    }

    package func number(named name: String) -> Int? {
        if case .integer(let number)? = value(named: name) { Int(number) } else { nil }
    }
}
