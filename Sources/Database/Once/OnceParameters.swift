/// The cluster parameters of KV.ONCE.
package struct OnceParameters: Equatable, Sendable {
    package static let windowRange: ClosedRange<Int64> = 1...86_400
    package static let repliesRange: ClosedRange<Int64> = 0...1_000_000_000

    /// `once-window-seconds`: for how long an id is promised to be remembered.
    package var windowSeconds: Int = 600
    /// `once-max-replies`: how many ids keep their reply; 0 for as many as fit.
    package var repliesMax: Int = 0

    static let parameters: [ClusterParameter] = [
        ClusterParameter(name: "once-window-seconds", range: windowRange, version: .onceWindow) { values, value in
            if let value { values.once.windowSeconds = value }
            return values.once.windowSeconds
        },
        ClusterParameter(name: "once-max-replies", range: repliesRange, version: .onceWindow) { values, value in
            if let value { values.once.repliesMax = value }
            return values.once.repliesMax
        },
    ]
}
