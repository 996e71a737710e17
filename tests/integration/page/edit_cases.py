"""The objects whose edit forms edit_forms_test.py tries, and what it types besides the examples in the help.

Names in braces stand for what the test provides, such as {dir} for its directory.
"""
import dataclasses

SSH_KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl a@example.org"
HASH = "$6$saltsalt$" + "a" * 86


@dataclasses.dataclass
class Form:
    command: str
    create: str  # makes the object
    show: str
    screen: str
    buttons: tuple  # open the form
    typed: dict = dataclasses.field(default_factory=dict)  # by field; a pair is what is typed, and what is stored
    required: str = ""  # the fields that refuse to be emptied
    follows: dict = dataclasses.field(default_factory=dict)  # the other settings that a field changes, as documented
    together: dict = dataclasses.field(default_factory=dict)  # what has to be typed again when a field changes
    only: str = ""  # the fields to try, if not all
    skipped: str = ""  # the fields that another form tries
    needs_xfs: bool = False
    for_admins: str | None = None  # the fields that need more than a tenant's operator; None if the whole form does


def row(name, item="Edit"):
    return f"Actions for {name}", item


VM = Form(
    "vm set", "vm create plain --tenant shop --image counter --stopped --network backend --replicas 2 --health tcp:22 "
    "--anti-affinity web --label tier=web", "vm show plain --tenant shop", "vm/shop/plain", ("Edit",),
    typed={
        "vcpus": "2", "cpu": "host", "disk": "2G", "replicas": "3", "replica_lag": "5s", "append": "quiet ro",
        "cdrom": ["none"], "iops": "100", "device": ["gpu"], "node": ("host-1", 1), "max_per_node": "2",
        "require": ("zone=a, !slow", ["!slow", "zone=a"]), "anti_affinity": "db", "priority": "100",
        "label": ("env=test, team=web 'note=a, b'", ["env=test", "note=a, b", "team=web"]), "after": ["other"],
        "restarts": "5", "backoff": "10s", "stop_timeout": "20s", "health": "http:80/ready", "health_interval": "30s",
        "health_timeout": "3s", "health_threshold": "5", "health_boot": "1m", "network": ["default"],
        "port": ("8080:80, 8443:443", ["8080:80", "8443:443"]), "ip": ["10.80.0.9"], "mac": ["52:54:00:12:34:56"],
        "disconnect": ["backend"], "publish": ("9080:80,9053:53/udp", ["9053:53/udp", "9080:80"]), "hostname": "www",
        "user": "ada", "ssh_key": (SSH_KEY, [SSH_KEY]), "password_hash": HASH, "ttl": "30d",
        "network_config": "version: 2\nethernets: {}\n", "strategy": "round_robin"},
    required="disk mac password_hash", skipped="kernel initrd command env hardware user_data",
    follows={"os": "tpm firmware stop_timeout screen", "restart": "restarts backoff", "on_exit": "restart",
             "health": "health_interval health_timeout health_threshold health_boot"},
    for_admins="device publish allow_dhcp_server allow_router protection")

NOTIFY_FILTERS = {"kind": ("vm, node.down", ["vm", "node.down"]), "tenant": ("shop, office", ["shop", "office"])}
NETWORK_LISTS = {"dns": ("9.9.9.9, 1.1.1.1", ["9.9.9.9", "1.1.1.1"]), "tenant": ("office, shop", ["office", "shop"])}
LAN_FIELDS = "subnet6 gateway gateway6 range floating firewall"

FORMS = [
    VM,
    Form("vm set", "vm create kernel --stopped --kernel /boot/a", "vm show kernel", "vm/default/kernel", ("Edit",),
         {"kernel": "/boot/b", "initrd": "/boot/initrd"}, only="kernel initrd"),
    Form("vm set", "vm create cloud --stopped --image counter", "vm show cloud", "vm/default/cloud", ("Edit",),
         {"user_data": "#cloud-config\nhostname: a\n"}, only="user_data", required="user_data"),
    Form("vm set", "vm create windows --stopped --os windows --image counter", "vm show windows", "vm/default/windows",
         ("Edit",), only="hardware"),
    Form("vm set", "vm create script --stopped --command 'sleep 1'", "vm show script", "vm/default/script", ("Edit",),
         {"command": "sh -c 'sleep 1, 2'", "env": ("A=1, B=2", ["A", "B"])}, only="command env", required="command"),
    Form("disk set", "disk create data --tenant shop --size 1G", "disk show data --tenant shop", "storage",
         row("shop/data", "Resize or limit"), {"iops": "100"}, required="size", for_admins="protection backup"),
    Form("service set", "service create front --tenant shop --select tier=web --publish 7080:80",
         "service show front --tenant shop", "networks", row("shop/front"),
         {"select": ("env=test, team=web", ["env=test", "team=web"]),
          "publish": ("7081:80, 7443:443", ["7081:80", "7443:443"])}, required="select publish", for_admins="publish"),
    Form("network set", "network create lab --subnet 10.90.0.0/24", "network show lab", "networks", row("lab"),
         {**NETWORK_LISTS, "reserve": ("10.90.0.5, 10.90.0.8-10.90.0.9", ["10.90.0.5", "10.90.0.8-10.90.0.9"])},
         required="subnet", skipped=LAN_FIELDS),
    Form("network set", "network create lan --bridge br9 --subnet 192.0.2.0/24 --subnet6 2001:db8:2::/64 "
         "--gateway 192.0.2.1", "network show lan", "networks", row("lan"),
         {"gateway": "192.0.2.2", "gateway6": "2001:db8:2::1", "range": ["192.0.2.10-192.0.2.20"],
          "floating": ["192.0.2.30-192.0.2.40"]}, only=LAN_FIELDS),
    Form("quota set", "quota set office --vms 9 --pool default=1T", "quota show office", "access", row("office"),
         {"vms": "20", "vcpus": "16", "memory": "8G", "disk": "2T", "pool": ["default=2T"]}),
    Form("policy set", "policy create nightly --label env=prod --to {dir}/backups --secrets {secrets} --test off "
         "--zone UTC --local-target on", "policy show nightly", "backups?tab=policies", row("nightly"),
         {"label": ("env=test, !temp", ["!temp", "env=test"]), "vm": ("web-2, web-1", ["web-1", "web-2"]),
          "at": "03:30", "keep": ("14d, 6m", "14d,6m"), "to": "{dir}/other", "freeze_timeout": "30s",
          "expect": "ready", "secrets": "{secrets_text}"},
         required="label zone keep to secrets", follows={"every": "keep"}, skipped="all",
         together={"to": {"secrets": "{secrets_text}"}}),
    Form("policy set", "policy create hourly --do snapshot --label env=prod --zone UTC", "policy show hourly",
         "backups?tab=policies", row("hourly"), only="all", required="all", follows={"all": "label"}),
    Form("policy set", "policy create copies --do follow --from {dir}/backups --zone UTC --test off",
         "policy show copies", "backups?tab=policies", row("copies"),
         {"from": ("{dir}/backups/", "{dir}/backups"), "pool": "copies",
          "map_pool": ("a=copies, b=copies", ["a=copies", "b=copies"]),
          "map_network": ["a=default"], "late_after": "2h"},
         only="from pool map_pool map_network late_after", required="from", together={"from": {"secrets": ""}},
         needs_xfs=True),
    Form("notify set", "notify create mail --smtp smtp://127.0.0.1:{port} --to a@example.org --user ops "
         "--secret-file {dir}/secret", "notify list", "notifications", row("mail"),
         {**NOTIFY_FILTERS, "to": ("b@example.org, c@example.org; d@example.org",
                                   ["b@example.org", "c@example.org", "d@example.org"]),
          "from": "x@example.org", "user": "other", "secret_file": "pass word", "ca_file": "{ca_text}"},
         required="to user secret_file", skipped="smtp tls"),
    Form("notify set", "notify create relay --smtp smtp://127.0.0.1:{port} --to a@example.org", "notify list",
         "notifications", row("relay"), {"smtp": "smtp://localhost:{port}"}, only="smtp tls", required="smtp"),
    Form("notify set", "notify create chat --webhook http://127.0.0.1:{port}/a", "notify list", "notifications",
         row("chat"), {"webhook": "http://127.0.0.1:{port}/b", "secret_file": "key"},
         only="webhook format secret_file", required="webhook"),
    Form("notify set", "notify create pulse --heartbeat http://127.0.0.1:{port}/a", "notify list", "notifications",
         row("pulse"), {"heartbeat": "http://127.0.0.1:{port}/b", "every": "5m"}, only="heartbeat every",
         required="heartbeat"),
    Form("sso set", "sso set --issuer {mirror}/a --client-id blixard --cli-client-id cli --session 1h",
         "sso show", "access", ("Change", "Change the provider"),
         {"issuer": "{mirror}/b", "client_id": "other", "secret_file": "secret", "cli_client_id": "shell",
          "cli_secret_file": "secret", "ca_file": "{ca_text}", "groups_claim": "roles", "scope": "openid email",
          "session": "2h"}, required="issuer client_id",
         together={"issuer": {"ca_file": "", "secret_file": "", "cli_secret_file": ""}}),
    Form("cluster set", "cluster set --keep-deleted 2d", "cluster status", "nodes", ("Cluster", "Change settings"),
         {"voters": "3", "failover_after": "1m", "keep_deleted": "3d", "verify_every": "7d", "max_migrations": "4",
          "shutdown_drain": "5m", "node_bandwidth": "1G", "migration_bandwidth": "200M", "notify_after": "2m"}),
]

#: Parameters that change no stored setting. Other tests cover their effects.
NOT_SETTINGS = {
    "vm set": "name tenant select eject no_preempt new_tpm renew_keys reset_variables skip_cloud_init_check",
    "disk set": "disk tenant", "service set": "name tenant", "network set": "name", "quota set": "tenant",
    "policy set": "name tenant pause resume init merge_secrets", "notify set": "name", "sso set": "no_check",
}
#: How the node spells some of the examples.
STORED = {"10%": "1/10", "sat,sun": "sat-sun", "+10G": "60G", "move": "migrate"}
