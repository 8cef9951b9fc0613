import Base

extension Call {
    /// Appends an argument that is a string or a number. A number keeps its full precision (`%.17g`; integers have no exponent).
    /// Returns false for other values.
    package func appendBytes(_ index: Int, to buffer: ByteBuffer) -> Bool {
        let value = self[index]
        if let string = value.string {
            buffer.append(string.view)
            return true
        }
        guard let number = value.number else { return false }
        if number.magnitude < 0x1p63, let integer = Int64(exactly: number) {
            buffer.append(decimal: integer)
        } else {
            NumberText.append(number, precision: 17, to: buffer)
        }
        return true
    }

    /// The result of `tostring` without metamethods; valid during the call.
    package func text(of value: Value) -> ByteView { machine.text(of: value).string?.view ?? .empty }

    /// Appends an argument that is a string, or a number formatted as by `tostring`. Returns false for other values.
    package func appendText(_ index: Int, to buffer: ByteBuffer) -> Bool {
        guard self[index].string != nil || self[index].number != nil else { return false }
        if let text = machine.text(of: self[index]).string { buffer.append(text.view) }
        return true
    }
}

extension Engine {
    /// The result of `tostring` without metamethods; valid until the end of the run.
    package func text(of value: Value) -> ByteView { machine.text(of: value).string?.view ?? .empty }
}
