// The options of a client, with defaults from pawlctl's environment variables.

import { resolve } from "node:path";
import type { Logger } from "./lifecycle.ts";
import { checkOptions, checkRange } from "./options.ts";
import { Tls } from "./tls.ts";
import { TIMER_MAX_MS } from "./waiting.ts";

/** An option that is omitted comes from the environment. An empty string overrides a variable. */
export interface ConnectOptions {
  /** `[http[s]://]host[:port]` or `unix://path`, in a list or with commas (PAWLCTL_ENDPOINTS). */
  endpoints?: string | readonly string[] | undefined;
  /** For how long a call is retried. The default is 5000. */
  timeoutMs?: number | undefined;
  /** The path of a PEM file with the only CAs to trust (PAWLCTL_CACERT). */
  ca?: string | undefined;
  /** The path of a PEM file with the client's certificate (PAWLCTL_CERT). */
  cert?: string | undefined;
  /** The path of a PEM file with that certificate's private key (PAWLCTL_KEY). */
  key?: string | undefined;
  /** A user's name, or `name:password` (PAWLCTL_USER). */
  user?: string | undefined;
  /** That user's password (PAWLCTL_PASSWORD). */
  password?: string | undefined;
  /** Receives warnings and errors. The default is `console`. */
  logger?: Logger | undefined;
}

export interface Endpoint {
  readonly url: string;
  /** A name, an address without brackets, or the path of a Unix socket. */
  readonly host: string;
  /** This is 0 for a Unix socket. */
  readonly port: number;
  readonly hostHeader: string;
  readonly tls: Tls | undefined;
}

export interface Settings {
  readonly endpoints: readonly Endpoint[];
  readonly timeoutMs: number;
  readonly login: { readonly name: string; readonly password: string } | undefined;
  readonly logger: Logger;
}

const ENDPOINT = /^(?:(https?):\/\/)?(\[[\w:.%]+\]|[\w.-]+)(?::(\d{1,5}))?\/?$/;

export function resolveSettings(options: ConnectOptions): Settings {
  checkOptions(
    options,
    "endpoints",
    "timeoutMs",
    "ca",
    "cert",
    "key",
    "user",
    "password",
    "logger",
  );
  const { timeoutMs = 5000, logger = console } = options;
  checkRange("timeoutMs", timeoutMs, 1, TIMER_MAX_MS);
  const files = {
    ca: pathOption("ca", options.ca ?? variable("CACERT")),
    cert: pathOption("cert", options.cert ?? variable("CERT")),
    key: pathOption("key", options.key ?? variable("KEY")),
  };
  if (files.key && !files.cert) {
    const hint = "pass cert, or set PAWLCTL_CERT";
    throw new TypeError(`no certificate was given for TLS key ${files.key}: ${hint}`);
  }
  const skipsVerify = isTrue(variable("INSECURE_SKIP_TLS_VERIFY"));
  const allowsPlaintext = isTrue(variable("INSECURE_TRANSPORT") || "true");
  const wantsTls = Boolean(files.ca || files.cert) || skipsVerify || !allowsPlaintext;
  let tls: Tls | undefined;
  const loadTls = (): Tls => (tls ??= new Tls(files, skipsVerify));

  const given = options.endpoints ?? endpointsOfEnvironment();
  const items = typeof given === "string" ? given.split(",") : given;
  if (items.length === 0) throw new TypeError("the list of endpoints is empty");
  const endpoints = items.map((item) => parseEndpoint(item.trim(), wantsTls, loadTls));
  return { endpoints, timeoutMs, login: resolveLogin(options), logger };
}

function variable(name: string): string {
  return process.env[`PAWLCTL_${name}`] || process.env[`ETCDCTL_${name}`] || "";
}

function isTrue(value: string): boolean {
  return /^(true|1)$/i.test(value);
}

/** Rejects PEM text, which `node:tls` takes, before an error about a path can quote the key. */
function pathOption(name: string, value: unknown): string {
  if (typeof value === "string" && !value.includes("-----BEGIN")) return value;
  throw new TypeError(`${name} must be the path of a PEM file, not its contents`);
}

function resolveLogin(options: ConnectOptions): Settings["login"] {
  const user = options.user ?? variable("USER");
  if (!user) return undefined;
  const colon = options.password === undefined ? user.indexOf(":") : -1;
  const name = colon < 0 ? user : user.slice(0, colon);
  const password = colon < 0 ? (options.password ?? variable("PASSWORD")) : user.slice(colon + 1);
  if (!password) {
    const hint = "pass password, or set PAWLCTL_PASSWORD";
    throw new TypeError(`no password was given for user "${name.replace(/:.*/s, "")}": ${hint}`);
  }
  if ((name + password).includes("\0")) {
    throw new TypeError("the user and the password must not contain a zero byte");
  }
  return { name, password };
}

/** Throws if the environment is ambiguous: see pawlctl(1), ENVIRONMENT. */
function endpointsOfEnvironment(): string {
  const {
    PAWLCTL_ENDPOINTS: own,
    ETCDCTL_ENDPOINTS: etcd,
    ETCDCTL_DISCOVERY_SRV: srv,
  } = process.env;
  const rival = etcd && etcd !== own ? "ETCDCTL_ENDPOINTS" : srv && "ETCDCTL_DISCOVERY_SRV";
  if (own && rival) {
    throw new TypeError(
      `PAWLCTL_ENDPOINTS and ${rival} may name different clusters; unset one of them`,
    );
  }
  return variable("ENDPOINTS") || "127.0.0.1:2379";
}

function parseEndpoint(text: string, wantsTls: boolean, loadTls: () => Tls): Endpoint {
  if (text.startsWith("unix:")) {
    const path = resolve(text.replace(/^unix:(\/\/)?/, ""));
    return { url: `unix://${path}`, host: path, port: 0, hostHeader: "localhost", tls: undefined };
  }
  // The error for a malformed endpoint would quote the password.
  if (text.includes("@")) throw new TypeError("an endpoint must not contain a user or a password");
  const [, scheme = wantsTls ? "https" : "http", host, digits = "2379"] = ENDPOINT.exec(text) ?? [];
  const port = Number(digits);
  if (host === undefined || port < 1 || port > 65535) {
    throw new TypeError(
      `invalid endpoint "${text}": expected [http[s]://]host[:port] or unix://path ` +
        "(write an IPv6 address as [::1]:2379)",
    );
  }
  // A proxy that routes by name may not expect the default port.
  const isDefaultPort = port === (scheme === "https" ? 443 : 80);
  return {
    url: `${scheme}://${host}:${port}`,
    host: host.replace(/^\[|\]$/g, ""),
    port,
    hostHeader: host.toLowerCase() + (isDefaultPort ? "" : `:${port}`),
    tls: scheme === "https" ? loadTls() : undefined,
  };
}
