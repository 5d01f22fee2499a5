# The checks of tools/lint for C.
Checks: >
  clang-diagnostic-*, clang-analyzer-*, bugprone-*, cert-*,
  -clang-analyzer-security.insecureAPI.DeprecatedOrUnsafeBufferHandling,
  -bugprone-easily-swappable-parameters,
  -bugprone-reserved-identifier, -cert-dcl37-c, -cert-dcl51-cpp
# Turned off above: the demand for C11's Annex K, which glibc lacks; advice on signatures, most of which SQLite dictates; and the
# ban on reserved names, which covers _GNU_SOURCE.
WarningsAsErrors: '*'
