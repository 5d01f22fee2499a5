import V2Store

extension Verification {
    /// Reads every key and throws unless they add up to the stored state hash, which is what members compare.
    package static func requireStateHash(of file: StateReader, at path: String) throws(StorageError) {
        let (stored, found) = (try file.state().hash, try StateSummary(file).hash)
        guard stored != found else { return }
        throw .corrupted(
            file: path, location: "table state, state_hash",
            reason: "the stored hash is \(stored.hex), but the keys hash to \(found.hex); " + StorageError.corruptionRemedy)
    }
}
