import GoCompat

extension GoFormat {
    /// Formats a lease ID as 16 hexadecimal digits.
    static func lease(_ id: Int64) -> String { hex(UInt64(bitPattern: id), width: 16) }

    /// Formats a size in SI units: `25 kB`, `2.1 MB`.
    static func size(_ bytes: Int64) -> String {
        guard bytes >= 10 else { return "\(max(bytes, 0)) B" }
        var (unit, value) = (0, Double(bytes))
        let units = ["B", "kB", "MB", "GB", "TB", "PB", "EB"]
        while value >= 1000, unit < units.count - 1 { (unit, value) = (unit + 1, value / 1000) }
        let tenths = Int((value * 10 + 0.5).rounded(.down))
        // Values of ten or more have no fraction, and ties round to even.
        return tenths < 100
            ? "\(tenths / 10).\(tenths % 10) \(units[unit])"
            : "\(Int((Double(tenths) / 10).rounded(.toNearestOrEven))) \(units[unit])"
    }
}
