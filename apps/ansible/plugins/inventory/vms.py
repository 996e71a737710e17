"""An Ansible inventory of a cluster's running VMs, read from the HTTP API.

Its hosts, groups and variables are those of the script apps/package/ansible-inventory, and a test compares the two.
"""
from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from ansible.errors import AnsibleParserError
from ansible.plugins.inventory import BaseInventoryPlugin, Constructable
from ansible.utils.unsafe_proxy import wrap_var

from ..module_utils.api import Api, ApiError

DOCUMENTATION = """
name: vms
short_description: The running VMs of a Blixard cluster
description:
  - Reads a file whose name ends with C(blixard.yml) or C(blixard.yaml).
  - A host is called C(NAME.TENANT), or C(NAME) in the tenant C(default).
  - The groups are C(tenant_TENANT), C(node_NODE), C(label_KEY_VALUE) and C(tenant_TENANT_label_KEY_VALUE). If you can
    see the VMs of several tenants, C(label_KEY_VALUE) has only those of C(default), because any tenant can choose any
    label.
  - The variables are C(blixard_name), C(blixard_tenant), C(blixard_node), C(blixard_labels) and, if the VM has an
    address, C(ansible_host). They are never evaluated as templates.
  - C(compose), C(groups) and C(keyed_groups) add your own variables and groups. An unknown key is an error.
extends_documentation_fragment: [blixard.cluster.connection, constructed]
options:
  plugin:
    description: The name of this plug-in.
    required: true
    choices: [blixard.cluster.vms]
"""
EXAMPLES = """
# blixard.yml, with the token in BLIXARD_TOKEN
plugin: blixard.cluster.vms
endpoints: [https://10.0.0.1:7080, https://10.0.0.2:7080]
ca: ca.pem
compose:
  ansible_user: blixard_labels.login | default('debian')
groups:
  balancers: blixard_tenant == 'shop' and blixard_labels.get('role') == 'front'
keyed_groups:
  - {key: blixard_labels.env, prefix: env}
"""
KEYS = {"plugin", "endpoints", "token", "ca", "compose", "groups", "keyed_groups", "strict", "leading_separator",
        "use_extra_vars"}
KEYS_OF_KEYED_GROUP = {"key", "prefix", "separator", "parent_group", "default_value", "trailing_separator"}


def check_keys(given: Any, known: set[str], place: str) -> None:
    """Ansible would ignore an unknown key, and then skip the plays for the groups that are missing."""
    if not isinstance(given, Mapping):
        raise AnsibleParserError(f"{place} must be a mapping")
    if unknown := [str(key) for key in given if key not in known]:
        raise AnsibleParserError(f"{place} has the unknown key '{unknown[0]}'; the keys are {', '.join(sorted(known))}")


def variables_of(vm: dict[str, Any], node: str) -> dict[str, Any]:
    """The address is one that the cluster has assigned, or else one that the guest claims."""
    variables = {"blixard_name": vm["name"], "blixard_tenant": vm["tenant"], "blixard_node": node,
                 "blixard_labels": {key: value for key, value in vm["labels"].items() if "{" not in key}}
    addresses = [nic["address"] for nic in vm["nics"] if nic["address"]] + vm.get("reported_addresses", [])
    return {**variables, "ansible_host": addresses[0]} if addresses else variables


def groups_of(vm: dict[str, Any], node: str, is_only_tenant: bool) -> list[str]:
    tenant = f"tenant_{vm['tenant']}"
    labels = [f"label_{key}_{value}" for key, value in vm["labels"].items()]
    plain_labels = labels if is_only_tenant or vm["tenant"] == "default" else []
    return [re.sub(r"\W", "_", group, flags=re.ASCII)
            for group in (tenant, f"node_{node}", *plain_labels, *(f"{tenant}_{label}" for label in labels))]


class InventoryModule(BaseInventoryPlugin, Constructable):
    NAME = "blixard.cluster.vms"

    def verify_file(self, path: str) -> bool:
        return super().verify_file(path) and path.endswith(("blixard.yml", "blixard.yaml"))

    def parse(self, inventory: Any, loader: Any, path: str, cache: bool = True) -> None:
        super().parse(inventory, loader, path, cache)
        check_keys(self._read_config_data(path), KEYS, path)
        for keyed in self.get_option("keyed_groups") or []:
            check_keys(keyed, KEYS_OF_KEYED_GROUP, f"an item of keyed_groups in {path}")
        try:
            api = Api(*map(self.get_option, ("endpoints", "token", "ca")))
            nodes = {node["id"]: node["name"] for node in api.items("node")}
            vms = list(api.items("vm"))
        except ApiError as error:
            raise AnsibleParserError(str(error)) from None
        has_one_tenant = len({vm["tenant"] for vm in vms}) == 1
        for vm in vms:
            if vm["phase"] != "running":
                continue
            host = vm["name"] if vm["tenant"] == "default" else f"{vm['name']}.{vm['tenant']}"
            node = nodes.get(vm["node"], "").removeprefix(f"node-{vm['node']}") or str(vm["node"])
            for group in groups_of(vm, node, has_one_tenant):
                inventory.add_host(host, inventory.add_group(group))
            for key, value in variables_of(vm, node).items():
                inventory.set_variable(host, key, wrap_var(value))  # keeps a user's text from being evaluated
            self.construct(host)

    def construct(self, host: str) -> None:
        """Adds the variables and groups that the file asks for. The groups can use those variables."""
        variables, strict = self.inventory.get_host(host).get_vars(), self.get_option("strict")
        self._set_composite_vars(self.get_option("compose"), variables, host, strict)
        self._add_host_to_composed_groups(self.get_option("groups"), variables, host, strict)
        self._add_host_to_keyed_groups(self.get_option("keyed_groups"), variables, host, strict)
