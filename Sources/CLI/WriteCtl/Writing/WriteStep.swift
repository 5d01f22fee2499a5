import History

/// The planned or finished action of `revert` or `load` for one key.
struct WriteStep: Equatable, Sendable {
    let key: [UInt8]
    /// Nil if the key is absent.
    var current: KeyState?
    /// Nil if the key is to be removed.
    var target: KeyState?
    var status = WriteStatus.planned
    /// The key's last change after `--until`, if the history showed one.
    var laterChange: KeyChange?
    /// Whether `target` had a lease or TTL that has ended, and is restored without it.
    var losesExpiry = false

    func with(_ status: WriteStatus) -> WriteStep {
        var step = self
        step.status = status
        return step
    }

    /// Whether the key is, or would become, a claim on a lock or an election. etcd's recipes name those `NAME/LEASE`,
    /// in hexadecimal.
    ///
    /// Removing a claim gives the lock a second owner, and restoring one gives it an owner that will never release it.
    var isLock: Bool {
        [current?.lease ?? 0, target?.lease ?? 0].contains { lease in
            lease != 0
                && [String(lease, radix: 16), String(UInt64(bitPattern: lease), radix: 16)].contains {
                    key.reversed().starts(with: "/\($0)".utf8.reversed())
                }
        }
    }

    /// Whether the step may take or give a lock that has any other name, such as Patroni's `leader`.
    ///
    /// A key under a TTL, or under another lease than before, may have a new holder. An absent one may have been released.
    var mayBeLock: Bool {
        guard let current else { return target.map { $0.lease != 0 || $0.expiration != nil } ?? false }
        return current.expiration != nil || current.lease != 0 && current.lease != target?.lease
    }

    /// The step that undoes this one.
    var reversed: WriteStep { WriteStep(key: key, current: target, target: current) }

    /// Whether a v2 directory has to go, which is possible only after its children have.
    var removesDirectory: Bool { current?.isDirectory == true && target?.isDirectory != true }
}

extension KeyState {
    /// A restored v2 TTL is rounded to seconds and takes time to arrive, so its end is not exactly the old one.
    private static let expirationToleranceNanoseconds: Int64 = 5_000_000_000

    /// Whether a key in state `current` needs no write to be at `target`.
    ///
    /// A TTL that was only extended counts as unchanged: undoing a client's refreshes would make its key expire early.
    static func isAt(_ current: KeyState?, target: KeyState?) -> Bool {
        guard var current, let target else { return current == nil && target == nil }
        if let end = current.expiration, let wanted = target.expiration,
            max(end, 0) >= max(wanted, 0) - expirationToleranceNanoseconds
        {
            current.expiration = wanted
        }
        return current.hasSameContents(as: target)
    }
}
