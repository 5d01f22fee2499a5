import Access
import Crypto
import Synchronization

/// Is this the user's password?
///
/// A password that was found right is remembered, in a form that gives nothing away, until the user's changes; so is one that was found wrong, for
/// a client that tries the same again and again. Confined to the replica's loop.
final class PasswordBook {
    enum Verdict {
        case right
        /// Or there is no such user.
        case wrong
        /// Too many passwords wait to be looked at.
        case busy
    }

    /// What was found, and the hash that was looked at: when the user's is another, it must be looked at again.
    ///
    /// It holds no name, whose length an anonymous client chooses: the key of the table covers the name.
    private struct Finding {
        let hash: AccessName
        let isRight: Bool
    }

    private let desk: PasswordDesk
    private let hashOfUser: (AccessName) -> AccessName?
    /// Of this process only: what is remembered is worth nothing to anybody else.
    private let secret = SymmetricKey(size: .bits256)
    private var findings: [Data32: Finding] = [:]
    private var waiting: [Data32: [(Verdict) -> Void]] = [:]
    /// Whoever names a user that does not exist waits as long as for a wrong password.
    private let nobody: AccessName = Array("$scrypt$ln=14,r=8,p=1$00000000000000000000000000000000$00".utf8)
    private var waitingBytes = 0

    private static let findingsMax = 4096
    private static let maxWaitingBytes = 32 << 20
    private static let checkOverheadBytes = 1024

    /// - Parameter hashOfUser: of his password, as it is now; nil when there is none.
    init(_ desk: PasswordDesk, hashOfUser: @escaping (AccessName) -> AccessName?) {
        self.desk = desk
        self.hashOfUser = hashOfUser
    }

    /// `then` is called once: before this returns, when the answer is known already.
    func check(_ password: [UInt8], of user: AccessName, from address: [UInt8], then: @escaping (Verdict) -> Void) {
        // The length keeps `a` with the password `bc` apart from `ab` with `c`.
        let mark = Data32(HMAC<SHA256>.authenticationCode(for: Array("\(user.count):".utf8) + user + password, using: secret))
        if let verdict = known(mark, of: user) { return then(verdict) }
        // Waiting checks keep their names and passwords, even after their clients have left. Long ones leave half for the others.
        let bytes = user.count + password.count + Self.checkOverheadBytes
        let maxBytes = bytes > 2 * Self.checkOverheadBytes ? Self.maxWaitingBytes / 2 : Self.maxWaitingBytes
        guard waitingBytes + bytes <= maxBytes else { return then(.busy) }
        waitingBytes += bytes
        let finish = { [weak self] (verdict: Verdict) in
            self?.waitingBytes -= bytes
            then(verdict)
        }
        if waiting[mark] != nil {
            waiting[mark]?.append(finish)
            return
        }
        let found = hashOfUser(user)
        let hash = found ?? nobody
        waiting[mark] = [finish]
        let isTaken = desk.submit(from: address) {
            PasswordHash.matches(password, hash)
        } done: { [weak self] isRight in
            self?.learn(mark, of: user, Finding(hash: hash, isRight: isRight && found != nil))
        }
        if !isTaken {
            waiting[mark] = nil
            finish(.busy)
        }
    }

    /// Hashes a password that is to be kept. `then` is told nil when too many wait.
    func hash(_ password: [UInt8], from address: [UInt8], then: @escaping ([UInt8]?) -> Void) {
        let box = HashBox()
        let isTaken = desk.submit(from: address) {
            // Fails only without memory for it; whoever asked is told to come again.
            let hash = try? PasswordHash.make(password)
            box.hash.withLock { $0 = hash }
            return true
        } done: { _ in
            then(box.hash.withLock { $0 })
        }
        if !isTaken { then(nil) }
    }

    private func known(_ mark: Data32, of user: AccessName) -> Verdict? {
        guard let finding = findings[mark] else { return nil }
        guard (hashOfUser(user) ?? nobody) == finding.hash else {
            findings[mark] = nil
            return nil
        }
        return finding.isRight ? .right : .wrong
    }

    private func learn(_ mark: Data32, of user: AccessName, _ finding: Finding) {
        // Whoever is right comes again soon; forgetting all now and then is simpler than knowing who came last.
        if findings.count >= PasswordBook.findingsMax { findings = findings.filter { $0.value.isRight } }
        if findings.count >= PasswordBook.findingsMax { findings = [:] }
        findings[mark] = finding
        // The user may have changed while the password was looked at.
        let verdict = known(mark, of: user) ?? .wrong
        for then in waiting.removeValue(forKey: mark) ?? [] { then(verdict) }
    }
}

/// Thirty-two bytes as a key of a table.
private struct Data32: Hashable {
    private let words: (UInt64, UInt64, UInt64, UInt64)

    init(_ mark: HMAC<SHA256>.MAC) {
        words = mark.withUnsafeBytes { bytes in
            func word(_ place: Int) -> UInt64 {
                bytes.count >= (place + 1) * 8 ? bytes.loadUnaligned(fromByteOffset: place * 8, as: UInt64.self) : 0
            }
            return (word(0), word(1), word(2), word(3))
        }
    }

    static func == (left: Data32, right: Data32) -> Bool { left.words == right.words }

    func hash(into hasher: inout Hasher) { hasher.combine(words.0) }
}

/// Carries a hash from the thread to the loop.
private final class HashBox: Sendable {
    let hash = Mutex<[UInt8]?>(nil)
}
