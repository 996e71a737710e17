#include "runtime/vm/vm_reports.hpp"

#include <algorithm>
#include <utility>

#include "messages/schema/cluster.pb.h"
#include "runtime/guard/shared/console.hpp"
#include "runtime/vm/qemu/qemu_capabilities.hpp"

namespace blixard::vm {
namespace {

pb::Phase phase_of(condition c, bool wants_up, bool deleting) {
  switch (c) {
    case condition::absent:
    case condition::detached:
      return wants_up ? pb::PHASE_SCHEDULED : pb::PHASE_STOPPED;
    case condition::starting:
      return pb::PHASE_STARTING;
    case condition::running:
      return pb::PHASE_RUNNING;
    case condition::paused:
    case condition::stalled:
      return pb::PHASE_PAUSED;
    case condition::stopping:
      return deleting ? pb::PHASE_DELETING : pb::PHASE_STOPPING;
    case condition::finished:
      return pb::PHASE_STOPPED;
    case condition::waiting:
    case condition::failed:
    case condition::gave_up:
      return pb::PHASE_FAILED;
    case condition::gone:
      return pb::PHASE_DELETING;
  }
  return pb::PHASE_FAILED;
}

/// Returns which addresses the guest lacks. If no guest runs: which one would lack on this node.
pb::MissingAddresses missing_addresses(const vm_common& vm, backend_kind backend) {
  const auto& node = vm.environment.options();
  const bool is_planned = vm.lives() && !vm.plan.argv.empty();
  const bool is_routed = is_planned ? !vm.plan.taps.empty() : node.link_mtu != 0;
  const bool has_links = is_planned ? vm.has_links() : is_routed || node.has_nat;
  if (backend != backend_kind::qemu || !has_links) return pb::MISSING_ALL;
  return is_routed && node.has_ipv6 ? pb::MISSING_NONE : pb::MISSING_IPV6;
}

/// Text of the VM, of QEMU, of paths: one wrong byte, and the cluster refuses the whole report.
void clean(describe::reason& why) {
  if (!why.said().empty()) why.set_said(clean_line(why.said()));
  if (why.has_because()) clean(*why.mutable_because());
}

}  // namespace

bool report_budget::take(std::uint64_t now_ms) {
  const auto grown = (now_ms - since_ms_) / every_ms;
  left_ = static_cast<std::uint32_t>(std::min<std::uint64_t>(at_once, left_ + grown));
  since_ms_ = left_ == at_once ? now_ms : since_ms_ + grown * every_ms;
  if (left_ == 0) return false;
  --left_;
  return true;
}

void vm_reports::settle() {
  const condition now = vm_.lifecycle_state.now();
  if (vm_.adopting && now != condition::starting) {
    vm_.adopting = false;
    if (vm_.is_up()) vm_.log("info", "adopted, process " + std::to_string(vm_.state.pid));
  }
  // For the cluster it runs all the while: "starting" would be news that is none.
  if (!vm_.lifecycle_state.has_desire() || vm_.adopting) return;
  const auto report = all();
  std::string encoded = report.SerializeAsString();
  next_ms_.reset();
  if (encoded == last_) return;
  // What somebody has asked for, and what is final, is told at once.
  if (report.generation() != generation_) budget_ = report_budget{};
  const bool is_final = !vm_.lives() && now != condition::waiting && now != condition::detached;
  const bool guest_waits = report.move().has_failed();  // for the cluster to end its move
  if (!is_final && !guest_waits && !report.has_end() && !budget_.take(vm_.now_ms)) {
    next_ms_ = budget_.next_ms();
    return;
  }
  last_ = std::move(encoded);
  generation_ = report.generation();
  vm_.environment.report(report);
}

pb::VmReport_One vm_reports::all() const {
  const condition now = vm_.lifecycle_state.now();
  const want wish = vm_.lifecycle_state.wish().state;
  const bool wants_up = wish == want::running || wish == want::paused;
  pb::VmReport_One r;
  r.set_vm(vm_.id);
  r.set_generation(vm_.lifecycle_state.wish().generation);
  // Its guard was told to end, and stops it: nobody has asked the lifecycle for that.
  const bool host_stops = vm_.state.stopping && vm_.lives() && now != condition::stopping;
  r.set_phase(host_stops ? pb::PHASE_STOPPING : phase_of(now, wants_up, wish == want::deleted));
  if (auto why = why_it_is_so(host_stops); why.code() != describe::reason::NOTHING) {
    r.set_reason(clean_line(describe::say(why)));  // for members of levels 0 and 1
    *r.mutable_why() = std::move(why);
  }
  r.set_gave_up(now == condition::gave_up);
  r.set_untouched(now == condition::gave_up && !vm_.info.opened);
  r.set_finished(now == condition::finished);
  r.set_disk_format(vm_.info.image_format);
  r.set_set_index(vm_.plan.set_index);
  r.set_gone(now == condition::gone);
  const bool known = !vm_.plan.argv.empty();
  const auto backend = known        ? vm_.plan.backend
                       : vm_.wanted ? backend_of(*vm_.wanted, vm_.context())
                                    : backend_kind::process;
  r.set_backend(backend == backend_kind::qemu ? pb::BACKEND_QEMU : pb::BACKEND_PROCESS);
  if (backend == backend_kind::qemu) r.set_accelerator(vm_.plan.accelerator);
  r.set_watchdog_ms(vm_.watchdog_ms);
  r.set_missing_addresses(missing_addresses(vm_, backend));
  suspension_.tell(r);
  job_.tell(r);
  if (!vm_.lives()) return r;
  r.set_pid(vm_.state.pid);
  // Until it has a process, the plan may be that of the run before, or none.
  if (backend == backend_kind::qemu && vm_.state.pid != 0)
    *r.mutable_started_as() = machine_in(vm_.plan.argv);
  r.set_started_index(vm_.plan.started_index);
  r.set_tpm_kept(vm_.state.tpm_kept);
  for (const auto* part : vm_.parts) part->describe(r);
  return r;
}

describe::reason vm_reports::why_it_is_so(bool host_stops) const {
  auto why = host_stops ? describe::said(vm_.state.reason) : vm_.lifecycle_state.why();
  if (!host_stops && vm_.state.problem != boot_problem::none &&
      (vm_.lifecycle_state.now() == condition::starting ||
       (vm_.is_up() && why.code() == describe::reason::NOTHING)))
    why = describe::make_reason(vm_.state.problem == boot_problem::loader_refused
                                    ? describe::reason::LOADER_REFUSED
                                    : describe::reason::NOTHING_TO_BOOT);
  if (why.code() == describe::reason::NOTHING && vm_.lives())
    why = describe::said(vm_.state.copies);
  if (why.code() == describe::reason::NOTHING && vm_.lives())
    why = describe::said(vm_.state.tpm_problem);
  const bool says_nothing = why.code() == describe::reason::NOTHING && vm_.lives();
  if (says_nothing && vm_.wanted && is_stand_in(*vm_.wanted, vm_.context())) why = why_stand_in();
  clean(why);
  return why;
}

}  // namespace blixard::vm
