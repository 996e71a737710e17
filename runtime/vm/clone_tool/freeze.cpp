#include "runtime/vm/clone_tool/freeze.hpp"

#include <cstdint>

#include "runtime/vm/clone_tool/protocol.hpp"

namespace blixard::clone_tool {
namespace {

constexpr std::string_view pen = "/blixard-held";
constexpr int rounds_max = 100;

/// Or it has ended.
bool is_of_kernel(long pid) {
  constexpr long kernel_thread = 0x200000;
  const auto stat = read_file(text{"/proc/", pid, "/stat"});
  auto rest = stat.view();
  for (auto all = rest; !all.empty(); all.remove_prefix(1))
    if (all[0] == ')') rest = all;  // the last one ends its name
  for (int before_flags = 7; before_flags > 0; --before_flags) take_until(rest, ' ');
  return stat.empty() || (number_in(rest) & kernel_thread) != 0;
}

/// Calls `visit` with each process of the group.
template <class visitor>
void each_process(const text& group, visitor visit) {
  const file list{text{group, "/cgroup.procs"}.c_str(), O_RDONLY};
  long pid = 0;
  for (auto part = list.read(); !part.empty(); part = list.read()) {
    for (const char c : part.view()) {
      if (c == '\n' && pid != 0) visit(pid);
      pid = c == '\n' ? 0 : 10 * pid + (c - '0');
    }
  }
}

long move_to(const text& group, long pid) {
  const long result = write_file(text{group, "/cgroup.procs"}, text{pid}.view());
  return result == -ESRCH ? 0 : result;
}

/// Puts the group's own processes into its pen. Returns as holder::hold_once().
long pen_up(const text& group, long agent) {
  const long self = call(__NR_getpid);
  const text to{group, pen};
  long found = 0;
  each_process(group, [&](long pid) {
    if (found < 0 || pid == agent || call(__NR_getsid, pid) == self || is_of_kernel(pid)) return;
    if (found == 0) call(__NR_mkdir, to.c_str(), 0755);
    const long result = move_to(to, pid);
    found = result < 0 ? result : found + 1;
  });
  return found;
}

void empty_pen(const text& group) {
  const text from{group, pen};
  for (int round = 0; round < rounds_max && exists(from); ++round) {
    each_process(from, [&](long pid) { move_to(group, pid); });
    if (call(__NR_rmdir, from.c_str()) < 0) sleep_ms(10);  // one is about to end
  }
}

}  // namespace

failure holder::find_groups() {
  for (const char* usual : {"/sys/fs/cgroup", "/sys/fs/cgroup/unified"})
    if (root_.empty() && exists(text{usual, "/cgroup.controllers"})) root_ = text{usual};
  if (root_.empty()) {
    root_ = text{directory, "/groups"};
    call(__NR_mkdir, root_.c_str(), 0700);
    const long result = call(__NR_mount, "none", root_.c_str(), "cgroup2", 0, 0);
    if (result < 0) return unless(result, "mount its control groups (cgroup2)");
    has_mounted_ = true;
  }
  const file list{"/proc/self/cgroup", O_RDONLY};
  text line;
  for (auto part = list.read(); !part.empty(); part = list.read()) {
    for (const char c : part.view()) {
      auto rest = line.view();
      if (c != '\n') {
        line.add({&c, 1});
      } else if (take_until(rest, '/') == "0::") {
        way_ = text{rest};
        return {};
      } else {
        line = {};
      }
    }
  }
  return failure{"/proc/self/cgroup does not say where its agent is"};
}

long holder::freeze(const text& group) {
  const text knob{group, "/cgroup.freeze"};
  const auto state = read_file(knob);
  if (state.empty()) return exists(group) ? -ENOSYS : 0;
  if (state.view()[0] == '1') return 0;
  if (frozen_bytes_ + knob.view().size() >= frozen_.size()) return -ENOMEM;
  for (const char c : knob.view()) frozen_[frozen_bytes_++] = c;
  frozen_[frozen_bytes_++] = '\n';
  const long result = write_file(knob, "1");
  return result < 0 && exists(group) ? result : 1;
}

long holder::freeze_below(const text& group, std::string_view but) {
  struct entry {  // of getdents64
    std::uint64_t inode, next;
    std::uint16_t bytes;
    std::uint8_t type;
    char name[1];
  };
  constexpr std::uint8_t is_directory = 4;
  const file list{group.c_str(), O_RDONLY | O_DIRECTORY};
  if (list.fd() < 0) return list.fd();
  alignas(entry) std::array<char, 4096> block;
  long found = 0;
  while (true) {
    const long bytes = call(__NR_getdents64, list.fd(), block.data(), block.size());
    if (bytes <= 0) return bytes < 0 ? bytes : found;
    for (const char* at = block.data(); at < block.data() + bytes;) {
      const auto* one = reinterpret_cast<const entry*>(at);
      const std::string_view name{at + offsetof(entry, name)};
      at += one->bytes;
      if (one->type != is_directory || name == "." || name == ".." || name == but) continue;
      const long result = freeze(text{group, "/", name});
      if (result < 0) return result;
      found += result;
    }
  }
}

long holder::hold_once(long agent) {
  long found = 0;
  text group = root_;
  for (auto rest = way_.view();;) {
    const auto next = take_until(rest, '/');
    const long penned = pen_up(group, agent);
    const long frozen = penned < 0 ? penned : freeze_below(group, next);
    if (frozen < 0) return frozen;
    found += penned + frozen;
    if (next.empty()) return found;
    group = text{group, "/", next};
  }
}

failure holder::hold(long agent) {
  if (const auto wrong = find_groups(); !wrong.empty()) return wrong;
  // Until they are held, programs start others.
  for (int round = 0; round < rounds_max; ++round) {
    const long found = hold_once(agent);
    if (found == -ENOSYS) return failure{"its Linux is older than 5.2, and has no cgroup.freeze"};
    if (found <= 0) return unless(found, "freeze its control groups");
    if (round > 1) sleep_ms(10);
  }
  return failure{"new programs keep coming"};
}

void holder::let_go() {
  if (root_.empty()) return;
  // First, so that nobody who runs finds itself, or another one, in a pen.
  text group = root_;
  empty_pen(group);
  for (auto rest = way_.view(); !rest.empty();) {
    group = text{group, "/", take_until(rest, '/')};
    empty_pen(group);
  }
  for (std::string_view rest{frozen_.data(), frozen_bytes_}; !rest.empty();)
    write_file(text{take_until(rest, '\n')}, "0");
  constexpr int lazily = 2;
  if (has_mounted_) call(__NR_umount2, root_.c_str(), lazily);
  call(__NR_rmdir, text{directory, "/groups"}.c_str());
}

}  // namespace blixard::clone_tool
