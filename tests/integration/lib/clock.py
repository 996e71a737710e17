"""Runs a program with its wall clock set ahead.

libfaketime does not work for a node: it also shifts the deadlines of monotonic timers, even with
FAKETIME_DONT_FAKE_MONOTONIC. The node then spins, or exits if the host's uptime is less than the offset.
"""
import subprocess

SOURCE = """
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
extern "C" int clock_gettime(clockid_t clock, timespec* now) noexcept {
  const int failed = syscall(SYS_clock_gettime, clock, now);
  if (clock == CLOCK_REALTIME) now->tv_sec += HOURS * 3600;
  return failed;
}
extern "C" time_t time(time_t* out) noexcept {
  timespec now{};
  clock_gettime(CLOCK_REALTIME, &now);
  if (out != nullptr) *out = now.tv_sec;
  return now.tv_sec;
}
"""


def shifted_clock_env(hours, directory):
    """Builds a preload library in `directory` and returns the environment that sets the clock `hours` ahead."""
    library = str(directory / f"later-{hours}.so")
    subprocess.run(["g++", "-shared", "-fPIC", f"-DHOURS={hours}", "-o", library, "-xc++", "-"], input=SOURCE,
                   text=True, check=True)
    return {"LD_PRELOAD": library, "ASAN_OPTIONS": "verify_asan_link_order=0"}
