"""The errors. The type of an error tells what became of a write."""


class PawlError(Exception):
    """The base of all errors of this library."""


class NotApplied(PawlError):
    """The call has changed nothing, and never will. It is safe to retry it."""


class Fenced(NotApplied):
    """The write was refused: its lock is not held, or the key needs the token of a lock."""


class NotAcquired(NotApplied):
    """The lock was not free in time."""


class Denied(NotApplied):
    """The login has failed, or the user lacks a permission."""


class Unsupported(NotApplied):
    """The server is not pawl, or a proxy drops the headers that protect a write."""


class OtherCluster(NotApplied):
    """A member belongs to another cluster, as after a recovery. Connect again."""


class Unavailable(NotApplied):
    """No member has served the call within the timeout."""


class Compacted(NotApplied):
    """The next changes are no longer stored. Read the keys again."""


class MaybeApplied(PawlError):
    """It is unknown whether the write was applied. It takes effect at most once."""


class ResultLost(PawlError):
    """The write was executed once, but its response is gone."""

    succeeded: bool = True
    """False for a transaction whose comparison failed, so that `otherwise` was executed."""


class LockLost(PawlError):
    """A lock or a leadership was lost. The text has the reason."""
