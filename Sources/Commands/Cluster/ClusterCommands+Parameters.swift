import Base
import Database
import RESP

extension ClusterCommands {
    static let parametersDefinitions: [CommandDefinition] = [
        CommandDefinition(
            "kv.set-parameter", "(parameter value)...",
            arity: -3, [.write, .admin, .noScript], sharding: .placed(.setting), group: .coracle, since: "0.1.0",
            complexity: "O(1)", summary: "Sets cluster-wide parameters. CONFIG SET calls it for those parameters.",
            access: .setParameter,
            body: .write(setParameter, reply: .short, work: .argumentsAndReply))
    ]

    /// KV.SET-PARAMETER name value [name value …]. A node turns CONFIG SET of replicated parameters into this command, so that
    /// all nodes apply it.
    private static func setParameter(_ execution: Execution) {
        let arguments = execution.arguments
        if arguments.count % 2 != 1 { return execution.wrongArgumentCount() }
        var values = execution.parameters
        var volatileChannels: ByteView?
        var sentinelNames: ByteView?
        var resumeNames: ByteView?
        var passwordHash: ByteView?
        for index in stride(from: 1, to: arguments.count, by: 2) {
            let (name, text) = (arguments[index], arguments[index + 1])
            if execution.isFirstReleaseEntry && !FirstReleaseRules.hasParameter(name) {
                return execution.reply.error(text: "ERR '\(name.text)' is not a parameter of the cluster")
            } else if name.equalsIgnoringCase(ClusterParameter.notification.name) {
                guard let kinds = KeyspaceEventKinds(text), kinds.version <= execution.clusterVersion else {
                    return execution.reply.error(text: "ERR \(KeyspaceEventKinds.rejectionReason(in: execution.clusterVersion))")
                }
                values.notified = kinds
            } else if name.equalsIgnoringCase(Execution.volatileChannelsParameter) {
                volatileChannels = text
            } else if execution.clusterVersion >= .topologyCommands, name.equalsIgnoringCase(SentinelNames.parameter) {
                if SentinelNames.names(text) == nil { return execution.reply.error(text: "ERR \(SentinelNames.rejectionReason)") }
                sentinelNames = text
            } else if execution.clusterVersion >= .resumeNames, name.equalsIgnoringCase(ResumeNames.parameter) {
                if let error = ResumeNames.error(for: text) { return execution.reply.error(text: error) }
                resumeNames = text
            } else if execution.clusterVersion >= .accessControl, name.equalsIgnoringCase(AccessParameters.passwordHash) {
                if !text.isEmpty && !Rules.isHash(text.array) {
                    return execution.reply.error(text: "ERR \(RuleError.badHash.rawValue)")
                }
                passwordHash = text
            } else if let parameter = ClusterParameter.named(name), parameter.version <= execution.clusterVersion {
                guard let value = parameter.value(text), parameter.range.contains(value) else {
                    return execution.reply.error("ERR value is not an integer or out of range")
                }
                _ = parameter.path(&values, Int(value))
            } else {
                return execution.reply.error(text: "ERR '\(name.text)' is not a parameter of the cluster")
            }
        }
        // They would apply to the messages and subscriptions that wait for the commit, and a cleared history can't be restored.
        if execution.isTentative && (volatileChannels != nil || resumeNames != nil || values.history != execution.historyLimits) {
            return execution.restrict(
                "ERR a change of pub/sub parameters can't be undone; put it at the end of the transaction")
        }
        if let volatileChannels, let rejection = execution.setVolatileChannels(volatileChannels) {
            return execution.reply.error(text: rejection)
        }
        if let sentinelNames { execution.setSentinelNames(sentinelNames) }
        if let resumeNames { execution.setResumeNames(resumeNames) }
        if let passwordHash { execution.requirePassword(passwordHash) }
        execution.setParameters(values)
        execution.reply.ok()
    }
}
