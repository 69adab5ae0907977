// The clock for leases and timeouts. All times in this library are in milliseconds.

import { uptime } from "node:os";

const JUMP_MS = 10; // This is the resolution of os.uptime() on Linux.

let wallOffset = -Infinity; // The wall clock minus the monotonic clock, at the last jump.
let bootOffset = -Infinity; // The time since boot minus the monotonic clock.

/**
 * Returns the time on a clock that never goes back, and that also runs during a suspend.
 *
 * On Linux, the monotonic clock stops during a suspend. The time since boot does not, but it is
 * slow to read. It is therefore read only if the wall clock has jumped, as it does at a resume.
 */
export function now(): number {
  const monotonic = process.uptime() * 1000;
  if (process.platform !== "linux") return monotonic;
  const offset = Date.now() - monotonic;
  if (Math.abs(offset - wallOffset) > JUMP_MS) {
    wallOffset = offset;
    bootOffset = Math.max(bootOffset, uptime() * 1000 - monotonic);
  }
  return monotonic + bootOffset;
}
