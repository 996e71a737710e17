#include "runtime/vm/hooks/stats_hook.hpp"

#include <algorithm>
#include <utility>

#include "messages/domain/networks.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/text/hex.hpp"
#include "runtime/stats/recorder.hpp"
#include "runtime/vm/guest/guest_stats.hpp"
#include "runtime/vm/qemu/qemu.hpp"

namespace blixard::vm {
namespace {

// A change of address costs a log entry, so a guest cannot cause more than one per poll.
constexpr std::uint64_t first_address_every_ms = 5000;
constexpr std::uint64_t addresses_every_ms = 30'000;
// A clone's first clients should not have to share the guest with the first poll.
constexpr std::uint64_t after_warm_start_ms = 1000;

std::uint64_t next_multiple(std::uint64_t every_ms, std::uint64_t now_ms) {
  return (now_ms / every_ms + 1) * every_ms;
}

std::string balloon_property(const char* name, const std::string& more = {}) {
  return std::string{R"({"path":"/machine/peripheral/)"} + balloon_id + R"(","property":")" + name +
         '"' + more + "}";
}

}  // namespace

stats_hook::~stats_hook() {
  if (tracked_vm_) recorder_->forget(vm_id{vm_.id}, stats::this_moment());
}

void stats_hook::reconcile() {
  if (recorder_ == nullptr || !vm_.wanted || !vm_.lifecycle_state.has_desired_state()) return;
  track();
  if (!agent_.guest_runs())
    memory_ms_ = files_ms_ = addresses_ms_ = std::nullopt;
  else if (!memory_ms_)
    memory_ms_ = files_ms_ = vm_.now_ms + (vm_.plan.warm.ram.empty() ? 0 : after_warm_start_ms);
  if (memory_ms_ && !addresses_ms_ && std::ranges::any_of(vm_.wanted->nics(), is_on_lan))
    addresses_ms_ = vm_.now_ms;
}

void stats_hook::track() {
  const auto& state = vm_.state;
  const auto pid = vm_.is_alive() && state.phase != guard_phase::exited ? state.pid : 0;
  if (vm_.wanted == tracked_vm_ && pid == tracked_pid_ && state.disks == tracked_disks_) return;
  tracked_vm_ = vm_.wanted;
  tracked_pid_ = pid;
  tracked_disks_ = state.disks;
  if (pid == 0) return recorder_->track(tracked_vm_, std::nullopt);
  stats::source where{.pid = pid,
                      .pid_start = state.pid_start,
                      .ancestor = vm_.is_qemu() ? 0 : state.guard_pid,
                      .relay = vm_.is_replicated() ? state.guard_pid : 0,
                      .links = vm_.plan.taps,
                      .network_space = vm_.plan.network_space};
  for (const auto& id : state.disks) where.disks.push_back(vm_.directory_of_disk(id) + "/data");
  if (const auto& image = tracked_vm_->spec().qemu().disk_image(); vm_.is_qemu() && !image.empty())
    where.disks.push_back(image);
  recorder_->track(tracked_vm_, std::move(where));
}

std::optional<std::uint64_t> stats_hook::deadline() const {
  return soonest({memory_ms_, files_ms_, addresses_ms_});
}

void stats_hook::on_time() {
  if (memory_ms_ && *memory_ms_ <= vm_.now_ms) {
    memory_ms_ = next_multiple(stats::guest_memory_every_ms, vm_.now_ms);
    poll_balloon();
  }
  if (files_ms_ && *files_ms_ <= vm_.now_ms) {
    files_ms_ = next_multiple(stats::guest_files_every_ms, vm_.now_ms);
    poll_file_systems();
  }
  if (addresses_ms_ && *addresses_ms_ <= vm_.now_ms) {
    addresses_ms_ =
        next_multiple(addresses_.empty() ? first_address_every_ms : addresses_every_ms, vm_.now_ms);
    poll_addresses();
  }
}

void stats_hook::add_to_report(pb::VmReport_One& report) const {
  report.mutable_reported_addresses()->Assign(addresses_.begin(), addresses_.end());
}

/// Reads the balloon statistics. QEMU polls the guest itself and caches the last result. A QEMU
/// that an earlier release started has no balloon device and rejects the command.
void stats_hook::poll_balloon() {
  if (!qemu_.is_ready() || has_balloon_ == false) return;
  if (!has_balloon_.has_value()) {
    const auto seconds = std::to_string(stats::guest_memory_every_ms / 1000);
    qemu_.execute(
        "qom-set", balloon_property("guest-stats-polling-interval", R"(,"value":)" + seconds),
        [this](const qmp_client::answer& a) {
          if (a || a.error().code == errc::invalid_argument || a.error().code == errc::not_found)
            has_balloon_ = a.has_value();
        });
  }
  qemu_.execute("qom-get", balloon_property("guest-stats"), [this](const qmp_client::answer& a) {
    const auto memory = a ? guest_memory_in(*a) : std::nullopt;
    if (memory && std::exchange(memory_reported_at_, memory->reported_at) != memory->reported_at)
      recorder_->set_guest_memory(vm_id{vm_.id}, memory->used_bytes, stats::this_moment());
  });
}

void stats_hook::poll_file_systems() {
  agent_.submit({.command = "guest-get-fsinfo"}, [this](const agent_response& a) {
    if (a)
      recorder_->set_guest_file_systems(vm_id{vm_.id}, file_systems_in(*a), stats::this_moment());
  });
}

void stats_hook::poll_addresses() {
  agent_.submit({.command = "guest-network-get-interfaces"}, [this](const agent_response& a) {
    if (!a && a.error().code == errc::unsupported) addresses_.clear();
    if (!a) return;
    std::vector<std::string> macs;
    for (const auto& nic : vm_.wanted->nics()) macs.push_back(hex_encode(nic.mac(), ":"));
    addresses_ = addresses_in(*a, macs);
  });
}

}  // namespace blixard::vm
