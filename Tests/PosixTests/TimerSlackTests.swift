import CLinux
import Glibc
import Testing

@testable import Posix

@Suite struct TimerSlackTests {
    @Test func theThreadGetsTheShortSlack() async {
        await #expect(processExitsWith: .success) {
            TimerSlack.shorten()
            guard coracle_get_timer_slack() == 1000 else { exit(2) }
        }
    }
}
