// Crashes in the way that its arguments name. CrashReportTests compiles it with optimization.
import CCrashReport
import Glibc

@inline(never)
func overflow(_ number: Int) -> Int {
    number + .max
}

@inline(never)
func recurse(_ depth: Int) -> Int { getpid() == 0 ? 0 : recurse(depth + 1) / Int(getpid()) }

func startThread(_ body: @convention(c) (UnsafeMutableRawPointer?) -> UnsafeMutableRawPointer?) {
    var thread = pthread_t()
    pthread_create(&thread, nil, body, nil)
}

etclite_install_crash_report("0.0.0")
for argument in CommandLine.arguments.dropFirst() {
    switch argument {
    case "block-stderr":
        var ends: [Int32] = [0, 0]
        pipe(&ends)
        dup2(ends[1], STDERR_FILENO)
        _ = fcntl(STDERR_FILENO, F_SETFL, O_NONBLOCK)
        while write(STDERR_FILENO, "x", 1) == 1 {}
        _ = fcntl(STDERR_FILENO, F_SETFL, 0)
    case "stuck-thread":
        // Like a thread that waits for NFS, it runs no handler but can be killed.
        var all = sigset_t()
        var old = sigset_t()
        sigfillset(&all)
        pthread_sigmask(SIG_SETMASK, &all, &old)
        startThread { _ in while true { pause() } }
        pthread_sigmask(SIG_SETMASK, &old, nil)
    case "recurse":
        startThread { _ in
            etclite_add_signal_stack()
            exit(Int32(recurse(Int(getpid()))))
        }
        pause()
    default: print(overflow(Int(getpid())))
    }
}
