import Base

/// The flags that a script or function declares.
package struct ScriptFlags: OptionSet {
    package let rawValue: UInt8
    package init(rawValue: UInt8) { self.rawValue = rawValue }

    /// The script may not write.
    package static let noWrites = ScriptFlags(rawValue: 1)
    /// The script runs even if the data exceeds `maxmemory` or the disks are nearly full.
    static let allowOOM = ScriptFlags(rawValue: 2)
    /// Never declared: the script has no shebang, and its source calls a node-specific command (`ScriptCallFinder`).
    package static let inspectsNode = ScriptFlags(rawValue: 128)

    /// The names, in the order that FUNCTION LIST shows. The last three flags have no effect: no node serves stale data, and
    /// every node has all slots.
    package static let names: [(flag: ScriptFlags, name: String)] = [
        (.noWrites, "no-writes"), (.allowOOM, "allow-oom"), (ScriptFlags(rawValue: 4), "allow-stale"),
        (ScriptFlags(rawValue: 8), "no-cluster"), (ScriptFlags(rawValue: 16), "allow-cross-slot-keys"),
    ]

    /// Looks up a flag by name; nil if the name is unknown.
    package static func named(_ name: String) -> ScriptFlags? { names.first { $0.name == name }?.flag }
}
