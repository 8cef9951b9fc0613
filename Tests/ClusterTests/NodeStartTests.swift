import Foundation
import Glibc
import Testing

extension ClusterTests {
    /// kvctl finds nodes by their pid files, so it must never leave a node running without one.
    @Suite struct NodeStarts {
        private let cluster: ToolCluster
        /// kvctl writes node 1's pid file under this name first.
        private var temporary: String { "\(cluster.data)/node-1.pid.tmp" }

        init() throws {
            cluster = try ToolCluster()
            try cluster.up()
            try cluster.expect("cluster", "down")
        }

        /// The live processes whose arguments name the cluster's directory: its nodes, kvctl, and a fork of kvctl.
        private func processes() throws -> [pid_t] {
            try FileManager.default.contentsOfDirectory(atPath: "/proc").compactMap { pid_t($0) }.filter { id in
                let words = FileManager.default.contents(atPath: "/proc/\(id)/cmdline") ?? Data()
                return String(decoding: words, as: UTF8.self).contains(cluster.data)
            }
        }

        private func expectNoProcessIsLeft() throws {
            let left = try processes()
            for id in left { Watchdog.shared.add(id) }
            try eventually("no process is left", seen: { "\(left)" }) { try processes().isEmpty }
            for id in left { Watchdog.shared.remove(id) }
        }

        private func expectThatNodeOneStarts() throws {
            try cluster.expect("cluster", "start", "1")
            #expect(try cluster.state(1) == "running")
            try cluster.expect("cluster", "down")
        }

        @Test func killingKvctlBeforeItWritesThePidFileLeavesNoNode() throws {
            // Opening a FIFO that has no reader blocks.
            try #require(mkfifo(temporary, 0o644) == 0)
            let tool = try ChildProcess([Programs.tool, "--data", cluster.data, "cluster", "start", "1"], errors: "/dev/null")
            try eventually("kvctl has a child") { try processes().count == 2 }
            tool.kill()
            try expectNoProcessIsLeft()
            unlink(temporary)
            try expectThatNodeOneStarts()
        }

        @Test func aPidFileThatCannotBeWrittenLeavesNoNode() throws {
            try #require(mkdir(temporary, 0o755) == 0)
            let refused = try cluster.run("cluster", "start", "1")
            #expect(refused.ending == .exited(1) && refused.errors.contains("node-1.pid': Is a directory"), "\(refused)")
            try expectNoProcessIsLeft()
            rmdir(temporary)
            try expectThatNodeOneStarts()
        }

        @Test func aLogThatCannotBeOpenedIsReported() throws {
            let log = "\(cluster.data)/node-1.log"
            try #require(unlink(log) == 0 && mkdir(log, 0o755) == 0)
            let refused = try cluster.run("cluster", "start", "1")
            #expect(refused.ending == .exited(1) && refused.errors.contains("output to '\(log)'): Is a directory"), "\(refused)")
            rmdir(log)
            try expectThatNodeOneStarts()
        }

        @Test func aNodeThatAnotherKvctlStartsMeanwhileKeepsItsPidFile() throws {
            // `cluster up` reads the pid files in order, so it finds node 1 stopped and then blocks on this FIFO.
            let (first, last) = ("\(cluster.data)/node-1.pid", "\(cluster.data)/node-3.pid")
            try #require(unlink(last) == 0 && mkfifo(last, 0o644) == 0)
            let errors = "\(cluster.place.path)/errors"
            let tool = try ChildProcess([Programs.tool, "--data", cluster.data, "cluster", "up", "--detach"], errors: errors)
            var fifo: Int32 = -1
            try eventually("kvctl reads the last pid file") {
                fifo = open(last, O_WRONLY | O_NONBLOCK | O_CLOEXEC)
                return fifo >= 0
            }
            // It stands for a node that has not bound its ports yet.
            let node = try ChildProcess(["sleep", "600"], errors: "/dev/null")
            let startTicks = try String(contentsOfFile: "/proc/\(node.id)/stat", encoding: .utf8).split(separator: " ")[21]
            try "\(node.id) \(startTicks)\n".write(toFile: first, atomically: true, encoding: .utf8)
            unlink(last)
            close(fifo)
            #expect(try tool.wait(within: .seconds(60)) == .exited(1))
            #expect(TemporaryDirectory.tail(errors).contains("another kvctl has started node 1 meanwhile"))
            #expect(try cluster.nodes()[1]?["pid"] as? Int == Int(node.id))
        }
    }
}
