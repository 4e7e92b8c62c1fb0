"""A real validator accepts valid files with `triad manual schema.json`, and refuses wrong ones.

test_manual_examples.py validates the examples of the manual.
"""

import copy

import pytest
from jsonschema import Draft7Validator

from harness import ROOT
from harness.manual import manual_keys, parse
from harness.network import run
from harness.schema import schema, schema_errors
from keys.examples import BASE, SECTIONS, change, put


def properties(part):
    """The name and schema of every key, at any depth."""
    named = part.get("properties", {})
    yield from named.items()
    for inner in [*named.values(), *part.get("anyOf", []), part.get("items"), part.get("additionalProperties")]:
        if inner:
            yield from properties(inner)


def test_keys_have_descriptions_and_valid_defaults(binary):
    Draft7Validator.check_schema(schema(binary))
    for name, part in properties(schema(binary)):
        assert not part["description"].startswith("\n"), name
        assert "default" not in part or Draft7Validator(part).is_valid(part["default"]), name
    assert schema(binary)["properties"]["status"]["properties"]["port"]["default"] == 8084
    assert schema(binary)["allowTrailingCommas"] is True


def test_every_key_is_accepted_and_its_misspelling_refused(binary):
    keys = list(manual_keys(binary))
    assert {section for section, *_ in keys} == set(SECTIONS)
    for section, key, *rest in keys:
        _, config = change(section, key, *rest)
        assert schema_errors(binary, config) == [], (section, key)
        put(config, f"{SECTIONS[section][0]}/{key}x", "a")
        assert schema_errors(binary, config), (section, key)


@pytest.mark.parametrize(
    ("path", "right", "wrong"),
    [
        ("$schema", "./schema.json", 1),
        ("cluster", "web", None),
        ("frontends/0/port", 65535, 65536),
        ("frontends/0/compress", False, "gzip"),
        ("frontends/0/hideHeaders", "Server", "Sever"),
        ("frontends/0/rules/0/unless", [{"from": "10.0.0.0/8"}], [{"form": "10.0.0.0/8"}]),
        ("frontends/0/rules/0/header", {"A": True, "B": ["a"]}, {"A": False}),
        ("frontends/1/tls/acme", {"email": "a@a.example"}, {"mail": "a@a.example"}),
        ("backends/0/balance", "leastconn", "fastest"),
        ("backends/0/servers", "10.0.0.21:80", 80),
        ("backends/0/servers/0/tls", {"name": "a.example"}, {"nam": "a.example"}),
        ("backends/0/check", {"path": "/", "expect": [200, "300-399"]}, True),
        ("backends/0/check/tls", {"verify": False}, {"verfy": False}),
        ("backends/0/rules", [{"answer": 403}], [{"anser": 403}]),
        ("timeouts/server", "1m30s", 90),
    ],
)
def test_values(binary, path, right, wrong):
    config = copy.deepcopy(BASE)
    put(config, path, right)
    assert schema_errors(binary, config) == []
    put(config, path, wrong)
    assert schema_errors(binary, config)


def test_generated_and_shipped_files_are_accepted(binary, tmp_path):
    (tmp_path / "haproxy.cfg").write_text(
        "listen web\n mode http\n bind :80\n option httpchk GET /up\n http-request deny if { path_beg /admin }\n"
        " server a 10.0.0.21:80 check weight 2\n"
    )
    commands = [
        ["init", "--example"],
        ["proxy", "--from", ":8000", "--to", ":3000", "--print"],
        ["proxy", "--from", "shop.example.com", "--to", "https://10.0.0.21:8443", "--print"],
        ["import", tmp_path / "haproxy.cfg"],
    ]
    for command in commands:
        assert schema_errors(binary, parse(run(binary, *command).out)) == [], command
    assert schema_errors(binary, parse((ROOT / "cluster/triad.json5").read_text())) == []
