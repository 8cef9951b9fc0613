import Base
import Glibc
import Node
import Testing

@testable import Posix
@testable import Server

/// Signals, and what the server reports about its process.
@Suite struct ProcessTests {
    @Test func theFirstSignalShutsDownGracefullyAndTheSecondImmediately() async {
        await #expect(processExitsWith: .success) {
            let harness = try Harness(signals: SignalInbox())
            harness.handler.exitsOnShutdown = false
            pthread_kill(pthread_self(), SIGTERM)
            try harness.turn(until: "shutdown is requested") { harness.handler.events == ["shutdown"] }
            try harness.turns(3)
            guard harness.server.end == nil else { exit(2) }
            pthread_kill(pthread_self(), SIGINT)
            guard harness.server.run() == .interrupted else { exit(3) }
            guard harness.handler.events == ["shutdown"] else { exit(4) }
        }
        await #expect(processExitsWith: .success) {
            let harness = try Harness(signals: SignalInbox())
            pthread_kill(pthread_self(), SIGINT)
            guard harness.server.run() == .finished(code: 0) else { exit(2) }
        }
    }

    /// SIGHUP means that the terminal was closed or a log file was rotated. Not even a repeated one stops the server.
    @Test func sighupDoesNotStopTheServer() async {
        await #expect(processExitsWith: .success) {
            let harness = try Harness(signals: SignalInbox())
            for _ in 0..<3 {
                pthread_kill(pthread_self(), SIGHUP)
                try harness.turns(3)
            }
            guard harness.server.end == nil, harness.handler.events.isEmpty else { exit(2) }
            pthread_kill(pthread_self(), SIGTERM)
            guard harness.server.run() == .finished(code: 0) else { exit(3) }
        }
    }

    @Test func aShutdownThatHangsTimesOut() async {
        await #expect(processExitsWith: .success) {
            var options = ServerOptions()
            options.shutdownTime = .milliseconds(20)
            let harness = try Harness(options: options, signals: SignalInbox())
            harness.handler.exitsOnShutdown = false
            pthread_kill(pthread_self(), SIGTERM)
            guard harness.server.run() == .shutdownTimedOut else { exit(2) }
        }
    }

    @Test func aShutdownTimesOutOnlyWhenItStopsAdvancing() async {
        await #expect(processExitsWith: .success) {
            var options = ServerOptions()
            options.shutdownTime = .milliseconds(20)
            let harness = try Harness(options: options, signals: SignalInbox())
            var (steps, last) = (0, SystemClock.instant())
            harness.handler.exitsOnShutdown = false
            harness.handler.shutdownProgress = {
                steps += 1
                if steps <= 3 { last = SystemClock.instant() }
                return last
            }
            pthread_kill(pthread_self(), SIGTERM)
            guard harness.server.run() == .shutdownTimedOut, steps > 3 else { exit(2) }
        }
    }

    @Test func processInformationIsReported() {
        let statistics = DriverStatistics()
        ProcessInformation.update(statistics)
        #expect(statistics.residentBytes > 1 << 20)
        #expect(statistics.systemMemoryBytes > statistics.residentBytes)
        let (user, system) = ProcessInformation.cpuMicroseconds()
        #expect(user + system > 0)
        #expect(ProcessInformation.executable.hasPrefix("/"))
        #expect(ProcessInformation.operatingSystem.hasPrefix("Linux "))
    }
}
