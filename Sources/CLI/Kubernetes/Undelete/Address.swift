import GoCompat

/// An address, port or range that Kubernetes gives to one object at a time.
struct Address: Hashable, Sendable {
    enum Pool: String, Sendable {
        case clusterIP = "cluster IP"
        case nodePort = "node port"
        case loadBalancerIP = "load balancer IP"
        case podRange = "Pod range"
        case disk

        /// Whether two objects may have one on purpose.
        var isShareable: Bool { self == .loadBalancerIP || self == .disk }
    }

    let pool: Pool
    let text: String

    /// - Parameter object: Evaluated only for the resources that have addresses.
    static func all(of key: ObjectKey, _ object: @autoclosure () -> JSONValue) -> [Address] {
        lazy var tree = object()
        func list(_ pool: Pool, _ values: [JSONValue?]) -> [Address] {
            values.compactMap { $0?.scalarText }.filter { !["", "None", "0"].contains($0) }.map {
                Address(pool: pool, text: $0)
            }
        }
        func column(_ name: String, of rows: JSONValue?) -> [JSONValue?] {
            rows?.elements.map { $0.member(name) } ?? []
        }
        func dualStack(_ name: String) -> [JSONValue?] {
            [tree.member("spec", name)] + (tree.member("spec", name + "s")?.elements ?? [])
        }

        switch key.qualifiedResource {
        case "services":
            let ports =
                [tree.member("spec", "healthCheckNodePort")] + column("nodePort", of: tree.member("spec", "ports"))
            return list(.clusterIP, dualStack("clusterIP")) + list(.nodePort, ports)
                + list(.loadBalancerIP, column("ip", of: tree.member("status", "loadBalancer", "ingress")))
        case "ipaddresses": return [Address(pool: .clusterIP, text: key.name)]
        case "nodes": return list(.podRange, dualStack("podCIDR"))
        case "persistentvolumes": return list(.disk, [tree.member("spec", "csi", "volumeHandle")])
        default: return []
        }
    }

    /// Whether two IP addresses or CIDR ranges have an address in common.
    static func overlap(_ one: String, _ other: String) -> Bool {
        guard let one = prefix(one), let other = prefix(other) else { return false }
        return zip(one, other).allSatisfy(==)
    }

    /// A bit for the family, and then those of the network.
    private static func prefix(_ text: String) -> [Bool]? {
        let parts = text.split(separator: "/")
        guard let bytes = HostAndPort.bytes(ofAddress: String(parts.first ?? "")),
            let length = parts.count == 2 ? UInt8(parts[1]) : .max
        else { return nil }
        return [bytes.count == 16]
            + (0..<min(Int(length), bytes.count * 8)).map { bytes[$0 / 8] & (0x80 >> UInt8($0 % 8)) != 0 }
    }
}

/// The objects that have each address.
struct AddressHolders {
    private var holders: [Address: [(key: ObjectKey, modified: Int64)]] = [:]

    mutating func add(_ addresses: [Address], of key: ObjectKey, modified: Int64) {
        for address in addresses { holders[address, default: []].append((key, modified)) }
    }

    /// Returns another object that has the address. One that is unchanged since `released` may have shared it all
    /// along.
    func holder(of address: Address, otherThan key: ObjectKey, released: Int64) -> ObjectKey? {
        let same =
            address.pool == .podRange
            ? holders.keys.filter { $0.pool == .podRange && Address.overlap($0.text, address.text) } : [address]
        return same.flatMap { holders[$0] ?? [] }.first {
            $0.key != key && (!address.pool.isShareable || $0.modified > released)
        }?.key
    }
}
