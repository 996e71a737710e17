// A fake /proc directory whose contents the test controls.
#pragma once

#include <unistd.h>

#include <filesystem>
#include <fstream>
#include <string>

#include "tests/unit/base/temporary_directory.hpp"

namespace blixard::stats::test {

struct fake_process {
  int cpu_seconds = 0;
  long mebibytes = 0;
  long read_bytes = 0;
  long written_bytes = 0;
  int threads = 1;
  int start = 77;
};

class fake_proc {
 public:
  [[nodiscard]] const std::string& path() const { return directory_.path(); }

  void put(const std::string& name, const std::string& text) const {
    const std::filesystem::path file = directory_ / name;
    std::filesystem::create_directories(file.parent_path());
    std::ofstream{file} << text;
  }

  /// Writes a process's stat and io files. The CPU time is split evenly over the four time fields.
  /// The process name deliberately looks like more fields, to test the parser.
  void process(int pid, const fake_process& p) const {
    const auto n = [](long value) { return std::to_string(value) + " "; };
    const auto ticks = n(p.cpu_seconds * ::sysconf(_SC_CLK_TCK) / 4);
    put(std::to_string(pid) + "/stat",
        n(pid) + "(a) S 9\n9) S 1 1 1 0 -1 4194304 5 6 7 8 " + ticks + ticks + ticks + ticks +
            "20 0 " + n(p.threads) + "0 " + n(p.start) + "999999 " +
            n((p.mebibytes << 20) / ::sysconf(_SC_PAGESIZE)) + "18446744073709551615 1\n");
    put(std::to_string(pid) + "/io", "rchar: 1\nwchar: 2\nread_bytes: " + n(p.read_bytes) +
                                         "\nwrite_bytes: " + n(p.written_bytes) +
                                         "\ncancelled_write_bytes: 3\n");
  }

  /// Writes net/dev with the bytes that the host received from and sent to the tap `bxt1`. The tap
  /// `bxt2` always has 1 received and 2 sent.
  void links(const std::string& holder, long received, long sent) const {
    put(holder + "/net/dev",
        "Inter-|   Receive |  Transmit\n face |bytes packets|bytes packets\n"
        "    lo: 5 5 0 0 0 0 0 0 5 5 0 0 0 0 0 0\n  bxt1: " +
            std::to_string(received) + " 9 0 0 0 0 0 0 " + std::to_string(sent) +
            " 9 0 0 0 0 0 0\nbxt2:1 9 0 0 0 0 0 0 2 9 0 0 0 0 0 0\n");
  }

 private:
  blixard::test::temporary_directory directory_;
};

}  // namespace blixard::stats::test
