// The methods of the JSON API, and the decoders of their responses.
//
// A decoder throws if a field has the wrong type, or if the fields contradict each other. The API
// omits a field that is 0, false or empty, so most fields have a default.

import { KeyValue, keyToString, type LockKey } from "./values.ts";

export type Json = Readonly<Record<string, unknown>>;

export interface Header {
  /** The ID in decimal, or empty if the response has none. */
  readonly clusterId: string;
  readonly revision: bigint;
}

export interface Method<R extends Header> {
  /** The path below /v3/. */
  readonly path: string;
  readonly decode: (message: unknown, request: Json) => R;
}

export type ResponseOf<M extends Method<Header>> = ReturnType<M["decode"]>;

export interface WatchEvent {
  readonly kv: KeyValue;
  readonly isDelete: boolean;
}

function ensure(isValid: unknown): asserts isValid {
  if (!isValid) throw new TypeError("the response is malformed");
}

export function object(field: unknown): Json {
  ensure(typeof field === "object" && field !== null && !Array.isArray(field));
  return field as Json;
}

function list<T>(decode: (item: Json) => T, field: unknown = []): T[] {
  ensure(Array.isArray(field));
  return field.map((item) => decode(object(item)));
}

function text(field: unknown = ""): string {
  ensure(typeof field === "string");
  return field;
}

function flag(field: unknown = false): boolean {
  ensure(typeof field === "boolean");
  return field;
}

function integer(field: unknown): bigint {
  return field === undefined ? 0n : BigInt(text(field));
}

function required<T>(value: T): T {
  ensure(value);
  return value;
}

function bytes(field: unknown): Buffer {
  const encoded = text(field);
  const decoded = Buffer.from(encoded, "base64"); // It skips invalid characters.
  ensure(encoded.length === 4 * Math.ceil(decoded.length / 3));
  return decoded;
}

function keyValue(kv: Json): KeyValue {
  return new KeyValue({
    key: keyToString(bytes(required(kv.key))),
    value: bytes(kv.value),
    createRevision: integer(kv.create_revision),
    modRevision: required(integer(kv.mod_revision)),
    version: integer(kv.version),
    lease: integer(kv.lease),
  });
}

function method<R extends object>(
  path: string,
  decodeFields: (message: Json, request: Json) => R,
): Method<R & Header> {
  function decode(message: unknown, request: Json): R & Header {
    const header = object(object(message).header);
    const clusterId = text(header.cluster_id);
    ensure(/^\d*$/.test(clusterId));
    const revision = integer(header.revision);
    return Object.assign(decodeFields(object(message), request), { clusterId, revision });
  }
  return { path, decode };
}

export const RANGE = method("kv/range", (message) => {
  const page = { kvs: list(keyValue, message.kvs), more: flag(message.more) };
  ensure(page.kvs.length > 0 || !page.more);
  return page;
});

export const PUT = method("kv/put", () => ({}));

export const DELETE = method("kv/deleterange", (message) => ({
  deleted: Number(integer(message.deleted)),
}));

export const TXN = method("kv/txn", (message, request) => {
  const succeeded = flag(message.succeeded);
  const results = list(({ response_range: range = {}, response_delete_range: deletion }) => {
    if (deletion !== undefined) return Number(integer(object(deletion).deleted));
    return list(keyValue, object(range).kvs)[0];
  }, message.responses);
  ensure(results.length === list(object, succeeded ? request.success : request.failure).length);
  return { succeeded, results };
});

export const HISTORY = method("pawl/history/changes", (message) => {
  const changes = list(
    (change) => ({
      revision: required(integer(change.revision)),
      value: flag(change.deleted) ? undefined : bytes(object(change.kv).value),
      time: new Date(Number(integer(change.time)) * 1000),
      user: text(change.user),
    }),
    message.changes,
  );
  ensure(changes.length > 0 || !message.more);
  return { changes, more: flag(message.more) };
});

export const WATCH = method("watch", (message) => ({
  watchId: Number(integer(message.watch_id)),
  created: flag(message.created),
  canceled: flag(message.canceled),
  compactRevision: integer(message.compact_revision),
  cancelReason: text(message.cancel_reason),
  events: list(({ kv, type = "PUT" }): WatchEvent => {
    ensure(type === "PUT" || type === "DELETE");
    return { kv: keyValue(object(kv)), isDelete: type === "DELETE" };
  }, message.events),
}));

export const AUTHENTICATE = method("auth/authenticate", (message) => ({
  token: required(text(message.token)),
}));

export const OPEN_SESSION = method("pawl/session/open", (message) => ({
  lease: required(integer(message.lease)),
  session: required(text(message.session)),
}));

// With the lease ID 0, a key would never expire.
export const GRANT = method("lease/grant", (message) => ({ id: required(integer(message.ID)) }));

export const REVOKE = method("lease/revoke", () => ({}));

export const RENEW = method("pawl/lease/renew", ({ ttls = [] }) => {
  ensure(Array.isArray(ttls));
  return { ttls: ttls.map(integer) };
});

// Without a token, the lock is held by another client, and no key was queued.
export const ACQUIRE = method("pawl/lock/acquire", (message) => {
  const token = integer(message.token);
  return {
    token,
    key: token ? keyToString(bytes(required(message.key))) : "",
    holderToken: flag(message.acquired) ? required(integer(message.holder_token)) : 0n,
  };
});

export const SUBSCRIBE = method("pawl/lock/subscribe", (message) => ({
  listedRevision: integer(message.listed_revision),
  reports: list((report) => {
    const ended = flag(report.ended);
    return {
      lease: required(integer(report.lease)),
      token: required(integer(report.token)),
      holderToken: flag(report.holds) && !ended ? required(integer(report.holder_token)) : 0n,
      ended,
      reason: bytes(report.reason).toString(),
    };
  }, message.reports),
}));

export const INSPECT = method("pawl/lock/inspect", (message) => ({
  keys: list(
    (key): LockKey => ({
      token: required(integer(key.token)),
      owner: bytes(key.owner).toString(),
      holds: flag(key.holds),
    }),
    message.keys,
  ),
}));

export const LEADER = method("pawl/election/leader", ({ kv }) => ({
  kv: kv === undefined ? undefined : keyValue(object(kv)),
}));
