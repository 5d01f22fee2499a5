import CSQLite
import CVFS

/// The system's SQLite library, which can change without a new build of this program.
package enum SQLiteLibrary {
    /// 3.37.0 introduced `STRICT` tables. `tools/test-sqlite-versions` runs the storage tests with it.
    private static let oldestSupported: Int32 = 3_037_000

    package static var version: String { String(cString: sqlite3_libversion()) }

    /// Whether SQL has `octet_length`, which measures a text without reading it.
    package static var hasOctetLength: Bool { sqlite3_libversion_number() >= 3_043_000 }

    /// The reason why the loaded library must not be used, with the remedy; nil if it is usable. Tested once, in about
    /// 2 ms.
    package static let problem: String? = {
        if let problem = versionProblem(number: sqlite3_libversion_number(), name: version) { return problem }
        guard let assumption = etclite_vfs_self_test() else { return nil }
        return "SQLite \(version) failed the start-up test: etclite assumes that \(String(cString: assumption)); "
            + "install another version of libsqlite3, or select one with LD_LIBRARY_PATH"
    }()

    package static func versionProblem(number: Int32, name: String) -> String? {
        number >= oldestSupported ? nil : "SQLite \(name) is too old; install libsqlite3 3.37.0 or later"
    }
}
