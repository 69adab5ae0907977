// The values that calls take and return, and the encoding of keys.

import { isUtf8 } from "node:buffer";

/** A key or a value. A string is stored as UTF-8. */
export type Data = string | Uint8Array;

/** The fields of a request for a range of keys, in base64. */
export type KeyRange = Readonly<{ key: string; range_end?: string }>;

const ESCAPE = 0xdc00; // This plus a byte stands for that byte, in a key that is not UTF-8.

export function toBytes(data: Data): Buffer {
  if (typeof data === "string") return Buffer.from(data);
  if (ArrayBuffer.isView(data)) return Buffer.from(data.buffer, data.byteOffset, data.byteLength);
  throw new TypeError(`a key or value must be a string or a Uint8Array, not ${typeof data}`);
}

/** Returns a key as a string. Different keys have different strings, even if they are not UTF-8. */
export function keyToString(bytes: Buffer): string {
  const text = bytes.toString();
  if (!text.includes("\ufffd") || isUtf8(bytes)) return text;
  return Array.from(bytes, (b) => String.fromCharCode(b < 0x80 ? b : ESCAPE + b)).join("");
}

/** Returns the bytes of a key. This is the inverse of `keyToString()`. */
export function keyToBytes(key: Data): Buffer {
  if (typeof key !== "string" || key.isWellFormed()) return toBytes(key);
  const parts = Array.from(key, (character) => {
    if (character.isWellFormed()) return Buffer.from(character);
    const byte = character.charCodeAt(0) - ESCAPE;
    if (byte >= 0x80 && byte <= 0xff) return Buffer.of(byte);
    throw new TypeError(`key ${JSON.stringify(key)} contains half of a surrogate pair`);
  });
  return Buffer.concat(parts);
}

/** Returns a key in quotes, for a message. */
export function quote(key: Data): string {
  return JSON.stringify(typeof key === "string" ? key : keyToString(toBytes(key)));
}

export function encodeKey(key: Data): string {
  return keyToBytes(key).toString("base64");
}

export function encodeValue(value: Data): string {
  return toBytes(value).toString("base64");
}

export function prefixRange(prefix: Data): KeyRange {
  const start = keyToBytes(prefix);
  const last = start.findLastIndex((byte) => byte < 0xff);
  const end = start.subarray(0, last + 1).map((byte, i) => (i === last ? byte + 1 : byte));
  const unbounded = encodeKey("\0");
  return { key: encodeKey(start) || unbounded, range_end: encodeKey(end) || unbounded };
}

/** A key with its value. */
export class KeyValue {
  /** If the key is not UTF-8, lone surrogates stand for its bytes above 127. Calls accept them. */
  readonly key: string;
  /** The snapshots of a view share this buffer, so do not change it. */
  readonly value: Buffer;
  /** The revision that created the key. For a leader, this is its fencing token. */
  readonly createRevision: bigint;
  /** The revision of the last put. */
  readonly modRevision: bigint;
  /** The number of puts since the key was created. */
  readonly version: bigint;
  /** The ID of the lease to which the key is attached, or 0n. */
  readonly lease: bigint;

  constructor(fields: Omit<KeyValue, "text">) {
    this.key = fields.key;
    this.value = fields.value;
    this.createRevision = fields.createRevision;
    this.modRevision = fields.modRevision;
    this.version = fields.version;
    this.lease = fields.lease;
  }

  /** The value, decoded as UTF-8. */
  get text(): string {
    return this.value.toString();
  }
}

/** A put or a delete, from `Client.changes()`. */
export class Change {
  readonly key: string;
  /** The changes of one transaction share a revision. */
  readonly revision: bigint;
  /** This is undefined for a delete. */
  readonly value: Buffer | undefined;

  constructor(key: string, revision: bigint, value: Buffer | undefined) {
    this.key = key;
    this.revision = revision;
    this.value = value;
  }

  /** The value, decoded as UTF-8. */
  get text(): string | undefined {
    return this.value?.toString();
  }
}

/** A put or a delete, from `Client.history()`. */
export interface PastChange extends Change {
  readonly time: Date;
  /** This is empty if authentication was off, or if a lease expired. */
  readonly user: string;
}

/** A holder or a waiter of a lock. In an election, `owner` is the candidate's value. */
export interface LockKey {
  readonly token: bigint;
  readonly owner: string;
  readonly holds: boolean;
}
