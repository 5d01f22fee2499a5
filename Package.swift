// swift-tools-version: 6.2
import PackageDescription

// Swift 6.2 accepts a function that mutates an `OutputRawSpan` only with these.
#if compiler(<6.3)
    let lifetimes: [SwiftSetting] = [
        .enableExperimentalFeature("Lifetimes"),
        .unsafeFlags(["-Xfrontend", "-enable-experimental-lifetime-dependence-inference"]),
    ]
#else
    let lifetimes: [SwiftSetting] = []
#endif

// This is the one list of allowed imports, so a new dependency is a design decision. `ModuleBoundaryTests` reads it as text, and
// checks it against the sources and the rules in docs/architecture/overview.md.
//
// Release builds keep Swift's run-time checks (exclusivity, overflow, bounds): a trap is better than corrupted state.
// `ArchitectureTests` verifies that nothing turns them off.
let settings: [SwiftSetting] =
    [
        .enableUpcomingFeature("ExistentialAny"),
        .treatAllWarnings(as: .error),
        .define("FAILPOINTS", .when(configuration: .debug)),
    ] + lifetimes

// To add a migration, add its SQL file, its name here, and a line in migrations/Migrations.swift.
let migrations = ["0001_log_initial", "0002_tree_initial", "0003_history_initial"]

/// A library below `Sources/`, named after its directory.
func module(_ path: String, _ dependencies: [Target.Dependency] = []) -> Target {
    let name = String(path.split(separator: "/")[1])
    return .target(name: name, dependencies: dependencies, path: "Sources/" + path, swiftSettings: settings)
}

func program(_ name: String, _ dependencies: [Target.Dependency], path: String) -> Target {
    .executableTarget(name: name, dependencies: dependencies, path: path, swiftSettings: settings)
}

func tests(_ name: String, _ dependencies: [Target.Dependency], exclude: [String] = []) -> Target {
    .testTarget(name: name, dependencies: dependencies, exclude: exclude, swiftSettings: settings)
}

let nio: [Target.Dependency] = [
    .product(name: "NIOCore", package: "swift-nio"),
    .product(name: "NIOPosix", package: "swift-nio"),
    .product(name: "NIOConcurrencyHelpers", package: "swift-nio"),
]
let nioHTTP: Target.Dependency = .product(name: "NIOHTTP1", package: "swift-nio")
let webSocket: Target.Dependency = .product(name: "NIOWebSocket", package: "swift-nio")
let logging: Target.Dependency = .product(name: "Logging", package: "swift-log")
let crypto: [Target.Dependency] = [
    .product(name: "Crypto", package: "swift-crypto"),
    .product(name: "CryptoExtras", package: "swift-crypto"),
]
let nioTLS: [Target.Dependency] = [
    .product(name: "NIOTLS", package: "swift-nio"),
    .product(name: "NIOSSL", package: "swift-nio-ssl"),
]
let certificates: [Target.Dependency] = [
    .product(name: "X509", package: "swift-certificates"),
    .product(name: "SwiftASN1", package: "swift-asn1"),
]
let protobuf: Target.Dependency = .product(name: "SwiftProtobuf", package: "swift-protobuf")
/// For the tests only: an independent decoder of our response headers.
let hpack: Target.Dependency = .product(name: "NIOHPACK", package: "swift-nio-http2")
let algorithms: Target.Dependency = .product(name: "Algorithms", package: "swift-algorithms")
let deque: Target.Dependency = .product(name: "DequeModule", package: "swift-collections")
let heap: Target.Dependency = .product(name: "HeapModule", package: "swift-collections")
let subprocess: Target.Dependency = .product(name: "Subprocess", package: "swift-subprocess")
let jwt: Target.Dependency = .product(name: "JWTKit", package: "jwt-kit")
let argumentParser: Target.Dependency = .product(name: "ArgumentParser", package: "swift-argument-parser")
/// Only other libraries import these. They are named so that their versions can be pinned without a warning about unused packages.
let indirect: [Target.Dependency] = [
    .product(name: "Atomics", package: "swift-atomics"),
    .product(name: "RealModule", package: "swift-numerics"),
    .product(name: "SystemPackage", package: "swift-system"),
]

let targets: [Target] = [
    // Deterministic state machines and codecs, without I/O.
    module("Core/Fairness", [deque]),
    module("Core/Histogram"),
    module("Core/Raft", [algorithms, deque]),
    module("Core/V2Store", ["MVCC", algorithms]),
    module("Core/MVCC", [algorithms]),
    module("Core/History", ["MVCC"]),
    module("Core/Auth", ["MVCC", algorithms]),
    .target(name: "CCRC32C", path: "Sources/Core/CCRC32C"),
    module("Core/Members", ["Raft"]),
    module("Core/Codec", ["Members", "CCRC32C", "Raft", "V2Store", "MVCC", "Auth"]),
    module("Core/Replication", ["Codec", "Members", "Raft", algorithms, deque, heap]),
    module(
        "Core/ReplicaCore",
        ["Replication", "Fairness", "Raft", "V2Store", "MVCC", "Auth", "Members", "Codec", "Histogram", algorithms, deque, heap]),
    // Text formats that must match Go's, and so etcd's.
    module("Formats/GoCompat"),
    // Password hashes in etcd's format.
    .systemLibrary(name: "CCrypt", path: "Sources/Formats/CCrypt", providers: [.apt(["libcrypt-dev"])]),
    module("Formats/Bcrypt", ["CCrypt", .product(name: "Crypto", package: "swift-crypto")]),
    // Mostly generated by tools/generate/messages, so its warnings are not errors.
    .target(name: "EtcdProto", dependencies: [protobuf], path: "Sources/Formats/EtcdProto", exclude: ["protos"]),
    .target(name: "CCommit", path: "Sources/Formats/CCommit"),
    module("Formats/Manual", ["CCommit"]),
    module("Formats/OperatorText", ["GoCompat", "History"]),
    // Storage.
    .systemLibrary(name: "CSQLite", path: "Sources/Storage/CSQLite", providers: [.apt(["libsqlite3-dev"])]),
    .systemLibrary(name: "CZstd", path: "Sources/Storage/CZstd", providers: [.apt(["libzstd-dev"])]),
    .target(name: "CVFS", dependencies: ["CSQLite"], path: "Sources/Storage/CVFS"),
    module("Storage/SQLite", ["CSQLite", "CVFS", "Members"]),
    .target(
        name: "Migrations", path: "migrations", exclude: ["README.md"],
        resources: migrations.map { .embedInCode("\($0).sql") }, swiftSettings: settings),
    module("Storage/StorageFiles", ["OperatorText", "CZstd", "SQLite", "Migrations", "Raft", "Members", "Codec", "History"]),
    module(
        "Storage/RaftLog", ["StorageFiles", "SQLite", "Migrations", "Raft", "MVCC", "Members", "Codec", "History", algorithms]),
    module(
        "Storage/StateStore",
        ["StorageFiles", "SQLite", "Raft", "V2Store", "MVCC", "Auth", "Members", "Codec", "History", algorithms, deque]),
    module(
        "Storage/StateTransfer",
        ["StorageFiles", "RaftLog", "StateStore", "SQLite", "Raft", "V2Store", "MVCC", "Auth", "Members", "Codec"]),
    module(
        "Storage/HistoryStore",
        [
            "StorageFiles", "RaftLog", "StateStore", "StateTransfer", "SQLite", "Raft", "V2Store", "MVCC", "Auth", "Members",
            "Codec", "History",
        ]),
    module(
        "Storage/Repair",
        [
            "StorageFiles", "RaftLog", "StateStore", "StateTransfer", "HistoryStore", "SQLite", "Raft", "V2Store", "MVCC", "Auth",
            "Members", "Codec", "History",
        ]),
    module(
        "Storage/Workers",
        [
            "StorageFiles", "RaftLog", "StateStore", "StateTransfer", "HistoryStore", "ReplicaCore", "Replication", "Raft",
            "V2Store", "MVCC", "Auth", "Codec", "History", deque,
        ]),
    // Network and server.
    module(
        "Server/ReplicaRuntime",
        [
            "OperatorText", "Background", "Fairness", "Replication", "ReplicaCore", "StorageFiles", "RaftLog", "StateStore",
            "StateTransfer", "HistoryStore", "Repair", "PeerTransport", "TLS", "Raft", "V2Store", "MVCC", "Auth", "Members",
            "Codec", "History", "Workers", logging, deque,
        ] + nio),
    module("Server/InspectProto", ["Codec", "GoCompat", "History", "MVCC"]),
    .target(name: "CCrashReport", path: "Sources/Net/CCrashReport"),
    module("Net/Background", ["CCrashReport", "Fairness"] + nio),
    module("Net/TLS", ["Background", "GoCompat"] + nio + nioTLS + certificates + crypto),
    module(
        "Net/HTTPTransport",
        ["Histogram", "Background", "Fairness", "GoCompat", "CResolver", "TLS", logging] + nio + [nioHTTP] + nioTLS),
    .systemLibrary(name: "CZlib", path: "Sources/Net/CZlib", providers: [.apt(["zlib1g-dev"])]),
    module("Net/GRPCTransport", ["Fairness", "GoCompat", nioHTTP, "CZlib", "HTTPTransport", deque] + nio),
    module("Net/EtcdClient", ["EtcdProto", "GRPCTransport", "HTTPTransport", protobuf]),
    .target(name: "CResolver", path: "Sources/Net/CResolver", linkerSettings: [.linkedLibrary("resolv")]),
    module(
        "Net/Discovery",
        [
            "EtcdClient", "GoCompat", "CResolver", "HTTPTransport", "GRPCTransport", "TLS", "EtcdProto", "Members", "Codec",
            protobuf,
        ]),
    module("Net/Proxy", ["Histogram", "GoCompat", "HTTPTransport", "TLS", logging] + nio + [nioHTTP]),
    module(
        "Net/PeerTransport",
        ["Background", "HTTPTransport", "TLS", "Raft", "Members", "Codec", "Histogram", logging, deque] + nio + nioTLS),
    module(
        "Server/APICommon",
        [
            "Auth", "Background", "Bcrypt", "Codec", "Histogram", "GoCompat", "HTTPTransport", "History", "InspectProto", "MVCC",
            "ReplicaCore", "ReplicaRuntime", jwt, logging,
        ] + nio + crypto),
    module(
        "Server/V2API",
        [
            "APICommon", "Auth", "Background", "Codec", "Histogram", "GoCompat", "HTTPTransport", "ReplicaCore", "ReplicaRuntime",
            "V2Store",
        ]
            + nio),
    module(
        "Server/V3API",
        [
            "APICommon", "Auth", "Background", "Bcrypt", "Codec", "EtcdProto", "Fairness", "GRPCTransport", "GoCompat",
            "HTTPTransport", "MVCC", "ReplicaCore", "ReplicaRuntime", algorithms, deque, protobuf, webSocket,
        ] + nio + crypto),
    module(
        "Server/ClientAPI",
        [
            "TLS", "APICommon", "Auth", "Background", "Codec", "Histogram", "GRPCTransport", "GoCompat", "HTTPTransport",
            "History",
            "InspectProto",
            "MVCC", "Members", "ReplicaCore", "ReplicaRuntime", "V2API", "V2Store", "V3API",
        ] + nio),
    .systemLibrary(name: "CYAML", path: "Sources/Server/CYAML", providers: [.apt(["libyaml-dev"])]),
    module(
        "Server/Server",
        [
            "OperatorText", "Background", "GoCompat", "V3API", "APICommon", "ClientAPI", "GRPCTransport", "Discovery", "Proxy",
            "Replication", "ReplicaCore", "ReplicaRuntime", "PeerTransport", "HTTPTransport", "TLS", "StorageFiles", "RaftLog",
            "StateStore", "StateTransfer", "HistoryStore", "Repair", "Recovery", "Raft", "V2Store", "Members", "Codec", "Manual",
            logging,
        ]
            + nio + ["CYAML", "CZlib", .product(name: "Crypto", package: "swift-crypto")]),
    // Tools and programs.
    .target(name: "CArguments", path: "Sources/CLI/CArguments"),
    module("CLI/ProcessStart", ["CArguments"]),
    module("Testing/TestDoubles", ["MVCC", "SQLite", "StorageFiles", algorithms]),
    .target(name: "CSimulatedDisk", dependencies: ["CSQLite"], path: "Sources/Testing/CSimulatedDisk"),
    module(
        "Testing/Simulation",
        [
            "TestDoubles", "CSimulatedDisk", "Replication", "ReplicaCore", "StorageFiles", "RaftLog", "StateStore",
            "StateTransfer", "HistoryStore", "Repair", "Workers", "Raft", "V2Store", "MVCC", "Auth", "Members", "Codec",
            "History",
        ]),
    module(
        "Storage/EtcdFormats",
        ["GoCompat", "EtcdProto", "V2Store", "MVCC", "Auth", "Bcrypt", "Codec", "StorageFiles", protobuf] + crypto),
    module(
        "Storage/Recovery",
        [
            "GoCompat", "StorageFiles", "RaftLog", "StateStore", "StateTransfer", "HistoryStore", "Repair", "EtcdFormats",
            "Bcrypt", "Raft", "V2Store", "MVCC", "Auth", "Members", "Codec", "History", "OperatorText",
        ]),
    module("CLI/Kubernetes", ["GoCompat", "History"]),
    module("CLI/Presentation", ["GoCompat", "History", "Kubernetes", "MVCC", "OperatorText"]),
    module(
        "CLI/Ctl",
        [
            "EtcdClient", "GoCompat", "Discovery", "HTTPTransport", "GRPCTransport", "TLS", "Recovery", "EtcdFormats",
            "EtcdProto", "V2Store", "Manual", "History", "OperatorText", "Presentation", "StorageFiles", protobuf, subprocess,
        ]
            + nio),
    module(
        "CLI/InspectCtl",
        [
            "GoCompat", "Ctl", "EtcdFormats", "EtcdProto", "HTTPTransport", "History", "HistoryStore", "InspectProto",
            "Kubernetes", "MVCC", "OperatorText", "Presentation", "Recovery", "StateStore", "StorageFiles", protobuf,
        ]),
    module(
        "CLI/Recorder",
        [
            "EtcdClient", "APICommon", "ClientAPI", "Codec", "EtcdProto", "GRPCTransport", "HTTPTransport", "History",
            "HistoryStore", "MVCC",
            "Members", "Raft", "RaftLog", "Recovery", "ReplicaCore", "ReplicaRuntime", "StateStore", "StateTransfer",
            "StorageFiles", "TLS", deque, protobuf,
        ] + nio),
    .target(
        name: "Utl",
        dependencies: [
            "GoCompat", "Recorder", "Recovery", "StorageFiles", "StateStore", "StateTransfer", "HistoryStore", "Repair",
            "V2Store", "MVCC", "Members", "HTTPTransport", "TLS", "Manual", "History", "Kubernetes", "OperatorText",
            "Presentation", "InspectCtl", "Discovery", "EtcdClient", argumentParser,
        ]
            + nio,
        path: "tools/etcliteutl", resources: ["html", "css", "js"].map { .embedInCode("UI/Page/page.\($0)") },
        swiftSettings: settings),
    program(
        "etclite", ["Server", "Ctl", "InspectCtl", "Utl", "ProcessStart", "CCrashReport", "Manual"] + indirect,
        path: "Sources/CLI/etclite"),
    program("simulator", ["Simulation", "ProcessStart"], path: "tools/simulator"),
    // One test target for each module or group of modules; EndToEndTests runs the built programs.
    .target(name: "TestSupport", dependencies: ["Raft", "MVCC"], path: "Tests/TestSupport", swiftSettings: settings),
    tests("RaftTests", ["TestSupport", "Raft"]),
    tests("V2StoreTests", ["TestSupport", "V2Store"]),
    tests("AuthTests", ["Auth", "MVCC"]),
    tests("EtcdProtoTests", ["EtcdProto", protobuf]),
    tests("MVCCTests", ["TestDoubles", "TestSupport", "MVCC"]),
    tests("CodecTests", ["TestSupport", "Members", "Codec", "Raft", "V2Store", "MVCC", "Auth"]),
    tests(
        "ReplicaCoreTests",
        ["TestDoubles", "TestSupport", "Replication", "ReplicaCore", "Raft", "V2Store", "MVCC", "Auth", "Members", "Codec"]),
    tests("PresentationTests", ["GoCompat", "Kubernetes", "OperatorText", "Presentation", "History", "MVCC"]),
    tests("GoCompatTests", ["GoCompat"]),
    tests("SQLiteTests", ["TestSupport", "SQLite"]),
    tests(
        "StorageTests",
        [
            "TestDoubles", "TestSupport", "History", "Recovery", "StorageFiles", "RaftLog", "StateStore", "StateTransfer",
            "HistoryStore", "Repair", "SQLite", "CSQLite", "Raft", "V2Store", "MVCC", "Auth", "Members", "Codec",
        ]),
    tests(
        "ReplicaRuntimeTests",
        [
            "Background", "TestSupport", "ReplicaCore", "ReplicaRuntime", "StorageFiles", "RaftLog", "StateStore",
            "StateTransfer", "Workers", "SQLite", "Raft", "V2Store", "MVCC", "Auth", "Codec",
        ] + nio),
    tests("BackgroundTests", ["Background", "Fairness", .product(name: "NIOEmbedded", package: "swift-nio")] + nio),
    tests("DiscoveryTests", ["Discovery", "HTTPTransport"] + nio),
    tests("ProxyTests", ["TestSupport", "Proxy", "HTTPTransport", logging] + nio),
    .target(
        name: "TestCertificates", dependencies: certificates + crypto, path: "Tests/TestCertificates", swiftSettings: settings),
    tests("TLSTests", ["TestSupport", "TLS", "TestCertificates"] + nio + nioTLS),
    tests("HTTPTransportTests", ["TestSupport", "TestCertificates", "HTTPTransport", "TLS"] + nio + nioTLS),
    tests(
        "GRPCTransportTests",
        [
            "TestSupport", "TestCertificates", "GRPCTransport", "HTTPTransport", "TLS", "CZlib",
            .product(name: "NIOEmbedded", package: "swift-nio"),
        ] + nio + nioTLS + [hpack]),
    tests(
        "PeerTransportTests",
        [
            "TestSupport", "TestCertificates", "PeerTransport", "HTTPTransport", "TLS", "Raft", "Members", "Codec",
            .product(name: "NIOEmbedded", package: "swift-nio"),
        ] + nio),
    tests(
        "ClientAPITests",
        [
            "TestDoubles", "Background", "GoCompat", "TestSupport", "V3API", "V2API", "APICommon", "ClientAPI", "ReplicaCore",
            "ReplicaRuntime", "HTTPTransport", "EtcdProto", "V2Store", "MVCC", "Auth", "History", "InspectProto", "Codec",
            "FuzzTargets", protobuf, .product(name: "NIOEmbedded", package: "swift-nio"),
        ] + nio + crypto,
        exclude: ["Transcripts"]),
    tests(
        "ServerTests",
        [
            "GoCompat", "TestCertificates", "Manual", "Server", "V3API", "ClientAPI", "Discovery", "TLS", "PeerTransport",
            "Codec", logging,
        ] + nio),
    tests(
        "SimulationTests",
        [
            "TestDoubles", "TestSupport", "Simulation", "CSimulatedDisk", "ReplicaCore", "StorageFiles", "RaftLog", "StateStore",
            "SQLite", "Raft", "V2Store", "MVCC", "Codec",
        ]),
    tests(
        "EtcdFormatsTests", ["TestSupport", "EtcdFormats", "EtcdProto", "StorageFiles", "V2Store", "MVCC", "Auth", "Codec"],
        exclude: ["etcd-3.4.tar.gz"]),
    tests(
        "RecoveryTests",
        [
            "TestDoubles", "EtcdFormats", "OperatorText", "Presentation", "TestSupport", "History", "Recovery", "StorageFiles",
            "RaftLog", "StateStore", "StateTransfer", "HistoryStore", "Repair", "SQLite", "CSQLite", "Raft", "V2Store", "MVCC",
            "Members", "Codec",
        ]),
    tests(
        "CtlTests",
        [
            "GoCompat", "TestCertificates", "Ctl", "InspectCtl", "Utl", "Manual", "Discovery", "EtcdProto", "GRPCTransport",
            "History",
            "HTTPTransport", "TLS",
            protobuf,
        ] + nio + [nioHTTP]),
    tests(
        "EndToEndTests",
        [
            "TestSupport", "TestCertificates", "HTTPTransport", "TLS", "Simulation", "StorageFiles", "RaftLog", "StateStore",
            "StateTransfer", "SQLite", "V2Store", "Codec", "GoCompat", "Kubernetes", "OperatorText", "Presentation", "EtcdProto",
            "GRPCTransport", "etclite", "APICommon", "V3API", "ClientAPI", "FuzzTargets", "Recovery", protobuf,
        ] + nio,
        exclude: ["Clients", "Costs/budgets.txt", "Costs/counters.c"]),
    .target(
        name: "FuzzTargets",
        dependencies: [
            "TestDoubles", "APICommon", "ClientAPI", "ReplicaCore", "ReplicaRuntime", "HTTPTransport", "GRPCTransport",
            "PeerTransport", "EtcdProto", "Recovery", "History", "TLS", "TestCertificates", "CVFS", "EtcdFormats", "StorageFiles",
            "StateStore", "StateTransfer", "HistoryStore", "Repair", "SQLite", "Raft", "V2Store", "MVCC", "Auth", "Members",
            "Codec", protobuf, "GoCompat", "InspectProto", "Kubernetes", "OperatorText", "Presentation",
            .product(name: "NIOEmbedded", package: "swift-nio"),
        ] + nio + nioTLS + certificates,
        path: "Tests/FuzzTargets", swiftSettings: settings),
    program("fuzzer", ["FuzzTargets"], path: "tools/fuzzer"),
    tests("FuzzCorpusTests", ["FuzzTargets", "TestSupport"], exclude: ["corpus.tar.gz"]),
    tests("ArchitectureTests", []),
]

let package = Package(
    name: "etclite",
    // One executable, which behaves according to its name. The scripts in tools/ build it once and link the other names to it.
    products: ["etclite", "etclitectl", "etcliteutl"].map { .executable(name: $0, targets: ["etclite"]) },
    dependencies: [
        .package(url: "https://github.com/apple/swift-nio", exact: "2.101.2"),
        .package(url: "https://github.com/apple/swift-log", exact: "1.16.2"),
        .package(url: "https://github.com/apple/swift-argument-parser", exact: "1.8.2"),
        .package(url: "https://github.com/apple/swift-collections", exact: "1.6.0"),
        .package(url: "https://github.com/apple/swift-crypto", exact: "4.5.2"),
        .package(url: "https://github.com/apple/swift-nio-ssl", exact: "2.37.6"),
        .package(url: "https://github.com/apple/swift-certificates", exact: "1.21.1"),
        .package(url: "https://github.com/apple/swift-asn1", exact: "1.7.4"),
        .package(url: "https://github.com/apple/swift-protobuf", exact: "1.39.0", traits: []),
        .package(url: "https://github.com/apple/swift-nio-http2", exact: "1.46.0"),
        .package(url: "https://github.com/apple/swift-algorithms", exact: "1.2.1"),
        .package(url: "https://github.com/swiftlang/swift-subprocess", exact: "1.0.2", traits: []),
        .package(url: "https://github.com/vapor/jwt-kit", exact: "5.7.1"),
        .package(url: "https://github.com/apple/swift-atomics", exact: "1.3.0"),
        .package(url: "https://github.com/apple/swift-numerics", exact: "1.1.1"),
        .package(url: "https://github.com/apple/swift-system", exact: "1.8.1"),
    ],
    targets: targets,
    swiftLanguageModes: [.v6]
)
