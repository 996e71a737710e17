#include "runtime/vm/hooks/disks_hook.hpp"

#include <algorithm>
#include <nlohmann/json.hpp>
#include <utility>

#include "messages/domain/vm_replicas.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/guard/shared/console.hpp"
#include "runtime/guard/shared/qemu_names.hpp"

namespace blixard::vm {
namespace {

constexpr std::uint64_t soon_ms = 500;
constexpr std::uint64_t unplug_retry_ms = 30'000;
constexpr std::uint64_t close_again_ms = 2'000;
constexpr std::uint64_t resend_ms = 10'000;
/// Maximum doublings of the resend interval: 11 minutes.
constexpr std::uint32_t failed_attempts_max = 6;
// Only a backstop: every claim returns a result much sooner.
constexpr std::uint64_t claim_timeout_ms = 3'600'000;
constexpr const char* next_time = "when the VM is stopped and started again";

bool contains(const std::vector<std::string>& all, const std::string& one) {
  return std::ranges::find(all, one) != all.end();
}

bool same_set(std::vector<std::string> a, std::vector<std::string> b) {
  std::ranges::sort(a);
  std::ranges::sort(b);
  return a == b;
}

bool has_pending_disk_change(const pb::Vm& vm) {
  return !vm.joining().empty() ||
         std::ranges::any_of(vm.disks(), [](const auto& d) { return d.leaving(); });
}

}  // namespace

void disks_hook::reconcile() {
  if (!can_change_disks()) {
    step_ = step::done;
    return;
  }
  // A guest that is paused for an earlier change must resume if this one has to wait.
  if (has_pending_disk_change(*vm_.wanted) && !(vm_.state.closed && must_change_wait())) {
    if (unplug_detaching_disks()) change();
  } else if (vm_.state.closed || !same_set(vm_.state.disks, vm_.files.disks) || has_grown_file()) {
    claim();
  } else {
    step_ = step::done;
    failed_attempts_ = 0;
    reason_.clear();
    grow();
  }
  if (retry_ms_ <= vm_.now_ms) retry_ms_ = vm_.now_ms + soon_ms;  // check again soon
}

bool disks_hook::can_change_disks() {
  // Finish the change even while stopping: a guest that is paused for it ignores the power button.
  const bool is_halfway = vm_.lifecycle_state.now() == condition::stopping &&
                          (vm_.state.closed || step_ == step::close);
  if (!vm_.wanted || !guard_.is_present() || !vm_.is_qemu() || !(vm_.is_up() || is_halfway))
    return false;
  if (vm_.is_migrating_out || vm_.state.is_migrating_out)
    return false;  // a migration also closes the disks
  return !snapshots_.is_in_progress();
}

/// Returns true, and records the step, if `next` is a new step or is due to be repeated.
bool disks_hook::enter_step_if_due(step next, std::uint64_t every_ms) {
  if (next == step_ && vm_.now_ms < retry_ms_) return false;
  step_ = next;
  retry_ms_ = vm_.now_ms + every_ms;
  return true;
}

bool disks_hook::lacks_ports() const {
  return vm_.wanted->joining_size() > std::ranges::count(vm_.state.ports, std::string{});
}

/// Returns true if the pending change waits for the guest to release a disk, or for the next start.
bool disks_hook::must_change_wait() const {
  return lacks_ports() || std::ranges::any_of(vm_.files.attached, [this](const auto& disk) {
           return disk.leaves && contains(vm_.state.disks, disk.id);
         });
}

/// Unplugs the disks that are to be detached. Returns false while the guest still has one of them.
bool disks_hook::unplug_detaching_disks() {
  bool all_gone = true;
  for (const auto& disk : vm_.files.attached) {
    if (!disk.leaves || !contains(vm_.state.disks, disk.id)) continue;
    all_gone = false;
    if (!contains(vm_.state.ports, disk.id)) {
      reason_ = "disk " + disk.name + " will be detached " + next_time;
      continue;
    }
    reason_ = vm_.state.disks_reason;
    if (enter_step_if_due(step::unplug, unplug_retry_ms))
      guard_.send(guard_commands::unplug{disk.id});
  }
  return all_gone;
}

void disks_hook::change() {
  if (lacks_ports()) {
    reason_ = "its QEMU has no free port for another disk; the disk will be attached " +
              std::string{next_time};
    step_ = step::done;
    return;
  }
  reason_.clear();
  if (vm_.is_replicated() && !vm_.state.closed) {
    if (enter_step_if_due(step::close, close_again_ms)) guard_.send(guard_commands::close_disks{});
    return;
  }
  if (enter_step_if_due(step::change, soon_ms))
    vm_.environment.propose(vm_.id, {.what = replication::change::refit,
                                     .generation = vm_.wanted->copies_generation()});
}

/// After the cluster has committed the change, claims the new disks and passes them to the guard.
void disks_hook::claim() {
  if (!vm_.state.disks_reason.empty()) reason_ = vm_.state.disks_reason;
  if (step_ == step::send_disks && vm_.now_ms < retry_ms_) return;  // the guard is applying them
  if (vm_.is_replicated() && !vm_.state.closed) {  // a disk grows, or the previous attempt failed
    if (!enter_step_if_due(step::close, resend_ms)) return;
    failed_attempts_ = std::min(failed_attempts_ + 1, failed_attempts_max);
    guard_.send(guard_commands::close_disks{});
    return;
  }
  // A claim may have to wait for another node's last write.
  if (!enter_step_if_due(step::claim, claim_timeout_ms)) return;
  const auto opened = vm_.environment.store().open_attached(vm_.files).and_then(
      [&](const auto&) { return vm_.grow_disks(vm_.state.disks); });
  if (!opened) {
    reason_ = opened.error().message;
    retry_ms_ = vm_.now_ms + soon_ms;  // retry soon, because the guest is paused
    return;
  }
  const bool is_first = vm_.state.disks.empty() && is_replicated(*vm_.wanted) &&
                        vm_.environment.options().copied.node != 0;
  if (!vm_.is_replicated() && !is_first) return send_disks({});
  claimed_for_ = disks_to_claim();
  vm_.environment.claim_disks(vm_.id, claimed_for_);
}

/// Returns the disks whose locks the guard does not hold yet.
std::vector<std::string> disks_hook::disks_to_claim() const {
  std::vector<std::string> fresh;
  for (const auto& id : vm_.files.disks)
    if (!contains(vm_.plan.copied.directories, vm_.directory_of_disk(id))) fresh.push_back(id);
  return fresh;
}

void disks_hook::on_disks_claimed(const std::vector<std::string>& disks, claimed_disks locks) {
  if (disks != claimed_for_) return;  // a newer claim has replaced this one
  retry_ms_ = vm_.now_ms + soon_ms;
  if (!locks)
    reason_ = locks.error().message;
  else if (claimed_for_ == disks_to_claim())  // otherwise the desired disks have changed since
    send_disks(*locks);
}

void disks_hook::send_disks(const std::vector<unique_fd>& locks) {
  auto all = list_disks(!locks.empty());
  std::vector<int> files;
  files.reserve(locks.size());
  for (const auto& lock : locks) files.push_back(lock.get());
  if (!guard_.send(guard_commands::set_disks{encode(all)}, files)) return;
  // Back off, because each attempt pauses the guest briefly.
  (void)enter_step_if_due(step::send_disks, resend_ms << failed_attempts_);
  vm_.plan.copied = std::move(all.copied);
  vm_.plan.disks = vm_.files.disks;
  vm_.save_plan();  // the next supervisor must know whether the guard controls pausing
  guard_.resend_decision();
}

/// Lists all disks for the guard. `with_locks` is true if the locks of the new disks are sent too.
disk_set disks_hook::list_disks(bool with_locks) const {
  disk_set all;
  if (vm_.is_replicated() || with_locks) {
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

/// Returns true if the file of a replicated disk is larger than the guest sees it.
bool disks_hook::has_grown_file() const {
  return std::ranges::any_of(vm_.state.disk_bytes, [this](const auto& seen) {
    return vm_.file_size_of(seen.first).value_or(0) > seen.second;
  });
}

void disks_hook::refuse_growth(const attached_disk& disk, const error& why) {
  refused_bytes_[disk.id] = disk.bytes;
  vm_.log().warn("cannot grow disk " + disk.id + ": " + why.message);
}

/// QEMU grows the unreplicated disks, one at a time. A replicated disk's file grows before the
/// guest is paused, because the file system may refuse the size.
void disks_hook::grow() {
  if (is_growing_ || vm_.wanted->has_suspension()) return;
  for (const auto& disk : vm_.sized_disks()) {
    if (vm_.size_in_guest(disk.id).value_or(disk.bytes) >= disk.bytes ||
        refused_bytes_[disk.id] == disk.bytes)
      continue;
    if (vm_.state.disk_bytes.contains(disk.id)) {
      if (const auto grown = vm_.environment.store().grow(disk.id, disk.bytes); !grown)
        refuse_growth(disk, grown.error());
    } else if (!vm_.is_replicated() && qemu_.is_ready()) {
      is_growing_ = true;
      const auto node = disk.name.empty() ? system_disk_node : node_of_disk(disk.id);
      return qemu_.execute("block_resize",
                           nlohmann::json{{"node-name", node}, {"size", disk.bytes}}.dump(),
                           [this, disk](const qmp_client::answer& a) {
                             is_growing_ = false;
                             if (!a && a.error().code != errc::connection_lost)
                               refuse_growth(disk, a.error());
                           });
    }
  }
  if (has_grown_file()) claim();
}

std::optional<std::uint64_t> disks_hook::deadline() const {
  return is_in_progress() ? std::optional{retry_ms_} : std::nullopt;
}

void disks_hook::add_to_report(pb::VmReport_One& report) const {
  report.set_disks_reason(clean_line(reason_));
  if (vm_.is_qemu() && vm_.state.pid != 0)
    report.set_disks(static_cast<std::uint32_t>(vm_.state.disks.size()));
  if (!vm_.wanted || !vm_.is_qemu() || vm_.state.pid == 0 || is_growing_) return;
  if (is_in_progress() && reason_.empty() && has_grown_file()) return;
  for (const auto& disk : vm_.sized_disks()) {
    auto& size = *report.add_disk_sizes();
    size.set_name(disk.name);
    size.set_bytes(disk.bytes);
    size.set_guest_bytes(vm_.size_in_guest(disk.id).value_or(disk.bytes));
  }
}

}  // namespace blixard::vm
