import CCommit

/// The version numbers of this build, all in one place.
package enum BuildVersion {
    /// The etcd release whose API and behaviour etclite follows. Clients and scripts compare it; `--etcd-version`
    /// overrides what clients see.
    package static let etcdCompatibility = "3.7.1"

    /// The release of this program, as a semantic version.
    package static let etclite = "1.5.0"

    /// The commit, followed by `-dirty` if files were changed; `none` unless a script in `tools/` made the build.
    package static let commit = String(cString: etclite_commit())

    /// False for the build that `tools/run` and the tests share.
    package static var isOptimized: Bool {
        #if FAILPOINTS
            false
        #else
            true
        #endif
    }

    /// The output of `--version`: etcd prints the first line, and `Git SHA`, in the same form.
    package static var text: String {
        """
        etcd Version: \(etcdCompatibility)
        etclite Version: \(etclite)
        Git SHA: \(commit)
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
