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

/*
 * Scale a deadline of ms, which suits the default election timeout of one
 * second, in proportion to a longer timeout. A shorter timeout does not reduce
 * it, because machines and their disks are no faster then.
 */
static inline uint64_t deadline_scaled_ms(uint64_t ms, unsigned election_ms)
{
    return election_ms > 1000 ? ms * election_ms / 1000 : ms;
}

#endif
