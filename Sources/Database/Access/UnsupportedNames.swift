import Base

/// Commands and categories of Redis 8 and Valkey 9 that Coracle doesn't have. ACL rules may name them, so that users can be copied
/// from those servers.
///
/// The lists decide whether ACL SETUSER succeeds, so changing them needs a new cluster version. Keep a name here when its command is
/// implemented.
package enum UnsupportedNames {
    private static let names: Set<String> = Set(
        """
        @array @bloom @cms @cuckoo @json @search @tdigest @timeseries @topk
        arcount ardel ardelrange arget argetrange argrep arinfo arinsert arlastitems arlen armget armset arnext arop arring arscan
        arseek arset clusterscan commandlog hotkeys increx restore-asking sflush trimslots xcfgset xidmprecord xnack
        vadd vcard vdim vemb vgetattr vinfo vismember vlinks vrandmember vrange vrem vsetattr vsim
        client|capa client|import-source script|show
        cluster|addslots cluster|addslotsrange cluster|bumpepoch cluster|cancelslotmigrations cluster|delslots cluster|delslotsrange
        cluster|failover cluster|flushslot cluster|flushslots cluster|forget cluster|getslotmigrations cluster|meet
        cluster|migrateslots cluster|migration cluster|replicate cluster|reset cluster|saveconfig cluster|set-config-epoch
        cluster|setslot cluster|slot-stats cluster|syncslots
        sentinel|config sentinel|debug sentinel|failover sentinel|flushconfig sentinel|get-primary-addr-by-name sentinel|info-cache
        sentinel|is-master-down-by-addr sentinel|is-primary-down-by-addr sentinel|monitor sentinel|pending-scripts
        sentinel|primaries sentinel|primary sentinel|remove sentinel|reset sentinel|set sentinel|simulate-failure
        """.split { $0 == " " || $0 == "\n" }.map(String.init))

    /// The commands of the modules that Redis 8 includes start with one of these.
    private static let modulePrefixes: [String] = ["bf.", "cf.", "cms.", "ft.", "json.", "tdigest.", "topk.", "ts."]

    /// Whether a rule's lower-case subject is an unsupported category, command or subcommand, or begins with an unsupported
    /// command.
    package static func contains(_ subject: [UInt8]) -> Bool {
        if names.contains(subject.keyword) { return true }
        let command: [UInt8] = Array(subject.prefix { $0 != UInt8(ascii: "|") })
        return command.first != UInt8(ascii: "@") && names.contains(command.keyword)
            || modulePrefixes.contains { command.count > $0.utf8.count && command.starts(with: $0.utf8) }
    }
}
