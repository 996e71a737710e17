"""A guest that fits in a boot sector and writes a marker to its disks when it is told to.

It reads a line of six digits from its console, writes them to one of SLOTS sectors of every writable disk, and answers
"ok MARKER PREVIOUS DISKS". PREVIOUS is the last marker that it has in memory, or 000000 after a boot. It also powers
off when the power button is pressed, and releases disks that are being detached. The BIOS knows only the disks that
were present at boot, so after any disk is attached or detached the guest writes to its boot disk alone.
"""
import pathlib
import subprocess
import tempfile

SECTOR = 512
FIRST_SECTOR = 8
SLOTS = 16
BYTES = 1 << 20
NO_MARKER = 0
CODE = r"""
.code16
.set marker, 0x8000               # the sector to write: six digits and zeroes
  xorw %ax, %ax
  movw %ax, %ds
  movw %ax, %es
  movw %ax, %ss
  movw $0x7c00, %sp
  sti
  cld
  movw $marker, %di
  movw $512, %cx
  rep stosb
  movb 0x475, %al                 # the number of hard disks
  movb %al, drives
  movw $0x602, %dx                # ACPI: enable the power button
  movw $0x100, %ax
  outw %ax, %dx
  movw $0x3fa, %dx                # enable the UART's FIFO
  movb $0xc1, %al
  outb %al, %dx

idle:
  hlt
  movw $0x600, %dx
  inw %dx, %ax
  testb $1, %ah
  jz hotplug
  movw $0x604, %dx                # power off
  movw $0x2000, %ax
  outw %ax, %dx
hotplug:                          # QEMU's ACPI hot-plug registers, for each bus
  xorl %ecx, %ecx
  movb $BUSES, %cl
bus:
  leal -1(%ecx), %eax
  movw $0xcd0, %dx
  outl %eax, %dx
  movb $0xc0, %dl
  inl %dx, %eax                   # the slots that were filled
  movl %eax, %ebx
  movb $0xc4, %dl
  inl %dx, %eax                   # the slots to release
  orl %eax, %ebx
  jz unchanged
  movb $1, drives
  movb $0xc8, %dl
  outl %eax, %dx
unchanged:
  loop bus

input:
  movw $0x3fd, %dx
  inb %dx, %al
  testb $1, %al
  jz idle
  movb $0xf8, %dl
  inb %dx, %al
  cmpb $'0', %al
  jb line
  movw $digits, %di               # shift the digit in
  leaw 1(%di), %si
  movw $5, %cx
  rep movsb
  stosb
  jmp input

line:
  cmpb $'0', digits
  jb input                        # the beginning of the line was lost
  movw $digits, %si
  movw $marker, %di
  xorw %bx, %bx
  movw $6, %cx
digit:
  lodsb
  stosb
  subb $'0', %al
  cbw
  imulw $10, %bx
  addw %ax, %bx
  loop digit
  andw $SLOTS - 1, %bx
  addw $FIRST_SECTOR, %bx
  movw %bx, request + 8
  movb $'0', written
  movb drives, %cl
drive:
  movb $0x7f, %dl
  addb %cl, %dl
  movw $1, request + 2
  movw $request, %si
  movw $0x4300, %ax
  int $0x13
  jc read_only
  incb written
read_only:
  loop drive
  movw $answer, %si
print:
  movw $0x3fd, %dx
  inb %dx, %al
  testb $0x20, %al
  jz print
  lodsb
  movb $0xf8, %dl
  outb %al, %dx
  cmpb $'\n', %al
  jne print
  movw $digits, %si
  movw $previous, %di
  movw $6, %cx
remember:
  movsb
  movb $' ', -1(%si)
  loop remember
  jmp input

answer: .ascii "ok "
digits: .ascii "       "
previous: .ascii "000000 "
written: .ascii "0\n"
drives: .byte 0
.balign 4
request: .word 16, 1, marker, 0
  .quad 0
.org 510
.word 0xaa55
"""


def image():
    """Returns the raw disk image."""
    with tempfile.TemporaryDirectory() as directory:
        code, sector = pathlib.Path(directory) / "code.o", pathlib.Path(directory) / "sector"
        values = [f"--defsym={k}={v}" for k, v in (("SLOTS", SLOTS), ("FIRST_SECTOR", FIRST_SECTOR), ("BUSES", 24))]
        subprocess.run(["as", "--32", *values, "-o", code, "-"], input=CODE.encode(), check=True)
        subprocess.run(["ld", "-m", "elf_i386", "-e", "0", "-Ttext", "0x7c00", "--oformat", "binary", "-o", sector,
                        code], check=True)
        return sector.read_bytes().ljust(BYTES, b"\0")


def with_marker(markers, number):
    """Returns the markers of a disk after `number` was written to it."""
    return frozenset(n for n in markers if n % SLOTS != number % SLOTS) | {number}


def markers_in(path):
    """Returns the markers in a raw or qcow2 file."""
    with open(path, "rb") as file:
        data = file.read((FIRST_SECTOR + SLOTS) * SECTOR)
    if data.startswith(b"QFI\xfb"):
        with tempfile.NamedTemporaryFile() as raw:
            subprocess.run(["qemu-img", "dd", "-U", "-f", "qcow2", "-O", "raw", f"if={path}", f"of={raw.name}",
                            f"bs={SECTOR}", f"count={FIRST_SECTOR + SLOTS}"], check=True)
            return markers_in(raw.name)
    starts = range(FIRST_SECTOR * SECTOR, len(data), SECTOR)
    return frozenset(int(data[at:at + 6]) for at in starts if data[at:at + 6].isdigit())
