// poll.js - repeats the reads of the views, and knows whether what they have read can be trusted.

// With this polling period, a change is shown within a second.
const PERIOD_MS = 700;

const events = new EventTarget();

/** @type {Set<{rechecks: number}>} each running repeat(), with the count at the start of its last completed work */
const loops = new Set();
let rechecks = 0;

/** Makes every repeat() do its work now, or as soon as the work in progress has ended. */
export const refresh = () => events.dispatchEvent(new Event('refresh'));

/** Calls the callback of onProgress(). repeat() does that after each piece of work. */
export const reportProgress = () => events.dispatchEvent(new Event('progress'));

/** Like refresh(), but isChecked() is false until every repeat() has done its work. */
export function recheck() {
  rechecks++;
  reportProgress();
  refresh();
}
document.addEventListener('visibilitychange', recheck);

export const isChecked = () => [...loops].every(loop => loop.rechecks === rechecks);

/** @param {() => void} callback */
export const onProgress = callback => events.addEventListener('progress', callback);

/**
 * Returns a function that aborts the signal of its previous call, and returns a new one.
 * @param {AbortSignal[]} signals  abort all of them
 */
export function succession(...signals) {
  let current = new AbortController();
  return () => {
    current.abort();
    current = new AbortController();
    return AbortSignal.any([...signals, current.signal]);
  };
}

/** @param {number} ms */
export const sleep = ms => new Promise(resolve => setTimeout(resolve, ms));

/**
 * Repeats work() until the signal aborts it, but not while the page is hidden. Work that stays slow is done
 * less often, so that the web UI does not keep a member busy.
 * @param {AbortSignal} signal  must not be aborted yet
 * @param {() => Promise<number | void>} work  may return the pause before its next call, in milliseconds
 * @param {number} periodMs
 */
export async function repeat(signal, work, periodMs = PERIOD_MS) {
  let lastTook = 0;
  const loop = {rechecks};
  loops.add(loop);
  signal.addEventListener('abort', () => loops.delete(loop)); // the work may never end
  while (!signal.aborted) {
    const start = performance.now(), rechecksAtStart = rechecks, listening = new AbortController();
    const woken = new Promise(resolve => events.addEventListener('refresh', resolve, {signal: AbortSignal.any([signal, listening.signal])}));
    const pauseMs = await work(), took = performance.now() - start;
    loop.rechecks = rechecksAtStart;
    reportProgress();
    await Promise.race([woken, sleep(pauseMs ?? Math.max(periodMs - took, Math.min(2 * took, 2 * lastTook, 5000)))]);
    lastTook = took;
    listening.abort();
    while (document.hidden && !signal.aborted) {
      await new Promise(resolve => document.addEventListener('visibilitychange', resolve, {once: true}));
    }
  }
}
