"""A boot sector that keeps its data in memory, as a page cache does, until it is asked to shut down.

It prints "ready". When the ACPI power button is pressed, it writes MARKER to the second sector of each disk, and powers
off. A disk therefore has the marker only if its guest was shut down, and not killed.
"""
import small_cd
from harness import eventually

MARKER = b"written at shutdown"
SOURCE = rf"""
    .code16
    xor %ax, %ax; mov %ax, %ds; mov %ax, %es; mov %ax, %ss; mov $0x7c00, %sp; sti
    mov $0x602, %dx; mov $0x100, %ax; out %ax, %dx  # enable the power button
    mov $ready, %si; mov $0x3f8, %dx
1:  lodsb; test %al, %al; jz 2f; out %al, %dx; jmp 1b
2:  hlt; mov $0x600, %dx; in %dx, %ax; test $0x100, %ax; jz 2b
3:  movw $1, sector + 2; mov $0x4300, %ax; mov drive, %dl; mov $sector, %si; int $0x13
    incb drive; cmpb $0x84, drive; jne 3b
    mov $0x604, %dx; mov $0x2000, %ax; out %ax, %dx  # power off
4:  hlt; jmp 4b
drive: .byte 0x80
sector: .word 16, 1, marker, 0; .quad 1
ready: .asciz "ready\r\n"
marker: .ascii "{MARKER.decode()}"
    .org 510
    .word 0xaa55
"""


def image_file(directory):
    file = directory / "caching.raw"
    file.write_bytes(small_cd.boot_image(directory, SOURCE).ljust(1 << 20, b"\0"))
    return str(file)


def wait_until_ready(cluster, vm):
    def lines():
        code, answer = cluster.ctl("vm", "logs", vm)
        return answer["result"]["lines"] if code == 0 else []

    eventually(lambda: f"{vm} is ready: {lines()}", lambda: any("ready" in line for line in lines()))


def marked_replicas(cluster, disk):
    """Returns for each replica of the disk whether it has the marker."""
    shown = cluster.ok("disk", "show", disk)
    files = [cluster.node(copy["node"]).data / "disks" / shown["id"] / "data" for copy in shown["copies"]]
    return [file.read_bytes()[512:].startswith(MARKER) for file in files]
