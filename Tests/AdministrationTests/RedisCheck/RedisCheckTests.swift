import Administration
import Base
import Testing
import Transfer

@testable import TestSupport

/// `kvctl check-redis`: the assessment of a server, and the conversion of a redis.conf.
@Suite struct RedisCheckTests {
    private static let secretHash: String = "2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25b"
    private static let sample: String = """
        # A comment.
        bind 10.0.0.9 -::1
        PORT 6380\r
        maxmemory 1gb
        hash-max-ziplist-entries 10
        hash-max-listpack-entries 20
        requirepass "secret"
        user app on >secret ~app:* +get
        user odd on >secret +nosuchcommand
        masterauth secret
        notify-keyspace-events ""
        unixsocket '/run/my redis.sock'
        client-output-buffer-limit normal 0 0 0
        client-output-buffer-limit pubsub 16mb 4mb 30
        maxmemory-policy sometimes
        requirepass "secret
        secret
        """

    private func convert(_ text: String) -> RedisConfiguration { RedisConfiguration(Array(text.utf8)) }

    @Test func theNumberOfThreadsIsConverted() {
        let converted = ["4", "128", "0", "many"].map { convert("port 0\nio-threads-do-reads yes\nio-threads \($0)") }
        expectEqual(converted.map(\.options), [["io-threads 4"], ["io-threads 64"], [], []])
        expectEqual(converted.map { $0.omitted.count { $0.name.hasPrefix("io-threads") } }, [1, 1, 2, 2])
    }

    @Test func everyDirectiveIsConvertedOrExplained() {
        let converted: RedisConfiguration = convert(RedisCheckTests.sample)
        expectEqual(
            converted.options,
            [
                "listen 10.0.0.9:6380", "unix-socket \"/run/my redis.sock\"", "client-output-buffer-limit \"pubsub 16mb 4mb 30\"",
            ])
        expectEqual(
            converted.commands,
            [
                "CONFIG SET maxmemory 1gb", "CONFIG SET hash-max-listpack-entries 20", "CONFIG SET notify-keyspace-events \"\"",
                "ACL SETUSER app reset on #\(RedisCheckTests.secretHash) ~app:* +get",
                "ACL SETUSER default resetpass #\(RedisCheckTests.secretHash)",
            ])
        expectEqual(converted.omitted.map(\.line), [2, 5, 9, 10, 13, 15, 16, 17])
        expectEqual(converted.omitted[1].reason, "line 6 overrides it")
        #expect(!"\(converted.omitted)".contains("secret"))
    }

    @Test func listenersKeepRedisDefaults() {
        expectEqual(convert("").options, ["listen 0.0.0.0:6379"])
        expectEqual(
            convert("bind ::1\ntls-port 6380\ntls-ca-cert-file ca.crt").options,
            [
                "listen [::1]:6380", "plain-listen [::1]:6379", "tls-ca-file ca.crt", "client-tls mutual",
            ])
        expectEqual(convert("port 0\ntls-port 1\ntls-auth-clients no").options, ["listen 0.0.0.0:1", "client-tls required"])
    }

    @Test func damagedFilesNeverYieldBrokenLines() {
        var random = RandomGenerator(seed: 1)
        for _ in 0..<200 {
            var bytes: [UInt8] = Array(RedisCheckTests.sample.utf8)
            for _ in 0..<12 {
                let special: [UInt8] = Array("\"'\\ \n\0*#>(".utf8) + [UInt8(truncatingIfNeeded: random.next())]
                bytes[Int(random.next() % UInt64(bytes.count))] = special[Int(random.next() % UInt64(special.count))]
            }
            let converted = RedisConfiguration(bytes)
            #expect((converted.options + converted.commands).allSatisfy { $0.utf8.allSatisfy { $0 >= 0x20 } })
        }
    }

    @Test func theImportMethodFollowsFromWhatRedisRefuses() {
        var methods = ImportMethods()
        func assess() -> [String] {
            var survey = RedisSurvey(info: "cmdstat_get:calls=1")
            survey.methods = methods
            let assessment = RedisAssessment(survey)
            return [assessment.plan.method.rawValue] + assessment.findings.map { $0.name + ($0.isProblem ? "!" : "") }
        }
        methods.trackingRefusal = "no"
        expectEqual(assess(), ["psync"])
        methods.readRefusal = "no"
        expectEqual(assess(), ["scan", "reads!", "CLIENT TRACKING"])
        methods.fenceRefusal = "no"
        expectEqual(assess(), ["scan", "CONFIG!", "CLIENT TRACKING"])
        methods.psyncRefusal = "no"
        expectEqual(assess(), ["scan", "PSYNC!", "CLIENT TRACKING"])
        methods.scanRefusal = "no"
        expectEqual(assess(), ["file", "live import!"])
        methods.hasFunctions = false
        expectEqual(assess(), ["file", "live import!", "FUNCTION"])
        methods.exportRefusal = "no"
        expectEqual(assess(), ["file", "live import!", "export --follow"])
    }

    @Test func theReportSaysWhatItCannotSeeForAVersion() {
        func unseen(_ version: String) -> [String] {
            var survey = RedisSurvey(info: "\(version)\ncmdstat_set:calls=1\ncmdstat_zadd:calls=1")
            survey.options = ["set": ["NX", "SOON"], "zadd": ["GT"], "get": ["UNUSED"]]
            let findings = RedisAssessment(survey).findings
            #expect(findings.allSatisfy { !$0.isProblem } && findings[0].text.hasPrefix("Coracle lacks SOON,"))
            return findings.dropFirst().map(\.name)
        }
        expectEqual(unseen("redis_version:6.2.14"), ["subcommands"])
        expectEqual(unseen("redis_version:8.8.9"), [])
        expectEqual(unseen("redis_version:8.10.0"), ["version"])
        expectEqual(unseen("redis_version:7.2.4\nvalkey_version:9.1.0"), [])
        expectEqual(unseen("redis_version:7.2.4\nvalkey_version:9.2.0"), ["version"])
    }

    @Test func everyKindOfLineEndIsReadOrReported() {
        let lines = ["# comment", "port 7000", "maxmemory 1gb", "appendonly yes", ""]
        let expected = convert(lines.joined(separator: "\n"))
        for text in [lines.joined(separator: "\r\n"), lines.joined(separator: "\r"), lines.joined(separator: "\r") + "\n"] {
            expectEqual(convert(text).options + convert(text).commands, expected.options + expected.commands)
            expectEqual(convert(text).omitted, expected.omitted)
        }
        let mixed = convert("# comment\rport 7000\nrequirepass a\rtimeout 5\n")
        expectEqual(mixed.commands, [])
        expectEqual(mixed.omitted.map(\.line), [1, 2])
    }

    @Test func problemsAreToldFromNotes() {
        var survey = RedisSurvey(
            info: """
                redis_version:8.0.0\r
                used_memory:1073741824\r
                cmdstat_get:calls=5,usec=1\r
                cmdstat_client|list:calls=1,usec=1\r
                cmdstat_client|nosuch:calls=1,usec=1\r
                cmdstat_JSON.GET:calls=1200,usec=1\r
                cmdstat_TS.ADD:calls=1200,usec=1\r
                cmdstat_migrate:calls=0,usec=0,rejected_calls=1\r
                cmdstat_psync:calls=1,usec=1\r
                db16:keys=2,expires=0\r
                """)
        survey.modules = ["ReJSON", "timeseries"]
        survey.sample.types = ["string": 7, "ReJSON-RL": 3, "TSDB-TYPE": 2]
        survey.parameters = [("maxmemory", "0"), ("maxmemory-policy", "allkeys-lrm"), ("requirepass", "x"), ("timeout", "5")]
        survey.parameters += [("bf-error-rate", "0.01"), ("bf-initial-size", "5000")]
        survey.users = ["user default on nopass ~* &* alldbs +@all", "user app on +nosuch"].map { Array($0.utf8) }
        survey.refusals = [("SCAN", "NOPERM")]
        let assessment = RedisAssessment(survey)
        expectEqual(
            assessment.findings.filter(\.isProblem).map(\.name),
            [
                "ts.add", "client|nosuch", "TSDB-TYPE", "16", "maxmemory-policy", "app",
            ])
        expectEqual(
            assessment.findings.filter { !$0.isProblem }.map(\.name),
            ["psync", "timeseries", "timeout", "bf-initial-size", "SCAN"])
        #expect(assessment.supportedCommands == 3 && assessment.memoryBytes == 2304 << 20)
    }
}
