// The functions of libzstd that Coracle calls. Their ABI is stable since zstd 1.4. They are declared here because a machine with
// Swift has the library, but not its headers (docs/decisions/0081-one-compressed-state.md).
#ifndef CORACLE_CZSTD_SHIM_H
#define CORACLE_CZSTD_SHIM_H

#include <stddef.h>

struct ZstdEncoder;
struct ZstdDecoder;
struct ZstdInput { const void *start; size_t count; size_t position; };
struct ZstdOutput { void *start; size_t count; size_t position; };

static const int zstdParameterLevel = 100;
static const int zstdParameterChecksum = 201;
static const int zstdParameterWorkers = 400;
static const int zstdParameterWindowLogMax = 100;
static const int zstdContinue = 0;
static const int zstdEnd = 2;

unsigned ZSTD_isError(size_t result);
const char *ZSTD_getErrorName(size_t result);

struct ZstdEncoder *ZSTD_createCCtx(void);
size_t ZSTD_freeCCtx(struct ZstdEncoder *);
size_t ZSTD_CCtx_setParameter(struct ZstdEncoder *, int parameter, int value);
size_t ZSTD_CCtx_setPledgedSrcSize(struct ZstdEncoder *, unsigned long long count);
size_t ZSTD_compressStream2(struct ZstdEncoder *, struct ZstdOutput *, struct ZstdInput *, int directive);

struct ZstdDecoder *ZSTD_createDCtx(void);
size_t ZSTD_freeDCtx(struct ZstdDecoder *);
size_t ZSTD_DCtx_setParameter(struct ZstdDecoder *, int parameter, int value);
unsigned long long ZSTD_getFrameContentSize(const void *start, size_t count);
size_t ZSTD_decompressStream(struct ZstdDecoder *, struct ZstdOutput *, struct ZstdInput *);

#endif
