// The AVX2 versions of the loops in VectorUnit.swift, for bitmaps and HyperLogLogs. Computes, and does nothing else.
//
// Each function handles whole blocks from the front of its input and returns how far it got. The portable version does the rest,
// so it does everything where there is no AVX2. Call them only where `coracle_has_avx2`.
#ifndef CORACLE_VECTORS_H
#define CORACLE_VECTORS_H

#include <stddef.h>
#include <stdint.h>

#if defined(__x86_64__)
#include <immintrin.h>

#define CORACLE_AVX2 __attribute__((target("avx2"), noinline)) static
#define CORACLE_AVX2_INLINE __attribute__((target("avx2"), always_inline)) static inline

CORACLE_AVX2_INLINE __m256i coracle_load(const void *bytes, size_t offset) {
    return _mm256_loadu_si256((const __m256i *)((const uint8_t *)bytes + offset));
}

CORACLE_AVX2_INLINE void coracle_store(void *bytes, size_t offset, __m256i vector) {
    _mm256_storeu_si256((__m256i *)((uint8_t *)bytes + offset), vector);
}

/// The sum of the bytes in each 64-bit lane.
CORACLE_AVX2_INLINE __m256i coracle_byte_sums(__m256i vector) { return _mm256_sad_epu8(vector, _mm256_setzero_si256()); }

CORACLE_AVX2_INLINE size_t coracle_lane_sum(__m256i lanes) { return (size_t)(lanes[0] + lanes[1] + lanes[2] + lanes[3]); }

/// The number of set bits in each 64-bit lane, by a table lookup for each half byte.
CORACLE_AVX2_INLINE __m256i coracle_lane_bits(__m256i vector) {
    const __m256i table = _mm256_broadcastsi128_si256(_mm_setr_epi8(0, 1, 1, 2, 1, 2, 2, 3, 1, 2, 2, 3, 2, 3, 3, 4));
    const __m256i half = _mm256_set1_epi8(15);
    const __m256i low = _mm256_shuffle_epi8(table, vector & half);
    return coracle_byte_sums(_mm256_add_epi8(low, _mm256_shuffle_epi8(table, _mm256_srli_epi16(vector, 4) & half)));
}

/// A full adder for each bit position: adds `a` and `b` to `sum`, and returns the carry.
CORACLE_AVX2_INLINE __m256i coracle_carry(__m256i *sum, __m256i a, __m256i b) {
    const __m256i odd = a ^ b, carry = (a & b) | (odd & *sum);
    *sum ^= odd;
    return carry;
}

/// Adds four vectors to `ones` and `twos`, and returns the carry, which has the weight four.
CORACLE_AVX2_INLINE __m256i coracle_carry_of_four(__m256i *ones, __m256i *twos, const void *bytes, size_t offset) {
    const __m256i first = coracle_carry(ones, coracle_load(bytes, offset), coracle_load(bytes, offset + 32));
    return coracle_carry(twos, first, coracle_carry(ones, coracle_load(bytes, offset + 64), coracle_load(bytes, offset + 96)));
}

/// Adds the number of set bits to `total`. Adders reduce sixteen vectors to one whose bits must be counted (Muła, Kurz and Lemire,
/// "Faster Population Counts Using AVX2 Instructions", 2018).
CORACLE_AVX2 ptrdiff_t coracle_count_bits_avx2(const void *bytes, ptrdiff_t count, ptrdiff_t *total) {
    __m256i ones = _mm256_setzero_si256(), twos = ones, fours = ones, eights = ones, lanes = ones;
    ptrdiff_t done = 0;
    for (; count - done >= 512; done += 512) {
        for (int line = 0; line < 512; line += 64) __builtin_prefetch((const uint8_t *)bytes + done + 2048 + line);
        __m256i carries[2];
        for (int half = 0; half < 2; half++) {
            const __m256i first = coracle_carry_of_four(&ones, &twos, bytes, done + 256 * half);
            carries[half] = coracle_carry(&fours, first, coracle_carry_of_four(&ones, &twos, bytes, done + 256 * half + 128));
        }
        lanes += coracle_lane_bits(coracle_carry(&eights, carries[0], carries[1]));
    }
    lanes = (lanes << 4) + (coracle_lane_bits(eights) << 3) + (coracle_lane_bits(fours) << 2) + (coracle_lane_bits(twos) << 1)
        + coracle_lane_bits(ones);
    for (; count - done >= 32; done += 32) lanes += coracle_lane_bits(coracle_load(bytes, done));
    *total += coracle_lane_sum(lanes);
    return done;
}

/// Passes over blocks in which every byte is `byte`.
CORACLE_AVX2 ptrdiff_t coracle_skip_avx2(const void *bytes, ptrdiff_t count, uint8_t byte) {
    const __m256i same = _mm256_set1_epi8((char)byte);
    ptrdiff_t done = 0;
    for (; count - done >= 128; done += 128) {
        const __m256i other = (coracle_load(bytes, done) ^ same) | (coracle_load(bytes, done + 32) ^ same)
            | (coracle_load(bytes, done + 64) ^ same) | (coracle_load(bytes, done + 96) ^ same);
        if (!_mm256_testz_si256(other, other)) break;
    }
    return done;
}

#define CORACLE_COMBINE(expression) \
    for (; count - done >= 32; done += 32) { \
        const __m256i a = coracle_load(first, done), b = coracle_load(second, done); \
        coracle_store(target, done, expression); \
    } \
    break

/// `operation` is the raw value of a `VectorUnit.BitOperation`.
CORACLE_AVX2 ptrdiff_t coracle_combine_avx2(
    uint8_t operation, const void *first, const void *second, void *target, ptrdiff_t count) {
    ptrdiff_t done = 0;
    switch (operation) {
    case 0: CORACLE_COMBINE(a & b);
    case 1: CORACLE_COMBINE(a | b);
    case 2: CORACLE_COMBINE(a ^ b);
    case 3: CORACLE_COMBINE(a & ~b);
    case 4: CORACLE_COMBINE(~(a | b));
    }
    return done;
}

/// Raises each of `count` bytes to a 6-bit field of `fields`. A step uses 24 bytes of fields but reads 28, so the last fields are
/// left over.
CORACLE_AVX2 ptrdiff_t coracle_raise_avx2(void *bytes, ptrdiff_t count, const void *fields) {
    // Three bytes hold four fields. As the 16-bit words (0, 1) and (1, 2), they have fields at the bits 0 and 6, and 4 and 10.
    const __m256i spread = _mm256_broadcastsi128_si256(_mm_setr_epi8(0, 1, 1, 2, 3, 4, 4, 5, 6, 7, 7, 8, 9, 10, 10, 11));
    const uint8_t *source = (const uint8_t *)fields;
    ptrdiff_t done = 0;
    for (; count - done >= 40; done += 32, source += 24) {
        const __m256i halves = _mm256_loadu2_m128i((const __m128i *)(source + 12), (const __m128i *)source);
        const __m256i words = _mm256_shuffle_epi8(halves, spread);
        const __m256i aligned = _mm256_blend_epi16(words, _mm256_srli_epi16(words, 4), 0xAA);
        const __m256i values = (aligned & _mm256_set1_epi16(0x003F)) | (_mm256_slli_epi16(aligned, 2) & _mm256_set1_epi16(0x3F00));
        coracle_store(bytes, done, _mm256_max_epu8(values, coracle_load(bytes, done)));
    }
    return done;
}

/// Counts the low six bits of each byte in 64 `counts`. It compares a block with four values at a time, until it has counted all
/// of its bytes. That is fast because the registers of a HyperLogLog have only about a dozen different values.
CORACLE_AVX2 ptrdiff_t coracle_histogram_avx2(const void *bytes, ptrdiff_t count, ptrdiff_t *counts) {
    // A byte of a sum counts at most one byte of each vector, so it can't overflow.
    enum { vectors = 64 };
    ptrdiff_t done = 0;
    for (; count - done >= 32 * vectors; done += 32 * vectors) {
        __m256i block[vectors], least = _mm256_set1_epi8(63);
        for (int index = 0; index < vectors; index++) {
            block[index] = coracle_load(bytes, done + 32 * index) & _mm256_set1_epi8(63);
            least = _mm256_min_epu8(least, block[index]);
        }
        uint8_t candidates[32], first = 63;
        coracle_store(candidates, 0, least);
        for (int index = 0; index < 32; index++) first = candidates[index] < first ? candidates[index] : first;
        size_t left = 32 * vectors;
        for (int value = first & ~3; value < 64 && left > 0; value += 4) {
            __m256i sums[4] = {{0}};
            for (int index = 0; index < vectors; index++)
#pragma clang loop unroll(full)
                for (int next = 0; next < 4; next++)
                    sums[next] =
                        _mm256_sub_epi8(sums[next], _mm256_cmpeq_epi8(block[index], _mm256_set1_epi8((char)(value + next))));
#pragma clang loop unroll(full)
            for (int next = 0; next < 4; next++) {
                const size_t found = coracle_lane_sum(coracle_byte_sums(sums[next]));
                counts[value + next] += found;
                left -= found;
            }
        }
    }
    return done;
}

#else

static inline ptrdiff_t coracle_count_bits_avx2(const void *bytes, ptrdiff_t count, ptrdiff_t *total) {
    return (void)bytes, (void)count, (void)total, 0;
}

static inline ptrdiff_t coracle_skip_avx2(const void *bytes, ptrdiff_t count, uint8_t byte) {
    return (void)bytes, (void)count, (void)byte, 0;
}

static inline ptrdiff_t coracle_combine_avx2(
    uint8_t operation, const void *first, const void *second, void *target, ptrdiff_t count) {
    return (void)operation, (void)first, (void)second, (void)target, (void)count, 0;
}

static inline ptrdiff_t coracle_raise_avx2(void *bytes, ptrdiff_t count, const void *fields) {
    return (void)bytes, (void)count, (void)fields, 0;
}

static inline ptrdiff_t coracle_histogram_avx2(const void *bytes, ptrdiff_t count, ptrdiff_t *counts) {
    return (void)bytes, (void)count, (void)counts, 0;
}

#endif
#endif
