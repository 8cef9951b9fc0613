import Foundation
import Testing

extension ClusterTests {
    /// How `kvd` reads its options from the environment and from files.
    @Suite struct Configuration {
        private static let ownHostName: [String] = ["/usr/bin/unshare", "--map-root-user", "--uts"]
        private static let canSetHostName: Bool = (try? Run(ownHostName + ["hostname", "a"]).ending) == .exited(0)

        /// A command that starts `kvd` as node 1 on the cluster's ports, configured by variables alone.
        private func node(_ cluster: ToolCluster, _ variables: String...) -> [String] {
            [
                "/usr/bin/env", "KVD_ID=1", "KVD_CLUSTER_ID=00000000000000010000000000000002", "KVD_DATA=\(cluster.data)",
                "KVD_LISTEN=127.0.0.1:\(cluster.clientPort)", "KVD_PEER_LISTEN=127.0.0.1:\(cluster.peerPort)",
            ] + variables + [Programs.server]
        }

        /// Starts the node and waits until it leads. It logs to the file `log`.
        private func start(_ words: [String], _ cluster: ToolCluster) throws -> (ChildProcess, Client) {
            let process = try ChildProcess(words + ["--segment-bytes", "1mb"], errors: "\(cluster.place.path)/log")
            try eventually("the node leads", seen: { log(cluster) }) { log(cluster).contains("has version") }
            return (process, try Client(port: cluster.clientPort))
        }

        private func log(_ cluster: ToolCluster) -> String {
            (try? String(contentsOfFile: "\(cluster.place.path)/log", encoding: .utf8)) ?? ""
        }

        private func file(_ name: String, _ text: String, _ cluster: ToolCluster) throws -> String {
            try Data(text.utf8).write(to: URL(filePath: "\(cluster.place.path)/\(name)"))
            return "\(cluster.place.path)/\(name)"
        }

        private func mode(_ path: String) throws -> Int? {
            try FileManager.default.attributesOfItem(atPath: path)[.posixPermissions] as? Int
        }

        @Test func optionsComeFromTheEnvironment() throws {
            let cluster = try ToolCluster(nodes: 1)
            let run = try Run(node(cluster, "KVD_PORT=tcp://127.0.0.1:1", "KVD_HTPP=x") + ["--check", "--id", "2"])
            #expect(
                run.output.contains("ok: node 2 of a single-node cluster, clients at 127.0.0.1:\(cluster.clientPort)"), "\(run)")
            #expect(run.output.contains("Did you mean 'KVD_HTTP'?") && !run.output.contains("KVD_PORT"), "\(run)")
        }

        @Test(
            .enabled(if: canSetHostName),
            arguments: [("kvd-0", "ok: node 1 "), ("a-1-12.b-3.example", "ok: node 13 "), ("3f2a9c1b7d42", "use --id instead")])
        func theIDComesFromTheHostName(_ host: String, _ expected: String) throws {
            let cluster = try ToolCluster(nodes: 1)
            let run = try Run(
                Self.ownHostName + ["sh", "-c", "hostname $0 && exec \"$@\"", host] + node(cluster) + [
                    "--id-from-hostname", "--check",
                ])
            #expect((run.output + run.errors).contains(expected), "\(run)")
        }

        @Test func dataInADirectoryNamedByQuotesIsNotLeftBehind() throws {
            let cluster = try ToolCluster(nodes: 1)
            let script: String = "cd $0 && mkdir \"'d'\" && touch \"'d'/identity\" && exec \"$@\""
            let run = try Run(["/bin/sh", "-c", script, cluster.place.path] + node(cluster, "KVD_DATA='d'") + ["--check"])
            #expect(run.ending == .exited(64) && run.errors.contains("move that directory to d"), "\(run)")
        }

        @Test func configGetReportsTheFileAndTheStartUpOptions() throws {
            let cluster = try ToolCluster(nodes: 1)
            let text: String = """
                Timeout 300
                busy-reply-threshold 9
                proto-max-bulk-len 2MB
                latency-tracking off
                maxclients 50
                loglevel Verbose
                state-rate 1gb
                client-output-buffer-limit normal 0 0 0
                client-output-buffer-limit pubsub 1kb 0 0
                unix-socket '\(cluster.place.path)/a socket'
                """
            let (process, client) = try start(node(cluster, "KVD_CONFIG=" + file("kvd.conf", text, cluster)), cluster)
            defer { process.kill() }
            for (name, value) in [
                ("timeout", "300"), ("lua-time-limit", "9"), ("proto-max-bulk-len", "2097152"), ("latency-tracking", "no"),
                ("maxclients", "50"), ("loglevel", "verbose"), ("port", "\(cluster.clientPort)"), ("bind", "127.0.0.1"),
                ("client-output-buffer-limit", "normal 0 0 0 slave 268435456 67108864 60 pubsub 1024 0 0"), ("dir", cluster.data),
                ("unixsocket", "\(cluster.place.path)/a socket"), ("unixsocketperm", "600"),
                ("logfile", "\(cluster.place.path)/log"),
            ] {
                #expect(try client.call("CONFIG", "GET", name) == .array([.text(name), .text(value)]))
            }
        }

        @Test func theNamesOfRedisGetHints() throws {
            let cluster = try ToolCluster(nodes: 1)
            let text: String = "port 6379\nrequirepass hush\nsave 60 1\nnotify-keyspace-events Ex\ntimeout soon\n"
            let run = try Run(node(cluster, "KVD_CONFIG=" + file("kvd.conf", text, cluster)) + ["--check"])
            for part in [
                ":1: unknown option 'port': use 'listen", ":2: unknown option 'requirepass': put",
                ":3: unknown option 'save': it has no effect",
                "set it once with CONFIG SET", ":5: 'timeout' expects an integer from 0",
            ] {
                #expect(run.errors.contains(part), "\(run)")
            }
            #expect(run.ending == .exited(64) && !run.errors.contains("hush"))
        }

        @Test func configSetChangesTheLogLevelOfAJSONLog() throws {
            let cluster = try ToolCluster(nodes: 1)
            let (process, client) = try start(node(cluster, "KVD_LOG_FORMAT=json"), cluster)
            defer { process.kill() }
            // A parameter without effect causes a warning.
            for words in [["loglevel", "error"], ["hz", "20"], ["loglevel", "warning"], ["appendonly", "no"]] {
                _ = try client.call(["CONFIG", "SET"] + words)
            }
            try eventually("the warning is logged", seen: { log(cluster) }) { log(cluster).contains("'appendonly'") }
            #expect(!log(cluster).contains("'hz'"))
            for line in log(cluster).split(separator: "\n") {
                let object = try #require(try JSONSerialization.jsonObject(with: Data(line.utf8)) as? [String: Any])
                #expect(object.keys.sorted() == ["level", "message", "node", "time"] && object["node"] as? Int == 1)
            }
        }

        @Test func tcpKeepaliveAppliesToNewConnections() throws {
            let cluster = try ToolCluster(nodes: 1)
            let (process, first) = try start(node(cluster, "KVD_TCP_KEEPALIVE=0"), cluster)
            defer { process.kill() }
            /// The seconds left on the keepalive timers (kind 2 in proc_net(5)) of the node's open client connections.
            func timers() -> [Int] {
                let table: String = String(
                    decoding: FileHandle(forReadingAtPath: "/proc/net/tcp")?.readDataToEndOfFile() ?? Data(), as: UTF8.self)
                let port = String(format: ":%04X", cluster.clientPort)
                return table.split(separator: "\n").compactMap { line -> Int? in
                    let fields: [Substring] = line.split(separator: " ")
                    guard fields[1].hasSuffix(port), fields[3] == "01", fields[5].hasPrefix("02:") else { return nil }
                    return Int(fields[5].dropFirst(3), radix: 16).map { $0 / 100 }
                }
            }
            _ = try first.call("CONFIG", "SET", "tcp-keepalive", "9000")
            let second = try Client(port: cluster.clientPort)
            _ = try second.call("PING")
            try eventually("only the second connection has a timer", seen: { "\(timers())" }) {
                timers().map { $0 > 300 } == [true]
            }
            withExtendedLifetime((first, second)) {}
        }

        @Test func aPasswordFileWithInvisibleBytesWorksForNewAndOldClusters() throws {
            let cluster = try ToolCluster(nodes: 1)
            let path: String = try file("password", "\u{FEFF}example \r\n", cluster)
            let (process, client) = try start(node(cluster, "KVD_REQUIREPASS_FILE=\(path)"), cluster)
            defer { process.kill() }
            #expect(log(cluster).contains("has a byte order mark and a leading or trailing blank"))
            try cluster.expect("-s", "\(cluster.clientPort)", "--password", "example", "set", "a", "1")
            try cluster.expect("-s", "\(cluster.clientPort)", "--password-file", path, "set", "a", "1")
            // The password as an earlier release would have stored it.
            _ = try client.pipeline([["AUTH", "example"], ["CONFIG", "SET", "requirepass", "\u{FEFF}example "]])
            #expect(try cluster.run("-s", "\(cluster.clientPort)", "--password", "example", "ping").errors.contains("WRONGPASS"))
            try cluster.expect("-s", "\(cluster.clientPort)", "--password-file", path, "set", "a", "1")
        }

        @Test func newDataIsPrivateAndExistingDirectoriesKeepTheirMode() throws {
            let cluster = try ToolCluster(nodes: 1)
            let (place, server): (String, String) = (cluster.place.path, "\(cluster.clientPort)")
            let (process, _) = try start(node(cluster, "KVD_DATA=\(cluster.data)/"), cluster)
            defer { process.kill() }
            try FileManager.default.createDirectory(
                atPath: "\(place)/old", withIntermediateDirectories: false, attributes: [.posixPermissions: 0o750])
            try cluster.expect("-s", server, "set", "a", "1")
            for name in ["new", "old"] { try cluster.expect("-s", server, "snapshot", "take", "\(place)/\(name)") }
            try cluster.expect("-s", server, "export", "\(place)/old/dump.rdb")
            try cluster.expect("--data", "\(place)/restored", "snapshot", "restore", "\(place)/new")
            for name in ["data", "new", "old", "restored/node-1"] {
                #expect(try mode("\(place)/\(name)") == (name == "old" ? 0o750 : 0o700), "\(name)")
                // The node may rename a file meanwhile.
                let modes: [Int] = try FileManager.default.contentsOfDirectory(atPath: "\(place)/\(name)").compactMap {
                    try? mode("\(place)/\(name)/\($0)")
                }
                #expect(Set(modes) == [0o600], "\(name)")
            }
        }
    }
}
