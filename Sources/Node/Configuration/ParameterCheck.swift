import Base

/// What CONFIG SET would do with a parameter and a value, for `kvctl check-redis`.
package struct ParameterCheck {
    /// The parameter's main name, if it was given by an alias.
    package let name: String
    package let isReplicated: Bool
    package let isDefault: Bool
    /// Why CONFIG SET would refuse the value.
    package let problem: String?

    /// Nil if there is no such parameter.
    package init?(name: String, value: String) {
        let configuration = ServerConfiguration()
        guard let position = configuration.position(name) else { return nil }
        let parameter: ServerConfiguration.Parameter = configuration.parameters[position]
        var normalized: String = ""
        problem = Array(value.utf8).withView { configuration.rejectionReason(to: $0, at: position, normalized: &normalized) }
        (self.name, isReplicated, isDefault) = (parameter.name, parameter.isReplicated, normalized == parameter.value)
    }
}
