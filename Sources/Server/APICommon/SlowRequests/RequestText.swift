import GoCompat
import MVCC

/// A request in the text form of etcd's log, such as `key:"a" range_end:"b" limit:500`. It has the sizes of values
/// instead of the values, and its length is bounded.
package struct RequestText {
    static let maxKeyBytes = 256
    /// No further part of a transaction starts after this length.
    private static let maxBytes = 1024

    package private(set) var text = ""

    init(_ operation: Operation) {
        write(operation)
        if text.hasSuffix(" ") { text.removeLast() }
    }

    package static func quoted(_ key: [UInt8]) -> String {
        GoFormat.quoted(Array(key.prefix(maxKeyBytes))) + (key.count > maxKeyBytes ? "...(\(key.count) bytes)" : "")
    }

    private mutating func write(_ operation: Operation) {
        switch operation {
        case .range(let request):
            write(request.range)
            write("limit", request.limit)
            write("revision", request.revision)
            if request.order != .none { text += "sort_order:\(request.order == .ascending ? "ASCEND" : "DESCEND") " }
            if request.target != .key {
                text += "sort_target:\(["KEY", "VERSION", "CREATE", "MOD", "VALUE"][Int(request.target.rawValue)]) "
            }
            write("keys_only", request.isKeysOnly)
            write("count_only", request.isCountOnly)
            write("min_mod_revision", request.minModified)
            write("max_mod_revision", request.maxModified)
            write("min_create_revision", request.minCreated)
            write("max_create_revision", request.maxCreated)
        case .put(let request):
            write(KeyRange(request.key))
            write("value_size", Int64(request.value.count))
            write("lease", request.lease)
            write("prev_kv", request.wantsPrevious)
        case .delete(let request):
            write(request.range)
            write("prev_kv", request.wantsPrevious)
        case .txn(let txn):
            write("compare", txn.compares) { $0.write($1) }
            write("success", txn.success) { $0.write(nested: $1) }
            write("failure", txn.failure) { $0.write(nested: $1) }
        }
    }

    private mutating func write(nested operation: Operation) {
        let name =
            switch operation {
            case .range: "request_range"
            case .put: "request_put"
            case .delete: "request_delete_range"
            case .txn: "request_txn"
            }
        text += name + ":<"
        write(operation)
        text += "> "
    }

    private mutating func write(_ compare: Compare) {
        let (target, subject) =
            switch compare.subject {
            case .version(let number): ("VERSION", "version:\(number)")
            case .created(let number): ("CREATE", "create_revision:\(number)")
            case .modified(let number): ("MOD", "mod_revision:\(number)")
            case .lease(let number): ("LEASE", "lease:\(number)")
            case .value(let value): ("VALUE", "value_size:\(value.count)")
            }
        if compare.relation != .equal {
            text += "result:\(["", "GREATER", "LESS", "NOT_EQUAL"][Int(compare.relation.rawValue)]) "
        }
        text += "target:\(target) "
        write(compare.range)
        text += subject + " "
    }

    private mutating func write<Part>(_ name: String, _ parts: [Part], _ writePart: (inout RequestText, Part) -> Void) {
        for (position, part) in parts.enumerated() {
            guard text.utf8.count < Self.maxBytes else {
                text += "...(\(parts.count - position) more) "
                return
            }
            text += name + ":<"
            writePart(&self, part)
            text += "> "
        }
    }

    private mutating func write(_ range: KeyRange) {
        text += "key:\(Self.quoted(range.start)) "
        if range.end != .single { text += "range_end:\(Self.quoted(range.rangeEnd)) " }
    }

    private mutating func write(_ name: String, _ number: Int64) { if number != 0 { text += "\(name):\(number) " } }
    private mutating func write(_ name: String, _ flag: Bool) { if flag { text += "\(name):true " } }
}
