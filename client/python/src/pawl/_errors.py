"""The exceptions. The type of an exception indicates the outcome of a write."""


class PawlError(Exception):
    """The base of all errors of this library."""


class NotApplied(PawlError):
    """The call has changed nothing, and never will. It is safe to retry it."""


class Fenced(NotApplied):
    """The write was rejected: its lock is not held, or the key is under a guarded prefix."""


class NotAcquired(NotApplied):
    """The lock was not free in time."""


class Denied(NotApplied):
    """The login failed, or the user does not have a required permission."""


class Unsupported(NotApplied):
    """The server is not pawl, or a proxy drops the headers that protect a write."""


class ClusterIdMismatch(NotApplied):
    """The cluster ID has changed, as it does after disaster recovery. Restart the program."""


class Unavailable(NotApplied):
    """No member has served the call within the timeout."""


class Compacted(NotApplied):
    """The next changes, or the revision of a read in pages, are compacted. Read the keys again."""


class MaybeApplied(PawlError):
    """It is unknown whether the write was applied. It takes effect at most once."""


class ResultLost(PawlError):
    """The write was executed once, but its response is no longer available."""

    succeeded: bool = True
    """False for a transaction whose comparison failed, so that `otherwise` was executed."""


class LockLost(PawlError):
    """A lock or a leadership was lost. The message gives the reason."""
