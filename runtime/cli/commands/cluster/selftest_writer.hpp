// The guest's side of the self-test's check that a snapshot holds one instant of a busy disk.
//
// The guest fills its 16 MiB disk with data. It then writes a rising number to one sector, and the
// same number to a later one, again and again. At any instant the first number equals the second or
// is one higher. Both sectors are near the end, so the guest writes them while the rest is copied.
// One is followed by data that never changes and the other is not, which QEMU 7.2 treats
// differently.
#pragma once

#include <cstdint>
#include <sstream>
#include <string>

namespace blixard::cli::selftest_writer {

/// Starts the writer. Prints what read_script would print after its first round.
inline constexpr const char* start_script = R"(exec 2>/dev/null
while cat /bin/busybox; do :; done | dd of=/dev/vda bs=1M seek=1 count=15 iflag=fullblock conv=fsync || exit
put() { dd if=/tmp/number of=/dev/vda seek=$1 oflag=direct; }
round() { n=$((n + 1)); printf '%-511d\n' $n >/tmp/number; put 30720 && put 32767; }
round || exit
echo $n $n $(dd if=/dev/vda bs=1M skip=1 count=14 iflag=direct | md5sum)
while [ ! -e /tmp/stop ] && round; do :; done </dev/null >/dev/null &)";
inline constexpr const char* stop_script = "touch /tmp/stop";
/// Prints the two numbers, and a checksum of the data before them.
inline constexpr const char* read_script = R"(exec 2>/dev/null
get() { dd if=/dev/vda iflag=direct "$@"; }
echo $(get skip=30720 count=1) $(get skip=32767 count=1) $(get bs=1M skip=1 count=14 | md5sum))";

/// Compares the output of start_script with that of read_script in a clone. Returns what is wrong
/// with the snapshot, or an empty string.
[[nodiscard]] inline std::string fault_in(const std::string& original, const std::string& clone) {
  struct content {
    std::int64_t first = 0;
    std::int64_t second = 0;
    std::string checksum;
    explicit content(const std::string& text) {
      std::istringstream{text} >> first >> second >> checksum;
    }
  };
  const content before{original};
  const content copy{clone};
  if (copy.checksum.empty() || copy.checksum != before.checksum || copy.second < before.second)
    return "lacks data that the guest had written before";
  if (copy.first != copy.second && copy.first != copy.second + 1)
    return "mixes data from different moments";
  return {};
}

}  // namespace blixard::cli::selftest_writer
