import Archiving

extension FuzzTarget {
    /// The names in a remote archive, one a line.
    static let remoteListing = FuzzTarget(
        name: "remote-listing",
        seeds: {
            let names = """
                new-archive
                a-1.log-0000000000000001-0000000000000090-c.db.zst
                seen.b-2.a-1.90
                b-2.base-0000000000000092-d.db.zst
                timeline.b-2.500
                chosen.1.a-1.70.5
                """
            return [bytes(names)]
        },
        run: { input in
            let names = input.split(separator: UInt8(ascii: "\n")).map { String(decoding: $0, as: UTF8.self) }
            let listing = RemoteListing(ArchiveListing(names: names))
            guard case .restore(let target) = listing.verdict else { return false }
            _ = listing.choice(of: target.timeline, at: listing.restorableEnds[target.timeline])
            return true
        })
}
