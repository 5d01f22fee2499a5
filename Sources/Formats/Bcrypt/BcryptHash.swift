import CCrypt
import Crypto

/// A password hash in etcd's format, `$2a$COST$` with 22 characters of salt and 31 of key, computed by libxcrypt.
///
/// libxcrypt knows many weaker algorithms and chooses by prefix, so it only ever gets a setting that is built here.
package struct BcryptHash: Equatable, Sendable {
    /// The 60 characters of the hash.
    package let text: [UInt8]
    /// The base-2 logarithm of the number of rounds.
    package let cost: Int

    package static let costs = 4...31
    package static let defaultCost = 10
    /// The highest cost that a server computes unless its own `--bcrypt-cost` is higher. Each step doubles the time,
    /// and one login at cost 31 would hold up all others for days.
    package static let maxForeignCost = 15
    package static let saltBytes = 16
    /// bcrypt ignores the rest of a password.
    private static let maxPasswordBytes = 72
    private static let prefixLength = 7
    private static let saltLength = 22
    private static let keyLength = 31
    private static let alphabet = Set("./ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789".utf8)

    /// Returns nil unless `text` is a well-formed bcrypt hash.
    package init?(_ text: [UInt8]) {
        guard text.count == Self.prefixLength + Self.saltLength + Self.keyLength,
            ["$2a$", "$2b$", "$2y$"].contains(where: { text.starts(with: $0.utf8) }), text[6] == UInt8(ascii: "$"),
            text[4...5].allSatisfy({ UInt8(ascii: "0")...UInt8(ascii: "9") ~= $0 }),
            text.dropFirst(Self.prefixLength).allSatisfy(Self.alphabet.contains),
            let cost = Int(String(decoding: text[4...5], as: UTF8.self)), Self.costs.contains(cost)
        else { return nil }
        self.text = text
        self.cost = cost
    }

    /// Hashes a password. Returns nil for a password that bcrypt cannot represent, and if the library fails.
    package init?(
        of password: [UInt8], cost: Int, salt: [UInt8] = (0..<saltBytes).map { _ in .random(in: .min ... .max) }
    ) {
        guard Self.canRepresent(password), Self.costs.contains(cost) else { return nil }
        var setting = [CChar](repeating: 0, count: Int(CRYPT_GENSALT_OUTPUT_SIZE))
        let size = Int32(setting.count)
        let isMade = setting.withUnsafeMutableBufferPointer {
            crypt_gensalt_rn(
                "$2b$", UInt(cost), salt.map(CChar.init(truncatingIfNeeded:)), Int32(salt.count), $0.baseAddress, size)
                != nil
        }
        let costAndSalt = setting[4..<Self.prefixLength + Self.saltLength].map(UInt8.init(truncatingIfNeeded:))
        guard isMade, let hash = Self.compute(password, costAndSalt) else { return nil }
        self.init(Array("$2a$".utf8) + hash.dropFirst(4))
    }

    /// Whether a hash depends on the whole password. A C string ends at its first zero byte.
    package static func canRepresent(_ password: [UInt8]) -> Bool {
        password.count <= maxPasswordBytes && !password.contains(0)
    }

    /// As in etcd, only the first 72 bytes of the password count. A zero byte among them never matches.
    package func matches(_ password: [UInt8]) -> Bool {
        let password = Array(password.prefix(Self.maxPasswordBytes))
        guard let hash = Self.compute(password, Array(text[4..<Self.prefixLength + Self.saltLength])) else {
            return false
        }
        // `SymmetricKey` compares in constant time. The salt is left out, because the library clears its unused bits.
        let isEqual =
            SymmetricKey(data: Array(hash.suffix(Self.keyLength)))
            == SymmetricKey(data: Array(text.suffix(Self.keyLength)))
        return isEqual && Self.canRepresent(password)
    }

    /// Always computes the variant `$2b$`. Go's `$2a$` is the same, but libxcrypt's differs for some bytes above 127.
    private static func compute(_ password: [UInt8], _ costAndSalt: [UInt8]) -> [UInt8]? {
        func terminated(_ bytes: [UInt8]) -> [CChar] { bytes.map(CChar.init(truncatingIfNeeded:)) + [0] }
        var workArea = [UInt8](repeating: 0, count: Int(crypt_data_bytes()))
        return workArea.withUnsafeMutableBytes { area -> [UInt8]? in
            let setting = terminated(Array("$2b$".utf8) + costAndSalt)
            guard let result = crypt_rn(terminated(password), setting, area.baseAddress, Int32(area.count)) else {
                return nil
            }
            return Array(String(cString: result).utf8)
        }
    }
}
