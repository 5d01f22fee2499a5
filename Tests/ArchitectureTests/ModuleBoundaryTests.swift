import Testing

/// The allowed imports (docs/architecture/overview.md). A new import is a design decision: change the table with it.
private enum Boundaries {
    static let system: Set<String> = ["Glibc", "Synchronization"]
    static let network: Set<String> = ["NIOCore", "NIOPosix", "NIOHTTP1", "NIOConcurrencyHelpers", "Logging"]

    /// The modules that own the files of a member.
    static let storage: Set<String> = ["StorageFiles", "RaftLog", "StateStore", "StateTransfer", "HistoryStore", "Repair"]

    /// Modules that may not even import the C library.
    static let pure: [String: Set<String>] = [
        "Raft": [], "V2Store": [], "Auth": ["MVCC"], "History": ["MVCC"], "MVCC": [], "Members": ["Raft"],
        "Codec": ["CCRC32C", "Raft", "V2Store", "MVCC", "Auth"],
        "Replication": ["Raft", "Codec"],
        "ReplicaCore": ["Replication", "Raft", "V2Store", "MVCC", "Auth", "Codec"],
    ]

    static let modules: [String: Set<String>] = pure.merging(
        [
            "Fairness": [], "Background": [], "GoCompat": [], "CCRC32C": [], "CResolver": [], "CSQLite": [], "CVFS": [],
            "SQLite": ["CSQLite", "CVFS"], "CZstd": [],
            "StorageFiles": ["CZstd", "SQLite", "Migrations", "Raft", "Codec", "History"],
            "RaftLog": ["StorageFiles", "SQLite", "Migrations", "Raft", "MVCC", "Codec", "History"],
            "StateStore": ["StorageFiles", "SQLite", "Raft", "V2Store", "MVCC", "Auth", "Codec", "History"],
            "StateTransfer": ["StorageFiles", "RaftLog", "StateStore", "SQLite", "Raft", "V2Store", "MVCC", "Auth", "Codec"],
            "HistoryStore": [
                "StorageFiles", "RaftLog", "StateStore", "StateTransfer", "SQLite", "Raft", "V2Store", "MVCC", "Auth", "Codec",
                "History",
            ],
            "Repair": [
                "StorageFiles", "RaftLog", "StateStore", "StateTransfer", "HistoryStore", "SQLite", "Raft", "V2Store", "MVCC",
                "Auth", "Codec", "History",
            ],
            "ReplicaRuntime": [
                "History", "Replication", "ReplicaCore", "StorageFiles", "RaftLog", "StateStore", "StateTransfer", "HistoryStore",
                "Repair", "PeerTransport", "TLS", "Raft", "V2Store", "MVCC", "Auth", "Codec",
            ],
            "EtcdProto": [], "EtcdFormats": ["EtcdProto", "V2Store", "MVCC", "Auth", "Bcrypt", "Codec"], "TLS": [],
            "HTTPTransport": ["CResolver", "TLS"],
            "CZlib": [], "GRPCTransport": ["CZlib", "HTTPTransport"],
            "Discovery": ["CResolver", "HTTPTransport", "GRPCTransport", "TLS", "EtcdProto", "Codec"],
            "Proxy": ["HTTPTransport", "TLS"],
            "PeerTransport": ["HTTPTransport", "TLS", "Raft", "Codec"],
            "APICommon": [
                "Auth", "Bcrypt", "Codec", "HTTPTransport", "History", "InspectProto", "MVCC", "ReplicaCore", "ReplicaRuntime",
            ],
            "V2API": ["APICommon", "Auth", "Codec", "HTTPTransport", "ReplicaCore", "ReplicaRuntime", "V2Store"],
            "V3API": [
                "APICommon", "Auth", "Bcrypt", "Codec", "EtcdProto", "GRPCTransport", "HTTPTransport", "MVCC", "ReplicaCore",
                "ReplicaRuntime",
            ],
            "ClientAPI": [
                "APICommon", "Auth", "Codec", "GRPCTransport", "HTTPTransport", "History", "InspectProto", "MVCC", "ReplicaCore",
                "ReplicaRuntime", "V2API", "V2Store", "V3API",
            ],
            "InspectProto": ["History", "MVCC"],
            "CCrypt": [], "Bcrypt": ["CCrypt"],
            "Server": [
                "APICommon", "V3API", "ClientAPI", "GRPCTransport", "Discovery", "Proxy", "Replication", "ReplicaCore",
                "ReplicaRuntime", "PeerTransport", "HTTPTransport", "TLS", "StorageFiles", "RaftLog", "StateStore",
                "StateTransfer", "HistoryStore", "Repair", "Recovery", "Raft", "V2Store", "Codec", "Manual", "CZlib",
            ],
            "Recorder": [
                "APICommon", "ClientAPI", "Codec", "EtcdProto", "GRPCTransport", "HTTPTransport", "History", "HistoryStore",
                "MVCC", "Members",
                "Raft", "RaftLog", "Recovery", "ReplicaCore", "ReplicaRuntime", "StateStore", "StateTransfer", "StorageFiles",
                "TLS",
            ],
            "CSimulatedDisk": ["CSQLite"],
            "Simulation": [
                "History", "CSimulatedDisk", "Replication", "ReplicaCore", "StorageFiles", "RaftLog", "StateStore",
                "StateTransfer", "HistoryStore", "Repair", "Raft", "V2Store", "MVCC", "Auth", "Codec",
            ],
            "Recovery": [
                "History", "Presentation", "StorageFiles", "RaftLog", "StateStore", "StateTransfer", "HistoryStore", "Repair",
                "SQLite", "EtcdFormats", "Bcrypt", "Raft", "V2Store", "MVCC", "Auth", "Codec",
            ],
            "Ctl": [
                "History", "Presentation", "Discovery", "HTTPTransport", "TLS", "Recovery", "EtcdFormats", "EtcdProto", "V2Store",
                "Manual", "GRPCTransport",
            ],
            "InspectCtl": [
                "Ctl", "EtcdFormats", "EtcdProto", "HTTPTransport", "History", "HistoryStore", "InspectProto", "Kubernetes",
                "MVCC", "Presentation", "Recovery", "StorageFiles",
            ],
            "CCommit": [], "Manual": ["CCommit"], "Kubernetes": ["History"], "Presentation": ["History", "Kubernetes", "MVCC"],
            "CArguments": [], "ProcessStart": ["CArguments"], "CYAML": [],
            "etclite": ["Server", "Ctl", "InspectCtl", "Utl", "ProcessStart"],
        ]
    ) { first, _ in first }

    /// Data structures and algorithms without I/O, which every module may import.
    static let collections: Set<String> = ["Algorithms", "DequeModule"]

    /// Modules that may also import `GoCompat`.
    static let goCompatUsers: Set<String> = [
        "EtcdFormats", "Recovery", "TLS", "HTTPTransport", "Discovery", "Proxy", "ClientAPI", "Server", "Ctl", "Presentation",
        "InspectProto", "APICommon", "V2API", "V3API", "Kubernetes", "InspectCtl",
    ]

    /// Modules that may also import `Background`, and so start threads.
    static let backgroundUsers: Set<String> = [
        "TLS", "HTTPTransport", "PeerTransport", "ReplicaRuntime", "APICommon", "V2API", "V3API", "ClientAPI", "Server",
    ]

    /// Imports from outside the package.
    static let outside: [String: Set<String>] = [
        "GoCompat": system.union(["FoundationEssentials"]), "Bcrypt": ["Crypto"], "Background": network.union(system),
        "Replication": ["HeapModule"], "ReplicaCore": ["HeapModule"],
        "EtcdProto": ["SwiftProtobuf", "Foundation", "FoundationEssentials"],
        "StorageFiles": system, "RaftLog": system, "StateStore": system, "StateTransfer": system, "HistoryStore": system,
        "Repair": system,
        "Recovery": system.union(["FoundationEssentials"]),
        "EtcdFormats": system.union(["FoundationEssentials", "SwiftProtobuf", "Crypto"]), "SQLite": system,
        "ReplicaRuntime": network.union(system).union(["Dispatch"]),
        "TLS": network.union(system).union([
            "NIOSSL", "NIOTLS", "X509", "SwiftASN1", "Crypto", "CryptoExtras", "FoundationEssentials",
        ]),
        "HTTPTransport": network.union(system).union(["NIOSSL", "NIOTLS"]),
        "Discovery": system.union(["FoundationEssentials", "SwiftProtobuf"]),
        "Proxy": network.union(system).union(["NIOSSL", "NIOTLS"]),
        "PeerTransport": network.union(system).union(["NIOSSL", "NIOTLS"]), "GRPCTransport": network,
        "APICommon": network.union(system).union(["Crypto", "JWTKit", "FoundationEssentials"]), "V2API": network,
        "V3API": network.union(system).union(["Crypto", "SwiftProtobuf", "FoundationEssentials", "NIOWebSocket"]),
        "Recorder": network.union(system).union(["FoundationEssentials", "SwiftProtobuf"]),
        "ClientAPI": network.union(system).union(["FoundationEssentials"]),
        "Server": network.union(system).union(["CYAML", "Crypto", "FoundationEssentials", "Dispatch"]),
        "ProcessStart": system, "InspectProto": ["FoundationEssentials"],
        "Ctl": network.union(system).union(["FoundationEssentials", "Dispatch", "SwiftProtobuf", "Subprocess"]),
        "InspectCtl": system.union(["FoundationEssentials", "SwiftProtobuf"]),
        "etclite": system.union(["FoundationEssentials"]),
    ]
}

@Suite("Module boundaries")
struct ModuleBoundaryTests {
    @Test("Each module is in the table and imports only what the table allows", arguments: SourceTree.modules)
    func moduleImportsOnlyWhatIsAllowed(module: String) throws {
        let own = try #require(Boundaries.modules[module], "the module \(module) is not in the table")
        let allowed = own.union(Boundaries.collections).union(Boundaries.outside[module] ?? [])
            .union(["Fairness"]).union(Boundaries.backgroundUsers.contains(module) ? ["Background"] : [])
            .union(Boundaries.goCompatUsers.contains(module) ? ["GoCompat"] : [])
            .union(module == "Codec" || own.contains("Codec") ? ["Members"] : [])
        let files = SourceTree.files(ofModule: module)
        for file in files {
            for imported in try SourceTree.imports(of: file) {
                #expect(allowed.contains(imported), "\(file) imports \(imported)")
            }
        }
    }

    @Test("Only the storage modules import SQLite")
    func onlyStorageModulesImportSQLite() throws {
        for module in SourceTree.modules where !Boundaries.storage.union(["SQLite", "Recovery", "CVFS"]).contains(module) {
            for file in SourceTree.files(ofModule: module) {
                let imports = try SourceTree.imports(of: file)
                #expect(!imports.contains("SQLite") && !imports.contains("CSQLite"), "\(file)")
                if module.contains("API") || module == "HTTPTransport" {
                    #expect(Boundaries.storage.isDisjoint(with: imports), "\(file)")
                }
            }
        }
        for file in SourceTree.files(in: "tools") { #expect(try !SourceTree.imports(of: file).contains("SQLite"), "\(file)") }
        for file in SourceTree.files(in: "Sources") where !file.hasPrefix("Sources/Storage/SQLite/") {
            #expect(try !SourceTree.imports(of: file).contains("CSQLite"), "\(file)")
        }
    }

    @Test(
        "Pure modules use no clock, thread, randomness, task or output",
        arguments: ["Raft", "V2Store", "Auth", "MVCC", "Members", "Codec", "Replication", "ReplicaCore"])
    func pureModuleIsDeterministic(module: String) throws {
        let files = SourceTree.files(ofModule: module)
        #expect(!files.isEmpty)
        // Each pattern, under a word that all its matches contain.
        let banned: [String: Regex<Substring>] = [
            "async": /\basync\b/, "await": /\bawait\b/, "Task": /\bTask\b/, "random": /\.random\(/, "shuffle": /\bshuffled?\(/,
            "Random": /RandomNumberGenerator/, "Clock": /\bClock\b|ContinuousClock/, "Date": /\bDate\b/, "print": /\bprint\(/,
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
        for file in ["Sources", "tools"].flatMap({ SourceTree.files(in: $0) }) where !file.hasSuffix("/CheckedJSON.swift") {
            let code = try SourceTree.code(file, containing: ["JSONDecoder", "JSONSerialization"])
            #expect(!code.contains(/(^|\W)JSON(Decoder|Serialization)/), "\(file) must use CheckedJSON.decode")
        }
    }
}
