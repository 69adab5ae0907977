// The worker for the Node.js library and for etcd3: see ../run.py.
//
// Each function imports its own library, because the row "start" measures that.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";

const TASKS = 16;
const urls = process.argv[3].split(",");
const held = [];
let prefix, key, keys, value;

async function pawl() {
  const { connect } = await import("pawl-client");
  const client = await connect({ endpoints: urls, timeoutMs: 60_000 });
  let view;
  return {
    get: async () => assert((await client.get(key)).value.length),
    put: () => client.put(key, value),
    async prefix() {
      const snapshot = await client.getPrefix(prefix);
      assert.equal(Array.from(snapshot.values(), (kv) => kv.value).length, keys);
    },
    async backlog() {
      let count = 0;
      for await (const change of client.changes(prefix, 0n)) {
        assert(change.value.length);
        if (++count === keys) break;
      }
    },
    view: async () => (view = await client.view(prefix)),
    change: async () => assert((await view.wait((await client.put(key, value)) - 1n)).has(key)),
    lock: async () => (await client.lock("lock")).release(),
    take: async () => held.push(await client.lock(`lock-${held.length}`)),
    release: () => held.pop().release(),
  };
}

async function etcd3() {
  const { Etcd3 } = await import("etcd3");
  const read = (name) => readFileSync(process.env[`PAWLCTL_${name}`]);
  const credentials = process.env.PAWLCTL_CACERT && {
    rootCertificate: read("CACERT"),
    certChain: read("CERT"),
    privateKey: read("KEY"),
  };
  const grpcOptions = { "grpc.max_receive_message_length": -1 };
  // gRPC would send the address as the server name, which Node.js refuses.
  if (credentials) grpcOptions["grpc.ssl_target_name_override"] = "pawl.test";
  const client = new Etcd3({ hosts: urls, credentials, grpcOptions });
  let onChange;
  return {
    get: async () => assert((await client.get(key).buffer()).length),
    put: () => client.put(key).value(value).exec(),
    async prefix() {
      assert.equal(Object.values(await client.getAll().prefix(prefix).buffers()).length, keys);
    },
    async backlog() {
      const watcher = client.watch().prefix(prefix).startRevision("1").watcher();
      let count = 0;
      await new Promise((resolve) => {
        watcher.on("put", (kv) => kv.value.length && ++count === keys && resolve());
      });
      await watcher.cancel();
    },
    async view() {
      const { header, kvs } = await client.getAll().prefix(prefix).exec();
      const pairs = new Map(kvs.map((kv) => [kv.key.toString(), kv]));
      const next = String(BigInt(header.revision) + 1n);
      const watcher = await client.watch().prefix(prefix).startRevision(next).create();
      watcher.on("put", (kv) => {
        pairs.set(kv.key.toString(), kv);
        onChange?.();
      });
    },
    async change() {
      const changed = new Promise((resolve) => (onChange = resolve));
      await Promise.all([client.put(key).value(value).exec(), changed]);
    },
    lock: async () => (await client.lock("lock").acquire()).release(),
    take: async () => held.push(await client.lock(`lock-${held.length}`).ttl(10).acquire()),
    release: () => held.pop().release(),
  };
}

const operations = await { pawl, etcd3 }[process.argv[2]]();

async function repeat(operation, calls) {
  for (let i = 0; i < calls; i++) await operations[operation]();
}

for await (const line of createInterface({ input: process.stdin })) {
  const [operation, name, count, size, calls] = line.split(" ");
  [prefix, key, keys, value] = [name, `${name}0`, Number(count), Buffer.alloc(Number(size), "v")];
  const tasks = operation === "threads" ? Array(TASKS).fill("get") : [operation];
  await Promise.all(tasks.map((task) => repeat(task, Number(calls))));
  console.log("ok");
}
