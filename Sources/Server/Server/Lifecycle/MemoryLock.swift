import Glibc
import Logging
import StorageFiles

/// `--memory-mlock`: keeps the pages that the process has touched out of swap.
enum MemoryLock {
    /// Linux's `MCL_ONFAULT`. Without it, every thread's whole stack would become resident.
    private static let onFault: Int32 = 4

    /// Locks only if the amount is unlimited, because any allocation beyond a limit would fail and end the process.
    static func lock() {
        let resource = Int32(__RLIMIT_MEMLOCK.rawValue)
        var limit = rlimit()
        getrlimit(resource, &limit)
        // With a limit of 0, `mlockall` succeeds only with CAP_IPC_LOCK, which is exempt from limits.
        limit.rlim_cur = limit.rlim_max == .max ? .max : 0
        guard setrlimit(resource, &limit) != 0 || mlockall(MCL_CURRENT | MCL_FUTURE | onFault) != 0 else { return }
        let reason = FileOperations.errorText(errno)
        Logger(label: "etcdmain").warning(
            "--memory-mlock has no effect: \(reason). Set LimitMEMLOCK=infinity in the systemd unit, or grant CAP_IPC_LOCK"
        )
    }
}
