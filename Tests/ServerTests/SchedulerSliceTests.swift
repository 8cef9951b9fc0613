import CLinux
import Glibc
import Server
import Testing

@testable import Posix

@Suite struct SchedulerSliceTests {
    @Test func theSliceFollowsTheRoleAndNothingElseChanges() async {
        await #expect(processExitsWith: .success) {
            var (before, after) = (coracle_scheduling(), coracle_scheduling())
            _ = nice(3)
            _ = coracle_get_scheduling(&before)
            let harness = try Harness(.auto)
            harness.server.schedulerSlice = SchedulerSlice()
            let isPossible = coracle_has_seccomp_filter() == 0 && before.policy == SCHED_OTHER && before.runtime > 0
            for (isLeader, slice): (Bool, UInt64) in [(false, 300_000), (true, 3_000_000), (false, 300_000)] {
                harness.handler.isLeader = isLeader
                try harness.turns(1)
                _ = coracle_get_scheduling(&after)
                guard after.runtime == (isPossible ? slice : before.runtime) else { exit(2) }
                guard after.nice == before.nice && after.policy == before.policy else { exit(3) }
            }
        }
    }

    @Test func aSeccompFilterDoesNotKillTheProcess() async {
        await #expect(processExitsWith: .success) {
            typealias Control = @convention(c) (Int32, UInt, UnsafeRawPointer?, UInt, UInt) -> Int32
            let control = unsafeBitCast(try #require(dlsym(nil, "prctl")), to: Control.self)
            // Load the system call number; kill the process if it is sched_setattr, otherwise allow.
            let forbidden: UInt64 = UInt64(__NR_sched_setattr) << 32 | 0x0100_0015
            let filter: [UInt64] = [0x20, forbidden, 0x8000_0000_0000_0006, 0x7FFF_0000_0000_0006]
            let isSet = filter.withUnsafeBytes {
                control(PR_SET_NO_NEW_PRIVS, 1, nil, 0, 0) == 0
                    && control(PR_SET_SECCOMP, 2, [4, UInt(bitPattern: $0.baseAddress)], 0, 0) == 0
            }
            guard isSet else { exit(2) }
            var slice = SchedulerSlice()
            slice?.update(isLeader: false)
        }
    }
}
