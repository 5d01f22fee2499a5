import Keyspace

extension Verification {
    /// Reads every key and throws unless they add up to the stored state hash, which is what members compare.
    package static func requireStateHash(of file: TreeReader, at path: String) throws(StorageError) {
        let (stored, found) = (try file.state().hash, try TreeSummary(file).hash)
        guard stored != found else { return }
        throw .damaged(
            file: path, place: "table state, state_hash",
            reason: "it says \(stored.hex), the keys come to \(found.hex); " + StorageError.waysOutOfDamage)
    }
}
