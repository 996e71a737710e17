"""Documents the options that the modules and the inventory share. module_utils/api.py applies their defaults."""


class ModuleDocFragment:
    DOCUMENTATION = """
options:
  endpoints:
    description:
      - The URLs of the nodes' HTTP API, such as C(https://10.0.0.1:7080). The first node that works is used.
      - The default is the comma-separated list in C(BLIXARD_API), or else C(http://127.0.0.1:7080).
    type: list
    elements: str
  token:
    description: A token from C(blixard token create). It is sent only over HTTPS. The default is C(BLIXARD_TOKEN).
    type: str
  ca:
    description: The file with the cluster's CA certificate. The default is C(BLIXARD_TLS_CA), or else the system's CAs.
    type: path
"""
