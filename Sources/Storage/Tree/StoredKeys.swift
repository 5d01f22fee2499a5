/// Which keys the file may hold: for one that certainly is not there nobody need look into it, which is half of what a new key costs the thread that
/// applies it.
///
/// All that are put while this lasts are noted; those that were there before are read bit by bit, paid for by looks in vain. A key that the file holds
/// when all are read was either noted, or there the whole time and so was read. One that was removed may stay in here: then somebody looks.
package struct StoredKeys {
    private enum Phase {
        /// All up to this one are read.
        case reading(upTo: [UInt8])
        case complete
        /// More than the filter takes. When it was complete before, most of them may be gone again.
        case tooMany(wasComplete: Bool)
    }

    private var phase = Phase.reading(upTo: [])
    private var filter: KeyFilter
    private let partsMax: Int
    private var looksInVain = 0

    private static let looksBetweenReads = 16
    /// Read at once: a tenth of a millisecond.
    private static let keysAtOnce = 256

    /// - Parameter partsMax: as in `KeyFilter`.
    package init(partsMax: Int = 5) {
        self.partsMax = partsMax
        filter = KeyFilter(partsMax: partsMax)
    }

    package func mayHold(_ key: [UInt8]) -> Bool {
        // Reading begins behind the empty key, so the filter does not know whether the file has that one.
        if case .complete = phase, !key.isEmpty { filter.mayContain(key) } else { true }
    }

    /// It was put, and was not there before.
    package mutating func note(_ key: [UInt8]) {
        if case .tooMany = phase { return }
        filter.insert(key)
        guard filter.isFull else { return }
        let wasComplete = if case .complete = phase { true } else { false }
        (phase, filter) = (.tooMany(wasComplete: wasComplete), KeyFilter(partsMax: partsMax))
    }

    /// - Precondition: the file holds every key that was put, and whoever reads it sees its last commit.
    package mutating func renew() { if case .tooMany(wasComplete: true) = phase { self = StoredKeys(partsMax: partsMax) } }

    /// Somebody has looked into the file and found nothing.
    ///
    /// - Parameter read: gives the next keys behind one, in the order of the file, as many as there are up to a number.
    package mutating func lookedInVain(
        _ read: (_ last: [UInt8], _ count: Int) throws(StorageError) -> [[UInt8]]
    ) throws(StorageError) {
        guard case .reading(let last) = phase else { return }
        looksInVain += 1
        guard looksInVain % Self.looksBetweenReads == 1 else { return }
        let keys = try read(last, Self.keysAtOnce)
        phase = keys.count < Self.keysAtOnce ? .complete : .reading(upTo: keys.last ?? last)
        for key in keys { note(key) }
    }
}
