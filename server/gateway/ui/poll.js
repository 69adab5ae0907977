// poll.js - repeats the reads of the views, and knows whether they have read since the tab was hidden.

// With this polling period, a change is shown within a second.
const PERIOD_MS = 700;

const events = new EventTarget();

/**
 * Each running repeat(), with the value of visibilityChanges at the start of its last completed work.
 * @type {Map<object, number>}
 */
const loops = new Map();
let visibilityChanges = 0;

/** Makes every repeat() do its work now, or as soon as the work in progress has ended. */
export const refresh = () => events.dispatchEvent(new Event('refresh'));

const reportProgress = () => events.dispatchEvent(new Event('progress'));

document.addEventListener('visibilitychange', () => {
  visibilityChanges++;
  reportProgress();
  refresh();
});

/** @param {(isChecked: boolean) => void} callback  learns whether every repeat() has read since the tab was shown */
export function onProgress(callback) {
  events.addEventListener('progress', () => callback([...loops.values()].every(n => n === visibilityChanges)));
}

/** @param {number} ms */
export const sleep = ms => new Promise(resolve => setTimeout(resolve, ms));

/**
 * Repeats work() until the signal aborts it, but not while the page is hidden. Slow work is done less
 * often, so that the web UI does not keep a member busy.
 * @param {AbortSignal} signal
 * @param {() => Promise<number | void>} work  may return the period until its next call, in milliseconds
 * @param {number} periodMs
 */
export async function repeat(signal, work, periodMs = PERIOD_MS) {
  const loop = {};
  loops.set(loop, visibilityChanges);
  while (!signal.aborted) {
    const start = performance.now(), changesAtStart = visibilityChanges, listening = new AbortController();
    const woken = new Promise(resolve => events.addEventListener('refresh', resolve, {signal: listening.signal}));
    const waitMs = await work() ?? periodMs;
    const took = performance.now() - start;
    loops.set(loop, changesAtStart);
    reportProgress();
    await Promise.race([woken, sleep(Math.max(waitMs - took, Math.min(2 * took, 5000)))]);
    listening.abort();
    while (document.hidden && !signal.aborted) {
      await new Promise(resolve => document.addEventListener('visibilitychange', resolve, {once: true}));
    }
  }
  loops.delete(loop);
  reportProgress();
}
