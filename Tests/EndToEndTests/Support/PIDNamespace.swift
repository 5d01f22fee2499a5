/// The use of `unshare` to run a program as process 1, as in a container.
enum PIDNamespace {
    static let flags = ["--pid", "--fork", "--kill-child", "--mount-proc"]
    static let isAvailable = (try? Run("unshare", flags + ["true"]))?.succeeded ?? false
}
