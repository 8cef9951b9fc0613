import Base

/// A wrapper through which a component's properties can be read but not set. It forwards only the non-mutating methods listed
/// below.
///
/// The protection is shallow: a property that is itself an object, such as a `ClientConnection`, is returned as it is.
@dynamicMemberLookup
struct ReadOnly<Component: AnyObject> {
    private let component: Component

    init(_ component: Component) { self.component = component }

    @inline(__always)
    subscript<Value>(dynamicMember path: KeyPath<Component, Value>) -> Value { component[keyPath: path] }
}

extension ReadOnly where Component == PeerTransport {
    subscript(id: NodeID) -> Peer? { component[id] }
    func openLink(to id: NodeID) -> PeerLink? { component.openLink(to: id) }
}

extension ReadOnly where Component == ClientTable {
    subscript(number: UInt64) -> ClientConnection? { component[number] }
}

extension ReadOnly where Component == Membership {
    func address(of member: NodeID) -> String { component.address(of: member) }
}

extension ReadOnly where Component == DiskSpace {
    func reserve(on report: DiskSpaceReport) -> UInt64 { component.reserve(on: report) }
}
