import StorageFiles

/// Copies the database of a running etcd without a lock.
///
/// bbolt reuses a page two commits after it was replaced, so a plain copy of a busy file is corrupt. This reads a few
/// pairs at a time, and reads them again if etcd committed meanwhile. Every pair is thus intact, but they come from
/// different moments: the copy serves a rehearsal, and is no backup.
package struct LiveBoltCopy {
    private let path: String
    private var writer = BoltFileWriter()
    /// The buckets that are not finished, and the last key that was copied from the first of them.
    private var buckets: [String]
    private var lastKey: ArraySlice<UInt8>?

    private static let maxPairsPerRead = 256
    private static let maxAttempts = 10_000

    package init(_ path: String) throws(StorageError) {
        self.path = path
        buckets = try Self.read(path) { file, _ throws(StorageError) in try file.buckets() }
    }

    /// Returns the bytes to append to the copy next; nil once all buckets are copied.
    package mutating func next() throws(StorageError) -> [UInt8]? {
        guard let bucket = buckets.first else { return nil }
        let (pairs, isLast) = try Self.read(path) {
            [lastKey] file, attempt throws(StorageError) -> ([BoltFile.Pair], Bool) in
            var cursor = try file.pairs(in: bucket)
            var pairs = [BoltFile.Pair]()
            if let lastKey { try cursor.skip(through: lastKey) }
            while pairs.count <= Self.maxPairsPerRead >> attempt {
                guard let pair = try cursor.next() else { return (pairs, true) }
                pairs.append(pair)
            }
            return (pairs, false)
        }
        for pair in pairs {
            // The next read would otherwise go back, perhaps forever.
            guard lastKey?.lexicographicallyPrecedes(pair.key) ?? true else {
                throw .corrupted(file: path, location: "bucket \(bucket)", reason: "its keys are out of order")
            }
            writer.put(Array(pair.key), Array(pair.value))
            lastKey = pair.key
        }
        if isLast {
            writer.endBucket(buckets.removeFirst())
            lastKey = nil
        }
        return writer.takeOutput()
    }

    /// Returns the last bytes to append, and the bytes that then overwrite the start of the copy.
    package mutating func finish() -> (end: [UInt8], beginning: [UInt8]) { writer.finish() }

    /// Repeats `body` until no commit overlaps it. Only then does its result or its error count.
    static func read<Value>(_ path: String, _ body: (BoltFile, _ attempt: Int) throws(StorageError) -> Value)
        throws(StorageError) -> Value
    {
        for attempt in 0..<maxAttempts {
            let file = try BoltFile(path, locks: false)
            let result = Result { () throws(StorageError) in try body(file, attempt) }
            if file.isCurrent { return try result.get() }
        }
        throw .failed("cannot read \(path): it changes too fast; try again under less load")
    }
}
