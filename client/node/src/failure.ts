// The failure of one attempt, and what it means for a call: see docs/reference/errors.md.

import * as errors from "./errors.ts";
import { object } from "./messages.ts";

/** The gRPC status codes that this library distinguishes. */
export const Code = {
  CANCELLED: 1,
  INVALID_ARGUMENT: 3,
  DEADLINE_EXCEEDED: 4,
  NOT_FOUND: 5,
  PERMISSION_DENIED: 7,
  RESOURCE_EXHAUSTED: 8,
  FAILED_PRECONDITION: 9,
  OUT_OF_RANGE: 11,
  UNIMPLEMENTED: 12,
  UNAVAILABLE: 14,
  UNAUTHENTICATED: 16,
} as const;

const RETRYABLE = new Set<number>([Code.UNAVAILABLE, Code.DEADLINE_EXCEEDED, Code.CANCELLED]);
// These codes mean that the attempt was not applied, even if the response has no pawl-outcome.
const REJECTIONS = new Set<number>([
  Code.INVALID_ARGUMENT,
  Code.NOT_FOUND,
  Code.PERMISSION_DENIED,
  Code.FAILED_PRECONDITION,
  Code.OUT_OF_RANGE,
  Code.UNIMPLEMENTED,
  Code.UNAUTHENTICATED,
]);
const CODES_OF_PROXIES: Partial<Record<number, number>> = {
  400: Code.INVALID_ARGUMENT,
  401: Code.PERMISSION_DENIED,
  403: Code.PERMISSION_DENIED,
  404: Code.UNIMPLEMENTED,
  413: Code.INVALID_ARGUMENT,
  421: Code.PERMISSION_DENIED,
  501: Code.UNIMPLEMENTED,
};
// etcd's errors have no names, so a part of the message is mapped to pawl's name for the error.
const NAMES_FOR_ETCD = Object.entries({
  "invalid auth token": "INVALID_AUTH_TOKEN",
  "revision of auth store is old": "AUTH_OLD_REVISION",
  "user name is empty": "USER_EMPTY",
  "authentication is not enabled": "AUTH_NOT_ENABLED",
  "authentication failed": "AUTH_FAILED",
  "permission denied": "PERMISSION_DENIED",
  "requested lease not found": "LEASE_NOT_FOUND",
  "required revision has been compacted": "COMPACTED",
  "rpc not supported for learner": "NOT_SUPPORTED_FOR_LEARNER",
});

export const BAD_LOGIN = ["AUTH_FAILED", "NO_PASSWORD_USER"];
export const STALE_LOGIN = ["INVALID_AUTH_TOKEN", "AUTH_OLD_REVISION", "USER_EMPTY"];
const DENIED = ["PERMISSION_DENIED", ...BAD_LOGIN, ...STALE_LOGIN];
const FENCED = ["FENCED", "GUARDED", "SHARED_LOCK_READ_ONLY"];
const TRANSIENT = [
  "CORRUPT",
  "NO_SPACE",
  "TOO_MANY_LEASES",
  "CLIENT_LIMIT_EXCEEDED",
  "RESPONSE_DROPPED",
];

/** The route on which an attempt has failed. */
interface Origin {
  readonly url: string;
  readonly number: number;
}

/** The error of one attempt. It is the `cause` of the error with which a call rejects. */
export class Failure extends Error {
  override name = "Failure";
  readonly origin: Origin;
  readonly code: number;
  readonly text: string;
  /** The value of pawl-outcome, or empty if there is none. */
  readonly outcome: string;
  /** pawl's name for the error. It is empty for an error of the network or of a proxy. */
  readonly errorName: string;
  mayRetry: boolean;
  /** Whether handles outlast it, whatever its class: see `Connection.recover()`. */
  isTransient = false;

  constructor(origin: Origin, code: number, text: string, outcome = "", errorName = "") {
    super(`${origin.url}: ${text}`);
    this.origin = { url: origin.url, number: origin.number };
    this.code = code;
    this.text = text;
    this.outcome = outcome || (REJECTIONS.has(code) ? "not-applied" : "");
    this.errorName = errorName;
    this.mayRetry = RETRYABLE.has(code) || errorName === "NOT_SUPPORTED_FOR_LEARNER";
  }

  /** Returns the error for a call that ends with this failure, and that has changed nothing. */
  toError(): errors.NotApplied {
    const options = { cause: this };
    if (FENCED.includes(this.errorName)) return new errors.Fenced(this.text, options);
    if (this.errorName === "COMPACTED") return new errors.Compacted(this.text, options);
    if (this.errorName === "INVALID_FENCE") {
      const text = `the write to ${this.origin.url} was rejected because its pawl-* headers are missing`;
      return new errors.Unsupported(`${text}; configure the proxy to forward them`, options);
    }
    if (this.code === Code.UNIMPLEMENTED) {
      const text = "the endpoint does not support this request";
      const hint = "it may be etcd or a misconfigured proxy";
      return new errors.Unsupported(`${text} (${hint}): ${this.message}`, options);
    }
    if (this.errorName === "USER_EMPTY") {
      const hint = "pass user and password (or cert and key) to connect()";
      return new errors.Denied(`${this.text}; ${hint}`, options);
    }
    const isDenial = this.code === Code.PERMISSION_DENIED || this.code === Code.UNAUTHENTICATED;
    if (isDenial || DENIED.includes(this.errorName)) return new errors.Denied(this.text, options);
    return new errors.NotApplied(this.text, options);
  }
}

/** Returns the failure that a response reports. Anything but an error message is a proxy's page. */
export function parseFailure(origin: Origin, status: number, body: string, outcome = ""): Failure {
  try {
    const message = object(JSON.parse(body));
    const error = typeof message.error === "object" ? object(message.error) : message;
    const { code, message: text, name, retry } = error;
    if (typeof code === "number" && typeof text === "string") {
      const lacksMethod = status === 404 && text === "Not Found";
      const hasName = typeof name === "string" && /^[A-Z][A-Z\d_]*$/.test(name);
      const known = hasName ? name : NAMES_FOR_ETCD.find(([part]) => text.includes(part))?.[1];
      const failure = new Failure(
        origin,
        lacksMethod ? Code.UNIMPLEMENTED : code,
        text,
        outcome,
        known,
      );
      if (typeof retry === "boolean") failure.mayRetry = retry;
      return failure;
    }
  } catch {
    // The body is not a JSON object.
  }
  const text = `HTTP status ${status}: ${body.slice(0, 200).trim()}`;
  return new Failure(origin, CODES_OF_PROXIES[status] ?? Code.UNAVAILABLE, text, outcome);
}

/** Returns the failure that has caused an error of a call, if there is one. */
export function causeOf(error: unknown): Failure | undefined {
  const cause = error instanceof errors.PawlError ? error.cause : undefined;
  return cause instanceof Failure ? cause : undefined;
}

/** Returns whether a handle, such as a lock request or a view, retries after this error. */
export function isTransient(error: unknown): boolean {
  const cause = causeOf(error);
  if (cause && (cause.isTransient || TRANSIENT.includes(cause.errorName))) return true;
  const classes = [errors.Unavailable, errors.MaybeApplied, errors.ResultLost];
  return classes.some((kind) => error instanceof kind);
}
