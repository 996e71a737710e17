#!/usr/bin/env python3
"""Writes the provider's schema.json and its reference pages from `blixard texts schema`.

    apps/terraform/generate.py BLIXARD [--check]

The tables here have only what a stack does not: the provider's own attributes, and the data sources. --check changes
nothing, and exits with 1 if a file is out of date.
"""
import argparse
import json
import pathlib
import re
import subprocess
import sys
import textwrap
from typing import Any

Json = dict[str, Any]
HERE = pathlib.Path(__file__).resolve().parent
PAGES = HERE.parent / "manual/reference/terraform"


def attribute(of_type: str, description: str, **more: Any) -> Json:
    return {"type": of_type, "description": description, **more}


def output(of_type: str, path: str, description: str) -> Json:
    return attribute(of_type, description, computed=True, **{"from": path})


PROVIDER = {
    "endpoints": attribute("list", "URLs of the nodes' HTTP API, of which the first that works is used", required=True),
    "token": attribute("string", "token from `blixard token create` [the variable BLIXARD_TOKEN]", secret=True),
    "ca": attribute("string", "certificate of the CA that has signed the nodes', as PEM [the system's CAs]"),
}
# For each kind: what it is, what its name is, and the parameter that has the name in its commands.
KINDS = {
    "vm": ("A virtual machine.", "name of the VM", "name"),
    "disk": ("A named disk, which outlives the VM that it is attached to.", "name of the disk", "disk"),
    "image": ("An image that a node downloads from a URL.", "name of the image", "image"),
    "network": ("A private network, or a LAN.", "name of the network", "name"),
    "rule": ("A firewall rule.", "name of the rule", "name"),
    "service": ("Ports that lead to the VMs with certain labels.", "name of the service", "name"),
    "policy": ("A schedule for backups or snapshots.", "name of the policy", "name"),
    "quota": ("The limits of a tenant.", "name of the tenant", "tenant"),
    "grant": ("The role of a user or a group in a tenant.", "name of the user or the group", "name"),
}
REQUIRED = {"disk": ["size"], "image": ["url"], "grant": ["role"]}
ADDRESS = "IPv4 address that the cluster has assigned to the first NIC"
OWN = {
    "vm": {"allow_restart": attribute("boolean", "restart the guest for changes that need it"),
           "delete_data": attribute("boolean", "allow deleting the VM when the trash cannot keep its disk"),
           "id": attribute("string", "NAME#NUMBER, which changes when the VM is replaced", computed=True),
           "address": attribute("string", ADDRESS, computed=True)},
    "disk": {"delete_data": attribute("boolean", "allow deleting the disk, which cannot be undone")},
    "image": {"delete_data": attribute("boolean", "allow deleting the image if the cluster does not know its URL")},
}
# Where a key's help is true only for a stack or a command.
DESCRIPTIONS = {("disk", "vm"): "`id` or name of the VM that the disk is attached to",
                ("grant", "tenant"): "tenant in which the role applies, or '*' for all [default]",
                ("image", "sha256"): "expected SHA-256 checksum; either this or `sha512` is required",
                ("policy", "secrets"): "the backup target's passphrase and keys, as lines of the form NAME=VALUE",
                ("policy", "zone"): "time zone for `at`, such as Europe/Berlin [that of the node that is asked]"}

LABEL_FILTER = attribute("list", "conditions on labels: K=V, K, !K or K!=V")
TENANT_FILTER = attribute("string", "list only those of this tenant [all tenants]")
# For each kind: the parameter of `show`, the filters of `list`, and the attributes besides the name.
SOURCES = {
    "vm": ("name", {"tenant": TENANT_FILTER, "label": LABEL_FILTER}, {
        "tenant": attribute("string", "tenant name [default]", **{"from": "tenant"}),
        "phase": output("string", "phase", "phase, such as running or stopped"),
        "node": output("number", "node", "ID of the VM's node, or 0"),
        "vcpus": output("number", "vcpus", "number of virtual CPUs"),
        "memory_bytes": output("number", "memory_bytes", "memory size"),
        "labels": output("map", "labels", "labels"),
        "uuid": output("string", "uuid", "machine UUID that the guest sees"),
        "address": output("string", "nics.0.address", ADDRESS),
        "address6": output("string", "nics.0.address6", "IPv6 address of the first NIC"),
        "mac": output("string", "nics.0.mac", "MAC address of the first NIC")}),
    "image": ("image", {"tenant": TENANT_FILTER}, {
        "tenant": output("string", "tenant", "tenant that the image belongs to; null if it is shared"),
        "sha256": output("string", "files.0.sha256", "checksum of its first file"),
        "disk_bytes": output("number", "files.0.disk_bytes", "size of the disk that a VM gets"),
        "created_ms": output("number", "created_ms", "when it was added, in Unix milliseconds")}),
    "network": ("name", {}, {
        "subnet": output("string", "subnet", "IPv4 address range"),
        "subnet6": output("string", "subnet6", "IPv6 address range"),
        "gateway": output("string", "gateway", "default gateway of a LAN"),
        "bridge": output("string", "bridge", "bridge of a LAN"),
        "vlan": output("number", "vlan", "VLAN ID of a LAN"),
        "dns": output("list", "dns", "DNS servers"),
        "tenants": output("list", "tenants", "tenants that may use it")}),
    "node": ("node", {"label": LABEL_FILTER}, {
        "id": output("number", "id", "node ID"),
        "address": output("string", "address", "address and port for other nodes"),
        "state": output("string", "state", "state, such as ready or down"),
        "labels": output("map", "labels", "labels"),
        "vcpus": output("number", "capacity.vcpus", "virtual CPUs that it offers"),
        "memory_bytes": output("number", "capacity.memory_bytes", "memory that it offers"),
        "disk_bytes": output("number", "capacity.disk_bytes", "disk space that it offers")}),
}


def attribute_of_key(noun: str, name: str, keys: Json) -> Json:
    key = keys[name]

    def as_attribute(flag: re.Match[str]) -> str:
        other = flag[1].replace("-", "_")
        return f"`{other}`" if other in keys else flag[0]
    text = re.sub(r"--([a-z0-9-]+)", as_attribute, key["description"].removeprefix("local file with "))
    choices = [one for one in key.get("anyOf", [{}])[0].get("enum", []) if isinstance(one, str)]
    marks = {"required": name in REQUIRED.get(noun, []), "secret": key.get("x-secret"), "fixed": key.get("x-fixed"),
             "only_grows": key.get("x-only-grows"), "refers": key.get("x-refers"),
             "sensitive": (noun, name) == ("image", "url")}
    return attribute(key["x-type"], DESCRIPTIONS.get((noun, name), text + (f" ({', '.join(choices)})" * bool(choices))),
                     key=True, **{mark: True for mark, is_set in marks.items() if is_set})


def resource_of(section: str, schema: Json) -> Json:
    noun, of_object = schema["x-kind"], schema["additionalProperties"]
    keys = of_object.get("x-keys") or of_object["properties"]
    description, about_name, parameter = KINDS[noun]
    return {"noun": noun, "section": section, "description": description, "per_tenant": schema["x-per-tenant"],
            "delete_path": "access/revoke" if noun == "grant" else f"{noun}/delete", "name_parameter": parameter,
            "attributes": {"name": attribute("string", about_name, required=True, fixed=True),
                           **{name: attribute_of_key(noun, name, keys) for name in keys if name != "profile"},
                           **OWN.get(noun, {})}}


def source_of(noun: str) -> Json:
    parameter, filters, attributes = SOURCES[noun]
    name = attribute("string", "name", required=True, **{"from": "name"})
    return {"noun": noun, "section": noun + "s", "per_tenant": noun == "vm", "name_parameter": parameter,
            "filters": filters, "attributes": {"name": name, **attributes}}


def listed(attributes: Json) -> str:
    types = {"boolean": "bool", "list": "list of strings", "map": "map of strings"}
    notes = {"required": "required", "computed": "read-only", "secret": "sensitive", "fixed": "fixed",
             "only_grows": "only grows", "sensitive": "sensitive"}
    lines = []
    for name, one in attributes.items():
        marks = [types.get(one["type"], one["type"]), *(notes[mark] for mark in notes if one.get(mark))]
        lines += textwrap.wrap(f"- `{name}` ({', '.join(marks)}): {one['description']}", 120, subsequent_indent="  ",
                               break_on_hyphens=False)
    return "\n".join(lines)


def page(title: str, *paragraphs: str) -> str:
    return "\n\n".join([f"# {title}", "<!-- Generated by apps/terraform/generate.py. -->", *paragraphs]) + "\n"


def pages_of(resources: list[Json], sources: list[Json]) -> dict[str, str]:
    pages = {one["noun"]: page(
        f"Resource `blixard_{one['noun']}`", one["description"] + " Defaults are in brackets.",
        listed(one["attributes"]),
        f"The import ID is `NAME`{' or `TENANT/NAME`' * one['per_tenant']}. Editing a fixed attribute\n"
        "[replaces the object](../../how-to/terraform.md#what-replaces-or-deletes-an-object).") for one in resources}
    pages["data-sources"] = page("Data sources", *(part for one in sources for part in (
        f"## `blixard_{one['noun']}` and `blixard_{one['section']}`", listed(one["attributes"]),
        f"`blixard_{one['section']}` has a list of such objects in `{one['section']}`."
        + (" It takes these filters:" if one["filters"] else ""), *([listed(one["filters"])] * bool(one["filters"])))))
    links = [f"- [`blixard_{one['noun']}`]({one['noun']}.md): {one['description']}" for one in resources]
    pages["README"] = page(
        "The Terraform provider", "[Terraform and OpenTofu](../../how-to/terraform.md) explains how to use it.",
        "## Settings", listed(PROVIDER), "## Resources", "\n".join(links),
        "[Data sources](data-sources.md) read VMs, images, networks and nodes.")
    return pages


def generate(program: str) -> dict[pathlib.Path, str]:
    sections = json.loads(subprocess.check_output([program, "texts", "schema"]))["properties"]
    resources = [resource_of(name, schema) for name, schema in sections.items() if "x-kind" in schema]
    sources = [source_of(noun) for noun in SOURCES]
    schema = json.dumps({"provider": PROVIDER, "resources": resources, "data_sources": sources}, indent=1)
    # One line for each attribute.
    schema = re.sub(r'\{\s+"type": .*?\n *\}', lambda found: json.dumps(json.loads(found[0])), schema, flags=re.S)
    return {HERE / "schema.json": schema + "\n",
            **{PAGES / f"{name}.md": text for name, text in pages_of(resources, sources).items()}}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("program", metavar="BLIXARD")
    parser.add_argument("--check", action="store_true")
    args = parser.parse_args()
    files = generate(args.program)
    stale = [path for path in sorted({*files, *PAGES.glob("*")})
             if not path.exists() or path.read_text() != files.get(path)]
    if args.check and stale:
        sys.exit(f"out of date: {', '.join(path.name for path in stale)}; run apps/terraform/generate.py BLIXARD")
    for path in stale:
        if path in files:
            path.write_text(files[path])
        else:
            path.unlink()


if __name__ == "__main__":
    main()
