"""A disk image whose boot sector is a complete guest that writes numbered records. It boots almost instantly.

The guest writes and syncs each record to its own block (SeaBIOS does not enable the write cache, so QEMU syncs every
write). It then stores the number in the second sector and prints "done N" on its console. At boot it prints "found
N" with the stored number. The disk keeps the last SLOTS records.
"""
import pathlib
import re
import subprocess
import tempfile

SECTOR = 512
BLOCK = 4096
SLOTS = 8192
BYTES = (SLOTS + 1) * BLOCK
CODE = r"""
.code16
.set number, 0x8000               # six digits, a newline and a zero: the second sector
.set record, 0x9000               # the number and spaces
  xorw %ax, %ax
  movw %ax, %ds
  movw %ax, %es
  movw %ax, %ss
  movw $0x7c00, %sp
  movb %dl, drive
  sti
  cld
  movb $0x42, %ah
  movw $number_place, %si
  int $0x13
  movw $record, %di
  movw $4096, %cx
  movb $' ', %al
  rep stosb
  movw $found, %si
  call say

turn:
  movw $RECORDS, left
next:
  movw $number + 5, %di
carry:                            # increment the number
  incb (%di)
  cmpb $'9', (%di)
  jbe counted
  movb $'0', (%di)
  decw %di
  jmp carry
counted:
  movw $number, %si
  movw $record, %di
  xorl %eax, %eax
  xorl %ebx, %ebx
  movw $6, %cx
digit:
  lodsb
  stosb
  subb $'0', %al
  imull $10, %ebx
  addl %eax, %ebx
  loop digit
  andl $SLOTS - 1, %ebx
  incl %ebx
  shll $3, %ebx
  movl %ebx, record_place + 8
  movw $record_place, %si
  call write
  movw $number_place, %si
  call write
  movw $done, %si
  call say
  decw left
  jnz next
  movl 0x46c, %ebx                # the clock: 18 ticks a second
tick:
  hlt
  movl 0x46c, %eax
  subl %ebx, %eax
  cmpl $TICKS, %eax
  jb tick
  jmp turn

write:
  movw $0x4300, %ax
  movb drive, %dl
  int $0x13
  jc error
  ret
error:
  movw $failed, %si
  call say
  hlt
  jmp error

say:                              # print the word and the number
  call text
  movw $number, %si
text:
  lodsb
  testb %al, %al
  jz printed
  movb %al, %bl
  movw $0x3fd, %dx
busy:
  inb %dx, %al
  testb $0x20, %al
  jz busy
  movb %bl, %al
  movw $0x3f8, %dx
  outb %al, %dx
  jmp text
printed:
  ret

found: .asciz "found "
done: .asciz "done "
failed: .asciz "failed "
drive: .byte 0
left: .word 0
.balign 4
number_place: .word 16, 1, number, 0
  .quad 1
record_place: .word 16, 8, record, 0
  .quad 0
.org 510
.word 0xaa55
"""


def image(records_per_tick=1, ticks=1):
    """Returns the disk image. The guest writes `records_per_tick` records and then sleeps for `ticks` clock ticks.
    There are 18 ticks per second.
    """
    with tempfile.TemporaryDirectory() as directory:
        made, sector = pathlib.Path(directory) / "code.o", pathlib.Path(directory) / "sector"
        values = [f"--defsym={k}={v}" for k, v in (("RECORDS", records_per_tick), ("TICKS", ticks), ("SLOTS", SLOTS))]
        subprocess.run(["as", "--32", *values, "-o", made, "-"], input=CODE.encode(), check=True)
        subprocess.run(
            ["ld", "-m", "elf_i386", "-e", "0", "-Ttext", "0x7c00", "--oformat", "binary"]
            + ["-o", sector, made],
            check=True,
        )
        boot = sector.read_bytes()
    assert len(boot) == SECTOR, len(boot)
    return boot + b"000000\n\0" + bytes(BYTES - SECTOR - 8)


def last(console, word):
    """Returns the highest number that the guest has printed after `word`, or 0 if there is none."""
    return max((int(n) for n in re.findall(rf"^{word} (\d+)", console, re.M)), default=0)


def runs(console):
    """Returns (number found at boot, last number written) for each boot."""
    found = []
    for word, number in re.findall(r"^(found|done) (\d+)", console, re.M):
        if word == "found":
            found.append((int(number), int(number)))
        elif found:
            found[-1] = (found[-1][0], int(number))
    return found


def missing(file, upto):
    """Returns the records up to `upto` that are missing from a replica's file. Only the last SLOTS are checked, and a
    slot may hold a later record, because the guest may still be writing.
    """
    absent = []
    with open(file, "rb") as disk:
        for i in range(max(1, upto - SLOTS + 1), upto + 1):
            disk.seek((i % SLOTS + 1) * BLOCK)
            block = disk.read(BLOCK)
            stored = int(block[:6]) if block[:6].isdigit() and not block[6:].strip(b" ") else 0
            if stored < i or (stored - i) % SLOTS != 0:
                absent.append(i)
    return absent


class Records:
    """Collects the guests' console output from all nodes, and remembers it after a console log is deleted."""

    def __init__(self, nodes, ids):
        self.nodes, self.ids = nodes, ids
        self.runs = {name: {} for name in ids}  # maps (node, number found at boot) to the last number written

    def console(self, node, name):
        logs = node.data.glob(f"vms/{self.ids[name]}/console.log*")
        older_first = sorted(p for p in logs if ".at" not in p.suffixes)[::-1]
        return "".join(p.read_text(errors="replace") for p in older_first)

    def check(self):
        """Reads all consoles and returns the problems found."""
        problems = []
        for name, known in self.runs.items():
            for node in self.nodes:
                console = self.console(node, name)
                if "failed" in console:
                    problems.append(f"{name} has seen an error on node {node.number}")
                stored = runs(console)
                problems += self.duplicates(name, [(*run, node.number) for run in stored])
                for found, at in stored:
                    known[node.number, found] = max(at, known.get((node.number, found), 0))
            problems += self.duplicates(name, [(f, at, node) for (node, f), at in known.items()])
        return problems

    @staticmethod
    def duplicates(name, runs):
        """Reports records that two runs of a guest wrote, which means that the first write was lost."""
        wrote = sorted(run for run in runs if run[1] > run[0])
        return [
            f"{name}: {one[0] + 1} to {one[1]} were done on node {one[2]}, and "
            f"{two[0] + 1} to {two[1]} on node {two[2]}"
            for one, two in zip(wrote, wrote[1:])
            if one[1] > two[0]
        ]

    def done(self, name):
        return max(self.runs[name].values(), default=0)
