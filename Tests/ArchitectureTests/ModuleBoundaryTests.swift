import Testing

/// The rules for the imports that Package.swift declares (docs/architecture/overview.md).
private enum Boundaries {
    /// The layers below each directory of `Sources`.
    static let lowerLayers: [String: Set<String>] = [
        "Core": [],
        "Formats": ["Core"],
        "System": ["Core", "Formats"],
        "Storage": ["Core", "Formats", "System"],
        "Net": ["Core", "Formats", "System"],
        "Server": ["Core", "Formats", "System", "Storage", "Net"],
        "CLI": ["Core", "Formats", "System", "Storage", "Net", "Server"],
        "Testing": ["Core", "Formats", "Storage"],
    ]

    /// The modules that own the files of a member.
    static let storage: Set<String> = [
        "StorageFiles", "RaftLog", "StateStore", "StateTransfer", "HistoryStore", "Archiving", "Repair",
    ]

    /// Data structures and algorithms without I/O.
    static let collections: Set<String> = ["Algorithms", "DequeModule", "HeapModule"]

    /// The modules of the toolchain that a module may import. A manifest cannot declare them.
    static func toolchain(for module: String) -> Set<String> {
        let withoutSystem = SourceTree.coreModules + ["Kubernetes", "Presentation", "Simulation"]
        if withoutSystem.contains(module) { return [] }
        if module == "EtcdProto" { return ["Foundation", "FoundationEssentials"] }
        // The simulator runs the workers, so their clocks and threads must come from the host.
        if module == "Workers" { return ["Synchronization"] }
        let system: Set<String> = ["Glibc", "Synchronization"]
        if ["SQLite", "Platform"].contains(module) || storage.contains(module) { return system }
        return system.union(
            ["Server", "Ctl"].contains(module) ? ["FoundationEssentials", "Dispatch"] : ["FoundationEssentials"])
    }
}

@Suite("Module boundaries")
struct ModuleBoundaryTests {
    @Test("Each module imports only what Package.swift declares for it", arguments: SourceTree.modules + ["Utl"])
    func moduleImportsOnlyWhatIsDeclared(module: String) throws {
        let manifest = try Manifest()
        let declared = try #require(manifest.dependencies[module], "the module \(module) is not in Package.swift")
        let allowed = declared.union(Boundaries.toolchain(for: module))
        let files = module == "Utl" ? SourceTree.files(in: "tools/etcliteutl") : SourceTree.files(ofModule: module)
        for file in files {
            for imported in try SourceTree.imports(of: file) {
                #expect(allowed.contains(imported), "\(file) imports \(imported)")
            }
        }
    }

    @Test("No dependency points to a higher layer, and Core takes only collections from other packages")
    func dependenciesPointDownwards() throws {
        let manifest = try Manifest()
        var layers = ["Migrations": "Storage", "Utl": "CLI"]
        for layer in SourceTree.names(in: "Sources") {
            for module in SourceTree.names(in: "Sources/" + layer) { layers[module] = layer }
        }
        for (module, layer) in layers {
            let lower = try #require(Boundaries.lowerLayers[layer], "Sources/\(layer) is not a layer")
            for dependency in manifest.dependencies[module] ?? [] {
                let isAllowed: Bool
                if let other = layers[dependency] {
                    isAllowed = other == layer || lower.contains(other)
                } else if layer == "Core" {
                    isAllowed = Boundaries.collections.contains(dependency)
                } else {
                    // A test target is in no layer. Only the layers from `Net` upwards have event loops.
                    let hasLoops = layer == "Net" || lower.contains("Net")
                    isAllowed = manifest.dependencies[dependency] == nil && (hasLoops || !dependency.hasPrefix("NIO"))
                }
                #expect(isAllowed, "\(module) in \(layer) depends on \(dependency)")
            }
        }
    }

    @Test("The reader of Package.swift finds modules, constants and products")
    func manifestIsReadCompletely() throws {
        let dependencies = try Manifest().dependencies
        #expect(dependencies["Auth"] == ["MVCC", "Algorithms"])
        #expect(dependencies["Bcrypt"] == ["CCrypt", "Crypto"])
        #expect(
            dependencies["Background"] == [
                "Platform", "Primitives", "NIOCore", "NIOPosix", "NIOConcurrencyHelpers",
            ])
    }

    @Test("Only the storage modules import SQLite")
    func onlyStorageModulesImportSQLite() throws {
        let users = Boundaries.storage.union(["SQLite", "Recovery", "CVFS", "TestDoubles"])
        for module in SourceTree.modules where !users.contains(module) {
            for file in SourceTree.files(ofModule: module) {
                let imports = try SourceTree.imports(of: file)
                #expect(!imports.contains("SQLite") && !imports.contains("CSQLite"), "\(file)")
                if module.contains("API") || module == "HTTPTransport" {
                    #expect(Boundaries.storage.isDisjoint(with: imports), "\(file)")
                }
            }
        }
        for file in SourceTree.files(in: "tools") {
            #expect(try !SourceTree.imports(of: file).contains("SQLite"), "\(file)")
        }
        for file in SourceTree.files(in: "Sources") where !file.hasPrefix("Sources/Storage/SQLite/") {
            #expect(try !SourceTree.imports(of: file).contains("CSQLite"), "\(file)")
        }
    }

    @Test("Core uses no clock, thread, randomness, task or output", arguments: SourceTree.coreModules)
    func pureModuleIsDeterministic(module: String) throws {
        let files = SourceTree.files(ofModule: module)
        #expect(!files.isEmpty)
        // Each pattern, under a word that all its matches contain.
        let banned: [String: Regex<Substring>] = [
            "async": /\basync\b/, "await": /\bawait\b/, "Task": /\bTask\b/, "random": /\.random\(/,
            "shuffle": /\bshuffled?\(/,
            "Random": /RandomNumberGenerator/, "Clock": /\bClock\b|ContinuousClock/, "Date": /\bDate\b/,
            "print": /\bprint\(/,
            "Dispatch": /\bDispatch/, "Mutex": /\bMutex\b/, "hashValue": /hashValue/, "unchecked": /@unchecked/,
            "nonisolated": /nonisolated\(unsafe\)/,
        ]
        for file in files {
            let code = try SourceTree.code(file, containing: Array(banned.keys))
            for word in banned.values {
                if let match = code.firstMatch(of: word) { Issue.record("\(file): \(match.output)") }
            }
        }
    }

    @Test("Nothing is public: the package is an application")
    func nothingIsPublic() throws {
        for file in SourceTree.files(in: "Sources") {
            if try SourceTree.code(file, containing: ["public ", "open "]).firstMatch(
                of: /(?m)^\s*(public|open) (func|struct|class|enum|protocol|let|var|init|static|final)/) != nil
            {
                Issue.record("\(file)")
            }
        }
    }

    @Test("Foundation's JSON parsers, which trap on some input, are reached only through CheckedJSON")
    func onlyCheckedJSONUsesFoundationsDecoder() throws {
        for file in ["Sources", "tools"].flatMap({ SourceTree.files(in: $0) })
        where !file.hasSuffix("/CheckedJSON.swift") {
            let code = try SourceTree.code(file, containing: ["JSONDecoder", "JSONSerialization"])
            #expect(!code.contains(/(^|\W)JSON(Decoder|Serialization)/), "\(file) must use CheckedJSON.decode")
        }
    }
}
