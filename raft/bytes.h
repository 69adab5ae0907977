/*
 * bytes.h - little-endian numbers of n <= 8 bytes, for the encodings of
 * configurations and messages.
 */
#ifndef RAFT_BYTES_H
#define RAFT_BYTES_H

#include <stddef.h>
#include <stdint.h>

/* Returns the position after the number. */
static inline uint8_t *number_put(uint8_t *at, uint64_t value, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        at[i] = (uint8_t)(value >> (8 * i));
    }
    return at + n;
}

/* A reader never reads beyond the end of its input. */
struct reader {
    const uint8_t *at;
    size_t left;
    bool is_short; /* a read has asked for more bytes than were left */
};

/* Returns the next n bytes, or NULL if fewer are left. */
static inline const uint8_t *reader_bytes(struct reader *in, size_t n)
{
    const uint8_t *bytes = in->at;

    if (in->is_short || in->left < n) {
        in->is_short = true;
        return nullptr;
    }
    in->at += n;
    in->left -= n;
    return bytes;
}

/* Returns the next number, or 0 if fewer than n bytes are left. */
static inline uint64_t reader_number(struct reader *in, size_t n)
{
    const uint8_t *bytes = reader_bytes(in, n);
    uint64_t value = 0;

    for (size_t i = 0; bytes != nullptr && i < n; i++) {
        value |= (uint64_t)bytes[i] << (8 * i);
    }
    return value;
}

#endif
