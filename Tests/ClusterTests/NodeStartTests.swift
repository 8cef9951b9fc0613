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
            // An exiting process loses its arguments before it releases its locks.
            let lock = open("\(cluster.data)/cluster.lock", O_RDWR | O_CLOEXEC)
            try eventually("the lock is free") { flock(lock, LOCK_EX | LOCK_NB) == 0 }
            flock(lock, LOCK_UN)
            close(lock)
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

        /// Runs `change` after `cluster up` has read cluster.json and found node 1 stopped, and expects kvctl to give up.
        private func expectUpToFail(after change: () throws -> Void) throws {
            // kvctl reads the pid files in order, and blocks on this FIFO.
            let last = "\(cluster.data)/node-3.pid"
            try #require(unlink(last) == 0 && mkfifo(last, 0o644) == 0)
            let errors = "\(cluster.place.path)/errors"
            let tool = try ChildProcess([Programs.tool, "--data", cluster.data, "cluster", "up", "--detach"], errors: errors)
            var fifo: Int32 = -1
            try eventually("kvctl reads the last pid file") {
                fifo = open(last, O_WRONLY | O_NONBLOCK | O_CLOEXEC)
                return fifo >= 0
            }
            try change()
            unlink(last)
            close(fifo)
            #expect(try tool.wait(within: .seconds(60)) == .exited(1))
            #expect(TemporaryDirectory.tail(errors).contains("another kvctl has changed the cluster meanwhile"))
        }

        @Test func upKeepsThePidFileOfANodeThatStartedMeanwhile() throws {
            // `sleep` simulates a node that has not bound its ports yet.
            let node = try ChildProcess(["sleep", "600"], errors: "/dev/null")
            let startTicks = try String(contentsOfFile: "/proc/\(node.id)/stat", encoding: .utf8).split(separator: " ")[21]
            try expectUpToFail {
                try "\(node.id) \(startTicks)\n".write(toFile: "\(cluster.data)/node-1.pid", atomically: true, encoding: .utf8)
            }
            #expect(try cluster.nodes()[1]?["pid"] as? Int == Int(node.id))
        }

        @Test func upKeepsAClusterFileThatChangedMeanwhile() throws {
            let path = "\(cluster.data)/cluster.json"
            let changed = try String(contentsOfFile: path, encoding: .utf8).replacing("1048576", with: "2097152")
            try expectUpToFail { try changed.write(toFile: path, atomically: true, encoding: .utf8) }
            #expect(try String(contentsOfFile: path, encoding: .utf8) == changed)
            try cluster.expect("cluster", "down")
        }

        @Test func startLooksForTheNodeOnlyUnderTheLock() throws {
            try cluster.expect("cluster", "start", "1")
            #expect(try cluster.state(1) == "running")
            let lock = open("\(cluster.data)/cluster.lock", O_RDWR | O_CLOEXEC)
            defer { close(lock) }
            try #require(flock(lock, LOCK_EX) == 0)
            let refused = try cluster.run("cluster", "start", "1")
            #expect(refused.errors.contains("another kvctl is starting or stopping nodes"), "\(refused)")
            try cluster.expect("cluster", "down")
        }
    }
}
