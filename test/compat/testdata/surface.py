"""Prints the facts about the package pawlock that a program can depend on, one a line."""

import inspect
import typing

import pawlock

MADE_BY_THE_PACKAGE = {"Election", "Holder", "Lease", "Lock", "Multi", "MultiLease", "Notice"}
PROTOCOLS = {"__enter__", "__exit__", "__aenter__", "__aexit__", "__call__"}


def type_arguments(cls):
    """Return the types that cls gives to the type variables of its bases."""
    return {
        variable: argument
        for base in getattr(cls, "__orig_bases__", ())
        for variable, argument in zip(getattr(typing.get_origin(base), "__parameters__", ()), typing.get_args(base))
    }


def describe(name, function, cls=None):
    signature = inspect.signature(function)
    kind = "async" if inspect.iscoroutinefunction(function) else "plain"
    returns = type_arguments(cls).get(signature.return_annotation, signature.return_annotation)
    result = inspect.formatannotation(returns).strip("'").rpartition(".")[2]
    print(f"{name} is {kind}, and returns {result}")
    parameters = [p for p in signature.parameters.values() if p.name != "self"]
    print(name, "requires", [p.name for p in parameters if p.default is p.empty])
    for place, p in enumerate(parameters):
        print(f"{name} takes {p.name}", "by name" if p.kind is p.KEYWORD_ONLY else f"in place {place}")
        # Without PAWL_URL, None stands for the URL that release 0.1.0 names here.
        default = "http://localhost:7295" if (p.name, p.default) == ("url", None) else p.default
        # Without a default of the client, None stands for the TTL that release 0.22.0 names here.
        default = 30 if (p.name, default) == ("ttl", None) else default
        if default is not p.empty:
            print(f"{name} has {p.name}={default!r}")


for name in pawlock.__all__:
    value = getattr(pawlock, name)
    if inspect.isfunction(value):
        describe(name, value)
        continue
    for base in value.__mro__:
        if base.__name__ in pawlock.__all__ or base.__module__ == "builtins":
            print(name, "is a", base.__name__)
        for field, kind in inspect.get_annotations(base).items():
            if not field.startswith("_"):
                print(f"{name}.{field}: {inspect.formatannotation(kind)}")
    for member, function in inspect.getmembers(value, inspect.isfunction):
        is_constructor = member == "__init__" and name not in MADE_BY_THE_PACKAGE
        if is_constructor or member in PROTOCOLS or not member.startswith("_"):
            describe(f"{name}.{member}", function, value)
