import Foundation
import FuzzTargets

/// The program behind `tools/fuzz`.
///
///     fuzzer list                        prints the names of the targets
///     fuzzer seeds TARGET DIRECTORY      writes the target's seeds
///     fuzzer replay TARGET FILE...       runs the target on each file
///     fuzzer fuzz TARGET ARGUMENT...     passes the arguments to libFuzzer; needs the build of tools/fuzz
@main
enum Main {
    /// libFuzzer starts this program again for `-merge`, with its own arguments only, so the target is also in the
    /// environment.
    private static let variable = "ETCLITE_FUZZ_TARGET"

    static func main() throws {
        let arguments = Array(CommandLine.arguments.dropFirst())
        if getenv(variable) != nil { fuzz(arguments) }
        if arguments == ["list"] { return print(FuzzTarget.all.map(\.name).joined(separator: "\n")) }
        guard arguments.count >= 3, let target = FuzzTarget.all.first(where: { $0.name == arguments[1] }) else {
            usage()
        }
        switch arguments[0] {
        case "seeds":
            for (number, seed) in try target.seeds().enumerated() {
                try Data(seed).write(to: URL(fileURLWithPath: "\(arguments[2])/seed-\(number)"))
            }
        case "replay":
            for file in arguments[2...] {
                FileHandle.standardOutput.write(Data("\(file): ".utf8))
                let isAccepted = try target.run(Array(try Data(contentsOf: URL(fileURLWithPath: file))))
                FileHandle.standardOutput.write(Data((isAccepted ? "accepted\n" : "rejected\n").utf8))
            }
        case "fuzz":
            setenv(variable, target.name, 1)
            fuzz(Array(arguments[2...]))
        default: usage()
        }
    }

    fileprivate static let selected = FuzzTarget.all.first { $0.name == getenv(variable).map { String(cString: $0) } }

    private static func usage() -> Never {
        fail("usage: fuzzer list | seeds TARGET DIRECTORY | replay TARGET FILE... | fuzz TARGET ARGUMENT...")
    }

    private static func fail(_ text: String) -> Never {
        FileHandle.standardError.write(Data((text + "\n").utf8))
        exit(2)
    }

    private static func fuzz(_ arguments: [String]) -> Never {
        #if FUZZING
            guard selected != nil else { fail("\(variable) names no target; unset it") }
            var strings = ([CommandLine.arguments[0]] + arguments).map { strdup($0) } + [nil]
            var count = CInt(arguments.count + 1)
            exit(
                strings.withUnsafeMutableBufferPointer { strings in
                    var start = strings.baseAddress
                    return runDriver(&count, &start, testOneInput)
                })
        #else
            fail("this program was built without libFuzzer; run tools/fuzz")
        #endif
    }
}

#if FUZZING
    @_silgen_name("LLVMFuzzerRunDriver")
    private func runDriver(
        _ count: UnsafeMutablePointer<CInt>,
        _ arguments: UnsafeMutablePointer<UnsafeMutablePointer<UnsafeMutablePointer<CChar>?>?>,
        _ test: @convention(c) (UnsafePointer<UInt8>?, Int) -> CInt
    ) -> CInt

    @_cdecl("LLVMFuzzerTestOneInput")
    package func testOneInput(_ start: UnsafePointer<UInt8>?, _ count: Int) -> CInt {
        do {
            _ = try Main.selected?.run(Array(UnsafeBufferPointer(start: start, count: count)))
        } catch {
            // libFuzzer saves the input only when the process dies.
            fatalError("the harness failed: \(error)")
        }
        return 0
    }
#endif
