#include "runtime/vm/hooks/disks_hook.hpp"

#include <algorithm>
#include <filesystem>
#include <nlohmann/json.hpp>
#include <utility>

#include "messages/domain/vm_replicas.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/guard/shared/console.hpp"
#include "runtime/guard/shared/qemu_names.hpp"

namespace blixard::vm {
namespace {

constexpr std::uint64_t soon_ms = 500;
constexpr std::uint64_t ask_guest_every_ms = 30'000;
constexpr std::uint64_t close_again_ms = 2'000;
constexpr std::uint64_t tell_again_ms = 10'000;
constexpr std::uint32_t in_vain_max = 6;            // doublings of that: 11 minutes
constexpr std::uint64_t claim_ends_ms = 3'600'000;  // long before, and with an answer
constexpr const char* next_time = "when its VM is stopped and started again";

bool contains(const std::vector<std::string>& all, const std::string& one) {
  return std::ranges::find(all, one) != all.end();
}

bool same_set(std::vector<std::string> a, std::vector<std::string> b) {
  std::ranges::sort(a);
  std::ranges::sort(b);
  return a == b;
}

bool is_to_change(const pb::Vm& vm) {
  return !vm.joining().empty() ||
         std::ranges::any_of(vm.disks(), [](const auto& d) { return d.leaving(); });
}

}  // namespace

void disks_hook::settle() {
  if (!is_possible()) {
    step_ = step::done;
    return;
  }
  if (is_to_change(*vm_.wanted)) {
    if (let_go()) change();
  } else if (vm_.state.closed || !same_set(vm_.state.disks, vm_.files.disks)) {
    claim();
  } else {
    step_ = step::done;
    in_vain_ = 0;
    reason_.clear();
    if (!vm_.is_copying()) grow();
  }
  if (again_ms_ <= vm_.now_ms) again_ms_ = vm_.now_ms + soon_ms;  // for another look
}

bool disks_hook::is_possible() {
  // Who stands still for that does not hear that it is to stop.
  const bool is_halfway = vm_.lifecycle_state.now() == condition::stopping &&
                          (vm_.state.closed || step_ == step::close);
  if (!vm_.wanted || !guard_.is_there() || !vm_.is_qemu() || !(vm_.is_up() || is_halfway))
    return false;
  if (vm_.is_leaving || vm_.state.is_leaving) return false;  // that closes them, too
  if (!vm_.state.plugs) {
    if (is_to_change(*vm_.wanted))
      reason_ =
          std::string{"its disks change "} + next_time + ": it was started by an earlier version";
    return false;
  }
  return !snapshots_.is_under_way();
}

/// Whether that is the next step, or the same one after its time.
bool disks_hook::is_due(step next, std::uint64_t every_ms) {
  if (next == step_ && vm_.now_ms < again_ms_) return false;
  step_ = next;
  again_ms_ = vm_.now_ms + every_ms;
  return true;
}

/// False: the guest still has one that is to leave.
bool disks_hook::let_go() {
  bool all_gone = true;
  for (const auto& disk : vm_.files.attached) {
    if (!disk.leaves || !contains(vm_.state.disks, disk.id)) continue;
    all_gone = false;
    if (!contains(vm_.state.ports, disk.id)) {
      reason_ = "disk " + disk.name + " is detached " + next_time;
      continue;
    }
    reason_ = vm_.state.disks_reason;
    if (is_due(step::unplug, ask_guest_every_ms)) guard_.send(guard_commands::unplug{disk.id});
  }
  return all_gone;
}

void disks_hook::change() {
  const auto free = std::ranges::count(vm_.state.ports, std::string{});
  if (vm_.wanted->joining_size() > free) {
    reason_ = "its QEMU has no free port for another disk; the disk is attached " +
              std::string{next_time};
    step_ = step::done;
    return;
  }
  reason_.clear();
  if (vm_.is_copying() && !vm_.state.closed) {
    if (is_due(step::close, close_again_ms)) guard_.send(guard_commands::close_disks{});
    return;
  }
  if (is_due(step::change, soon_ms))
    vm_.environment.wish(vm_.id, {.what = replication::change::refit,
                                  .generation = vm_.wanted->copies_generation()});
}

/// The cluster has changed them: the guard gets what is new, and the guest goes on.
void disks_hook::claim() {
  if (!vm_.state.disks_reason.empty()) reason_ = vm_.state.disks_reason;
  if (step_ == step::tell && vm_.now_ms < again_ms_) return;  // its guard is at it
  if (vm_.is_copying() && !vm_.state.closed) {  // it could not take them the last time
    if (!is_due(step::close, tell_again_ms)) return;
    in_vain_ = std::min(in_vain_ + 1, in_vain_max);
    guard_.send(guard_commands::close_disks{});
    return;
  }
  // It takes as long as another node's last write.
  if (!is_due(step::claim, claim_ends_ms)) return;
  if (auto opened = vm_.environment.store().open_attached(vm_.files); !opened) {
    reason_ = opened.error().message;
    again_ms_ = vm_.now_ms + soon_ms;  // its guest waits
    return;
  }
  const bool is_first = vm_.state.disks.empty() && is_copied(*vm_.wanted) &&
                        vm_.environment.options().copied.node != 0;
  if (!vm_.is_copying() && !is_first) return tell({});
  claimed_for_ = disks_to_claim();
  vm_.environment.claim_disks(vm_.id, claimed_for_);
}

/// Its guard has the locks of the others.
std::vector<std::string> disks_hook::disks_to_claim() const {
  std::vector<std::string> fresh;
  for (const auto& id : vm_.files.disks)
    if (!contains(vm_.plan.copied.directories, vm_.directory_of_disk(id))) fresh.push_back(id);
  return fresh;
}

void disks_hook::claimed(const std::vector<std::string>& disks, claimed_disks locks) {
  if (disks != claimed_for_) return;  // another claim came behind it
  again_ms_ = vm_.now_ms + soon_ms;
  if (!locks)
    reason_ = locks.error().message;
  else if (claimed_for_ == disks_to_claim())  // else it is to have others by now
    tell(*locks);
}

void disks_hook::tell(const std::vector<unique_fd>& locks) {
  auto all = all_of_them(!locks.empty());
  std::vector<int> files;
  files.reserve(locks.size());
  for (const auto& lock : locks) files.push_back(lock.get());
  if (!guard_.send(guard_commands::set_disks{encode(all)}, files)) return;
  // Each time the guest stands still for a moment.
  (void)is_due(step::tell, tell_again_ms << in_vain_);
  vm_.plan.copied = std::move(all.copied);
  vm_.plan.disks = vm_.files.disks;
  vm_.keep_plan();  // who adopts this VM has to know who stops its guest
  guard_.tell_decision_again();
}

/// As the guard gets them; `with_locks`: of those that it has not yet.
fitted_disks disks_hook::all_of_them(bool with_locks) const {
  fitted_disks all;
  if (vm_.is_copying() || with_locks) {
    all.copied = vm_.context().copied;
    all.copied.lag_seconds = vm_.wanted->spec().copy_lag_seconds();
  }
  std::vector<std::string> directories;
  directories.reserve(vm_.files.disks.size());
  for (const auto& id : vm_.files.disks) directories.push_back(vm_.directory_of_disk(id));
  const auto unstamped = unstamped_of(*vm_.wanted, directories);
  for (const auto& id : vm_.files.disks) {
    const auto named = std::ranges::find(vm_.files.attached, id, &attached_disk::id);
    const auto directory = vm_.directory_of_disk(id);
    const bool is_new = with_locks && !contains(vm_.plan.copied.directories, directory);
    all.disks.push_back({id, named == vm_.files.attached.end() ? std::string{} : named->name,
                         directory, is_new, contains(unstamped, directory)});
  }
  if (all.copied.node != 0) all.copied.directories = std::move(directories);
  return all;
}

/// What has no copies may grow under its guest.
void disks_hook::grow() {
  if (!qemu_.is_ready()) return;
  if (contains(vm_.state.disks, vm_.files.own_disk))
    grow(vm_.files.own_disk, "scratch", vm_.wanted->spec().disk_bytes());
  for (const auto& disk : vm_.files.attached) grow(disk.id, node_of_disk(disk.id), disk.bytes);
}

void disks_hook::grow(const std::string& disk, const std::string& node, std::uint64_t bytes) {
  const auto file = vm_.directory_of_disk(disk) + "/data";
  std::error_code failed;
  if (bytes == 0 || std::filesystem::file_size(file, failed) >= bytes || failed) return;
  std::filesystem::resize_file(file, bytes, failed);
  if (failed) {
    reason_ = "cannot grow " + file + ": " + failed.message();
    return;
  }
  qemu_.execute("block_resize", nlohmann::json{{"node-name", node}, {"size", bytes}}.dump(),
                [this](const qmp_client::answer& a) {
                  if (!a) vm_.log("warn", "block_resize: " + a.error().message);
                });
}

std::optional<std::uint64_t> disks_hook::deadline() const {
  return is_under_way() ? std::optional{again_ms_} : std::nullopt;
}

void disks_hook::describe(pb::VmReport_One& report) const {
  report.set_disks_reason(clean_line(reason_));
  if (vm_.state.plugs) report.set_disks(static_cast<std::uint32_t>(vm_.state.disks.size()));
}

}  // namespace blixard::vm
