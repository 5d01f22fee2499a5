import Glibc

/// The kernel's counters of the calling thread (getrusage(2)). Unlike a clock, they tell a wait for the disk from a wait for a core.
struct ThreadUsage {
    /// In units of 512 bytes.
    let blocksRead: Int
    /// How often the thread has given up its core to wait for something.
    let sleeps: Int

    /// RUSAGE_THREAD, which Swift does not import.
    private static let thread: __rusage_who_t = 1

    init() {
        var usage = rusage()
        getrusage(Self.thread, &usage)
        blocksRead = usage.ru_inblock
        sleeps = usage.ru_nvcsw
    }
}
