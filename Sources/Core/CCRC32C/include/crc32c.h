#ifndef ETCLITE_CRC32C_H
#define ETCLITE_CRC32C_H

#include <stddef.h>
#include <stdint.h>

/* Nonzero if the CPU has a CRC-32C instruction: x86 since SSE 4.2, ARM since v8.1. */
int etclite_crc32c_is_there(void);

/* Updates the CRC state with `count` bytes. The caller inverts the state at the start and at the end. Requires the instruction. */
uint32_t etclite_crc32c(uint32_t state, const void *bytes, size_t count);

#endif
