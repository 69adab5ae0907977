// A job under a fenced lock, with only fetch() and pawl's JSON API. It needs Node.js 26 or later.
//
//     node fenced_lock.mjs [URL [PARTS]]
//
// It renews its lease, fences its writes, and aborts the work 3 s before the lease can expire.
// Compared with pawl's libraries, it lacks:
//
// - Failover and retries. It uses one endpoint, and repeats only failed renewals. Any other failed
//   call ends the job, or its wait for the lock.
// - Exactly-once writes. A write that failed may have been applied. If you catch the error and
//   continue, it may even be applied after your next write.
// - Notifications. It polls for each lock, so it notices a grant or a break about a second late.
// - Independent renewals. Work that blocks the event loop delays both the renewals and the abort,
//   and the clock may stop while the machine is suspended. Only fencing protects your data then.
// - Other features, such as mTLS, logins, cluster ID checks, lock-delay, elections and views.
import { setTimeout as sleep } from "node:timers/promises";

const [endpoint = "http://127.0.0.1:2379", parts = "10"] = process.argv.slice(2);
const TTL_MS = 10_000;
const STOP_MS = 3_000; // the time that the work has to stop, before the lease can expire
const CALL_MS = 3_000;
const POLL_MS = 1_000;

const base64 = (text) => Buffer.from(text).toString("base64");

// Lease IDs and tokens are strings, because they have 64 bits. Fields that are false are omitted.
async function post(path, request, headers = {}) {
  const [body, signal] = [JSON.stringify(request), AbortSignal.timeout(CALL_MS)];
  const response = await fetch(`${endpoint}/v3/${path}`, { method: "POST", headers, body, signal });
  if (!response.ok) throw new Error(`${path}: ${await response.text()}`);
  return response.json();
}

// Waits for the lock, calls work({signal, token, put}), and releases the lock when that has ended.
// If the lock is lost or its lease cannot be renewed, the signal is aborted, and the call throws.
async function withLock(name, work) {
  const controller = new AbortController();
  const { signal } = controller;
  const lose = (reason) => controller.abort(new Error(`lost the lock ${name}: ${reason}`));
  let deadline, timer, grant;

  // A lease lasts for one TTL from when its request was sent, however late the response arrives.
  function extend(sent) {
    deadline = sent + TTL_MS - STOP_MS;
    clearTimeout(timer);
    timer = setTimeout(lose, deadline - performance.now(), "no renewal in time").unref();
  }
  function throwIfLost() {
    if (performance.now() >= deadline) lose("no renewal in time"); // The timer may be late.
    signal.throwIfAborted();
  }
  async function renew(lease) {
    const sent = performance.now();
    const { ttls } = await post("pawl/lease/renew", { leases: [lease] });
    if (ttls[0] === "0") return lose("its lease has ended");
    if (grant?.acquired) {
      const { held } = await post("pawl/lock/check", { name: base64(name), token: grant.token });
      if (!held) return lose("it was broken"); // Its lease can still be alive.
    }
    if (Number(ttls[0]) > 0) extend(sent); // -1 means that the renewal is not confirmed.
  }

  extend(performance.now());
  const { ID: lease } = await post("lease/grant", { TTL: TTL_MS / 1000 });
  // A renewal may fail. If none succeeds in time, the timer aborts the work.
  const renewals = setInterval(() => renew(lease).catch(() => {}), POLL_MS);
  try {
    for (;;) {
      // Repeating this call keeps the position in the queue.
      grant = await post("pawl/lock/acquire", { name: base64(name), lease, queue_only: true });
      throwIfLost();
      if (grant.acquired) break;
      await sleep(POLL_MS);
    }
    const fence = { "pawl-fence-key-bin": grant.key, "pawl-fence-token": grant.token };
    const put = (key, value) => post("pawl/kv/put", { key: base64(key), value: base64(value) }, fence);
    return await work({ signal, token: grant.token, put }).finally(throwIfLost);
  } finally {
    clearInterval(renewals);
    await post("lease/revoke", { ID: lease }).catch(() => {}); // If this fails, the lease expires.
  }
}

await withLock("report", async ({ signal, token, put }) => {
  for (let part = 1; part <= Number(parts); part++) {
    await sleep(200, null, { signal }); // Your work goes here. Pass the signal to all that waits.
    await put("reports/today", `part ${part}`); // pawl rejects this once the lock is lost.
    console.log(`wrote part ${part} with token ${token}`);
  }
});
