import Crypto
import CryptoExtras
import GoCompat

/// A password hash: `$scrypt$ln=14,r=8,p=1$SALT$KEY`, with salt and key in hexadecimal (RFC 7914). Computing one
/// takes 16 MiB.
enum ScryptHash {
    private static let logRounds = 14
    private static let blockSize = 8
    private static let parallelism = 1
    private static let saltBytes = 16
    private static let keyBytes = 32
    /// The highest cost that a stored hash may specify, so that a corrupt row cannot exhaust memory.
    private static let maxLogRounds = 18

    /// Hashes with a new salt.
    static func make(_ password: [UInt8]) throws -> [UInt8] {
        var generator = SystemRandomNumberGenerator()
        let salt = (0..<saltBytes).map { _ in UInt8.random(in: .min ... .max, using: &generator) }
        let key = try derive(password, salt, logRounds: logRounds, blockSize, parallelism, keyBytes)
        return Array("$scrypt$ln=\(logRounds),r=\(blockSize),p=\(parallelism)$\(Hex.encoded(salt))$\(Hex.encoded(key))".utf8)
    }

    static func isScrypt(_ hash: [UInt8]) -> Bool { hash.starts(with: "$scrypt$".utf8) }

    /// Returns false for a wrong password or an unknown hash format.
    static func matches(_ password: [UInt8], _ hash: [UInt8]) -> Bool {
        let parts = String(decoding: hash, as: UTF8.self).split(separator: "$", omittingEmptySubsequences: true)
        guard parts.count == 4, parts[0] == "scrypt", let salt = Hex.decoded(parts[2].utf8), let key = Hex.decoded(parts[3].utf8),
            !key.isEmpty
        else {
            return false
        }
        var numbers: [Substring: Int] = [:]
        for setting in parts[1].split(separator: ",") {
            let pair = setting.split(separator: "=")
            guard pair.count == 2, let number = Int(pair[1]) else { return false }
            numbers[pair[0]] = number
        }
        guard let logRounds = numbers["ln"], let blockSize = numbers["r"], let parallelism = numbers["p"],
            (1...maxLogRounds).contains(logRounds), (1...16).contains(blockSize), (1...4).contains(parallelism),
            let derived = try? derive(password, salt, logRounds: logRounds, blockSize, parallelism, key.count)
        else { return false }
        // `SymmetricKey` compares in constant time.
        return SymmetricKey(data: derived) == SymmetricKey(data: key)
    }

    private static func derive(
        _ password: [UInt8], _ salt: [UInt8], logRounds: Int, _ blockSize: Int, _ parallelism: Int, _ count: Int
    ) throws -> [UInt8] {
        let key = try KDF.Scrypt.deriveKey(
            from: password, salt: salt, outputByteCount: count, rounds: 1 << logRounds, blockSize: blockSize,
            parallelism: parallelism)
        return key.withUnsafeBytes { Array($0) }
    }
}
