#include "commit.h"

/* tools/setup links a definition that replaces this one. SwiftPM's `Context.gitInformation` would be stale after the first build:
 * https://github.com/swiftlang/swift-package-manager/issues/8202 */
__attribute__((weak)) const char *etclite_commit(void) { return "none"; }
