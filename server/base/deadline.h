/*
 * deadline.h - deadlines for responses that come from another member.
 *
 * No such deadline is a constant. An operator whose members are far apart
 * raises --election-timeout, and a cluster works only while a round trip is
 * shorter than that. So all these deadlines grow with the election timeout.
 */
#ifndef PAWL_DEADLINE_H
#define PAWL_DEADLINE_H

#include <stdint.h>

/* ms is the time that is right for the default election timeout, one second. It
 * grows in proportion with a longer one. A shorter one does not reduce it,
 * because machines and their disks are no faster then. */
static inline uint64_t deadline_scaled_ms(uint64_t ms, unsigned election_ms)
{
    return election_ms > 1000 ? ms * election_ms / 1000 : ms;
}

#endif
