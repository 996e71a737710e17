#include "runtime/guard/process/cgroup.hpp"

#include <fcntl.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <csignal>
#include <filesystem>
#include <optional>
#include <sstream>
#include <vector>

#include "runtime/base/os/process.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/guard/shared/record.hpp"

namespace blixard::vm {
namespace {

constexpr const char* leaf = "/blixard-node";
constexpr const char* background_leaf = "/blixard-background";
// CPU weights. The node and its guards weigh as much as 500 vCPUs.
constexpr std::uint32_t node_weight = 10'000;  // the kernel's maximum
constexpr std::uint32_t vcpu_weight = 20;
constexpr std::uint32_t background_weight = 10;
// I/O weights. A VM has the default of 100.
constexpr std::uint32_t node_io_weight = 1000;  // BFQ's maximum
constexpr std::uint32_t background_io_weight = 10;
/// Takes effect up to MemoryMin= of the service and of its slice.
constexpr std::uint64_t node_memory_min_bytes = 512 * limits::MiB;
constexpr std::array controllers{"memory", "cpu", "io", "pids"};
constexpr std::uint64_t unlimited = 1ULL << 60U;  // cgroup v1 reports "unlimited" as a huge number

bool list_contains(const std::string& list, std::string_view item) {
  std::istringstream items{list};
  for (std::string one; std::getline(items, one, ',');)
    if (one == item) return true;
  return false;
}

/// Returns this process's group in the v1 hierarchy of `controller`, or in the v2 hierarchy if
/// `controller` is empty.
std::optional<std::string> group_of(const std::string& root, std::string_view controller) {
  std::istringstream groups{read_file(root + "/proc/self/cgroup").value_or("")};
  for (std::string line; std::getline(groups, line);) {
    const auto first = line.find(':');
    const auto second = line.find(':', first + 1);
    if (first == std::string::npos || second == std::string::npos) continue;
    const auto names = line.substr(first + 1, second - first - 1);
    if (controller.empty() ? names.empty() : list_contains(names, controller))
      return line.substr(second + 1);
  }
  return std::nullopt;
}

struct mount_point {
  std::string root_group;  // the group at the mount's root; not "/" in some containers
  std::string path;
};

/// Finds the mount point of a hierarchy, chosen as in group_of(). A line of mountinfo is: id parent
/// device root mount-point options... - type source options
std::optional<mount_point> mount_of(const std::string& root, std::string_view controller) {
  std::istringstream mounts{read_file(root + "/proc/self/mountinfo").value_or("")};
  for (std::string line; std::getline(mounts, line);) {
    const auto dash = line.find(" - ");
    if (dash == std::string::npos) continue;
    std::istringstream front{line};
    std::istringstream back{line.substr(dash + 3)};
    std::string skip;
    std::string type;
    std::string options;
    mount_point m;
    front >> skip >> skip >> skip >> m.root_group >> m.path;
    back >> type >> skip >> options;
    if (controller.empty() ? type == "cgroup2"
                           : type == "cgroup" && list_contains(options, controller))
      return mount_point{m.root_group, root + m.path};
  }
  return std::nullopt;
}

/// Returns the directories from this process's group up to the mount point.
std::vector<std::string> path_to_root(const std::string& root, std::string_view controller) {
  auto group = group_of(root, controller);
  const auto mount = mount_of(root, controller);
  if (!group || !mount) return {};
  if (mount->root_group != "/")
    group = group->starts_with(mount->root_group) ? group->substr(mount->root_group.size()) : "";
  std::vector<std::string> out;
  for (std::string at = *group; !at.empty() && at != "/"; at.resize(at.rfind('/')))
    out.push_back(mount->path + at);
  out.push_back(mount->path);
  return out;
}

/// Reads a number from a file. Returns nothing if the file is missing or contains text such as
/// "max".
std::optional<std::uint64_t> read_number(const std::string& path) {
  const auto text = read_file(path, 64);
  std::uint64_t value = 0;
  if (!text || std::from_chars(text->data(), text->data() + text->size(), value).ec != std::errc{})
    return std::nullopt;
  return value;
}

template <class Number>
void lower(Number& limit, Number to) {
  if (to != 0) limit = limit == 0 ? to : std::min(limit, to);
}

std::uint32_t whole_processors(std::uint64_t quota_us, std::uint64_t period_us) {
  return period_us == 0 ? 0 : static_cast<std::uint32_t>((quota_us + period_us - 1) / period_us);
}

/// Returns true if systemd has delegated the group to its service (Delegate=yes). Write permission
/// does not show that: root can write to every group, and a user to the groups of their session.
bool is_delegated(const std::string& group) {
  const auto has = [&group](const char* mark) {
    char value = 0;
    return ::getxattr(group.c_str(), mark, &value, 1) == 1 && value == '1';
  };
  return group.ends_with(".service") && (has("user.delegate") || has("trusted.delegate"));
}

/// Moves all processes to another group. A group must be empty before it can enable controllers.
bool move_all(const std::string& from, const std::string& to) {
  std::istringstream processes{read_file(from + "/cgroup.procs").value_or("")};
  bool all = true;
  for (std::string pid; std::getline(processes, pid);)
    all = write_control(to + "/cgroup.procs", pid) && all;
  return all;
}

/// Enables ('+') or disables ('-') the controllers. Returns how many of the writes succeeded.
int set_controllers(const std::string& group, char sign) {
  int changed = 0;
  for (const char* name : controllers)
    changed += write_control(group + "/cgroup.subtree_control", sign + std::string(name)) ? 1 : 0;
  return changed;
}

/// Takes effect on drives that use the BFQ scheduler or the I/O cost controller.
void set_io_weight(const std::string& group, std::uint32_t weight) {
  for (const char* file : {"/io.weight", "/io.bfq.weight"})
    write_control(group + file, std::to_string(weight));
}

/// The watcher process: waits until the other end of the pipe is closed, then disables the
/// controllers.
[[noreturn]] void watch(int watcher_pipe, const std::string& group) {
  ::setsid();
  ::prctl(PR_SET_NAME, "blixard-limits");
  ::dup2(watcher_pipe, 0);
  ::close_range(1, ~0U, 0);
  char none = 0;
  while (::read(0, &none, 1) < 0 && errno == EINTR) {
  }
  set_controllers(group, '-');
  ::_exit(0);
}

}  // namespace

bool write_control(const std::string& path, const std::string& text) {
  const unique_fd fd{::open(path.c_str(), O_WRONLY | O_CLOEXEC)};
  return fd && ::write(fd.get(), text.data(), text.size()) == static_cast<ssize_t>(text.size());
}

std::string own_cgroup(const std::string& root) {
  const auto up = path_to_root(root, "");
  return up.empty() ? std::string{} : up.front();
}

cgroup_limits limits_of_own_cgroup(const std::string& root) {
  cgroup_limits out;
  for (const auto& at : path_to_root(root, "")) {
    lower(out.memory_bytes, read_number(at + "/memory.max").value_or(0));
    std::istringstream time{read_file(at + "/cpu.max", 64).value_or("")};
    std::uint64_t quota = 0;
    std::uint64_t period = 0;
    if (time >> quota >> period) lower(out.vcpus, whole_processors(quota, period));
  }
  for (const auto& at : path_to_root(root, "memory")) {
    const auto bytes = read_number(at + "/memory.limit_in_bytes").value_or(0);
    if (bytes < unlimited) lower(out.memory_bytes, bytes);
  }
  for (const auto& at : path_to_root(root, "cpu"))
    lower(out.vcpus, whole_processors(read_number(at + "/cpu.cfs_quota_us").value_or(0),
                                      read_number(at + "/cpu.cfs_period_us").value_or(0)));
  return out;
}

std::string cgroup_for_vms(const std::string& own) {
  return own.ends_with(leaf) ? own.substr(0, own.size() - std::string_view{leaf}.size()) : own;
}

vm_controllers::vm_controllers(const std::string& root) {
  const auto group = cgroup_for_vms(own_cgroup(root));
  if (!is_delegated(group)) return;
  const auto own = group + leaf;
  if (::mkdir(own.c_str(), 0755) != 0 && errno != EEXIST) return;
  std::array<int, 2> watcher_pipe{};
  if (!move_all(group, own) || ::pipe2(watcher_pipe.data(), O_CLOEXEC) != 0) return;
  const unique_fd watched{watcher_pipe[0]};
  watcher_pipe_ = unique_fd{watcher_pipe[1]};
  const auto watcher = ::fork();
  if (watcher == 0) watch(watched.get(), group);
  if (watcher <= 0 || set_controllers(group, '+') == 0) return;
  group_ = group;
  write_control(own + "/cpu.weight", std::to_string(node_weight));
  write_control(own + "/memory.min", std::to_string(node_memory_min_bytes));
  write_control(own + "/memory.swap.max", "0");  // the drive with the swap space may hang
  set_io_weight(own, node_io_weight);
  const auto background = group + background_leaf;
  ::mkdir(background.c_str(), 0755);
  set_io_weight(background, background_io_weight);
  if (write_control(background + "/cpu.weight", std::to_string(background_weight)))
    set_background_cgroup(background);
}

vm_controllers::~vm_controllers() = default;

vm_cgroup::bounds bounds_of(const launch_plan& plan) {
  vm_cgroup::bounds b{plan.memory_bytes, plan.vcpus, processes_max,
                      std::clamp(plan.vcpus, 1U, node_weight / vcpu_weight) * vcpu_weight};
  if (plan.backend == backend_kind::process) return b;
  // QEMU needs a fixed amount for its code, device buffers and I/O threads. Page tables and similar
  // structures grow with the guest.
  constexpr std::uint64_t own_bytes = 512 * limits::MiB;
  constexpr std::uint64_t grows = 32;
  constexpr std::uint64_t translated_bytes = limits::GiB;  // the maximum size of TCG's code cache
  if (b.memory_bytes != 0) b.memory_bytes += own_bytes + b.memory_bytes / grows;
  if (b.memory_bytes != 0 && plan.accelerator == "tcg") b.memory_bytes += translated_bytes;
  if (b.vcpus != 0) ++b.vcpus;  // for device emulation and disk I/O
  return b;
}

vm_cgroup::bounds set_limits(const std::string& group, const vm_cgroup::bounds& wanted) {
  constexpr std::uint64_t period_us = 100'000;
  const auto limited = [&group](auto bound, const char* file, const std::string& text) {
    return bound != 0 && write_control(group + file, text) ? bound : 0;
  };
  return {limited(wanted.memory_bytes, "/memory.max", std::to_string(wanted.memory_bytes)),
          limited(wanted.vcpus, "/cpu.max",
                  std::to_string(wanted.vcpus * period_us) + " " + std::to_string(period_us)),
          limited(wanted.processes, "/pids.max", std::to_string(wanted.processes)),
          limited(wanted.cpu_weight, "/cpu.weight", std::to_string(wanted.cpu_weight))};
}

void restore_vm_limits(const std::string& data_dir) {
  std::error_code failed;
  for (std::filesystem::directory_iterator vm{data_dir + "/vms", failed}, end; !failed && vm != end;
       vm.increment(failed)) {
    const auto plan = decode_plan(read_file(vm->path() / name_of::spec).value_or(""));
    const auto state = decode_state(read_file(vm->path() / name_of::state).value_or(""));
    if (plan && state && !state->cgroup.empty()) set_limits(state->cgroup, bounds_of(*plan));
  }
}

}  // namespace blixard::vm
