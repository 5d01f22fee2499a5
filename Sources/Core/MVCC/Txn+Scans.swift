extension Txn {
    private static let lookupsPerScan = 16

    /// Whether some key is in more than `limit` of the ranges that the transaction compares, reads or deletes, in any branch.
    /// If not, it costs at most that many scans of the store. Loading a single value that may not be returned counts as a
    /// fraction of a scan.
    package func repeatsScans(moreThan limit: Int) -> Bool {
        var bounds: [(key: [UInt8], change: Int)] = []
        visitReads { range, mayDiscardValue in
            guard range.end == .single ? mayDiscardValue : !range.isEmpty else { return }
            let weight = range.end == .single ? 1 : Self.lookupsPerScan
            bounds.append((range.start, weight))
            if let end = range.upperBound { bounds.append((end, -weight)) }
        }
        guard bounds.count > limit else { return false }
        bounds.sort { $0.key == $1.key ? $0.change < $1.change : $0.key.compareBytes(to: $1.key) < 0 }
        var depth = 0
        return bounds.contains { bound in
            depth += bound.change
            return depth > limit * Self.lookupsPerScan
        }
    }

    private func visitReads(_ body: (KeyRange, _ mayDiscardValue: Bool) -> Void) {
        for compare in compares {
            if case .value = compare.subject { body(compare.range, true) } else { body(compare.range, false) }
        }
        for operation in [success, failure].joined() {
            switch operation {
            case .put: break
            case .range(let request): body(request.range, !request.isInKeyOrder)
            case .delete(let request): body(request.range, false)
            case .txn(let inner): inner.visitReads(body)
            }
        }
    }
}
