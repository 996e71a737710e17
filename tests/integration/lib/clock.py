"""A program whose calendar is ahead.

libfaketime will not do for a node: it also moves the deadlines of monotonic timers, whatever
FAKETIME_DONT_FAKE_MONOTONIC says. The node then spins, or ends if the host has been up for less than the offset.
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
    """The environment of a program whose calendar is so far ahead. Its library goes into `folder`."""
    library = str(directory / f"later-{hours}.so")
    subprocess.run(["g++", "-shared", "-fPIC", f"-DHOURS={hours}", "-o", library, "-xc++", "-"], input=SOURCE,
                   text=True, check=True)
    return {"LD_PRELOAD": library, "ASAN_OPTIONS": "verify_asan_link_order=0"}
