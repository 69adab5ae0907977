// The errors. The class of an error gives the outcome of a write.

/** The base of all errors of this library. Invalid arguments cause a TypeError or RangeError. */
export class PawlError extends Error {
  override name = "PawlError";
}

/** The call has changed nothing, and never will. It is safe to retry it. */
export class NotApplied extends PawlError {
  override name = "NotApplied";
}

/** The write was rejected: its lock is not held, or the key is under a guarded prefix. */
export class Fenced extends NotApplied {
  override name = "Fenced";
}

/** The lock was not free in time. */
export class NotAcquired extends NotApplied {
  override name = "NotAcquired";
}

/** The login failed, or the user does not have a required permission. */
export class Denied extends NotApplied {
  override name = "Denied";
}

/** The server is not pawl, or a proxy drops the headers that protect a write. */
export class Unsupported extends NotApplied {
  override name = "Unsupported";
}

/** The cluster ID has changed, as it does after disaster recovery. Restart the program. */
export class ClusterIdMismatch extends NotApplied {
  override name = "ClusterIdMismatch";
}

/** No member has served the call within the timeout. */
export class Unavailable extends NotApplied {
  override name = "Unavailable";
}

/** The next changes, or the revision of a read in pages, are compacted. Read the keys again. */
export class Compacted extends NotApplied {
  override name = "Compacted";
}

/** It is unknown whether the write was applied. It takes effect at most once. */
export class MaybeApplied extends PawlError {
  override name = "MaybeApplied";
}

/** The write was executed once, but its response is no longer available. */
export class ResultLost extends PawlError {
  override name = "ResultLost";
  /** False for a transaction whose comparison failed, so that `otherwise` was executed. */
  readonly succeeded: boolean;

  constructor(message: string, succeeded: boolean, options?: ErrorOptions) {
    super(message, options);
    this.succeeded = succeeded;
  }
}

/** A lock or a leadership was lost. The message gives the reason. */
export class LockLost extends PawlError {
  override name = "LockLost";
}

/** Returns the text of anything that was thrown, including the error of each address of a host. */
export function messageOf(error: unknown): string {
  if (error instanceof AggregateError) return error.errors.map(messageOf).join("; ");
  return error instanceof Error ? error.message.trim() : String(error);
}
