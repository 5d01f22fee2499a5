import CSQLite
import CVFS
import Glibc

/// The checksums at the end of each page of the state database, and the seal that protects them; see `vfs.h`.
extension Connection {
    package var hasPageChecksums: Bool { etclite_page_checksum_is_present(handle) != 0 }

    /// True when the database has page checksums, and other programs can still write pages without them.
    package var needsSeal: Bool { etclite_page_checksum_needs_seal(handle) != 0 }

    /// Makes the database read-only for other programs, and adds checksums to the pages in its WAL. A WAL must be
    /// empty.
    package func seal() throws(StorageError) {
        let version = try integer("PRAGMA user_version") ?? 0
        etclite_page_checksum_seal(handle)
        // Rewrites page 1, which carries the seal.
        try execute("PRAGMA user_version=\(version)")
    }

    /// Copies the database as this connection sees it into a new file, without its free pages.
    package func copy(to path: String) throws(StorageError) {
        // Opens the source's WAL index, which is all that the copy may write on the source's disk.
        _ = try pageCount()
        // SQLite does not say which file an error is about.
        do { try prepare("VACUUM INTO ?").run([.string(path)]) } catch .diskFull {
            throw .diskFull("cannot write \(path)")
        } catch .sqlite(let result) where result.isFailedWrite {
            throw StorageError(
                extendedCode: result.extendedCode, message: result.message, file: path, systemError: result.systemError)
        } catch { throw error }
        guard etclite_page_checksum_stamp(path) == 0 else {
            throw StorageError(
                extendedCode: SQLITE_IOERR, message: "cannot write the page checksums", file: path, systemError: errno)
        }
    }
}

/// Verifies pages that were read without SQLite.
package enum PageChecksum {
    /// The size of the checksum at the end of a page.
    package static let bytes = 8

    package static func set(_ page: inout [UInt8], number: UInt32) {
        let size = Int32(page.count)
        etclite_page_checksum_set(&page, size, number)
    }

    package static func isValid(_ page: [UInt8], number: UInt32) -> Bool {
        etclite_page_checksum_is_valid(page, Int32(clamping: page.count), number) != 0
    }
}
