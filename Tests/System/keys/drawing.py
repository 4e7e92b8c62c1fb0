"""Draws valid configurations from the JSON Schema, which the binary generates from its key tables.

A draw has many keys, mostly with extreme values. `triad check` then names what is wrong. A value that is beyond a limit gets the
limit from the message, and other wrong keys are removed. So neither keys nor limits are listed here.
"""

import copy
import json
import re
from collections.abc import Iterator
from pathlib import Path
from random import Random
from typing import Any

from keys.examples import BASE, FILES, OTHER, SECTIONS, WEB, With

Json = dict[str, Any]
Place = tuple[str | int, ...]

# The test finds the node and its crashes by the first keys. The others would make it contact a real service.
FIXED = {"cluster", "nodes", "data", "status", "gossip.keyFile", "log.to", "log.level"}
FIXED |= {"acme.directory", "acme.staging", "acme.dns.provider", "resolvers.servers"}
# Configurations and messages share these words, so that rules apply to requests and responses.
HEADERS = ["X-Test", "Set-Cookie", "Location", "Cookie", "Content-Type"]
HOSTS = ["shop.example", "blog.example"]
PATHS = ["/", "/a", "/b", "/c/", "/a/b.css"]
HUGE = 2 << 20
WORDS: dict[str, list[str]] = {
    "NAME": [*HEADERS, *HOSTS, "web", "other", "a", "*.example"],
    "TEXT": ["", "a", "*", "{1}", "{1}{1}", "{path}?{query}", "{client} {requestId}", "/{host}", ".css", "%", "é"],
    "REGEX": ["", "(.*)", "^(.*)$", "^", "$", "()", "(a)?", "(a*)*$", "^/(.)(.*)", "(?=(.*))"],
    "DURATION": ["0ms", "1ms", "1s", "999d"],
    "SIZE": ["0B", "1B", "64KiB", "9999GiB"],
    "PERCENT": ["0%", "1%", "100%", "999999%"],
    "RATE": ["1/h", "1/s", "1000000/s", "999999999999/s"],
    "NETWORK": ["127.0.0.0/8", "0.0.0.0/0", "::/0", "127.0.0.1/32"],
    "IP": ["127.0.0.1", "::1"],
    "PORT": [str(WEB), str(OTHER)],
    "ADDRESS": [f"127.0.0.1:{WEB}", f"127.0.0.1:{OTHER}", "127.0.0.1:1"],
    "METHOD": ["GET", "POST"],
    "TYPE": ["text/plain", "*"],
    "HEX": ["00"],
}
# These may be of any length.
STRETCHED = {"NAME", "TEXT", "REGEX", "METHOD", "TYPE", "HEX", "PATH"}
QUANTITY = re.compile(r"\b\d+(?:[mu]s|[smhd]|[KMG]iB|B)\b|\b\d+%")


def skeleton() -> Json:
    config = copy.deepcopy(BASE)
    config["frontends"] += [{"name": f"http{port}", "port": port, "backend": "web", "http2": True} for port in (81, 82)]
    config["frontends"].append({"name": "site", "port": 83, "backend": "site", "http2": True})
    config["backends"].append({"name": "site", "files": {}})
    return config | {"limits": {}, "timeouts": {}, "log": {}}


def lines(value: object, place: Place = (), start: str = "") -> Iterator[tuple[Place, str]]:
    """JSON5 with one value on each line, so that a line number identifies a value."""
    if not isinstance(value, dict | list):
        yield place, f"{start}{json.dumps(value)},"
        return
    is_object = isinstance(value, dict)
    yield place, start + "[{"[is_object]
    for key, part in value.items() if isinstance(value, dict) else enumerate(value):
        yield from lines(part, (*place, key), f"{json.dumps(key)}: " if is_object else "")
    yield place, "]}"[is_object] + "," * bool(place)


def text(config: Json) -> str:
    return "\n".join(line for _, line in lines(config))


def find(config: Json, place: Place) -> Any:  # noqa: ANN401
    """The value at a place; None if there is none."""
    value: Any = config
    try:
        for key in place:
            value = value[key]
    except (KeyError, IndexError, TypeError):
        return None
    return value


class Drawer:
    def __init__(self, schema: Json, chance: Random, folder: Path) -> None:
        self.schema = schema
        self.chance = chance
        self.folder = folder
        # Small limits keep most messages from the servers, and large ones allow large values elsewhere.
        self.is_generous = chance.random() < 0.5

    def draw(self) -> Json:
        return self.fill(self.schema, skeleton(), "")

    def fill(self, schema: Json, target: Json, section: str) -> Json:
        """Adds some of a section's keys to an object, and to the objects in it."""
        keys: Json = schema["properties"]
        examples = SECTIONS.get(section.replace("backends[].rules", "frontends[].rules"), ("", {}, {}))[2]
        existing = list(target)
        chosen = self.chance.sample(sorted(keys), min(len(keys), self.chance.randint(1, 4)))
        if section in ("limits", "timeouts") and self.is_generous:
            chosen = list(keys)
        elif existing and self.chance.random() < 0.5:
            chosen = []
        # Rules have most of the keys that act on messages.
        if "rules" in keys and self.chance.random() < 0.7:
            chosen.append("rules")
        if section.endswith("rules[]") and "path" in keys and self.chance.random() < 0.6:
            target["path"] = self.chance.choice(PATHS[1:])
        for key in dict.fromkeys([*existing, *schema.get("required", []), *chosen]):
            name = f"{section}.{key}".lstrip(".")
            if name in FIXED:
                continue
            if key in existing and key != "rules":
                self.descend(keys[key], target[key], name)
                continue
            example = examples.get(key)
            if isinstance(example, With):
                self.adapt(target, example.needs)
                example = example.value
            form = keys[key]["description"].rpartition("Value: ")[2]
            runs_program = "ARGUMENT" in form or "PROGRAM" in form
            if runs_program:
                target[key] = ["/bin/true"] if "ARGUMENT" in form else "/bin/true"
            elif example is not None and "[]" in section and key != "rules" and self.chance.random() < 0.3:
                target[key] = copy.deepcopy(example)
            else:
                target[key] = self.value(keys[key], name, form)
        return target

    @staticmethod
    def adapt(target: Json, needs: Json) -> None:
        """Sets or removes the neighbouring keys that an example needs."""
        for key, value in needs.items():
            if value is None:
                target.pop(key, None)
            elif "/" not in key:
                target[key] = copy.deepcopy(value)

    def descend(self, schema: Json, value: object, name: str) -> None:
        for choice in schema.get("anyOf", [schema]):
            if isinstance(value, dict) and "properties" in choice:
                self.fill(choice, value, name)
            elif isinstance(value, list) and "items" in choice:
                for element in value:
                    self.descend(choice["items"], element, f"{name}[]")

    def value(self, schema: Json, name: str, form: str) -> object:
        chance = self.chance
        if "anyOf" in schema:
            # The first choice is the usual one.
            return self.value(chance.choice([schema["anyOf"][0], *schema["anyOf"]]), name, form)
        if "const" in schema or "enum" in schema:
            return chance.choice(schema.get("enum") or [schema["const"]])
        if "properties" in schema:
            return self.fill(schema, {}, name)
        match schema["type"]:
            case "boolean":
                return chance.random() < 0.5
            case "integer":
                low, high = schema["minimum"], schema["maximum"]
                return high if self.is_generous else chance.choice([low, high, min(low + 1, high), chance.randint(low, high)])
            case "array":
                count = chance.randint(1, 12) if name.endswith("rules") else chance.choice([0, 1, 1, 1, 2, 5])
                return [self.value(schema["items"], f"{name}[]", form) for _ in range(count)]
            case "object":
                names, _, values = form.partition(":")
                inner = schema["additionalProperties"]
                return {self.key(names): self.value(inner, name, values) for _ in range(chance.randint(1, 3))}
        return self.string(name, form)

    def key(self, form: str) -> str:
        if "STATUS" in form:
            return self.chance.choice(["400", "403", "404", "431", "502", "503"])
        if "NAME" in form and self.chance.random() < 0.8:
            return self.chance.choice(HEADERS)
        return self.string("", form)

    def string(self, name: str, form: str) -> str:
        # The plain word `syslog` means the machine's own socket.
        patterns = [one.strip('"') for one in re.findall(r'"[^"]+"|[A-Z][A-Z:/]+', form) if one != '"syslog"']
        pattern = self.chance.choice(patterns or ["TEXT"])
        if pattern == "PATH" and "path" not in name.rpartition(".")[2].lower():
            return self.file()
        if pattern in ("DURATION", "SIZE") and self.is_generous:
            return WORDS[pattern][-1]
        words = WORDS | {"PATH": PATHS}
        drawn = re.sub("[A-Z]+", lambda found: self.chance.choice(words.get(found[0], [found[0]])), pattern)
        if pattern.rpartition(":")[2] in STRETCHED and self.chance.random() < 0.2:
            drawn += {"METHOD": "A"}.get(pattern, "a") * self.chance.choice([60, 254, 2000, 70_000])
        return drawn

    def file(self) -> str:
        """The name of a file in the node's folder."""
        if self.chance.random() < 0.4:
            return self.chance.choice([*FILES, "../shop.pem"])
        return self.page(self.chance.choice([0, 1, HUGE, HUGE]))

    def page(self, size: int) -> str:
        name = f"page{size}.html"
        (self.folder / name).write_text("p" * size)
        return name

    def repair(self, config: Json, report: str) -> bool:
        """Changes or removes the values that the report of `triad check` names. Returns False if it names none."""
        places = [place for place, _ in lines(config)]
        errors = {places[int(line) - 1]: message for line, message in re.findall(r"(?m):(\d+):\d+: (?!warning)(.*)", report)}
        # The limits of other keys may depend on sizes and durations, so those are repaired first.
        errors = {place: one for place, one in errors.items() if QUANTITY.fullmatch(str(find(config, place)))} or errors
        # Later elements of a list go first, so that the places of the others stay valid.
        for place in sorted(errors.keys() - {()}, key=places.index, reverse=True):
            parent, key = find(config, place[:-1]), place[-1]
            value, original = find(config, place), find(skeleton(), place)
            limited = self.limited(value, errors[place])
            if limited is not None and limited != value:
                parent[key] = limited
            elif original is None or original == value:
                del parent[key]
            else:
                parent[key] = original
        return bool(errors.keys() - {()})

    def limited(self, value: object, message: str) -> object:
        """The value at a limit that the message names; None if it names none."""
        if not isinstance(value, str):
            return None
        if QUANTITY.fullmatch(value):
            limits = [one for one in QUANTITY.findall(message) if one != value]
            # A value may also conflict with another key, which no limit in the message resolves.
            if not limits or self.chance.random() < 0.1:
                return None
            return limits[-1] if value.startswith("9") else limits[0]
        size = re.search(r"(\d+) (?:bytes|characters)", message)
        if size and value.startswith("page"):
            return self.page(min(int(size[1]), HUGE))
        return value[: int(size[1])] if size else None
