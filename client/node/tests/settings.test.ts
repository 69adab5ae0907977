// The options of connect(), and the environment.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { test, type TestContext } from "node:test";
import { Denied, connect, type ConnectOptions } from "../src/index.ts";
import { resolveSettings } from "../src/settings.ts";
import { startServer } from "../src/testing.ts";
import { PATIENT, run, setUp, temporaryDirectory } from "./setup.ts";

type Variables = Record<string, string>;

function resolveWith(variables: Variables, options: ConnectOptions = {}) {
  const original = process.env;
  process.env = variables;
  try {
    return resolveSettings(options);
  } finally {
    process.env = original;
  }
}

test("endpoints come from the options, pawlctl's variables or etcdctl's", () => {
  const rows: [Variables, ConnectOptions, string][] = [
    [{}, {}, "http://127.0.0.1:2379"],
    [{ ETCDCTL_ENDPOINTS: "a" }, {}, "http://a:2379"],
    [{ PAWLCTL_ENDPOINTS: "a:1, [::1]:2/\r" }, {}, "http://a:1 http://[::1]:2"],
    [{ PAWLCTL_ENDPOINTS: "a", ETCDCTL_ENDPOINTS: "b" }, { endpoints: ["c"] }, "http://c:2379"],
    [
      { PAWLCTL_INSECURE_TRANSPORT: "false" },
      { endpoints: "a,http://b" },
      "https://a:2379 http://b:2379",
    ],
    [{}, { endpoints: "unix:///run/a@b" }, "unix:///run/a@b"],
  ];
  for (const [variables, options, urls] of rows) {
    assert.equal(
      resolveWith(variables, options)
        .endpoints.map(({ url }) => url)
        .join(" "),
      urls,
    );
  }
});

test("a password may follow the user, unless it is an option", () => {
  assert.deepEqual(resolveWith({ PAWLCTL_USER: "a:b:c" }).login, { name: "a", password: "b:c" });
  assert.deepEqual(resolveWith({}, { user: "a:b", password: "c" }).login, {
    name: "a:b",
    password: "c",
  });
  assert.equal(resolveWith({ PAWLCTL_USER: "a:b" }, { user: "" }).login, undefined);
});

test("an invalid setting is named, and no secret is quoted", (t) => {
  const empty = `${temporaryDirectory(t)}/empty.crt`;
  writeFileSync(empty, "");
  const rows: [Variables, ConnectOptions, RegExp][] = [
    [{ PAWLCTL_ENDPOINTS: "a", ETCDCTL_ENDPOINTS: "b" }, {}, /different clusters/],
    [{ PAWLCTL_ENDPOINTS: "a", ETCDCTL_DISCOVERY_SRV: "b" }, {}, /DISCOVERY_SRV/],
    [{}, { endpoints: [] }, /empty/],
    [{}, { endpoints: "a:99999" }, /invalid endpoint/],
    [{}, { endpoints: "::1" }, /IPv6/],
    [{}, { endpoints: "http://u:secret@a" }, /must not contain a user/],
    [{}, { user: "u" }, /no password/],
    [{}, { user: "u:secret", password: "" }, /no password/],
    [{}, { timeoutMs: 0 }, /timeoutMs/],
    [{}, { key: "a.key" }, /no certificate/],
    [{}, { cert: "a.crt", key: "-----BEGIN PRIVATE KEY-----secret" }, /not its contents/],
    [{}, { ca: `${empty}.missing` }, /empty.crt.missing.*ENOENT/],
    [{}, { ca: empty }, /cannot load the TLS files .*empty.crt/],
    [{}, "a:2379" as ConnectOptions, /must be an object/],
  ];
  for (const [variables, options, message] of rows) {
    const isExpected = (error: Error) =>
      message.test(error.message) && !error.message.includes("secret");
    assert.throws(() => resolveWith(variables, options), isExpected, String(message));
  }
});

test("a login works with authentication off and on, and a wrong one is not repeated", async (t) => {
  const { client, server, proxy, ctl } = await setUp(t, { user: "root", password: "wrong" });
  await using root = await server.connect({ user: "root:größe" });
  await root.put("k", "v");
  for (const line of ["user add root:größe", "user grant-role root root", "auth enable"])
    await ctl(line);
  assert.equal((await root.get("k"))?.text, "v");
  await Promise.all(Array.from({ length: 20 }, () => assert.rejects(client.get("k"), Denied)));
  assert.ok(proxy.count("authenticate") < 10);
});

/** Starts a pawld that listens only on `url`, and stops it after the test. */
function serve(t: TestContext, cwd: string, url: string, ...flags: string[]): void {
  const urls = [`--listen-client-urls=${url}`, "--listen-peer-urls=http://127.0.0.1:0"];
  const server = spawn(process.env.PAWLD!, [...urls, ...flags], { cwd, stdio: "ignore" });
  t.after(() => server.kill("SIGKILL"));
}

test("a client connects through a Unix socket", async (t) => {
  const directory = temporaryDirectory(t);
  serve(t, directory, `unix://${directory}/socket`);
  await using client = await connect({ endpoints: `unix://${directory}/socket`, ...PATIENT });
  assert.equal(await client.withLock("job", (lock) => lock.delete("k")), 0);
});

test("mTLS works with files from Windows, and an error names a rejected certificate", async (t) => {
  const [cwd, foreign] = [temporaryDirectory(t), temporaryDirectory(t)];
  await run(process.env.PAWLCTL!, ["cert", "all", "localhost"], { cwd });
  await run(process.env.PAWLCTL!, ["cert", "all", "localhost"], { cwd: foreign });
  const unused = await startServer();
  await unused.close();
  const endpoints = unused.endpoint.replace("http://127.0.0.1", "localhost");
  const flags = ["--cert-file=server.crt", "--key-file=server.key", "--trusted-ca-file=ca.crt"];
  serve(t, cwd, unused.endpoint.replace("http", "https"), ...flags, "--client-cert-auth");
  const [ca, cert, key] = ["ca.crt", "root.crt", "root.key"].map((name) => {
    const text = readFileSync(`${cwd}/${name}`, "utf8");
    writeFileSync(`${cwd}/windows-${name}`, `\ufeff${text.replaceAll("\n", "\r\n")}`);
    return `${cwd}/windows-${name}`;
  });
  await using client = await connect({ endpoints, ca, cert, key, ...PATIENT });
  await client.put("k", "v");
  const rows: [ConnectOptions, RegExp][] = [
    [{ ca: `${foreign}/ca.crt` }, /self-signed certificate/],
    [{ cert: "", key: "" }, /certificate required/],
  ];
  for (const [options, message] of rows) {
    await using other = await connect({ endpoints, ca, cert, key, timeoutMs: 2000, ...options });
    await assert.rejects(other.put("k", "v"), { name: "Unavailable", message });
  }
  await assert.rejects(connect({ ca, cert, key: `${foreign}/root.key` }), /mismatch/);
});

test("a server that does not start is reported with its log", async () => {
  await assert.rejects(startServer("--no-such-flag"), /did not start.*no-such-flag/s);
});
