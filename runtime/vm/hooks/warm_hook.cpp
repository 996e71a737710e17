#include "runtime/vm/hooks/warm_hook.hpp"

#include <arpa/inet.h>
#include <sys/socket.h>

#include <algorithm>
#include <cerrno>
#include <cstddef>
#include <filesystem>
#include <iterator>
#include <utility>

#include "messages/domain/firmware.hpp"
#include "messages/domain/networks.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/text/hex.hpp"
#include "runtime/disks/files/rollback.hpp"
#include "runtime/guard/shared/console.hpp"
#include "runtime/guard/shared/tap.hpp"
#include "runtime/vm/host/host.hpp"
#include "runtime/vm/host/last_run.hpp"
#include "runtime/vm/host/warm_files.hpp"

namespace blixard::vm {
namespace {

/// A host takes a second or two to set up the taps and routes of 50 VMs, which is longer than the
/// first of them take to start.
constexpr std::uint64_t routes_wait_ms = 5000;
constexpr std::uint64_t routes_poll_ms = 10;

/// Connecting a UDP socket only looks up the route, and sends nothing.
bool is_address_unreachable(const std::string& address) {
  sockaddr_in to{};
  to.sin_family = AF_INET;
  const unique_fd fd{::socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0)};
  return ::inet_pton(AF_INET, address.c_str(), &to.sin_addr) == 1 &&
         ::connect(fd.get(), reinterpret_cast<const sockaddr*>(&to), sizeof to) != 0 &&
         errno == EHOSTUNREACH;
}

/// An address of a routed network is unreachable until the host has added its route.
bool lacks_host_route(const vm_common& vm) {
  bool lacks = false;
  if (vm.plan.taps.empty()) return false;
  (void)run_in_namespace(vm.plan.network_space, [&] {
    lacks = std::ranges::any_of(vm.wanted->nics(), [](const pb::Nic& nic) {
      return !is_on_lan(nic) && is_address_unreachable(nic.address());
    });
  });
  return lacks;
}

describe::reason cold_start_reason(const std::string& text) {
  auto why = describe::make_reason(describe::reason::WARM_SAID);
  why.set_said(clean_line(text));
  return why;
}

tl::unexpected<error> mismatch(const std::string& what) {
  return tl::unexpected(make_error(errc::conflict, "the saved guest had " + what));
}

/// Returns the clone's attached disks in the order of the saved disks. Matches them by name if all
/// names match, and otherwise keeps the order in which they were created from the snapshot.
std::vector<qemu_disk> in_saved_order(const std::vector<disk_mark>& saved,
                                      std::vector<qemu_disk> disks) {
  std::erase_if(disks, [](const qemu_disk& disk) { return disk.name.empty(); });
  std::stable_partition(disks.begin(), disks.end(),
                        [](const qemu_disk& disk) { return disk.name != firmware_disk_name; });
  std::vector<qemu_disk> named;
  for (const auto& one : saved)
    if (const auto it = std::ranges::find(disks, one.path, &qemu_disk::name); it != disks.end())
      named.push_back(*it);
  return named.size() == disks.size() ? named : disks;
}

}  // namespace

tl::expected<void, error> adapt_to_clone(memory_header& saved, const qemu_request& clone) {
  auto& shape = saved.machine;
  if (clone.vcpus != shape.vcpus + shape.more_processors.size())
    return mismatch("a different number of vCPUs");
  if (clone.memory_bytes != shape.run.memory_bytes) return mismatch("a different memory size");
  if (clone.links.size() != shape.links.size()) return mismatch("a different number of NICs");
  if (!std::ranges::equal(clone.links, shape.links, {}, &qemu_link::mtu, &qemu_link::mtu))
    return mismatch("NICs with a different MTU");
  if (!clone.ports.empty() && !shape.user_network) return mismatch("no NIC for published ports");
  const auto disks = in_saved_order(saved.disks, clone.disks);
  if (disks.size() != shape.attached.size()) return mismatch("a different number of disks");
  for (auto& port : shape.disk_ports) {
    const auto place = std::ranges::find(shape.attached, port) - shape.attached.begin();
    if (place != std::ssize(disks)) port = disks[static_cast<std::size_t>(place)].id;
  }
  std::ranges::transform(disks, shape.attached.begin(), &qemu_disk::id);
  shape.uuid = clone.uuid;
  shape.links = clone.links;
  shape.forwards.clear();
  std::ranges::transform(clone.ports, std::back_inserter(shape.forwards), text_of_forward);
  return {};
}

// ------------------------------------------------------------------ before the start

std::uint64_t warm_hook::planned() const {
  const auto& warm = vm_.wanted->warm();
  return vm_.wanted->has_warm() && warm.step() == pb::WarmStart::PLANNED ? warm.planned_index() : 0;
}

bool warm_hook::has_new_disks() const {
  return std::ranges::all_of(vm_.files.disks, [this](const std::string& disk) {
    std::error_code unknown;
    const auto base = std::ranges::find(vm_.files.bases, disk, &disk_base::disk);
    const auto directory = vm_.directory_of_disk(disk);
    if (base == vm_.files.bases.end()) return false;
    if (base->rollback != 0)
      return rolled_back_ == planned() || disks::last_rollback_of(directory) != base->rollback;
    return !std::filesystem::exists(directory + "/data", unknown) && !unknown;
  });
}

std::vector<disk_base> warm_hook::to_fetch() {
  requested_ = 0;
  if (planned() == 0 || fetched_ == planned() || !has_new_disks()) return {};
  requested_ = rolled_back_ = planned();
  const auto& warm = vm_.wanted->warm();
  return {{vm_.files.own_disk, warm.ram(), memory_format, 0},
          {vm_.files.own_disk, warm.devices(), memory_format, 0}};
}

void warm_hook::fetched(const describe::reason& failure) {
  if (requested_ == 0) return;
  fetched_ = requested_;
  if (failure.code() == describe::reason::NOTHING) return;
  abandoned_ = requested_;
  why_cold_ = failure;
}

tl::expected<launch_plan, error> warm_hook::plan(const launch_context& context) {
  const auto index = planned();
  if (is_expected()) {
    auto warm = plan_warm(context);
    if (warm) return std::move(*warm);
    abandoned_ = index;
    why_cold_ = std::move(warm.error());
  }
  auto cold = make_plan(*vm_.wanted, context);
  if (!cold || index == 0) return cold;
  vm_.log().info("booting instead of starting from saved memory: " +
                 describe::sentence_for(why_cold_));
  cold->warm.index = index;
  cold->warm.why_cold = hex_encode(why_cold_.SerializeAsString());
  return cold;
}

tl::expected<launch_plan, describe::reason> warm_hook::plan_warm(launch_context context) {
  using describe::make_reason;
  const auto& vm = *vm_.wanted;
  if (!has_new_disks()) return tl::unexpected(make_reason(describe::reason::WARM_DISK_USED));
  const auto images = context.data_dir + "/images/";
  warm_plan files{.index = planned(),
                  .ram = images + hex_encode(vm.warm().ram()),
                  .state = images + hex_encode(vm.warm().devices()),
                  .why_cold = {},
                  .is_held = true};
  auto state = memory_file::open(files.state);
  if (!state) return tl::unexpected(cold_start_reason(state.error().message));
  auto& saved = state->header;
  const auto& host = detect_qemu();
  const auto differs = [&](const char* what, const std::string& then, const std::string& now) {
    return tl::unexpected(make_reason(describe::reason::WARM_HOST_DIFFERS, {vm.node()},
                                      {what, clean_line(then), now}));
  };
  if (saved.qemu != host.version) return differs("QEMU", saved.qemu, host.version);
  if (saved.machine.accelerator != host.accelerator)
    return differs("the accelerator", saved.machine.accelerator, host.accelerator);
  std::error_code unknown;
  if (std::filesystem::file_size(files.ram, unknown) < saved.machine.memory_bytes || unknown)
    return tl::unexpected(cold_start_reason("its memory file is missing or truncated"));
  auto& run = saved.machine.run;
  run = {run.memory_bytes, vm.restarts(), vm.set_index(), vm.set_index()};
  context.incoming = &saved.machine;
  context.fit = [&saved](qemu_request& r) {
    r.maps_ram = true;
    return adapt_to_clone(saved, r);
  };
  auto out = make_plan(vm, context);
  if (!out) return tl::unexpected(cold_start_reason(out.error().message));
  out->warm = std::move(files);
  tool_files_ = saved.tool_files;
  return std::move(*out);
}

// ------------------------------------------------------------------ renewal

void warm_hook::on_start() {
  rolled_back_ = 0;
  step_.reset();
  is_untouched_ = true;
}

void warm_hook::on_guard_state(const guard_state& /*before*/) {
  if (!vm_.plan.warm.is_held || vm_.state.saver.status != saver_state::step::loading) return;
  is_untouched_ = true;
  // Connect early: an agent that finds no client sleeps for 100 ms.
  if (vm_.state.memory.status != memory_state::step::none) agent_.channel().connect(vm_.now_ms);
}

bool warm_hook::can_begin_step() const {
  return vm_.plan.warm.is_held && !step_ && vm_.wanted &&
         vm_.lifecycle_state.now() == condition::starting && guard_.is_present() &&
         vm_.state.saver.status == saver_state::step::warm && !vm_.state.halted;
}

void warm_hook::begin_step() {
  // The cluster already records the VM as running, so the guest's identity was renewed but the plan
  // was not saved.
  if (planned() != vm_.plan.warm.index) return finish_warm_start();
  // Bypass agent_hook::submit(), which rejects requests while the VM is still starting.
  const agent_sender submit = [this](agent_request request, agent_handler done) {
    agent_.channel().submit(std::move(request), std::move(done), vm_.now_ms);
  };
  // Use the lifecycle's boot deadline. Hooks run before the lifecycle, so a timeout here leads to a
  // boot instead of counting as a failure.
  vm_.lifecycle_state.booting(vm_.now_ms);
  step_deadline_ms_ = vm_.lifecycle_state.deadline().value_or(UINT64_MAX);
  const auto& warm = vm_.wanted->warm();
  if (warm.itself() && !warm.memory().prepared()) return finish_warm_start();
  if (warm.itself()) {
    step_ = identity_step::release(submit, vm_.now_ms, std::exchange(tool_files_, {}));
  } else if (std::exchange(is_untouched_, false)) {
    const auto clone = vm_.identity();
    step_ = identity_step::renew(submit, clone, clone_entropy::now(), vm_.now_ms,
                                 std::exchange(tool_files_, {}));
  } else {
    boot_instead(cold_start_reason("its node was restarted before the guest had its own identity"));
  }
}

void warm_hook::on_time() {
  if (can_begin_step()) begin_step();
  if (!step_) return;
  step_->work(vm_.now_ms);
  if (!step_->end() && vm_.now_ms < step_deadline_ms_) return;
  const auto end =
      step_->end().value_or(tl::unexpected(cold_start_reason("its guest did not respond in time")));
  step_deadline_ms_ = std::min(step_deadline_ms_, vm_.now_ms + routes_wait_ms);
  if (end && vm_.now_ms < step_deadline_ms_ && lacks_host_route(vm_)) return;
  step_.reset();
  if (!end) vm_.log().warn(describe::sentence_for(end.error()));
  // After a rollback, a failed release is harmless: the processes thaw after a timeout.
  end || vm_.wanted->warm().itself() ? finish_warm_start() : boot_instead(end.error());
}

std::optional<std::uint64_t> warm_hook::deadline() const {
  if (can_begin_step()) return 0;
  if (step_ && step_->end()) return vm_.now_ms + routes_poll_ms;
  return step_ ? step_->deadline() : std::nullopt;
}

void warm_hook::finish_warm_start() {
  vm_.plan.warm.is_held = false;
  vm_.save_plan();
  qemu_.refresh_status();
}

void warm_hook::abandon_warm_start(describe::reason why) {
  if (std::exchange(abandoned_, vm_.plan.warm.index) != vm_.plan.warm.index)
    why_cold_ = std::move(why);
}

void warm_hook::boot_instead(describe::reason why) {
  abandon_warm_start(std::move(why));
  vm_.lifecycle_state.replace(vm_.now_ms);
}

void warm_hook::on_exit() {
  step_.reset();
  if (!vm_.plan.warm.is_held) return;
  const auto state = read_state(vm_.directory);
  vm_.state.saver = {};
  if (!state || state->saver.status != saver_state::step::not_loaded)
    return abandon_warm_start(
        cold_start_reason("its first run ended before the guest had its own identity"));
  const auto output =
      state->exit_code > 0 ? read_exit_info(vm_.directory, vm_.plan.backend).tail : "";
  abandon_warm_start(cold_start_reason(state->saver.why + (output.empty() ? "" : ": " + output)));
}

void warm_hook::add_to_report(pb::VmReport_One& report) const {
  const auto& warm = vm_.plan.warm;
  if (warm.index == 0 || warm.is_held) return;
  auto& out = *report.mutable_warm();
  out.set_planned_index(warm.index);
  out.set_warm(!warm.ram.empty());
  if (warm.ram.empty() && !out.mutable_why()->ParseFromString(hex_decode(warm.why_cold)))
    out.clear_why();
}

}  // namespace blixard::vm
