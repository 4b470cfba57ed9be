#!/usr/bin/env python3
"""Generates Rust source that uses every public item of a release, from its rustdoc JSON.

Usage: generate.py JSON_DIRECTORY OUTPUT_DIRECTORY [INTERNAL_CRATE...]
`.ci/api --regenerate` runs it.

Each line of the output is one item that compiles only while the API that it names is compatible
with the release. Items hidden from the docs are included if the JSON has them.
An item of an internal crate is included only where another crate re-exports it.

Not checked: types that have no public path, generic methods that take one, enum
discriminants and the values of constants.
"""

import json
import sys
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

FORMAT_VERSION = 57

Json = dict[str, Any]
# An item's definition path and kind. Unlike an id, it is the same in every crate's JSON.
Key = tuple[str, str]

PRELUDE = frozenset(
    {"Box", "Clone", "Copy", "Default", "Eq", "Fn", "FnMut", "FnOnce", "From", "Future", "Into"}
    | {"IntoIterator", "Iterator", "Option", "Ord", "PartialEq", "PartialOrd", "Send", "Sized"}
    | {"String", "Sync", "Unpin", "Vec"}
)
# Traits that stable code cannot or need not name in a bound.
IGNORED_TRAITS = frozenset({"Drop", "Freeze", "StructuralPartialEq", "TrivialClone", "UnsafeUnpin"})
# Traits with a hidden required method, which the JSON omits. Users cannot implement them.
SEALED_TRAITS = frozenset({"wavetank_tokio::net::ToSocketAddrs", "wavetank_tokio::sim::HostResult"})


class UnnameableError(Exception):
    """A type or trait has no public path."""


def variant_of(enum: Json | str) -> tuple[str, Any]:
    """Splits a serialized Rust enum into the name of its variant and its contents."""
    if isinstance(enum, str):
        return enum, None
    ((name, contents),) = enum.items()
    return name, contents


def angled(parts: list[str]) -> str:
    return f"<{', '.join(parts)}>" if parts else ""


def dependency_path(definition: list[str]) -> str:
    """Returns the public path of an item outside the workspace, given its definition path."""
    crate, *modules, name = definition
    if crate in {"core", "alloc", "std"}:
        if name in PRELUDE or modules == ["result"]:
            return name
        return "::".join(["std", *modules[: 2 if "atomic" in modules else 1], name])
    if crate == "madsim":
        return "::".join([crate, *(m for m in modules if m != "sim"), name])
    if crate == "tokio":
        # These define their items in private modules.
        for public in ("io", "task"):
            if public in modules:
                return f"tokio::{public}::{name}"
        return "::".join(definition)
    return f"{crate.removesuffix('_core')}::{name}"


class Crate:
    """The rustdoc JSON of one crate."""

    def __init__(self, file: Path) -> None:
        self.name = file.stem
        self.json: Json = json.loads(file.read_text())
        if (version := self.json["format_version"]) != FORMAT_VERSION:
            sys.exit(f"{file}: rustdoc JSON format {version}, expected {FORMAT_VERSION}")

    def item(self, item_id: int) -> Json:
        item: Json = self.json["index"][str(item_id)]
        return item

    def key(self, item_id: int) -> Key:
        summary = self.json["paths"][str(item_id)]
        return "::".join(summary["path"]), summary["kind"]

    def local_items(self) -> Iterator[Json]:
        return (item for item in self.json["index"].values() if item["crate_id"] == 0)


@dataclass(frozen=True)
class Export:
    """One public path of an item. `crate` defines the item, which is None for a dependency's."""

    path: str
    crate: Crate
    item: Json | None


class Workspace:
    """The library crates of the release, and every public path in them."""

    def __init__(self, directory: Path, internal: frozenset[str]) -> None:
        self.crates = {file.stem: Crate(file) for file in sorted(directory.glob("*.json"))}
        if unknown := internal - self.crates.keys():
            sys.exit(f"the release has no crate {', '.join(sorted(unknown))}")
        self.internal = internal
        self.definitions = {
            crate.key(item["id"]): (crate, item)
            for crate in self.crates.values()
            for item in crate.local_items()
            if str(item["id"]) in crate.json["paths"]
        }
        self.exports = [
            export
            for crate in self.crates.values()
            if crate.name not in internal
            for export in self.walk(crate.name, crate, crate.item(crate.json["root"]))
        ]
        # The path by which signatures name an item: the shortest one in the crate that defines it.
        self.names: dict[Key, str] = {}
        for export in sorted(self.exports, key=self.preference):
            if export.item is not None:
                self.names.setdefault(export.crate.key(export.item["id"]), export.path)

    @staticmethod
    def preference(export: Export) -> tuple[bool, bool, int, str]:
        segments = export.path.split("::")
        renamed = export.item is not None and export.item["name"] != segments[-1]
        return segments[0] != export.crate.name, renamed, len(segments), export.path

    def walk(self, prefix: str, crate: Crate, module: Json) -> Iterator[Export]:
        """Yields everything that `module`, imported as `prefix`, exports, recursively."""
        for member_id in module["inner"]["module"]["items"]:
            member = crate.item(member_id)
            if member["visibility"] != "public":
                continue
            use = member["inner"].get("use")
            # The JSON keeps the re-export of a hidden item, but not the item.
            if use and not any(str(use["id"]) in crate.json[table] for table in ("index", "paths")):
                continue
            path = f"{prefix}::{(use or member)['name']}"
            found = self.resolve(crate, use["id"]) if use else (crate, member)
            if found is None:
                # What a dependency's glob exports is that dependency's promise.
                if not use["is_glob"]:
                    yield Export(path, crate, None)
            elif use and use["is_glob"]:
                yield from self.walk(prefix, *found)
            else:
                yield Export(path, *found)
                if "module" in found[1]["inner"]:
                    yield from self.walk(path, *found)

    def resolve(self, crate: Crate, item_id: int) -> tuple[Crate, Json] | None:
        """Finds the target of a re-export. Returns None if a dependency defines it."""
        item = crate.json["index"].get(str(item_id))
        if item is not None and item["crate_id"] == 0:
            return crate, item
        key = crate.key(item_id)
        return self.definitions[key] if key[0].split("::")[0] in self.crates else None

    def name(self, crate: Crate, item_id: int) -> str:
        """Returns a public path for an id in `crate`'s JSON."""
        if str(item_id) not in crate.json["paths"]:
            raise UnnameableError("a hidden item")
        key = crate.key(item_id)
        definition = key[0].split("::")
        if definition[0] not in self.crates:
            return dependency_path(definition)
        if key not in self.names:
            raise UnnameableError(key[0])
        return self.names[key]


@dataclass(frozen=True)
class Printer:
    """Prints types, bounds and generics from one crate's JSON as Rust."""

    workspace: Workspace
    crate: Crate
    self_type: str = "Self"
    # Replaces elided lifetimes.
    elided: str = "'_"
    # Whether a type without a public path may be printed as `_`.
    infer: bool = False

    def lifetime(self, name: str | None) -> str:
        return self.elided if name is None or name == "'_" else name

    def type(self, node: Json) -> str:
        kind, body = variant_of(node)
        match kind:
            case "primitive":
                return "!" if body == "never" else str(body)
            case "generic":
                return self.self_type if body == "Self" else str(body)
            case "resolved_path":
                try:
                    return self.path(body)
                except UnnameableError:
                    if not self.infer:
                        raise
                    return "_"
            case "tuple":
                return f"({', '.join(map(self.type, body))}{',' if len(body) == 1 else ''})"
            case "slice":
                return f"[{self.type(body)}]"
            case "array":
                return f"[{self.type(body['type'])}; {body['len']}]"
            case "borrowed_ref":
                lifetime = f"{self.lifetime(body['lifetime'])} ".removeprefix("'_ ")
                target = self.type(body["type"])
                if target.startswith(("dyn ", "impl ")) and " + " in target:
                    target = f"({target})"
                return f"&{lifetime}{'mut ' if body['is_mutable'] else ''}{target}"
            case "impl_trait":
                return f"impl {self.bounds(body)}"
            case "dyn_trait":
                parts = [self.binder(part) + self.path(part["trait"]) for part in body["traits"]]
                if body["lifetime"]:
                    parts.append(self.lifetime(body["lifetime"]))
                return f"dyn {' + '.join(parts)}"
            case "function_pointer":
                inputs = [parameter for _, parameter in body["sig"]["inputs"]]
                return f"{self.binder(body)}fn{self.call(inputs, body['sig']['output'])}"
            case "qualified_path":
                owner = self.type(body["self_type"])
                if body["trait"] and body["trait"]["path"]:
                    owner = f"<{owner} as {self.path(body['trait'])}>"
                return f"{owner}::{body['name']}"
        raise NotImplementedError(f"type {node}")

    def call(self, inputs: list[Json], output: Json | None) -> str:
        """Prints the `(A, B) -> C` of a closure or a function pointer, which has its own elision."""
        inner = replace(self, elided="'_")
        return f"({', '.join(map(inner.type, inputs))}){inner.output(output)}"

    def output(self, node: Json | None) -> str:
        return f" -> {self.type(node)}" if node else ""

    def binder(self, node: Json) -> str:
        names = [parameter["name"] for parameter in node["generic_params"]]
        return f"for{angled(names)} " if names else ""

    def path(self, node: Json, extra: tuple[str, ...] = ()) -> str:
        """Prints a path with its generic arguments, followed by the arguments in `extra`."""
        name = self.workspace.name(self.crate, node["id"])
        kind, body = variant_of(node["args"] or {"angle_bracketed": {}})
        if kind == "parenthesized":
            return name + self.call(body["inputs"], body["output"])
        arguments = [self.argument(argument) for argument in body.get("args", [])]
        for constraint in body.get("constraints", []):
            kind, binding = variant_of(constraint["binding"])
            if kind == "equality":
                arguments.append(f"{constraint['name']} = {self.type(binding['type'])}")
            else:
                arguments.append(f"{constraint['name']}: {self.bounds(binding)}")
        return name + angled([*arguments, *extra])

    def argument(self, node: Json) -> str:
        kind, body = variant_of(node)
        if kind == "lifetime":
            return self.lifetime(body)
        return str(body["expr"]) if kind == "const" else self.type(body)

    def bounds(self, nodes: list[Json]) -> str:
        return " + ".join(map(self.bound, nodes))

    def bound(self, node: Json) -> str:
        kind, body = variant_of(node)
        if kind == "outlives":
            return self.lifetime(body)
        if kind == "use":
            return f"use<{', '.join(self.lifetime(variant_of(name)[1]) for name in body)}>"
        maybe = "?" if body["modifier"] == "maybe" else ""
        return f"{self.binder(body)}{maybe}{self.path(body['trait'])}"

    def generics(self, *nodes: Json) -> "Generics":
        """Merges the generics of nested items, such as an impl block and its method."""
        parameters, names, predicates = [], [], []
        for parameter in (parameter for node in nodes for parameter in node["params"]):
            name = parameter["name"]
            kind, body = variant_of(parameter["kind"])
            if body.get("is_synthetic"):
                continue
            names.append(name)
            if kind == "const":
                parameters.append(f"const {name}: {self.type(body['type'])}")
                continue
            bounds = self.bounds(body["bounds"]) if kind == "type" else " + ".join(body["outlives"])
            parameters.append(f"{name}: {bounds}" if bounds else name)
        for predicate in (predicate for node in nodes for predicate in node["where_predicates"]):
            body = predicate["bound_predicate"]
            subject = self.binder(body) + self.type(body["type"])
            predicates.append(f"{subject}: {self.bounds(body['bounds'])}")
        return Generics(tuple(parameters), tuple(names), tuple(predicates))


@dataclass(frozen=True)
class Generics:
    """Generic parameters with their bounds, their bare names, and where clauses."""

    parameters: tuple[str, ...] = ()
    names: tuple[str, ...] = ()
    predicates: tuple[str, ...] = ()

    def arguments(self) -> str:
        return angled(list(self.names))

    def signature(self, name: str, inputs: str, output: str = "") -> str:
        parameters = sorted(self.parameters, key=lambda parameter: not parameter.startswith("'"))
        where = f" where {', '.join(self.predicates)}" if self.predicates else ""
        return f"fn {name}{angled(parameters)}({inputs}){output}{where}"


# Stands for a name that is unique in its file, and is assigned when the file is written.
UNIQUE = "\0"


def call_check(printer: Printer, path: str, function: Json, *outer: Json) -> str:
    """A function with the released signature that forwards its arguments to `path`."""
    generics = printer.generics(*outer, function["generics"])
    inputs = function["sig"]["inputs"]
    types = [printer.type(node) for _, node in inputs]
    output = printer.output(function["sig"]["output"])
    # Outside an impl block there is no `self` for the result to borrow from implicitly.
    if inputs and inputs[0][0] == "self" and types[0].startswith("&") and types[0][1] != "'":
        borrowed = replace(printer, elided="'s").output(function["sig"]["output"])
        if borrowed != output:
            output = borrowed
            types[0] = f"&'s {types[0][1:]}"
            generics = replace(generics, parameters=("'s", *generics.parameters))
    explicit = [name for name in printer.generics(function["generics"]).names if name[0] != "'"]
    turbofish = f"::{angled(explicit)}" if explicit else ""
    call = f"{path}{turbofish}({', '.join(f'a{i}' for i in range(len(types)))})"
    qualifier = "const " if function["header"]["is_const"] else ""
    if function["header"]["is_async"]:
        qualifier = "async "
        # A generic future is Send only for some arguments.
        is_generic = any(node["params"] for node in (*outer, function["generics"]))
        call = f"{call}.await" if is_generic else f"send({call}).await"
    parameters = ", ".join(f"a{i}: {text}" for i, text in enumerate(types))
    return f"{qualifier}{generics.signature(UNIQUE, parameters, output)} {{ {call} }}"


def fields_of(printer: Printer, ids: list[int | None]) -> list[tuple[str, str]]:
    """Returns the name and type of each public field."""
    fields = [printer.crate.item(field_id) for field_id in ids if field_id is not None]
    inferring = replace(printer, infer=True)
    return [(field["name"], inferring.type(field["inner"]["struct_field"])) for field in fields]


def literal(printer: Printer, path: str, shape: Json | str) -> str:
    """An expression that constructs a struct or a variant from all its fields."""
    kind, body = variant_of(shape)
    if body is None:
        return path
    if kind == "tuple":
        return f"{path}({', '.join(f'any::<{text}>()' for _, text in fields_of(printer, body))})"
    fields = [f"{name}: any::<{text}>()" for name, text in fields_of(printer, body["fields"])]
    return f"{path} {{ {', '.join(fields)} }}"


def struct_checks(printer: Printer, path: str, item: Json) -> Iterator[str]:
    """Constructs the struct if a user can, and otherwise reads its public fields."""
    struct = item["inner"]["struct"]
    generics = printer.generics(struct["generics"])
    full_type = path + generics.arguments()
    printer = replace(printer, self_type=full_type)
    kind, body = variant_of(struct["kind"])
    ids = body["fields"] if kind == "plain" else body or []
    has_private = body["has_stripped_fields"] if kind == "plain" else None in ids
    if not has_private and "non_exhaustive" not in item["attrs"]:
        value = literal(printer, path, struct["kind"])
        yield f"{generics.signature(UNIQUE, '', f' -> {full_type}')} {{ {value} }}"
    elif reads := [f"let _: {text} = x.{name};" for name, text in fields_of(printer, ids)]:
        yield f"{generics.signature(UNIQUE, f'x: {full_type}')} {{ {' '.join(reads)} }}"


def enum_checks(printer: Printer, path: str, item: Json) -> Iterator[str]:
    """Constructs each variant, and matches exhaustively if a user can."""
    enum = item["inner"]["enum"]
    generics = printer.generics(enum["generics"])
    full_type = path + generics.arguments()
    printer = replace(printer, self_type=full_type)
    variants = [printer.crate.item(variant_id) for variant_id in enum["variants"]]
    if any("non_exhaustive" in variant["attrs"] for variant in variants):
        raise NotImplementedError(f"a non-exhaustive variant in {path}")
    values = [literal(printer, f"E::{v['name']}", v["inner"]["variant"]["kind"]) for v in variants]
    body = f"use {path} as E; [x, {', '.join(values)}];"
    yield f"{generics.signature(UNIQUE, f'x: {full_type}')} {{ {body} }}"
    if "non_exhaustive" not in item["attrs"]:
        patterns = " | ".join(f"E::{variant['name']} {{ .. }}" for variant in variants)
        body = f"use {path} as E; match x {{ {patterns} => {{}} }}"
        yield f"{generics.signature(UNIQUE, f'x: {full_type}')} {{ {body} }}"


def trait_member(printer: Printer, member: Json) -> tuple[str, bool]:
    """Returns a definition of a trait's item for `impl<X: Trait>`, and whether it is required."""
    name = member["name"]
    kind, body = variant_of(member["inner"])
    if kind == "assoc_type":
        return f"type {name} = X::{name};", body["type"] is None
    if kind == "assoc_const":
        return f"const {name}: {printer.type(body['type'])} = X::{name};", body["value"] is None
    inputs = [
        f"{'self' if parameter == 'self' else '_'}: {printer.type(node)}"
        for parameter, node in body["sig"]["inputs"]
    ]
    output = printer.output(body["sig"]["output"])
    signature = printer.generics(body["generics"]).signature(name, ", ".join(inputs), output)
    is_future = output.startswith(" -> impl Future")
    value = "async { any() }" if is_future else "any()"
    qualifier = "async " if body["header"]["is_async"] else ""
    return f"{qualifier}{signature} {{ {value} }}", not body["has_body"]


def trait_checks(printer: Printer, path: str, item: Json) -> Iterator[str]:
    """Implements the trait with its required items, then with all, and uses it as a bound."""
    trait = item["inner"]["trait"]
    if trait["generics"]["params"]:
        raise NotImplementedError(f"the generic trait {path}")
    members = [printer.crate.item(member_id) for member_id in trait["items"]]
    definitions = [trait_member(printer, member) for member in members]
    required = [text for text, is_required in definitions if is_required]
    supertraits = printer.bounds(trait["bounds"])
    where = f" where Self: {supertraits}" if supertraits else ""
    bodies = [" ".join(required), " ".join(text for text, _ in definitions)]
    for body in dict.fromkeys([] if path in SEALED_TRAITS else bodies):
        header = f"impl<X: {path}> {path} for {UNIQUE}<X>{where}"
        yield f"struct {UNIQUE}<X>(X); {header} {{ {body} }}"
    if supertraits:
        yield f"fn {UNIQUE}(x: impl {path}) -> impl Sized + {supertraits} {{ x }}"
    if trait["is_dyn_compatible"]:
        types = [f"{member['name']} = ()" for member in members if "assoc_type" in member["inner"]]
        yield f"fn {UNIQUE}(_: &dyn {path}{angled(types)}) {{}}"


def export_checks(workspace: Workspace, export: Export) -> Iterator[str]:
    """Checks one public path. The details of a type or trait are checked under its main path."""
    path, item = export.path, export.item
    if item is None:
        yield f"use {path} as _;"
        return
    printer = Printer(workspace, export.crate)
    kind, body = variant_of(item["inner"])
    main_path = workspace.name(export.crate, item["id"])
    if kind == "function":
        try:
            yield call_check(printer, path, body)
        except UnnameableError:
            yield f"use {path} as _;"
    elif kind == "constant":
        yield f"const _: {printer.type(body['type'])} = {path};"
    elif kind == "type_alias" or (kind in {"struct", "enum"} and path != main_path):
        generics = printer.generics(body["generics"])
        arguments = generics.arguments()
        target = printer.type(body["type"]) if kind == "type_alias" else main_path + arguments
        if target.startswith("dyn "):
            target = f"({target})"
        inputs = f"x: *mut {path}{arguments}"
        yield f"{generics.signature(UNIQUE, inputs)} {{ let _: *mut {target} = x; }}"
    elif kind == "trait" and path != main_path:
        yield f"fn {UNIQUE}(x: impl {path}) -> impl {main_path} {{ x }}"
    elif kind in {"module", "macro"}:
        yield f"use {path} as _;"
    else:
        checks = {"struct": struct_checks, "enum": enum_checks, "trait": trait_checks}[kind]
        yield f"use {path} as _;"
        yield from checks(printer, path, item)


def impl_checks(workspace: Workspace, crate: Crate) -> Iterator[str]:
    """Uses each inherent method and constant, and requires each implemented trait."""
    traits: defaultdict[tuple[str, Generics], set[str]] = defaultdict(set)
    for item in crate.local_items():
        impl = item["inner"].get("impl")
        if impl is None or impl["blanket_impl"] or impl["is_negative"]:
            continue
        printer = Printer(workspace, crate)
        members = [crate.item(member_id) for member_id in impl["items"]]
        try:
            printer = replace(printer, self_type=printer.type(impl["for"]))
            if impl["trait"]:
                if impl["trait"]["path"].split("::")[-1] not in IGNORED_TRAITS:
                    types = associated_types(printer, members)
                    bound = replace(printer, elided="'static").path(impl["trait"], types)
                    traits[printer.self_type, impl_generics(printer, impl)].add(bound)
                continue
        except UnnameableError:
            continue
        yield from filter(None, (member_check(printer, impl, member) for member in members))
    for (self_type, generics), bounds in traits.items():
        output = f" -> impl {' + '.join(sorted(bounds))}"
        if self_type == "str" or (self_type.startswith("[") and ";" not in self_type):
            self_type, output = f"&'static {self_type}", f" -> &'static ({output[4:]} + ?Sized)"
        yield f"{generics.signature(UNIQUE, f'x: {self_type}', output)} {{ x }}"


def impl_generics(printer: Printer, impl: Json) -> Generics:
    """Returns a trait impl's generics. For auto traits, rustdoc omits the type's own bounds."""
    generics = printer.generics(impl["generics"])
    if not impl["is_synthetic"]:
        return generics
    _, definition = variant_of(printer.crate.item(impl["for"]["resolved_path"]["id"])["inner"])
    declared = printer.generics(definition["generics"])
    return replace(declared, predicates=declared.predicates + generics.predicates)


def associated_types(printer: Printer, members: list[Json]) -> tuple[str, ...]:
    return tuple(
        f"{member['name']} = {printer.type(member['inner']['assoc_type']['type'])}"
        for member in members
        if "assoc_type" in member["inner"]
    )


def member_check(printer: Printer, impl: Json, member: Json) -> str | None:
    """Uses one method or constant of an inherent impl."""
    path = f"<{printer.self_type}>::{member['name']}"
    kind, body = variant_of(member["inner"])
    try:
        if kind == "function":
            return call_check(printer, path, body, impl["generics"])
        return f"const _: {printer.type(body['type'])} = {path};"
    except UnnameableError:
        if kind == "function" and any(param["kind"].get("type") for param in body["generics"]["params"]):
            # Its type parameters cannot be inferred without a call.
            return None
        return f"{printer.generics(impl['generics']).signature(UNIQUE, '')} {{ let _ = {path}; }}"


def source(workspace: Workspace, crate: Crate) -> str | None:
    """Returns the file that checks `crate`, unless it is internal and nothing of it is exported."""
    checks = set(impl_checks(workspace, crate))
    for export in workspace.exports:
        if export.path.startswith(f"{crate.name}::"):
            checks.update(export_checks(workspace, export))
    is_internal = crate.name in workspace.internal
    if is_internal and not checks:
        return None
    lines = [
        "// @generated by `.ci/api --regenerate`. If a line fails to compile, restore the API.",
        "use crate::{any, send};",
        *([] if is_internal else [f"use {crate.name} as _;"]),
        *(check.replace(UNIQUE, f"c{number}") for number, check in enumerate(sorted(checks))),
    ]
    return "\n".join(lines) + "\n"


def main() -> None:
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    workspace = Workspace(Path(sys.argv[1]), frozenset(sys.argv[3:]))
    output = Path(sys.argv[2])
    output.mkdir(parents=True, exist_ok=True)
    modules = ""
    for crate in workspace.crates.values():
        if (text := source(workspace, crate)) is not None:
            (output / f"{crate.name}.rs").write_text(text)
            modules += f"mod {crate.name};\n"
    (output / "mod.rs").write_text(f"// @generated by `.ci/api --regenerate`.\n{modules}")


if __name__ == "__main__":
    main()
