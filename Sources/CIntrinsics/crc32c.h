// The processor's own CRC32C (SSE 4.2; the CRC extension of Armv8), which Swift has no name for. Computes, and does nothing else.
#ifndef CORACLE_CRC32C_H
#define CORACLE_CRC32C_H

#include <stddef.h>
#include <stdint.h>

#if defined(__x86_64__)
#include <cpuid.h>

#define CORACLE_CRC32C_TARGET __attribute__((target("sse4.2")))
#define CORACLE_CRC32C_WORD(state, word) __builtin_ia32_crc32di(state, word)
#define CORACLE_CRC32C_BYTE(state, byte) __builtin_ia32_crc32qi((uint32_t)(state), byte)

/// Whether this processor has the instruction.
static inline _Bool coracle_has_crc32c(void) {
    unsigned int a, b, c, d;
    return __get_cpuid(1, &a, &b, &c, &d) && (c & bit_SSE4_2) != 0;
}

#elif defined(__aarch64__) && defined(__AARCH64EL__) && defined(__linux__)

#define CORACLE_CRC32C_TARGET __attribute__((target("crc")))
#define CORACLE_CRC32C_WORD(state, word) __builtin_arm_crc32cd((uint32_t)(state), word)
#define CORACLE_CRC32C_BYTE(state, byte) __builtin_arm_crc32cb((uint32_t)(state), byte)

/// The instruction is optional in Armv8.0, so ask the kernel: HWCAP_CRC32 in AT_HWCAP. <sys/auxv.h> is not included, because this
/// module would export all of its names.
static inline _Bool coracle_has_crc32c(void) {
    extern unsigned long getauxval(unsigned long);
    return (getauxval(16) & 1 << 7) != 0;
}

#endif

#ifdef CORACLE_CRC32C_TARGET

static inline __attribute__((always_inline)) uint64_t coracle_crc32c_load(const uint8_t *bytes) {
    uint64_t word;
    __builtin_memcpy(&word, bytes, 8);
    return word;
}

/// The carry-less product of `state` and a constant. It unrolls to one shift and one xor per set bit of the constant.
static inline __attribute__((always_inline)) uint64_t coracle_crc32c_times(uint64_t state, uint32_t factor) {
    uint64_t product = 0;
#pragma clang loop unroll(full)
    for (int bit = 0; bit < 32; bit++)
        if (factor >> bit & 1) product ^= state << bit;
    return product;
}

/// `state` continued over three consecutive stripes of `stripe` bytes each. The instruction has a latency of up to three cycles,
/// but one can start in every cycle, so three independent streams keep it busy (Gopal et al., "Fast CRC Computation for iSCSI
/// Polynomial Using CRC32 Instruction", Intel 2011).
///
/// `one` and `two` move a state past one and two stripes. For n bytes, the factor is x^(8n - 33) modulo the polynomial, with the
/// bits in reverse order; the instruction that reduces the product supplies the remaining x^33.
CORACLE_CRC32C_TARGET static inline __attribute__((always_inline)) uint64_t coracle_crc32c_stripes(
    uint64_t state, const uint8_t *bytes, size_t stripe, uint32_t one, uint32_t two) {
    uint64_t second = 0, third = 0;
#pragma clang loop unroll_count(4)
    for (size_t place = 0; place < stripe; place += 8) {
        state = CORACLE_CRC32C_WORD(state, coracle_crc32c_load(bytes + place));
        second = CORACLE_CRC32C_WORD(second, coracle_crc32c_load(bytes + stripe + place));
        third = CORACLE_CRC32C_WORD(third, coracle_crc32c_load(bytes + 2 * stripe + place));
    }
    return CORACLE_CRC32C_WORD(0, coracle_crc32c_times(state, two) ^ coracle_crc32c_times(second, one)) ^ third;
}

/// `crc` continued over `count` bytes in one stream.
CORACLE_CRC32C_TARGET static inline uint32_t coracle_crc32c_short(uint32_t crc, const uint8_t *bytes, size_t count) {
    uint64_t state = crc;
    for (; count >= 8; bytes += 8, count -= 8) state = CORACLE_CRC32C_WORD(state, coracle_crc32c_load(bytes));
    for (; count > 0; bytes++, count--) state = CORACLE_CRC32C_BYTE(state, *bytes);
    return (uint32_t)state;
}

/// Not inlined, so that short inputs don't pay for saving its registers.
CORACLE_CRC32C_TARGET __attribute__((noinline)) static uint32_t coracle_crc32c_long(
    uint32_t crc, const uint8_t *bytes, size_t count) {
    uint64_t state = crc;
    for (; count >= 3 * 4096; bytes += 3 * 4096, count -= 3 * 4096)
        state = coracle_crc32c_stripes(state, bytes, 4096, 0x82F89C77u, 0x54A86326u);
    for (; count >= 3 * 256; bytes += 3 * 256, count -= 3 * 256)
        state = coracle_crc32c_stripes(state, bytes, 256, 0xB9E02B86u, 0xDD7E3B0Cu);
    return coracle_crc32c_short((uint32_t)state, bytes, count);
}

/// `crc` continued over `count` bytes, without the inversions at both ends. Only where `coracle_has_crc32c`.
CORACLE_CRC32C_TARGET static uint32_t coracle_crc32c(uint32_t crc, const uint8_t *bytes, size_t count) {
    return count < 3 * 256 ? coracle_crc32c_short(crc, bytes, count) : coracle_crc32c_long(crc, bytes, count);
}

#else

static inline _Bool coracle_has_crc32c(void) { return 0; }

static inline uint32_t coracle_crc32c(uint32_t crc, const uint8_t *bytes, size_t count) {
    (void)bytes;
    (void)count;
    return crc;
}

#endif
#endif
