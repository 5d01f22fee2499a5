import Discovery
import GoCompat

/// Parsers for option values. They accept what Go's flag package accepts, so that etcd command lines keep working.
enum OptionValue {
    /// Returns etcd's error message if `text` is not a valid value of `kind`, else nil.
    static func validationError(_ text: String, _ kind: Option.Kind) -> String? {
        switch kind {
        case .text, .path, .list:
            return nil
        case .boolean:
            return GoLiteral.bool(text) == nil ? "parse error" : nil
        case .unsigned(let type):
            return type == .uint32
                ? GoLiteral.integer(text, as: UInt32.self).flagError
                : GoLiteral.integer(text, as: UInt64.self).flagError
        case .signed:
            return GoLiteral.integer(text, as: Int64.self).flagError
        case .duration, .durationWithDays:
            return GoLiteral.duration(text, allowsDays: kind == .durationWithDays) == nil ? "parse error" : nil
        case .milliseconds, .size:
            return unsigned(text, kind) == nil ? "parse error" : nil
        case .featureGates:
            do { _ = try FeatureGates.parse(text) } catch { return error.text }
            return nil
        case .urls:
            return text.isEmpty ? nil : urlsError(text)
        case .origins:
            return ["*", ""].contains(text) ? nil : urlsError(text, needsPort: false)
        case .choice(let choices):
            // An empty TLS version is etcd's way to select the default.
            return choices.contains(text) || text.isEmpty && choices.contains("TLS1.3") ? nil : "invalid value"
        case .address:
            return HostAndPort(LegacyAddresses.withoutScheme(text))?.port == nil ? "not of the form host:port" : nil
        case .bindAddress:
            return HostAndPort(LegacyAddresses.withoutScheme(text)) == nil ? "not of the form host or host:port" : nil
        }
    }

    static func unsigned(_ text: String) -> UInt64? { GoLiteral.integer(text, as: UInt64.self).number }

    /// Also converts a value with a unit, if `kind` allows one. It rounds up, because 0 often means no limit.
    static func unsigned(_ text: String, _ kind: Option.Kind) -> UInt64? {
        // A bare number follows Go, where 010 is octal and 09 is an error.
        if let number = unsigned(text) { return number }
        switch kind {
        case .size where text.last?.isLetter == true: return ByteSize.bytes(text)
        case .milliseconds:
            guard let nanoseconds = GoLiteral.duration(text, allowsDays: true), nanoseconds >= 0 else { return nil }
            return (UInt64(nanoseconds) + 999_999) / 1_000_000
        default: return nil
        }
    }

    static func signed(_ text: String) -> Int64? { GoLiteral.integer(text, as: Int64.self).number }

    /// A duration in seconds, rounded up; 0 if it is invalid or negative.
    static func seconds(_ text: String) -> Int64 {
        GoLiteral.duration(text).map { $0 <= 0 ? 0 : ($0 - 1) / 1_000_000_000 + 1 } ?? 0
    }

    private static func urlsError(_ text: String, needsPort: Bool = true) -> String? {
        do {
            _ = try EndpointURL.list(text, needsPort: needsPort)
            return nil
        } catch {
            return error.text
        }
    }
}
