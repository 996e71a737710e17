"""Runs a program with its wall clock set ahead.

libfaketime does not work for a node: it also shifts the deadlines of monotonic timers, even with
FAKETIME_DONT_FAKE_MONOTONIC. The node then spins, or exits if the host's uptime is less than the offset.
"""
import struct
import subprocess

SOURCE = """
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/timex.h>
#include <time.h>
#include <unistd.h>
static volatile long* seconds;
__attribute__((constructor)) static void map_offset() {
  const int fd = open(OFFSET_FILE, O_RDONLY);
  if (fd < 0) return;  // a confined program may not read it
  seconds = static_cast<long*>(mmap(nullptr, sizeof(long), PROT_READ, MAP_SHARED, fd, 0));
  close(fd);
}
extern "C" int clock_gettime(clockid_t clock, timespec* now) noexcept {
  const int failed = syscall(SYS_clock_gettime, clock, now);
  if (clock == CLOCK_REALTIME && seconds != nullptr) now->tv_sec += *seconds;
  return failed;
}
extern "C" int adjtimex(timex*) noexcept { return TIME_ERROR; }  // NTP does not vouch for this clock
extern "C" time_t time(time_t* out) noexcept {
  timespec now{};
  clock_gettime(CLOCK_REALTIME, &now);
  if (out != nullptr) *out = now.tv_sec;
  return now.tv_sec;
}
"""


class Clock:
    """The wall clock of the programs that run with the environment `env`. It can be set while they run."""

    def __init__(self, directory, name="clock"):
        self.file, library = directory / f"{name}.offset", str(directory / f"{name}.so")
        self.file.write_bytes(bytes(8))
        subprocess.run(["g++", "-shared", "-fPIC", f'-DOFFSET_FILE="{self.file}"', "-o", library, "-xc++", "-"],
                       input=SOURCE, text=True, check=True)
        self.env = {"LD_PRELOAD": library, "ASAN_OPTIONS": "verify_asan_link_order=0"}

    def set_ahead(self, hours):
        with open(self.file, "r+b") as file:
            file.write(struct.pack("l", round(hours * 3600)))


def shifted_clock_env(hours, directory):
    """Builds a preload library in `directory` and returns the environment that sets the clock `hours` ahead."""
    clock = Clock(directory, f"later-{hours}")
    clock.set_ahead(hours)
    return clock.env
