import Foundation
import Glibc
import Posix
import RESP
import Testing

extension ClusterTests {
    /// The cluster port, the Sentinel port and the Unix socket of real processes.
    @Suite struct Listeners {
        @Test func clusterUpOpensAndRemembersTheClusterAndSentinelPorts() throws {
            let cluster = try ToolCluster()
            let ports = try Ports.inARow(6)
            let (clusterPort, sentinelPort) = (ports.numbers[0], ports.numbers[3])
            let overlap = try cluster.run(cluster.upOptions + ["--cluster-port", "\(cluster.clientPort + 1)"])
            #expect(overlap.ending == .exited(64) && overlap.errors.contains("--cluster-port"), "\(overlap)")
            let listeners = ["--cluster-port", "\(clusterPort)", "--sentinel-port", "\(sentinelPort)", "--detach"]
            let up = try cluster.run(cluster.upOptions + listeners + cluster.serverOptions + ["--listen-mode", "standalone"])
            let first = try cluster.leader()
            #expect(up.ending == .exited(0), "\(up)")
            try cluster.expect("cluster", "kill", "\(first)")
            let leader = UInt16(try cluster.leader(besides: first) - 1)
            try cluster.expect("cluster", "start", "\(first)")

            let node = UInt16(first - 1)
            let replica = try Client(port: clusterPort + node)
            try eventually("the restarted node is a replica of the leader's cluster port") {
                try replica.call("INFO").text?.contains("master_port:\(clusterPort + leader)\r\n") == true
            }
            #expect(try replica.call("SET", "a", "1") == .ok)
            let sentinel = try Client(port: sentinelPort + node)
            #expect(try sentinel.call("INFO").text?.contains("address=127.0.0.1:\(cluster.clientPort + leader),") == true)
            #expect(try sentinel.call("GET", "a").isError)
            let plain = try Client(port: cluster.clientPort + node)
            #expect(try plain.call("CLUSTER", "SLOTS").isError)

            // All listeners share one limit.
            #expect(try plain.call("CONFIG", "SET", "maxclients", "3") == .ok)
            for port in [clusterPort, sentinelPort] {
                #expect(try Client(port: port + node).receive() == .failure("ERR max number of clients reached"))
            }
            withExtendedLifetime((replica, sentinel, plain, ports)) {}
            try cluster.expect("cluster", "down")
        }

        @Test func theUnixSocketIsReplacedAfterACrashAndRemovedAtShutdown() throws {
            let cluster = try ToolCluster(nodes: 1)
            let path = "\(cluster.place.path)/kvd.sock"
            let words: [String] =
                cluster.upOptions + ["--nodes", "1", "--detach"] + cluster.serverOptions
                + ["--unix-socket", path, "--unix-socket-permissions", "660"]
            try "data".write(toFile: path, atomically: false, encoding: .utf8)
            let refused = try cluster.run(words)
            #expect(
                refused.errors.contains("can't listen on the Unix socket \(path) (the file there is not a socket;"), "\(refused)")
            #expect(unlink(path) == 0, "another kind of file is left alone")

            let up = try cluster.run(words)
            #expect(try cluster.leader() == 1 && up.ending == .exited(0), "\(up)")
            var status = stat()
            stat(path, &status)
            #expect(status.st_mode & 0o777 == 0o660)
            #expect(try Client(unixPath: path).call("SET", "a", "1") == .ok)
            #expect(try Client(unixPath: path).call("CLIENT", "INFO").text?.contains(" addr=\(path):0 ") == true)
            #expect(throws: PosixError.self, "a socket in use is not replaced") {
                try UnixSocketFile.bind(path, permissions: 0o600)
            }

            try cluster.expect("cluster", "kill", "1")
            try cluster.expect("cluster", "start", "1")
            _ = try cluster.leader()
            #expect(try Client(unixPath: path).call("GET", "a") == .text("1"))
            try cluster.expect("cluster", "down")
            #expect(access(path, F_OK) != 0)
        }
    }
}
