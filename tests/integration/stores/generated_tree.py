"""Generates random directory trees, and describes a tree in all that an archive has to keep of it."""
import collections
import errno
import hashlib
import os
import stat
import struct

MIB = 1 << 20
POSIX = {"links", "holes", "owners", "attributes", "acls", "any names", "devices"}
FEATURES = {"ext2": POSIX, "ext4": POSIX, "xfs": POSIX, "btrfs": POSIX, "ntfs": {"links", "holes", "attributes"},
            "vfat": set()}
NAMES = ["a", "-rf", ".hidden", "Büro plan", "%s", "[x]", "日本語", "long" * 50]
ANY_NAMES = ["*", "line\n", "a\\n", "x:y", " ", os.fsdecode(b"\xff\x1b")]
KINDS = {"": ["file", "directory"], "links": ["link", "hard link"], "holes": ["sparse"], "devices": ["device"]}
NO_ID = 0xffffffff


def acl(random):
    entries = [(1, NO_ID), (2, random.randrange(1 << 31)), (4, NO_ID), (8, 1002), (16, NO_ID), (32, NO_ID)]
    return struct.pack("<I", 2) + b"".join(struct.pack("<HHI", tag, random.randrange(8), who) for tag, who in entries)


def write_sparse(random, path):
    with open(path, "wb") as file:
        for _ in range(random.randrange(4)):
            file.seek(random.randrange(8) * MIB)
            file.write(random.randbytes(random.choice([1, 5000])))
        file.truncate(8 * MIB + random.randrange(2))


def add_metadata(random, path, features):
    if "owners" in features:
        os.lchown(path, random.choice([0, 1000, 1_234_567_890]), random.choice([0, 100, 4_000_000_000]))
        if not path.is_symlink():
            path.chmod(random.randrange(0o10000))
    if not path.is_symlink() and (path.is_file() or path.is_dir()):
        names = ["user.a", "user.b=c%d", *(["trusted.t", "security.selinux"] if "owners" in features else [])]
        for name in random.sample(names, random.randrange(3) if "attributes" in features else 0):
            os.setxattr(path, name, random.randbytes(random.choice([0, 1, 100])))
        for kind in ("access", "default") if path.is_dir() else ("access",):
            if "acls" in features and random.randrange(2):
                os.setxattr(path, f"system.posix_acl_{kind}", acl(random))
    fraction = random.randrange(10 ** 9) if features else 0  # FAT has even seconds
    os.utime(path, ns=(0, random.randrange(200_000_000, 1_000_000_000) * 2 * 10 ** 9 + fraction), follow_symlinks=False)


def generate(random, root, features, count):
    """Creates the directory `root` with `count` entries, among them one of each kind that the features allow."""
    root.mkdir()
    kinds = [kind for feature in ("", *sorted(features)) for kind in KINDS.get(feature, [])]
    directories, files, made = [root], [], [root]
    for number in range(count):
        name = random.choice(NAMES + (ANY_NAMES if "any names" in features else []))
        path = random.choice(directories) / f"{name}{number}"
        match kinds[number] if number < len(kinds) else random.choice(kinds):
            case "file":
                path.write_bytes(random.randbytes(random.choice([0, 1, 511, 4096, 70_000])))
                files.append(path)
            case "sparse":
                write_sparse(random, path)
                files.append(path)
            case "directory":
                path.mkdir()
                directories += [path] if len(bytes(path)) < 1000 else []
            case "link":
                path.symlink_to(random.choice(["/etc/passwd", "../none", "far/" * 60 + "away"]))
            case "hard link":
                path.hardlink_to(random.choice(files))
            case "device":
                os.mknod(path, random.choice([stat.S_IFIFO, stat.S_IFCHR]), os.makedev(1, 3))
        made.append(path)
    for path in made:
        add_metadata(random, path, features)


def mebibytes_with_data(path):
    """File systems differ in their block sizes, so holes are compared coarsely."""
    found, at = set(), 0
    with open(path, "rb") as file:
        try:
            while True:
                begin = os.lseek(file.fileno(), at, os.SEEK_DATA)
                at = os.lseek(file.fileno(), begin, os.SEEK_HOLE)
                found.update(range(begin // MIB, (at - 1) // MIB + 1))
        except OSError as error:
            if error.errno != errno.ENXIO:
                raise
    return found


def describe(root, features):
    """Returns {(path, property): value}."""
    out, names = {}, collections.defaultdict(list)
    for path in [root, *sorted(root.rglob("*"))]:
        name, status = str(path.relative_to(root)), path.lstat()
        names[status.st_ino].append(name)
        facts = {"type": stat.S_IFMT(status.st_mode), "time": status.st_mtime_ns, "first name": names[status.st_ino][0],
                 "attributes": {key: os.getxattr(path, key, follow_symlinks=False)
                                for key in os.listxattr(path, follow_symlinks=False) if "SGI_ACL" not in key}}
        if "owners" in features:
            facts |= {"mode": oct(status.st_mode), "owner": (status.st_uid, status.st_gid), "device": status.st_rdev}
        if path.is_symlink():
            facts["target"] = os.readlink(path)
        elif path.is_file():
            facts |= {"content": hashlib.sha256(path.read_bytes()).hexdigest(), "is small": status.st_blocks < 1024}
            if "owners" in features:  # ntfs-3g does not report holes
                facts["data"] = mebibytes_with_data(path)
        out |= {(name, key): value for key, value in facts.items()}
    return out
