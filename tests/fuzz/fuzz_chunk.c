/*
 * fuzz_chunk.c - a compressed chunk of a snapshot. It is accepted only if its
 * uncompressed bytes fit into a chunk and into the file, and have the checksum.
 */
#include "server/snapshot/receiver.c" /* NOLINT(bugprone-suspicious-include) */

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static uint8_t plain[2 * SNAPSHOT_CHUNK_BYTES];
    size_t n = ZSTD_decompress(plain, sizeof(plain), data, size);
    struct incoming in = {.state = RECEIVING, .header.size = n};
    Pawl__Peer__V1__SnapshotChunk m = {.data = {size, (uint8_t *)data}};
    bool ok = decompress_chunk(&in, &m);

    ASSERT(ok == (!ZSTD_isError(n) && n <= SNAPSHOT_CHUNK_BYTES));
    if (ok) {
        m.checksum = snapshot_checksum(0, plain, n) ^ 1;
        ASSERT(check_chunk(&in, &m) != nullptr);
        m.checksum ^= 1;
        ASSERT((check_chunk(&in, &m) == nullptr) == (n > 0));
        in.header.size--;
        ASSERT(check_chunk(&in, &m) != nullptr);
    }
    free(in.uncompressed);
    return 0;
}
