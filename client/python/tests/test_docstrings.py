"""Each public function that can fail names its errors."""

import builtins
import inspect
import re
from collections.abc import Iterator

import pytest

import pawl
import pawl.testing

# A new function needs a section "Raises:", or its name here.
CANNOT_FAIL = {
    "close",
    "error",
    "is_held",
    "is_registered",
    "items",
    "log",
    "loss",
    "on_change",
    "on_connection",
    "release",
    "revision",
    "values",
    "wait_lost",
}
# These fail only in the blocking interface, or when their result is awaited.
CANNOT_FAIL_IN_ASYNCIO = {"view"}


def public_functions() -> Iterator[tuple[str, object]]:
    for module in (pawl, pawl.aio, pawl.testing):
        for name in module.__all__:
            item = getattr(module, name)
            if inspect.isfunction(item):
                yield f"{module.__name__}.{name}", item
            elif inspect.isclass(item):
                for member_name, member in inspect.getmembers(item):
                    function = member.fget if isinstance(member, property) else member
                    is_ours = (getattr(function, "__module__", None) or "").startswith("pawl")
                    if is_ours and not member_name.startswith("_"):
                        yield f"{module.__name__}.{name}.{member_name}", function


FUNCTIONS = dict(public_functions())


@pytest.mark.parametrize("path", FUNCTIONS)
def test_docstring_names_existing_errors(path: str) -> None:
    name = path.rpartition(".")[2]
    is_asyncio = path.startswith("pawl.aio.")
    cannot_fail = name in CANNOT_FAIL or (is_asyncio and name in CANNOT_FAIL_IN_ASYNCIO)
    section = (inspect.getdoc(FUNCTIONS[path]) or "").partition("\nRaises:\n")[2]
    errors = re.findall(r"^    (\w+):", section, re.MULTILINE)
    assert bool(errors) != cannot_fail
    for error in errors + re.findall(r"`([A-Z]\w+)`", section):
        assert hasattr(pawl, error) or hasattr(builtins, error)
