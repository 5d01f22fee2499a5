import Foundation
import Testing

@Suite("tools/setup", .blocking)
struct SetupTests {
    @Test(.enabled(if: Program.isInstalled("swift"), "needs swift"))
    func precompiledHeaderIsReplacedAfterAnUpgradeOfSystemHeaders() throws {
        let testDir = try TestDirectory()
        let script = """
            set -e
            . "$1/tools/setup"
            cd "$2"
            mkdir system
            export CPLUS_INCLUDE_PATH=$PWD/system
            for name in old upgraded; do
                printf '#pragma once\\n#include_next <vector>\\nint %s();\\n' $name >system/vector
                precompile_headers
                "$clang" -std=c++17 -O2 -fPIC -fblocks -include-pch "${precompiled[3]}" -fsyntax-only -x c++ - <<<"int a = $name();"
            done
            """
        let run = try Run("bash", ["-c", script, "bash", Repository.root, testDir.path], seconds: 300)
        #expect(run.succeeded, "\(run.text)")
    }
}
