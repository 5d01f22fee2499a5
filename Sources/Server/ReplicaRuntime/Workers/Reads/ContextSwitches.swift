import Glibc

/// How often a thread has left its core (man 2 getrusage).
struct ContextSwitches {
    /// To wait, as for the disk.
    var voluntary: Int
    /// Because another thread needed the core.
    var involuntary: Int

    static var ofCurrentThread: ContextSwitches {
        var usage = rusage()
        // RUSAGE_THREAD, which Swift does not import.
        getrusage(__rusage_who_t(1), &usage)
        return ContextSwitches(voluntary: usage.ru_nvcsw, involuntary: usage.ru_nivcsw)
    }

    /// Whether the thread has waited for a core, and for nothing else.
    func wasOnlyPreempted(since earlier: ContextSwitches) -> Bool {
        involuntary > earlier.involuntary && voluntary == earlier.voluntary
    }
}
