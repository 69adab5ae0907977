// The package as a user installs it, whole programs, and the examples of README.md.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import {
  cpSync,
  mkdtempSync,
  readFileSync,
  readdirSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { after, before, test, type TestContext } from "node:test";
import { LONG, run, setUp, staysPending, until } from "./setup.ts";

const top = join(import.meta.dirname, "..");
const readme = readFileSync(`${top}/README.md`, "utf8");
const examples = Array.from(readme.matchAll(/^```ts\n(.*?)^```/gms), (match) => match[1]!);
const cwd = mkdtempSync(join(tmpdir(), "pawl-node-"));
let programs = 0;

// A copy is packed, so that the checkout gets no dist/.
before(async () => {
  const filter = (path: string) => !/\/(node_modules|dist)$/.test(path);
  cpSync(top, `${cwd}/copy`, { recursive: true, filter });
  symlinkSync(`${top}/node_modules`, `${cwd}/copy/node_modules`);
  await run("npm", ["pack"], { cwd: `${cwd}/copy` });
  writeFileSync(`${cwd}/package.json`, "{}");
  const file = /[^/]+\.tgz/.exec(readme)![0];
  await run("npm", ["install", "--offline", "--no-audit", `./copy/${file}`], { cwd });
});
after(() => rmSync(cwd, { recursive: true }));

function start(t: TestContext, endpoint: string, source: string, extension = "mts") {
  const file = `${cwd}/program-${++programs}.${extension}`;
  writeFileSync(file, source);
  const env = { PATH: process.env.PATH, PAWLD: process.env.PAWLD, PAWLCTL_ENDPOINTS: endpoint };
  const child = spawn(process.execPath, ["--expose-gc", file], { cwd, env });
  t.after(() => child.kill("SIGKILL"));
  const ended = Promise.all([once(child, "close"), text(child.stdout), text(child.stderr)]);
  const output = ended.then(([[status], stdout, stderr]) => {
    assert.equal(status, 0, stdout + stderr);
    return stdout + stderr;
  });
  return { child, output };
}

function withClient(body: string, options = ""): string {
  return `import { connect } from "pawl-client"; const client = await connect(${options}); ${body}`;
}

for (const [number, example] of examples.entries()) {
  test(`example ${number + 1} of README.md runs`, async (t) => {
    const { server, other } = await setUp(t);
    if (example.includes("ca.crt")) {
      await run(process.env.PAWLCTL!, ["cert", "all", "localhost"], { cwd });
      await run(process.env.PAWLCTL!, ["cert", "client", "app"], { cwd });
    }
    const { child, output } = start(t, server.endpoint, example);
    if (example.includes("SIGTERM")) {
      await until(() => other.get("reports/today"));
      child.kill();
    }
    await output;
    assert.deepEqual([await other.queue("report"), await other.queue("worker")], [[], []]);
  });
}

test("the examples have correct types with the installed declarations", async () => {
  const files = examples.map((example, i) => {
    writeFileSync(`${cwd}/example-${i}.mts`, example);
    return `example-${i}.mts`;
  });
  writeFileSync(
    `${cwd}/required.cts`,
    'import pawl = require("pawl-client"); void pawl.connect();',
  );
  symlinkSync(`${top}/node_modules/@types`, `${cwd}/node_modules/@types`);
  const flags = "--noEmit --strict --module nodenext --target es2022".split(" ");
  await run(`${top}/node_modules/.bin/tsc`, [...flags, ...files, "required.cts"], { cwd });
});

test("require, import and a worker thread all get the library", async (t) => {
  const { server, other } = await setUp(t);
  const source = `
    const { Worker, isMainThread } = require("node:worker_threads");
    const pawl = require("pawl-client");
    if (isMainThread) new Worker(__filename);
    import("pawl-client").then(async ({ connect, Fenced }) => {
      require("node:assert").equal(Fenced, pawl.Fenced);
      const client = await connect();
      await client.withLock("job", (lock) => lock.put("main/" + isMainThread, ""));
    });`;
  assert.equal(await start(t, server.endpoint, source, "cjs").output, "");
  assert.equal((await other.getPrefix("main/")).size, 2);
});

const HANDLES = {
  "a held lock": 'await client.lock("job");',
  "a wait for a lock": 'client.lock("taken").catch(() => {});',
  "a registration": 'await client.register("web", "");',
  "a view": 'await client.view("k");',
  "a loop over changes": 'client.changes("k", 0n).next().catch(() => {});',
};
for (const [name, statement] of Object.entries(HANDLES)) {
  test(`${name} keeps the process alive until the client is closed`, async (t) => {
    const { server, other } = await setUp(t);
    await using taken = await other.lock("taken", LONG);
    const body = `${statement} process.on("SIGTERM", () => client.close()); await client.put("ready", "");`;
    const { child, output } = start(t, server.endpoint, withClient(body, "{ timeoutMs: 2000 }"));
    await until(() => other.get("ready"));
    assert.ok(await staysPending(output));
    child.kill();
    const isLock = name === "a held lock";
    assert.match(await output, isLock ? /^pawl: locks are still held .*"job"\n$/ : /^$/);
    assert.equal((await other.queue("job")).length, Number(isLock));
    assert.ok(taken.isHeld);
  });
}

test("a client whose handles have ended does not keep the process alive", async (t) => {
  const { server } = await setUp(t);
  const body = `
    await (await client.lock("job")).release();
    await (await client.register("web", "")).close();
    await (await client.view("")).close();
    for await (const change of client.changes("", 0n)) break;
    for await (const leader of client.observe("db")) break;
    await client.lock("lost");
    await client.deletePrefix("lost/");`;
  assert.equal(await start(t, server.endpoint, withClient(body)).output, "");
});

test("an exit in an outage does not wait for an unreleased lock", async (t) => {
  const { server } = await setUp(t);
  const body = `
    await client.lock("job", { ttlMs: 600_000 });
    process.kill(${server.process.pid!}, "SIGSTOP");
    await client.close();`;
  const source = withClient(body, "{ timeoutMs: 2000 }");
  assert.match(await start(t, server.endpoint, source).output, /still held/);
});

test("calls, locks, views and reconnects leave nothing in memory", async (t) => {
  const { proxy } = await setUp(t);
  const rounds = Number(process.env.ROUNDS ?? 150);
  const body = `
    const { signal } = new AbortController();
    async function measure(rounds) {
      for (let i = 0; i < rounds; i++) {
        await client.withLock("job", (lock) => lock.put("k", "v", { signal }), { signal });
        await (await client.view("k", { signal })).close();
        await client.delete("reset");
      }
      await new Promise((resolve) => setTimeout(resolve, 200));
      gc();
      return [Lock, Hold, Lease, Ticket, Watch, Link].map((kind) => queryObjects(kind));
    }
    console.log(Math.max(...(await measure(${rounds}))));`;
  const imports = [
    "Lock lock",
    "Hold hold",
    "Lease renewer",
    "Ticket subscription",
    "Watch watch",
    "Link link",
  ].map((pair) => {
    const [kind, module] = pair.split(" ");
    return `import { ${kind!} } from "./node_modules/pawl-client/dist/${module!}.js";`;
  });
  proxy.server.on("request", ({ url, socket }, response) => {
    if (url?.endsWith("deleterange")) response.on("finish", () => socket.destroy());
  });
  const source = `import { queryObjects } from "node:v8"; ${imports.join("")} ${withClient(body)}`;
  const { port } = proxy.server.address() as { port: number };
  assert.ok(parseInt(await start(t, `127.0.0.1:${port}`, source).output) <= 12);
});

test("each module imports only those that README.md lists before it", () => {
  const table = readme.slice(readme.indexOf("| layer |"));
  const order = Array.from(table.matchAll(/`(\w+)`/g), (match) => `${match[1]!}.ts`);
  assert.deepEqual(order.toSorted(), readdirSync(`${top}/src`).sort());
  for (const [position, file] of order.entries()) {
    const source = readFileSync(`${top}/src/${file}`, "utf8");
    for (const [, imported] of source.matchAll(/from "\.\/(.*)"/g)) {
      assert.ok(order.indexOf(imported!) < position, `${file} imports ${imported!}`);
    }
  }
});
