import CSQLite
import CVFS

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
        // The copy gets the page size that this connection has last asked for, but its checksums are for the source's.
        try execute("PRAGMA page_size=\(try pageBytes())")
        let parameter = hasPageChecksums ? "?\(ETCLITE_CHECKSUMMED_PAGE_SIZE)=\(try pageBytes())" : ""
        let uri = "file:" + Connection.escape(path) + parameter
        // SQLite does not say which file an error is about.
        do { try prepare("VACUUM INTO ?").run([.string(uri)]) } catch .diskFull {
            throw .diskFull("cannot write \(path)")
        } catch .sqlite(let result) where result.isFailedWrite {
            throw StorageError(
                extendedCode: result.extendedCode, message: result.message, file: path, systemError: result.systemError)
        } catch { throw error }
    }
}

/// Verifies pages that were read without SQLite.
package enum PageChecksum {
    /// The size of the checksum at the end of a page.
    package static let bytes = 8

    package static func set(_ page: UnsafeMutableRawBufferPointer, number: UInt32) {
        etclite_page_checksum_set(page.baseAddress, Int32(page.count), number)
    }

    package static func isValid(_ page: UnsafeRawBufferPointer, number: UInt32) -> Bool {
        etclite_page_checksum_is_valid(page.baseAddress, Int32(clamping: page.count), number) != 0
    }
}
