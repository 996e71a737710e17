"""A disk that boots only with UEFI.

Its unsigned boot loader increments a counter in a firmware variable and prints each value after storing it. The
first number printed after a boot therefore shows which variable store the VM has.
"""
import os
import re
import shutil
import struct
import subprocess
import unittest

USUAL_PLACE = "/EFI/BOOT/BOOTX64.EFI"
PARTITION = (2048, 14336)  # first block, number of blocks
SIGNATURE = b"blix"

# The loader calls UEFI services by their table indexes, which the specification fixes.
LOADER = r"""
typedef unsigned long word;
typedef word __attribute__((ms_abi)) (*service)(const void*, const void*, word, word, void*);
enum { con_out = 8, runtime_services = 11, boot_services = 12 };
enum { output_string = 1, get_variable = 9, set_variable = 11, stall = 31, set_watchdog = 32 };

__attribute__((ms_abi)) word start(void* image, service** system) {
  const word owner[2] = {0x64726178696c62, 1};
  const unsigned short name[2] = {'n', 0};
  word count = 0, size = sizeof count;
  system[boot_services][set_watchdog](0, 0, 0, 0, 0);
  system[runtime_services][get_variable](name, owner, 0, (word)&size, &count);
  for (;;) {
    unsigned short line[] = {'n', '=', 0, 0, 0, 0, 0, 0, ';', '\r', '\n', 0};
    ++count;
    if (system[runtime_services][set_variable](name, owner, 7, sizeof count, &count) != 0) return 1;
    for (word rest = count, at = 7; at >= 2; rest /= 10) line[at--] = '0' + rest % 10;
    system[con_out][output_string](system[con_out], line, 0, 0, 0);
    system[boot_services][stall]((void*)200000, 0, 0, 0, 0);
  }
}
"""


def require():
    missing = [tool for tool in ("qemu-system-x86_64", "gcc", "ld", "mformat") if shutil.which(tool) is None]
    if not os.path.exists("/usr/share/OVMF/OVMF_CODE_4M.fd"):
        missing.append("ovmf")
    if missing:
        raise unittest.SkipTest(f"not installed: {', '.join(missing)}")


def loader(directory):
    built, linked = directory / "loader.o", directory / "loader.efi"
    subprocess.run(["gcc", "-xc", "-c", "-O1", "-fpic", "-ffreestanding", "-fno-stack-protector", "-mno-red-zone",
                    "-fno-ident", "-fno-asynchronous-unwind-tables", "-o", built, "-"],
                   input=LOADER.encode(), check=True)
    subprocess.run(["ld", "-m", "i386pep", "--subsystem", "10", "-e", "start", "-s", "-o", linked, built], check=True)
    return linked


def disk(file, program, place=USUAL_PLACE):
    """Writes an MBR disk with one EFI partition that holds `program` at the path `place`."""
    first, blocks = PARTITION
    entry = struct.pack("<B3xB3xII", 0, 0xEF, first, blocks)
    file.write_bytes((bytes(440) + SIGNATURE + bytes(2) + entry).ljust(510, b"\0") + b"\x55\xaa")
    os.truncate(file, (first + blocks) * 512)
    partition = ("-i", f"{file}@@{first * 512}")
    subprocess.run(["mformat", *partition, "-T", str(blocks), "-h", "64", "-s", "32", "::"], check=True)
    subprocess.run(["mmd", *partition, "::/EFI", "::" + os.path.dirname(place)], check=True)
    subprocess.run(["mcopy", *partition, program, "::" + place], check=True)
    return file


def stored(variables):
    """Returns the counter stored in `variables`, the content of the firmware's flash."""
    ours = re.escape(struct.pack("<QQ", 0x64726178696c62, 1) + "n\0".encode("utf-16-le"))
    return max((int.from_bytes(n, "little") for n in re.findall(ours + rb"(..)\0{6}", variables, re.S)), default=0)


def printed_numbers(lines):
    return [int(n) for n in re.findall(r"n=(\d{6});", "\n".join(lines))]
