import Foundation

/// The targets of Package.swift, which is the one list of allowed imports. It is read as text.
struct Manifest {
    /// The modules that each target declares, from this package and from others.
    private(set) var dependencies: [String: Set<String>] = [:]

    init() throws {
        let lines = try SourceTree.text("Package.swift").components(separatedBy: "\n").filter {
            !$0.drop { $0 == " " }.hasPrefix("//")
        }
        // The constants that stand for modules of other packages, such as `nio`.
        var products: [String: [String]] = [:]
        for constant in Self.statements(in: lines, beginningWith: ["let "]) where !constant.hasPrefix("let targets") {
            let name = String(constant.dropFirst("let ".count).prefix { $0.isLetter })
            products[name] = constant.matches(of: /\.product\(name: "(\w+)"/).map { String($0.output.1) }
        }
        let kinds = ["module(", "program(", "tests(", ".target(", ".systemLibrary("].map { "    " + $0 }
        for target in Self.statements(in: lines, beginningWith: kinds) {
            // Code and string literals alternate. The first literal is the target's name, or ends with it.
            let parts = target.components(separatedBy: "\"")
            guard parts.count > 2, let name = parts[1].split(separator: "/").last else { continue }
            var declared: Set<String> = []
            for (position, part) in parts.enumerated().dropFirst(2) {
                if position.isMultiple(of: 2) {
                    for word in part.split(whereSeparator: { !$0.isLetter }) {
                        declared.formUnion(products[String(word)] ?? [])
                    }
                } else if part.first?.isUppercase == true, !part.contains("/") {
                    declared.insert(part)
                }
            }
            dependencies[String(name)] = declared
        }
    }

    /// Each line with one of the prefixes, joined with the lines after it that are indented further.
    private static func statements(in lines: [String], beginningWith prefixes: [String]) -> [String] {
        lines.indices.filter { index in prefixes.contains { lines[index].hasPrefix($0) } }.map { index in
            let indentation = String(lines[index].prefix { $0 == " " }) + " "
            return lines[index] + lines[(index + 1)...].prefix { $0.hasPrefix(indentation) }.joined()
        }
    }
}
