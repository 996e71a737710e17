"""Starts Ceph and GlusterFS for against_ceph.py, each with a guest on a disk with three replicas. Only call this in the
namespaces of bare_guest.py, which also end the servers.
"""
from __future__ import annotations

import json
import os
import pathlib
import shutil
import subprocess
import uuid
from collections.abc import Sequence

from bare_guest import MIB, Guest, command, text_of, until
from compare import Failed

PROGRAMS = ("ceph-mon", "ceph-mgr", "ceph-osd", "glusterd")
OSDS = 3
CEPH_LOGS = ("asok auth bdev bluefs bluestore buffer client context crush filer filestore finisher heartbeatmap "
             "journal journaler lockdep mgr mgrc mon monc ms objclass objectcacher objecter optracker osd paxos "
             "perfcounter rados rbd rocksdb throttle timer tp").split()


def spawn(log: pathlib.Path, *words: object, stdin: int = subprocess.DEVNULL, **env: str) -> int:
    with open(log, "ab") as out:
        return subprocess.Popen([str(w) for w in words], stdin=stdin, stdout=out, stderr=out,
                                env={**os.environ, **env}).pid


def machine_of(qemu: int) -> list[str]:
    """Returns the flags of a running QEMU for its machine, accelerator, processor and I/O thread."""
    words = text_of(f"/proc/{qemu}/cmdline").split("\0")
    flags = [w for flag in ("-machine", "-accel", "-cpu") for w in (flag, words[words.index(flag) + 1])]
    return flags + ["-object", "iothread,id=disks"] * ("iothread,id=disks" in words)


def start_guest(home: pathlib.Path, machine: Sequence[str], blockdev: str, servers: Sequence[int]) -> Guest:
    os.mkfifo(home / "console.in")
    qemu = spawn(home / "console.log", "qemu-system-x86_64", *machine, "-m", "64M", "-nodefaults", "-no-user-config",
                 "-display", "none", "-chardev", "stdio,id=console,signal=off", "-serial", "chardev:console",
                 "-blockdev", f"{blockdev},cache.direct=on,node-name=below,discard=unmap",
                 "-blockdev", "driver=raw,node-name=disk,file=below,discard=unmap,detect-zeroes=unmap",
                 "-device", "virtio-blk-pci,drive=disk" + ",iothread=disks" * ("-object" in machine),
                 stdin=os.open(home / "console.in", os.O_RDWR))
    return Guest(home, qemu, servers)


class Ceph:
    """One monitor, one manager and three BlueStore OSDs, with the settings for SSDs and encrypted connections."""

    def __init__(self, home: pathlib.Path, mebibytes: int) -> None:
        home.mkdir()
        self.home, self.mebibytes, self.conf, fsid = home, mebibytes, home / "ceph.conf", uuid.uuid4()
        self.write_settings(fsid)
        self.create_keys()
        command("monmaptool", "--create", "--fsid", fsid, "--addv", "a", "[v2:127.0.0.1:3300]", home / "monmap")
        command("ceph-mon", "-c", self.conf, "-i", "a", "--mkfs", "--monmap", home / "monmap")
        self.pids = [self.daemon("mon", "a")]
        for flag in ("noscrub", "nodeep-scrub"):
            self.ceph("osd", "set", flag)
        for setting in ("telemetry/enabled", "devicehealth/enable_monitoring"):
            self.ceph("config", "set", "mgr", f"mgr/{setting}", "false", "--force")
        (home / "mgr").mkdir()
        self.pids += [self.daemon("mgr", "x"), *map(self.start_osd, range(OSDS))]
        until("the OSDs", lambda: json.loads(self.ceph("osd", "stat", "-f", "json"))["num_up_osds"] == OSDS)
        self.ceph("osd", "pool", "create", "disks", 32, 32, "replicated", "--size", 3)
        until("clean placement groups", self.is_clean)

    def write_settings(self, fsid: uuid.UUID) -> None:
        home = self.home
        settings = {
            "fsid": fsid, "mon_host": "v2:127.0.0.1:3300", "public_addr": "127.0.0.1", "cluster_addr": "127.0.0.1",
            "ms_bind_msgr1": "false", "keyring": home / "keyring", "run_dir": home, "crash_dir": home,
            "log_file": home / "$name.log", "mon_cluster_log_file": home / "cluster.log", "mon_data": home / "mon",
            "mgr_data": home / "mgr", "osd_data": home / "osd$id", "auth_allow_insecure_global_id_reclaim": "false",
            **{f"ms_{side}_mode": "secure" for side in ("cluster", "service", "client")},
            "mgr_initial_modules": "iostat", "mgr_stats_period": 1, "mgr_tick_period": 1, "mon_data_avail_crit": 1,
            "osd_crush_chooseleaf_type": 0, "osd_pool_default_pg_autoscale_mode": "off", "osd_heartbeat_grace": 120,
            "osd_objectstore": "bluestore", "bluestore_block_create": "false", "osd_memory_target": 1200 * MIB,
            "bluestore_debug_enforce_settings": "ssd", "bluestore_default_buffered_read": "false",
            "osd_enable_op_tracker": "false", **{f"debug_{name}": "0/0" for name in CEPH_LOGS}}
        lines = [f"{key} = {value}" for key, value in settings.items()]
        self.conf.write_text("\n".join(["[global]", *lines, "[client]", "log_file =", ""]))

    def create_keys(self) -> None:
        keyring = self.home / "keyring"
        command("ceph-authtool", "-C", keyring, "-g", "-n", "mon.", "--cap", "mon", "allow *")
        for who in ("client.admin", "mgr.x", *(f"osd.{n}" for n in range(OSDS))):
            rights = "allow profile osd" if who.startswith("osd") else "allow *"
            command("ceph-authtool", keyring, "-g", "-n", who, "--cap", "mon", rights, "--cap", "mgr", rights,
                    "--cap", "osd", "allow *")

    def start_osd(self, number: int) -> int:
        """Its file is written in full, so that the host's file system allocates nothing during the runs."""
        directory, own = self.home / f"osd{number}", uuid.uuid4()
        directory.mkdir()
        command("dd", "if=/dev/zero", f"of={directory}/block", "bs=4M", f"count={(self.mebibytes * 3 + 900) // 4}",
                "oflag=direct", "conv=fsync")
        self.ceph("osd", "create", own)
        command("ceph-osd", "-c", self.conf, "-i", number, "--mkfs", "--osd-uuid", own, "--no-mon-config")
        return self.daemon("osd", str(number))

    def daemon(self, kind: str, name: str) -> int:
        return spawn(self.home / f"{kind}.{name}.out", f"ceph-{kind}", "-c", self.conf, "-f", "-i", name,
                     TCMALLOC_MAX_TOTAL_THREAD_CACHE_BYTES=str(128 * MIB))  # as in Debian's units

    def ceph(self, *words: object) -> str:
        return command("ceph", "-c", self.conf, "--connect-timeout", 60, *words)

    def is_clean(self) -> bool:
        groups = json.loads(self.ceph("status", "-f", "json"))["pgmap"]
        return groups["num_pgs"] >= 32 and [s["state_name"] for s in groups["pgs_by_state"]] == ["active+clean"]

    def check_replicas(self) -> None:
        if not self.is_clean():
            raise Failed("Ceph's placement groups are not clean")

    def guest(self, image: pathlib.Path, machine: Sequence[str]) -> Guest:
        command("rbd", "-c", self.conf, "import", "--no-progress", image, "disks/disk")
        command("rbd", "-c", self.conf, "resize", "--no-progress", "--size", self.mebibytes, "disks/disk")
        blockdev = f"driver=rbd,pool=disks,image=disk,conf={self.conf},user=admin"
        return start_guest(self.home, machine, blockdev, self.pids)


def hide_gluster_directories(home: pathlib.Path) -> None:
    """Gives this mount namespace its own state, logs and /run. Call it before anything else uses /run."""
    shutil.copytree("/var/lib/glusterd/groups", home / "state/groups")
    for own, usual in (("state", "/var/lib/glusterd"), ("log", "/var/log/glusterfs"), ("run", "/run")):
        (home / own).mkdir(exist_ok=True)
        command("mount", "--bind", home / own, usual)


def gluster_guest(home: pathlib.Path, mebibytes: int, image: pathlib.Path, machine: Sequence[str]) -> Guest:
    """One glusterd and three bricks, with the options for VMs and direct I/O."""
    def volume(*words: object) -> str:
        return command("gluster", "--mode=script", "volume", *words)

    host = "192.0.2.1"  # on the loopback interface, because GlusterFS refuses bricks on 127.0.0.1
    command("ip", "address", "add", f"{host}/32", "dev", "lo")
    spawn(home / "glusterd.out", "glusterd", "-N", "--log-level", "ERROR")
    until("glusterd", lambda: volume("list") is not None)
    volume("create", "v", "replica", 3, *(f"{host}:{home}/brick{n}" for n in range(3)), "force")
    volume("set", "v", "group", "virt")
    volume("set", "v", "performance.strict-o-direct", "on", "network.remote-dio", "disable",
           "diagnostics.brick-log-level", "ERROR")
    volume("start", "v")
    disk = f"gluster://{host}/v/disk"
    until("the volume", lambda: command("qemu-img", "create", "-f", "raw", disk, f"{mebibytes}M"), every=1)
    command("qemu-img", "convert", "-n", "-f", "raw", "-O", "raw", image, disk)
    servers = [int(name.parent.name) for name in pathlib.Path("/proc").glob("[0-9]*/cmdline")
               if pathlib.Path(text_of(name).split("\0")[0]).name.startswith("gluster")]
    address = f"server.0.type=inet,server.0.host={host},server.0.port=24007"
    return start_guest(home, machine, f"driver=gluster,volume=v,path=disk,{address},debug=0", servers)
