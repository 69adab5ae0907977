// pawl for Node.js: see README.md.

/// <reference types="node" preserve="true" />
/// <reference lib="esnext.disposable" preserve="true" />

export { connect, type Client } from "./client.ts";
export {
  ClusterIdMismatch,
  Compacted,
  Denied,
  Fenced,
  LockLost,
  MaybeApplied,
  NotAcquired,
  NotApplied,
  PawlError,
  ResultLost,
  Unavailable,
  Unsupported,
} from "./errors.ts";
export type { Listener, Logger } from "./lifecycle.ts";
export type { Lock, Work } from "./lock.ts";
export type {
  CallOptions,
  LeadOptions,
  LockOptions,
  TryLockOptions,
  TtlOptions,
} from "./options.ts";
export type { Registration } from "./registration.ts";
export type { ConnectOptions } from "./settings.ts";
export type { Snapshot } from "./snapshot.ts";
export type { Compare, Operation, Operator, Txn, TxnResult } from "./transaction.ts";
export { KeyValue, type Change, type Data, type LockKey, type PastChange } from "./values.ts";
export type { View } from "./view.ts";
export type { DeletePrefixOptions, Writer } from "./writer.ts";
