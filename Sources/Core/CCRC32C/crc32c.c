/* CRC-32C with the CPU's instruction, for which Swift has no intrinsic. */
#include <string.h>

#include "crc32c.h"

#if defined(__x86_64__)

#include <nmmintrin.h>

#define WITH_CRC __attribute__((target("sse4.2")))
#define EIGHT_BYTES(state, word) (uint32_t) _mm_crc32_u64(state, word)
#define ONE_BYTE(state, byte) _mm_crc32_u8(state, byte)

int etclite_crc32c_is_there(void) { return __builtin_cpu_supports("sse4.2") != 0; }

#elif defined(__aarch64__)

#include <arm_acle.h>
#include <sys/auxv.h>

#define WITH_CRC __attribute__((target("crc")))
#define EIGHT_BYTES(state, word) __crc32cd(state, word)
#define ONE_BYTE(state, byte) __crc32cb(state, byte)

/* Bit 7 of the hardware capabilities is HWCAP_CRC32. */
int etclite_crc32c_is_there(void) { return (getauxval(AT_HWCAP) >> 7 & 1) != 0; }

#else

#define WITH_CRC
#define EIGHT_BYTES(state, word) ((void)(word), state)
#define ONE_BYTE(state, byte) ((void)(byte), state)

int etclite_crc32c_is_there(void) { return 0; }

#endif

WITH_CRC uint32_t etclite_crc32c(uint32_t state, const void *bytes, size_t count) {
    const unsigned char *place = bytes;
    for (; count >= 8; place += 8, count -= 8) {
        uint64_t word;
        memcpy(&word, place, 8);
        state = EIGHT_BYTES(state, word);
    }
    for (; count > 0; place++, count--) state = ONE_BYTE(state, *place);
    return state;
}
