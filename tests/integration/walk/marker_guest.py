"""A tiny guest that writes to its disks all the time (pattern.py), and adds a marker when it is told to.

The pattern shows whether a copy is whole and recent. The markers show of which disk and which step it is a copy.

The guest reads a line of six digits from its console, writes them to one of SLOTS sectors of every writable disk, and
answers "ok MARKER PREVIOUS DISKS". PREVIOUS is the last marker that it has in memory, or 000000 after a boot. It also
powers off when the power button is pressed, and releases disks that are being detached. The BIOS knows only the disks
that were present at boot, so after any disk is attached or detached the guest writes to its boot disk alone. The BIOS
does not enable the write cache either, so QEMU flushes every write before it completes.

The BIOS spins while it waits for a write, so the guest writes only nine rounds a second. That is too few for a copy
that takes milliseconds. After a line that ends with "!" it therefore writes without a pause, until the next line or for
HURRIED_ROUNDS.
"""
import functools
import pathlib
import subprocess
import tempfile

import pattern
from pattern import SECTOR

FIRST_SECTOR = 8
SLOTS = 16
NO_MARKER = 0
HURRIED_ROUNDS = 500
CODE = r"""
.code16
.set marker, 0x8000               # the sector to write: six digits and zeroes
.set record, 0x8200               # the sector of a counter
.set writes, 0x8400 - 4           # by drive, from 1: the writes so far
.set booted, 0x8500 - 4           # by drive: the writes at boot
.set failed, 0x8600 - 4           # by drive: whether a write has failed, as it does on a read-only disk
.set hurry, 0x86fe                # the rounds that remain to be written without a pause
.set cluster, 0x1000              # the segment from which a disk is filled
  xorw %ax, %ax
  movw %ax, %ds
  movw %ax, %es
  movw %ax, %ss
  movw $0x7c00, %sp
  sti
  cld
  movw $marker, %di
  movw $0x700, %cx
  rep stosb
  movw $0x0201, %ax               # load the second sector
  movw $0x7e00, %bx
  movw $2, %cx
  movw $0x80, %dx
  int $0x13
  movb 0x475, %al                 # the number of hard disks
  movb %al, drives
  movw $0x602, %dx                # ACPI: enable the power button
  movw $0x100, %ax
  outw %ax, %dx
  movw $0x3fa, %dx                # enable the UART's FIFO
  movb $0xc1, %al
  outb %al, %dx
  call open_disks
  call write_round

idle:
  call pace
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
  call set_pace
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
  movb $'0', written
  movb drives, %cl
drive:
  movw $marker, %di
  call write_sector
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
.org 510
.word 0xaa55

# In the following, %cx is the drive, from 1, %bx the sector, and %di the buffer.
read_sector:
  movb $0x42, %ah
  jmp one_sector
write_sector:
  movb $0x43, %ah
one_sector:
  movl $0x10010, request
  movw $0, request + 6
transfer:
  pushal
  movw %di, request + 4
  movw %bx, request + 8
  movb $0x7f, %dl
  addb %cl, %dl
  movb $0, %al
  movw $request, %si
  int $0x13
  popal
  ret

read_counter:                     # of level %bx
  imulw $-256, %bx
  addw $(2 * LEVELS - 1) * 128, %bx
  movw $record, %di
  jmp read_sector

open_disks:
  movzbw drives, %cx
open_disk:
  xorl %edx, %edx
  movw $LEVELS - 1, %bp
add_counter:
  movw %bp, %bx
  call read_counter
  addl record, %edx
  decw %bp
  jns add_counter
  imulw $4, %cx, %si
  movl %edx, writes(%si)
  movl %edx, booted(%si)
  testl %edx, %edx
  jnz has_data
  cmpw $1, %cx
  je has_data
  call fill
has_data:
  loop open_disk
  ret

fill:
  movw $2 * LEVELS - 1, %bp
fill_cluster:
  pushw %cx
  pushw $cluster
  popw %es
  xorw %di, %di
  xorl %eax, %eax
  movw $128, %cx
  rep stosl
  leaw FILLER(%bp), %ax
  imull $0x01010101, %eax
  movw $127 * 128, %cx
  rep stosl                       # %di wraps to 0
  pushw %ds
  popw %es
  popw %cx
  imulw $128, %bp, %bx
  movl $0x800010, request
  movw $cluster, request + 6
  movb $0x43, %ah
  call transfer
  decw %bp
  jns fill_cluster
  ret

set_pace:                         # from the line's last character, in %al
  movw $0, hurry
  cmpb $'!', %al
  jne done
  movw $HURRIED_ROUNDS, hurry
done:
  ret

pace:
  subw $1, hurry
  jnc write_round
  incw hurry
  hlt
  testb $1, 0x46c                 # the BIOS's timer ticks
  jz done
write_round:
  movzbw drives, %cx
write_disk:
  imulw $4, %cx, %si
  cmpb $0, failed(%si)
  jne next_disk
  incl writes(%si)
  movw writes(%si), %bx
  orw $1 << (LEVELS - 1), %bx
  bsfw %bx, %bx
  call read_counter
  incl record
  movl writes + 4, %eax
  cmpw $2, %cx                    # the system disk's number is increased last
  sbbl $-1, %eax
  movl %eax, record + 4
  movl booted(%si), %eax
  movl %eax, record + 8
  movb %cl, record + 12
  movb drives, %al
  movb %al, record + 13
  call write_sector
  setc failed(%si)
next_disk:
  loop write_disk
  ret

.balign 4
request: .quad 0, 0
.org 1024
"""


@functools.cache
def image():
    """Returns the raw disk image."""
    symbols = {"SLOTS": SLOTS, "FIRST_SECTOR": FIRST_SECTOR, "BUSES": 24, "HURRIED_ROUNDS": HURRIED_ROUNDS,
               "LEVELS": pattern.LEVELS, "FILLER": pattern.FILLER}
    with tempfile.TemporaryDirectory() as directory:
        code, sectors = pathlib.Path(directory) / "code.o", pathlib.Path(directory) / "sectors"
        values = [f"--defsym={name}={value}" for name, value in symbols.items()]
        subprocess.run(["as", "--32", *values, "-o", code, "-"], input=CODE.encode(), check=True)
        subprocess.run(["ld", "-m", "elf_i386", "-e", "0", "-Ttext", "0x7c00", "--oformat", "binary", "-o", sectors,
                        code], check=True)
        return sectors.read_bytes() + pattern.FILLED[sectors.stat().st_size:]


def with_marker(markers, number):
    """Returns the markers of a disk after `number` was written to it."""
    return frozenset(n for n in markers if n % SLOTS != number % SLOTS) | {number}


def markers_in(data):
    starts = range(FIRST_SECTOR * SECTOR, (FIRST_SECTOR + SLOTS) * SECTOR, SECTOR)
    return frozenset(int(data[at:at + 6]) for at in starts if data[at:at + 6].isdigit())


@functools.lru_cache(maxsize=32)
def without_pattern(markers, is_system_disk):
    """Returns the content of a disk that has these markers, apart from its counters."""
    data = bytearray(image() if is_system_disk else pattern.FILLED)
    for number in markers:
        at = (FIRST_SECTOR + number % SLOTS) * SECTOR
        data[at:at + SECTOR] = (b"%06d" % number).ljust(SECTOR, b"\0")
    return bytes(data)
