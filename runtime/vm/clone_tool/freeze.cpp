#include "runtime/vm/clone_tool/freeze.hpp"

#include <cstdint>

#include "runtime/vm/clone_tool/protocol.hpp"

namespace blixard::clone_tool {
namespace {

constexpr std::string_view holding_cgroup = "/blixard-held";
constexpr int rounds_max = 100;

/// Returns true if the process is a kernel thread or has exited.
bool is_kernel_thread(long pid) {
  constexpr long kernel_thread = 0x200000;
  const auto stat = read_file(text{"/proc/", pid, "/stat"});
  auto rest = stat.view();
  for (auto all = rest; !all.empty(); all.remove_prefix(1))
    if (all[0] == ')') rest = all;  // the last ')' ends the process name
  for (int before_flags = 7; before_flags > 0; --before_flags) take_until(rest, ' ');
  return stat.empty() || (number_in(rest) & kernel_thread) != 0;
}

/// Calls `visit` with the pid of each process in the cgroup.
template <class visitor>
void each_process(const text& group, visitor visit) {
  const file list{text{group, "/cgroup.procs"}.c_str(), O_RDONLY};
  long pid = 0;
  for (auto chunk = list.read(); !chunk.empty(); chunk = list.read()) {
    for (const char c : chunk.view()) {
      if (c == '\n' && pid != 0) visit(pid);
      pid = c == '\n' ? 0 : 10 * pid + (c - '0');
    }
  }
}

long move_to(const text& group, long pid) {
  const long result = write_file(text{group, "/cgroup.procs"}, text{pid}.view());
  return result == -ESRCH ? 0 : result;
}

/// Moves the cgroup's own processes into its holding cgroup. Returns their number, or a negated
/// errno.
long move_to_holding(const text& group, long agent) {
  const long self = call(__NR_getpid);
  const text to{group, holding_cgroup};
  long found = 0;
  each_process(group, [&](long pid) {
    if (found < 0 || pid == agent || call(__NR_getsid, pid) == self || is_kernel_thread(pid))
      return;
    if (found == 0) call(__NR_mkdir, to.c_str(), 0755);
    const long result = move_to(to, pid);
    found = result < 0 ? result : found + 1;
  });
  return found;
}

void empty_holding(const text& group) {
  const text from{group, holding_cgroup};
  for (int round = 0; round < rounds_max && exists(from); ++round) {
    each_process(from, [&](long pid) { move_to(group, pid); });
    if (call(__NR_rmdir, from.c_str()) < 0) sleep_ms(10);  // a process is still exiting
  }
}

}  // namespace

failure freezer::find_groups() {
  for (const char* usual : {"/sys/fs/cgroup", "/sys/fs/cgroup/unified"})
    if (root_.empty() && exists(text{usual, "/cgroup.controllers"})) root_ = text{usual};
  if (root_.empty() && exists(text{directory, "/groups/cgroup.controllers"})) {
    root_ = text{directory, "/groups"};  // mounted by a dead instance
    has_mounted_ = true;
  }
  if (root_.empty()) {
    root_ = text{directory, "/groups"};
    call(__NR_mkdir, root_.c_str(), 0700);
    const long result = call(__NR_mount, "none", root_.c_str(), "cgroup2", 0, 0);
    if (result < 0) return failure_if_error(result, "mount its control groups (cgroup2)");
    has_mounted_ = true;
  }
  const file list{"/proc/self/cgroup", O_RDONLY};
  text line;
  for (auto chunk = list.read(); !chunk.empty(); chunk = list.read()) {
    for (const char c : chunk.view()) {
      auto rest = line.view();
      if (c != '\n') {
        line.add(std::string_view{&c, 1});
      } else if (take_until(rest, '/') == "0::") {
        agent_path_ = text{rest};
        return {};
      } else {
        line = {};
      }
    }
  }
  return failure{"cannot find the agent's cgroup in /proc/self/cgroup"};
}

long freezer::freeze(const text& group) {
  const text control_file{group, "/cgroup.freeze"};
  const auto state = read_file(control_file);
  if (state.empty()) return exists(group) ? -ENOSYS : 0;
  if (state.view()[0] == '1') return 0;
  if (frozen_bytes_ + control_file.view().size() >= frozen_.size()) return -ENOMEM;
  for (const char c : control_file.view()) frozen_[frozen_bytes_++] = c;
  frozen_[frozen_bytes_++] = '\n';
  file{frozen_path, O_WRONLY | O_CREAT | O_APPEND}.write(text{control_file, "\n"}.view());
  const long result = write_file(control_file, "1");
  return result < 0 && exists(group) ? result : 1;
}

long freezer::freeze_below(const text& group, std::string_view except) {
  struct entry {  // struct linux_dirent64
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
      if (one->type != is_directory || name == "." || name == ".." || name == except) continue;
      const long result = freeze(text{group, "/", name});
      if (result < 0) return result;
      found += result;
    }
  }
}

long freezer::freeze_once(long agent) {
  long found = 0;
  text group = root_;
  for (auto rest = agent_path_.view();;) {
    const auto next = take_until(rest, '/');
    const long moved = move_to_holding(group, agent);
    const long frozen = moved < 0 ? moved : freeze_below(group, next);
    if (frozen < 0) return frozen;
    found += moved + frozen;
    if (next.empty()) return found;
    group = text{group, "/", next};
  }
}

failure freezer::freeze_all(long agent) {
  if (const auto problem = find_groups(); !problem.empty()) return problem;
  // Repeat, because processes can fork until they are frozen.
  for (int round = 0; round < rounds_max; ++round) {
    const long found = freeze_once(agent);
    if (found == -ENOSYS) return failure{"its Linux is older than 5.2, and has no cgroup.freeze"};
    if (found <= 0) return failure_if_error(found, "freeze its control groups");
    if (round > 1) sleep_ms(10);
  }
  return failure{"new processes keep starting"};
}

bool freezer::inherit() {
  const file list{frozen_path, O_RDONLY};
  if (list.fd() < 0) return false;
  const long bytes = call(__NR_read, list.fd(), frozen_.data(), frozen_.size());
  frozen_bytes_ = bytes < 0 ? 0 : static_cast<std::size_t>(bytes);
  (void)find_groups();
  return true;
}

void freezer::thaw() {
  if (root_.empty()) return;
  // Empty the holding cgroups before thawing, so that no process ever sees them in use.
  text group = root_;
  empty_holding(group);
  for (auto rest = agent_path_.view(); !rest.empty();) {
    group = text{group, "/", take_until(rest, '/')};
    empty_holding(group);
  }
  for (std::string_view rest{frozen_.data(), frozen_bytes_}; !rest.empty();)
    write_file(text{take_until(rest, '\n')}, "0");
  call(__NR_unlink, frozen_path);
  constexpr int lazily = 2;
  if (has_mounted_) call(__NR_umount2, root_.c_str(), lazily);
  call(__NR_rmdir, text{directory, "/groups"}.c_str());
}

}  // namespace blixard::clone_tool
