/// The version numbers of this build, all in one place.
package enum BuildVersion {
    /// The etcd release whose API and behaviour etclite follows. Clients and scripts compare it; `--etcd-version` overrides what
    /// clients see.
    package static let etcdCompatibility = "3.7.1"

    /// The release of this program, `major.minor.patch`.
    package static let etclite = "0.1.0"

    /// The output of `--version`: four lines, the first as etcd prints it.
    package static var text: String {
        """
        etcd Version: \(etcdCompatibility)
        etclite Version: \(etclite)
        Swift Version: \(swift)
        OS/Arch: \(platform)

        """
    }

    static let platform: String = {
        #if arch(x86_64)
            return "linux/amd64"
        #elseif arch(arm64)
            return "linux/arm64"
        #else
            return "linux/unknown"
        #endif
    }()

    /// The compiler only offers version comparisons, not a version string.
    static let swift: String = {
        #if compiler(>=6.4)
            return "6.4 or later"
        #elseif compiler(>=6.3)
            return "6.3"
        #else
            return "6.2"
        #endif
    }()
}
