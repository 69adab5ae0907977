// TLS with the rules of pawlctl: see docs/deploy/tls.md. Each option that Node.js would take from
// the process is set here, so that no other part of a program can turn off verification.

import { isIP, type Socket, type TcpNetConnectOpts } from "node:net";
import { resolve } from "node:path";
import type { SecureContext, TLSSocket } from "node:tls";
import { messageOf } from "./errors.ts";

export interface TlsFiles {
  readonly ca: string;
  readonly cert: string;
  readonly key: string;
}

type Warn = (message: string) => void;

// These modules are loaded on first use, because a client without TLS starts faster without them.
const load = process.getBuiltinModule.bind(process);

export class Tls {
  readonly #paths: string[]; // The CA, the certificate and the key. Each may be empty.
  readonly #skipsVerify: boolean;
  #loaded = ""; // The contents of the files from which the context was created.
  #context: SecureContext;

  /** Throws a TypeError if the files cannot be loaded. */
  constructor({ ca, cert, key }: TlsFiles, skipsVerify: boolean) {
    // The program may change its working directory.
    this.#paths = [ca, cert, key || cert].map((path) => path && resolve(path));
    this.#skipsVerify = skipsVerify;
    this.#context = this.#reload();
  }

  /** Starts a connection with the present files, or else with the last valid ones. */
  connect(options: TcpNetConnectOpts & { host: string }, warn: Warn): TLSSocket {
    try {
      this.#context = this.#reload();
    } catch (error) {
      warn(`TLS reload failed; still using the previous certificates: ${messageOf(error)}`);
    }
    const name = nameOf(options.host);
    return load("node:tls").connect({
      ...options,
      servername: isIP(name) ? "" : name,
      secureContext: this.#context,
      rejectUnauthorized: !this.#skipsVerify,
      checkServerIdentity: () => undefined, // `verify()` has stricter rules.
    });
  }

  /** Throws unless the server has a trusted certificate for `host`. Nothing is sent before this. */
  verify(socket: Socket, host: string): void {
    if (this.#skipsVerify) return;
    const isTrusted = socket instanceof load("node:tls").TLSSocket && socket.authorized;
    const certificate = isTrusted && socket.getPeerX509Certificate();
    if (!certificate) throw new Error("the server is not authenticated");
    const name = nameOf(host);
    const match = isIP(name)
      ? certificate.checkIP(name)
      : certificate.checkHost(name, { subject: "never", partialWildcards: false });
    if (match === undefined) {
      const names = certificate.subjectAltName ?? "no subject alternative name";
      throw new Error(`the server's certificate is not valid for ${name}; it has ${names}`);
    }
  }

  #reload(): SecureContext {
    try {
      const { readFileSync } = load("node:fs");
      const texts = this.#paths.map((path) => (path ? readFileSync(path, "utf8") : undefined));
      if (texts.join("\0") === this.#loaded) return this.#context;
      const context = createContext(texts);
      this.#loaded = texts.join("\0");
      return context;
    } catch (error) {
      const files = [...new Set(this.#paths)].filter(Boolean).join(", ");
      throw new TypeError(`cannot load the TLS files ${files}: ${messageOf(error)}`, {
        cause: error,
      });
    }
  }
}

/** Returns a host without the zone of an IPv6 address, or the final dot of a name. */
function nameOf(host: string): string {
  return host.replace(/%.*|\.$/, "");
}

function createContext([ca, cert, key]: (string | undefined)[]): SecureContext {
  const { X509Certificate } = load("node:crypto");
  const tls = load("node:tls");
  // Node.js ignores a file without a certificate, and would then trust its own CAs.
  for (const text of [ca, cert]) if (text !== undefined) new X509Certificate(text);
  if (key === "") throw new Error("the private key is empty");
  if (key && /^(-----BEGIN |Proc-Type: 4,)ENCRYPTED/m.test(key)) {
    throw new Error("the private key is encrypted; remove its passphrase with 'openssl pkey'");
  }
  // Like pawlctl, level 1 allows RSA-1024 but not SHA-1. A stricter level of the process is kept.
  const level = /@SECLEVEL=([2-5])/.exec(tls.DEFAULT_CIPHERS)?.[1] ?? "1";
  return tls.createSecureContext({
    ca,
    cert,
    key,
    allowPartialTrustChain: ca !== undefined, // The CA file need not have a root.
    ciphers: `${tls.DEFAULT_CIPHERS}:!aNULL:!eNULL:@SECLEVEL=${level}`,
    minVersion: tls.DEFAULT_MIN_VERSION === "TLSv1.3" ? "TLSv1.3" : "TLSv1.2",
  });
}
