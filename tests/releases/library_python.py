"""The public names and signatures of the Python library, which needs.sh has installed."""

import importlib
import importlib.metadata
import inspect
import re
import types
import typing
from collections.abc import Callable, Iterator

MODULES = ("nsquorum", "nsquorum.testing")
SPECIAL_METHODS = ("__init__", "__enter__", "__exit__", "__aenter__", "__aexit__")
# A client's method `worker` calls these constructors with private types.
PRIVATE = ("python nsquorum.Worker.__init__", "python nsquorum.AsyncWorker.__init__")


def type_names(annotation: object) -> list[str]:
    """The alternatives of a type. The names have no module, so that a class may move between private modules."""
    alternatives = [annotation]
    if typing.get_origin(annotation) in (typing.Union, types.UnionType):
        alternatives = list(typing.get_args(annotation))
    return sorted(re.sub(r"(\w+\.)+", "", inspect.formatannotation(alternative)) for alternative in alternatives)


def parameter_facts(subject: str, parameter: inspect.Parameter, position: int) -> Iterator[str]:
    name = parameter.name
    if parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD):
        name = f"{parameter.kind.description} arguments"
    elif parameter.default is parameter.empty:
        yield f"{subject} requires {name}"
    else:
        yield f"{subject} takes {name} with the default {parameter.default!r}"
    if parameter.kind in (parameter.POSITIONAL_ONLY, parameter.POSITIONAL_OR_KEYWORD, parameter.VAR_POSITIONAL):
        yield f"{subject} takes {name} at position {position}"
    if parameter.kind in (parameter.KEYWORD_ONLY, parameter.POSITIONAL_OR_KEYWORD):
        yield f"{subject} takes {name} by name"
    for type_name in type_names(parameter.annotation):
        yield f"{subject} takes {name} as {type_name}"


def function_facts(subject: str, function: Callable[..., object]) -> Iterator[str]:
    signature = inspect.signature(function, eval_str=True)
    result = " | ".join(type_names(signature.return_annotation))
    if inspect.iscoroutinefunction(function):
        result = f"a coroutine of {result}"
    yield subject
    yield f"{subject} returns {result}"
    parameters = [parameter for parameter in signature.parameters.values() if parameter.name != "self"]
    for position, parameter in enumerate(parameters, 1):
        if not parameter.name.startswith("_"):
            yield from parameter_facts(subject, parameter, position)


def member_names(cls: type) -> set[str]:
    """The public members that the library defines, including the attributes that a method assigns."""
    names = set()
    for base in cls.__mro__:
        if base.__module__.startswith("nsquorum"):
            names.update(vars(base), inspect.get_annotations(base))
            names.update(re.findall(r"\bself\.(\w+)(?:: [^=\n]+)? = ", inspect.getsource(base)))
    return {name for name in names if not name.startswith("_") or name in SPECIAL_METHODS}


def with_type_arguments(fact: str, cls: type) -> str:
    """Replaces the type variables of a generic base with what the class gives for them."""
    for base in getattr(cls, "__orig_bases__", ()):
        variables = getattr(typing.get_origin(base), "__parameters__", ())
        for variable, argument in zip(variables, typing.get_args(base), strict=False):
            fact = fact.replace(str(variable), " | ".join(type_names(argument)))
    return fact


def class_facts(subject: str, cls: type) -> Iterator[str]:
    if issubclass(cls, BaseException):
        for base in cls.__mro__[1:-1]:
            yield f"{subject} is caught as {base.__name__}"
    field_types = typing.get_type_hints(cls)
    for name in member_names(cls):
        member = getattr(cls, name, None)
        if inspect.isroutine(member):
            yield from function_facts(f"{subject}.{name}", member)
            continue
        yield f"{subject}.{name} is an attribute"
        annotation = field_types.get(name)
        if isinstance(member, property):
            annotation = typing.get_type_hints(member.fget)["return"]
        if annotation:
            yield f"{subject}.{name} has the type {' | '.join(type_names(annotation))}"


def facts() -> set[str]:
    found = set()
    for module in map(importlib.import_module, MODULES):
        for name in module.__all__:
            subject = f"python {module.__name__}.{name}"
            value = getattr(module, name)
            found.add(subject)
            if inspect.isclass(value):
                found.update(with_type_arguments(fact, value) for fact in class_facts(subject, value))
            elif inspect.isfunction(value):
                found.update(function_facts(subject, value))
    for plugin in importlib.metadata.entry_points(group="pytest11", name="nsquorum"):
        found.update(f"python fixture {name}" for name in vars(plugin.load()) if name.startswith("nsquorum_"))
    return {fact for fact in found if not fact.startswith(PRIVATE)}
