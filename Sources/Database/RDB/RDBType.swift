import Structures

/// The RDB value types. The low byte of a raw value is the type byte in the format.
package enum RDBType: UInt16, Sendable, CaseIterable {
    case string = 0
    case list = 1
    case set = 2
    /// Scores as text.
    case sortedSet = 3
    case hash = 4
    /// Scores as doubles.
    case sortedSet2 = 5
    case modulePreRelease = 6
    case module2 = 7
    case hashZipmap = 9
    case listZiplist = 10
    case setIntset = 11
    case sortedSetZiplist = 12
    case hashZiplist = 13
    /// A sequence of ziplists.
    case listQuicklist = 14
    case streamListpacks = 15
    case hashListpack = 16
    case sortedSetListpack = 17
    /// A sequence of listpacks and single unpacked elements.
    case listQuicklist2 = 18
    case streamListpacks2 = 19
    case setListpack = 20
    case streamListpacks3 = 21

    // From here on, Redis and Valkey use the same numbers for different types.

    /// With field TTLs, in release candidates of Redis 7.4: for each field its expiry time or 0, field and value.
    case hashExpiriesPreRelease = 22
    /// The same data as a listpack of (field, value, expiry time) triples.
    case hashListpackExpiriesPreRelease = 23
    /// With field TTLs, since Redis 7.4: the earliest expiry time; then for each field its offset from that, field and value.
    case hashExpiries = 24
    /// The earliest expiry time, then a listpack of (field, value, expiry time) triples.
    case hashListpackExpiries = 25
    /// With the producers' deduplication state, since Redis 8.6.
    case streamListpacks4 = 26
    /// With pending entries that their consumers released, since Redis 8.8.
    case streamListpacks5 = 27
    /// Sparse arrays, from Redis 8.8 on.
    case array = 28
    /// The field names, then a listpack with a template number (ignored) and the values. Since Redis 8.10.
    case hashTemplateListpack = 29
    /// Only in files: a listpack whose first number selects the template.
    case hashTemplateListpackReference = 30
    /// The names of the fields, then the values; from Redis 8.10 on.
    case hashTemplate = 31
    /// Only in files: the template's number, then the values.
    case hashTemplateReference = 32
    /// A bitmap in a compressed form, from Redis 8.12 on.
    case bitmap = 33
    /// The earliest member expiry time, then a listpack of (member, expiry time) pairs. Since Redis 8.12.
    case setListpackExpiries = 34
    /// The earliest expiry time; then for each member its offset from that, and the member.
    case setExpiries = 35
    /// The time at which a rate limiter has capacity again, since Redis 8.12.
    case rate = 36
    /// A script that KeyDB runs on a schedule.
    case keyDBSchedule = 64

    /// With field TTLs, since Valkey 9.0: (field, value, expiry time) triples, with -1 for no TTL.
    case valkeyHashExpiries = 0x116
    /// Fields and values by path, from Valkey 9.2 on.
    case valkeyPathHash = 0x117

    /// The bit that marks Valkey-specific types in a raw value.
    private static let valkeyMark: UInt16 = 0x100
    /// The first type byte that has different meanings in Redis and Valkey.
    private static let ownTypeMin: UInt8 = 22
    /// Type bytes that RDB version 16 introduced. Some earlier server builds used one of them for a different type.
    private static let lateTypes: ClosedRange<UInt8> = 33...36

    /// The type that `byte` stands for in a file or payload of this version; nil if it is not known.
    package init?(byte: UInt8, version: Int) {
        if version < 16 && RDBType.lateTypes.contains(byte) { return nil }
        let isValkeySpecific = RDBFormat.isValkeySpecific(version) && byte >= RDBType.ownTypeMin
        self.init(rawValue: UInt16(byte) | (isValkeySpecific ? RDBType.valkeyMark : 0))
    }

    /// The type byte in a file or payload.
    package var byte: UInt8 { UInt8(truncatingIfNeeded: rawValue) }

    /// The RDB version for a payload of this type: the first that supports it, but at least `RDBFormat.versionWritten`.
    package var version: UInt16 {
        switch self {
        case .setListpack, .streamListpacks3: 11
        case .hashExpiriesPreRelease, .hashListpackExpiriesPreRelease, .hashExpiries, .hashListpackExpiries: 12
        case .streamListpacks4: 13
        case .streamListpacks5, .array: 14
        case .hashTemplateListpack, .hashTemplateListpackReference, .hashTemplate, .hashTemplateReference: 15
        case .bitmap, .setListpackExpiries, .setExpiries, .rate: 17
        case .valkeyHashExpiries: 80
        case .valkeyPathHash: 81
        default: RDBFormat.versionWritten
        }
    }

    /// The stream format's revision, from 1 to 5; nil for other types.
    var streamForm: Int? {
        switch self {
        case .streamListpacks: 1
        case .streamListpacks2: 2
        case .streamListpacks3: 3
        case .streamListpacks4: 4
        case .streamListpacks5: 5
        default: nil
        }
    }

    /// Whether this is a module value.
    package var isModule: Bool { self == .modulePreRelease || self == .module2 }

    /// The corresponding keyspace type; nil if there is none. A module's value may also be a filter (`FilterModule.isNext`).
    package var valueType: ValueType? {
        switch self {
        case .string: .string
        case .list, .listZiplist, .listQuicklist, .listQuicklist2: .list
        case .set, .setIntset, .setListpack: .set
        case .sortedSet, .sortedSet2, .sortedSetZiplist, .sortedSetListpack: .sortedSet
        case .hash, .hashZipmap, .hashZiplist, .hashListpack, .hashExpiriesPreRelease, .hashListpackExpiriesPreRelease,
            .hashExpiries, .hashListpackExpiries, .hashTemplateListpack, .hashTemplate, .valkeyHashExpiries:
            .hash
        case .streamListpacks, .streamListpacks2, .streamListpacks3, .streamListpacks4, .streamListpacks5: .stream
        case .module2: .json
        case .modulePreRelease, .array, .hashTemplateListpackReference, .hashTemplateReference, .bitmap,
            .setListpackExpiries, .setExpiries, .rate, .keyDBSchedule, .valkeyPathHash:
            nil
        }
    }
}
