import CSQLite

/// The result codes that are needed outside this module, or that Swift cannot import (sqlite.org/rescode.html).
package enum ResultCode {
    package static let busy = SQLITE_BUSY
    package static let corrupt = SQLITE_CORRUPT
    package static let cannotOpen = SQLITE_CANTOPEN
    package static let constraint = SQLITE_CONSTRAINT
    package static let mismatch = SQLITE_MISMATCH

    // An extended code has its primary code in the lowest byte.
    static let ioErrorWrite: Int32 = SQLITE_IOERR | 3 << 8
    static let ioErrorFsync: Int32 = SQLITE_IOERR | 4 << 8
    static let ioErrorDirectoryFsync: Int32 = SQLITE_IOERR | 5 << 8
    static let ioErrorTruncate: Int32 = SQLITE_IOERR | 6 << 8
    static let ioErrorSharedMemorySize: Int32 = SQLITE_IOERR | 19 << 8
    static let ioErrorSharedMemoryMap: Int32 = SQLITE_IOERR | 21 << 8
    static let constraintPrimaryKey: Int32 = SQLITE_CONSTRAINT | 6 << 8
}
