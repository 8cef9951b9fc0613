import CLinux
import Glibc

/// Reports the state of the process to systemd (sd_notify(3)). It does nothing in a process that systemd has not started.
package enum ServiceManager {
    /// Sends assignments such as `READY=1`, one per line. A failure is ignored: systemd then applies its time limit.
    package static func notify(_ text: String) {
        guard let value = getenv("NOTIFY_SOCKET") else { return }
        let path: String = String(cString: value)
        // The name of an abstract socket begins with a zero byte, and does not end with one.
        let isAbstract: Bool = path.hasPrefix("@")
        guard let address = SocketAddress(unixPath: isAbstract ? "\0" + path.dropFirst() : path) else { return }
        let descriptor: Int32 = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
        if descriptor < 0 { return }
        defer { close(descriptor) }
        _ = address.withRaw { sendto(descriptor, text, text.utf8.count, coracle_msg_nosignal(), $0, isAbstract ? $1 - 1 : $1) }
    }
}
