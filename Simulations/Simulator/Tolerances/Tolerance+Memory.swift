extension Tolerance {
    /// Memory limits and eviction.
    static let memory: [Tolerance] = [
        rareRefusal, newerCommandUnknown, memoryStepsInterrupted, evictedJobs, unansweredJobs,
        argumentsUseUpBudget,
    ]

    static let rareRefusal: Tolerance = Tolerance(
        "rareRefusal", when: "A request in database 2 meets a limit that it has not reached, and the run enables such a branch.",
        page: "reference/errors.md", says: "The request or its intermediate result is too large for the free memory.")
    static let newerCommandUnknown: Tolerance = Tolerance(
        "newerCommandUnknown", when: "A shard doesn't know a generated command of a cluster version that it has not reached.",
        page: "guides/upgrading.md", says: "new commands return an error")
    static let memoryStepsInterrupted: Tolerance = Tolerance(
        "memoryStepsInterrupted",
        when: "The final memory checks end early, because late packets have cost their client its connection or its leader.",
        page: "reference/errors.md", says: "The node has had no leader for 5 s.")
    static let evictedJobs: Tolerance = Tolerance(
        "evictedJobs", when: "Jobs are missing or their numbers repeat, after a client has set an allkeys policy.",
        page: "guides/memory.md", says: "including queues, locks and counters")
    static let unansweredJobs: Tolerance = Tolerance(
        "unansweredJobs", when: "Jobs are missing, but no more than the requests without a reply may have taken.",
        page: "guides/memory.md", says: "and drops its replies")
    static let argumentsUseUpBudget: Tolerance = Tolerance(
        "argumentsUseUpBudget", when: "GEOSEARCHSTORE gets `OOM`, and no more is left than the charge for its arguments.",
        page: "internals/memory.md", says: "GEOSEARCHSTORE is also refused if the charge for its arguments reaches a ceiling.")
}
