import Client
import Glibc

/// The terminal's alternate screen, with unbuffered keyboard input and no echo.
struct Screen {
    /// The original terminal modes; nil if standard input is not a terminal.
    private var saved: termios?

    /// Switches to the alternate screen. Nil if standard output is not a capable terminal.
    init?() {
        guard Console.isTerminal, Console.terminal != "dumb" else { return nil }
        var modes = termios()
        if tcgetattr(STDIN_FILENO, &modes) == 0 {
            saved = modes
            // Clear ISIG so that no key can kill or suspend the process before the terminal is restored.
            modes.c_lflag &= ~tcflag_t(ICANON | ECHO | ISIG)
            tcsetattr(STDIN_FILENO, TCSANOW, &modes)
        }
        Console.output("\u{1B}[?1049h\u{1B}[?25l")
    }

    func leave() {
        if var saved { tcsetattr(STDIN_FILENO, TCSANOW, &saved) }
        Console.output("\u{1B}[?25h\u{1B}[?1049l")
    }

    /// Whether q or Ctrl-C was pressed.
    var wasAskedToQuit: Bool {
        var input = pollfd(fd: STDIN_FILENO, events: Int16(POLLIN), revents: 0)
        guard saved != nil, poll(&input, 1, 0) > 0 else { return false }
        var keys = [UInt8](repeating: 0, count: 64)
        return read(STDIN_FILENO, &keys, keys.count) <= 0 || keys.contains(UInt8(ascii: "q")) || keys.contains(0x03)
    }

    /// Redraws the screen, truncating lines to fit.
    func draw(_ lines: [TopView.Line]) {
        var size = winsize()
        let rows = ioctl(STDOUT_FILENO, UInt(TIOCGWINSZ), &size) == 0 && size.ws_row > 0 ? Int(size.ws_row) : 24
        let columns = Console.columns
        var text = "\u{1B}[H"
        for line in lines.prefix(rows - 1) {
            let cut = String(line.text.prefix(columns))
            text += "\u{1B}[K" + (line.colour?.paint(cut) ?? cut) + "\n"
        }
        Console.output(text + "\u{1B}[J\u{1B}[\(rows)H" + Colour.faint.paint("q quits"))
    }
}
