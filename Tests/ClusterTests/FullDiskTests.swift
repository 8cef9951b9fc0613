import RESP
import Testing

@testable import TestSupport

extension ClusterTests {
    /// When a disk fills, writes that grow the data are refused first. The node recovers by itself once there is free space.
    @Suite(.enabled(if: Programs.canMount, "needs a mount namespace of its own (unshare -m)")) struct FullDisk {
        private static func value(_ number: Int) -> String { "\(number)-" + String(repeating: "v", count: 10_000) }

        /// Writes until the node replies DISKFULL. Returns the number of acknowledged writes.
        private func fill(_ client: Client) throws -> Int {
            for number in 0..<10_000 {
                let reply = try client.call("SET", "key:\(number)", Self.value(number))
                if reply == .ok { continue }
                guard case .error(let text) = reply, String(decoding: text, as: UTF8.self).hasPrefix("DISKFULL node 1 has ")
                else {
                    throw TestFailure("a write is answered with \(reply)")
                }
                return number
            }
            throw TestFailure("the disk does not become full")
        }

        private func begins(_ reply: Reply, _ words: String) -> Bool {
            if case .error(let text) = reply { String(decoding: text, as: UTF8.self).hasPrefix(words) } else { false }
        }

        @Test func growthIsRefusedAndDeletingFreesSpace() throws {
            let disk = try SmallDisk(megabytes: 32)
            try disk.occupy(megabytes: 12)
            let options = TestCluster.Options(
                nodes: 1, wrappers: [1: disk.wrapper], dataPaths: [1: "\(disk.path)/data"])
            try TestCluster.run(options) { cluster in
                var client = try cluster[1].connect()
                let count = try fill(client)
                #expect(count > 100)
                // The behaviour is the same after a restart.
                for _ in 0..<2 {
                    #expect(try client.call("GET", "key:\(count - 1)") == .text(Self.value(count - 1)))
                    #expect(try client.call("MULTI") == .ok)
                    #expect(begins(try client.call("APPEND", "key:0", "more"), "DISKFULL "))
                    #expect(begins(try client.call("EXEC"), "EXECABORT "))
                    #expect(try client.call("EXPIRE", "key:0", "1000") == .integer(1))
                    cluster[1].kill()
                    try cluster[1].start()
                    try cluster.waitUntilReady()
                    client = try cluster[1].connect()
                    try eventually("the node has measured its free space") {
                        begins(try client.call("SET", "more", "1"), "DISKFULL ")
                    }
                }
                for number in 10..<count { #expect(try client.call("DEL", "key:\(number)") == .integer(1)) }
                try eventually("writes are accepted again", within: .seconds(60)) { try client.call("SET", "more", "1") == .ok }
                for number in 0..<10 { #expect(try client.call("GET", "key:\(number)") == .text(Self.value(number))) }
                #expect(try client.call("DBSIZE") == .integer(11))
                // Space freed outside the node works too.
                _ = try fill(client)
                try disk.free()
                try eventually("the node notices the freed space") { try client.call("SET", "more", "2") == .ok }
                try cluster.expectHealthy("after the disk was full")
            }
        }

        /// Eight parts of 4 MB do not fit beside the data and the reserve.
        @Test(.long) func repeatedSnapshotsDoNotStopWrites() throws {
            let disk = try SmallDisk(megabytes: 48)
            let options = TestCluster.Options(nodes: 1, wrappers: [1: disk.wrapper], dataPaths: [1: "\(disk.path)/data"])
            try TestCluster.run(options) { cluster in
                let client = try cluster[1].connect()
                // A burst of large writes would raise the reserve until the next measurement, and leave no space for a part.
                #expect(try client.call("DEBUG", "POPULATE", "400", "key", "10000") == .ok)
                for round in 0..<10 {
                    let backup = "\(cluster.directory.path)/backup-\(round)"
                    let taken = try Run([Programs.tool, "--server", "\(cluster[1].clientPort)", "snapshot", "take", backup])
                    #expect(taken.ending == .exited(0), "\(taken)")
                    #expect(try client.call("SET", "round", "\(round)") == .ok)
                }
                let log = TemporaryDirectory.tail(cluster[1].logPath, bytes: 1 << 20)
                #expect(log.contains("to keep the disk reserve free") && !log.contains("refused"), "\(log)")
            }
        }

        /// Commands that are still allowed fill the log. The node compacts it by itself, so no refusal is permanent.
        @Test func writesThatAddNoDataCannotFillTheDiskPermanently() throws {
            let disk = try SmallDisk(megabytes: 40)
            let options = TestCluster.Options(nodes: 1, wrappers: [1: disk.wrapper], dataPaths: [1: "\(disk.path)/data"])
            try TestCluster.run(options) { cluster in
                let client = try cluster[1].connect()
                _ = try fill(client)
                let message = String(repeating: "m", count: 50_000)
                for _ in 0..<1500 { _ = try client.call("PUBLISH", "chat", message) }
                try eventually("data can be deleted") { try client.call("DEL", "key:1") == .integer(1) }
                try eventually("FLUSHALL is accepted") { try client.call("FLUSHALL") == .ok }
                try eventually("writes are accepted again", within: .seconds(60)) { try client.call("SET", "more", "1") == .ok }
                try cluster.expectHealthy("after the log had filled the disk")
            }
        }

        @Test func theClusterContinuesWithOneFullDiskAndThatNodeCatchesUp() throws {
            let disk = try SmallDisk(megabytes: 48)
            try disk.occupy(megabytes: 26)
            let options = TestCluster.Options(wrappers: [3: disk.wrapper], dataPaths: [3: "\(disk.path)/data"])
            try TestCluster.run(options) { cluster in
                let writer = try cluster[1].connect()
                var written = 0
                func write(_ count: Int) throws {
                    for _ in 0..<count {
                        written += 1
                        let value = "\(written)-" + String(repeating: "v", count: 100_000)
                        #expect(try writer.call("SET", "large:\(written % 10)", value) == .ok)
                    }
                }
                try disk.fill()
                for _ in 0..<30 where !cluster[3].lastWords.contains("no space left for the next log segment") {
                    try write(50)
                }
                #expect(cluster[3].lastWords.contains("no space left for the next log segment"), "\(cluster[3].lastWords)")
                try write(100)
                try disk.free()
                let newest = try writer.call("GET", "large:\(written % 10)")
                try eventually("node 3 has caught up") {
                    try cluster[3].connect().call("GET", "large:\(written % 10)") == newest
                }
                try cluster.expectHealthy("after a disk was full")
            }
        }
    }
}
