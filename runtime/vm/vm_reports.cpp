#include "runtime/vm/vm_reports.hpp"

#include <algorithm>
#include <utility>

#include "messages/schema/cluster.pb.h"
#include "runtime/base/os/host_clock.hpp"
#include "runtime/guard/shared/console.hpp"
#include "runtime/vm/qemu/qemu_capabilities.hpp"

namespace blixard::vm {
namespace {

pb::Phase phase_of(condition c, bool wants_up, bool deleting) {
  switch (c) {
    case condition::absent:
    case condition::restart_pending:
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

/// Returns which addresses the guest lacks or, if it is not running, would lack on this node.
pb::MissingAddresses missing_addresses(const vm_common& vm, backend_kind backend) {
  const auto& node = vm.environment.options();
  const bool is_planned = vm.is_alive() && !vm.plan.argv.empty();
  const bool is_routed = is_planned ? !vm.plan.taps.empty() : node.link_mtu != 0;
  const bool has_links = is_planned ? vm.has_links() : is_routed || node.has_nat;
  if (backend != backend_kind::qemu || !has_links) return pb::MISSING_ALL;
  return is_routed && node.has_ipv6 ? pb::MISSING_NONE : pb::MISSING_IPV6;
}

/// Sanitizes text that comes from the VM, QEMU or file paths. A single invalid byte would make the
/// cluster reject the whole report.
void clean(describe::reason& why) {
  if (!why.said().empty()) why.set_said(clean_line(why.said()));
  if (why.has_because()) clean(*why.mutable_because());
}

}  // namespace

bool report_budget::try_consume(std::uint64_t now_ms) {
  const auto grown = (now_ms - since_ms_) / every_ms;
  left_ = static_cast<std::uint32_t>(std::min<std::uint64_t>(burst, left_ + grown));
  since_ms_ = left_ == burst ? now_ms : since_ms_ + grown * every_ms;
  if (left_ == 0) return false;
  --left_;
  return true;
}

void vm_reports::reconcile() {
  const condition now = vm_.lifecycle_state.now();
  if (vm_.adopting && now != condition::starting) {
    vm_.adopting = false;
    if (vm_.is_up()) vm_.log().info("adopted, process " + std::to_string(vm_.state.pid));
  }
  // The cluster already records an adopted VM as running, so do not report it as starting.
  if (!vm_.lifecycle_state.has_desired_state() || vm_.adopting) return;
  const auto report = build_report();
  std::string encoded = report.SerializeAsString();
  next_ms_.reset();
  if (encoded == last_) return;
  // Reports for a new generation, and final reports, are never delayed.
  if (report.generation() != generation_) budget_ = report_budget{};
  const bool is_final =
      !vm_.is_alive() && now != condition::waiting && now != condition::restart_pending;
  // After a failed migration attempt, the guest waits until the cluster has ended the attempt.
  const bool guest_waits = report.move().has_failed();
  if (!is_final && !guest_waits && !report.has_end() && !budget_.try_consume(vm_.now_ms)) {
    next_ms_ = budget_.next_ms();
    return;
  }
  last_ = std::move(encoded);
  generation_ = report.generation();
  was_reported_running_ = was_reported_running_ || report.phase() == pb::PHASE_RUNNING ||
                          report.phase() == pb::PHASE_PAUSED;
  vm_.environment.report(report);
}

pb::VmReport_One vm_reports::build_report() const {
  const condition now = vm_.lifecycle_state.now();
  const want desired = vm_.lifecycle_state.desired().state;
  const bool wants_up = desired == want::running || desired == want::paused;
  pb::VmReport_One r;
  r.set_vm(vm_.id);
  r.set_generation(vm_.lifecycle_state.desired().generation);
  // The guard received SIGTERM and is stopping the VM without the lifecycle's involvement.
  const bool host_stops = vm_.state.stopping && vm_.is_alive() && now != condition::stopping;
  r.set_phase(host_stops ? pb::PHASE_STOPPING : phase_of(now, wants_up, desired == want::deleted));
  if (auto why = current_reason(host_stops); why.code() != describe::reason::NOTHING) {
    r.set_reason(clean_line(describe::sentence_for(why)));  // for nodes at feature levels 0 and 1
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
  r.set_drained_opener(vm_.state.drained_opener);
  suspension_.add_status(r);
  job_.add_status(r);
  work_files_.add_status(r);
  if (!was_reported_running_)
    r.set_off_since_ms(in_cluster_time(vm_.environment.options().off_since_ms));
  if (!vm_.is_alive()) return r;
  r.set_pid(vm_.state.pid);
  if (!vm_.state.frozen) r.set_frozen_since_ms(in_cluster_time(vm_.state.frozen_since_ms));
  if (!vm_.state.frozen) r.set_frozen_for_ms(vm_.state.frozen_for_ms);
  // Until the VM has a process, the plan may be empty or belong to the previous run.
  if (backend == backend_kind::qemu && vm_.state.pid != 0)
    *r.mutable_started_as() = machine_in(vm_.plan.argv);
  r.set_started_index(vm_.plan.started_index);
  r.set_tpm_kept(vm_.state.tpm_kept);
  for (const auto* hook : vm_.hooks) hook->add_to_report(r);
  // This note can stay for months, so it comes last and hides no other.
  if (r.phase() == pb::PHASE_RUNNING && !r.has_why() && vm_.plan.has_user_mode_nics &&
      vm_.plan.nic_filters.empty()) {
    *r.mutable_why() = describe::verbatim_reason(
        "it can reach its host's loopback interface, because release 0.10.0 started it; migrate "
        "or restart it");
    r.set_reason(describe::sentence_for(r.why()));
  }
  return r;
}

describe::reason vm_reports::current_reason(bool host_stops) const {
  auto why = host_stops ? describe::verbatim_reason(vm_.state.reason) : vm_.lifecycle_state.why();
  if (!host_stops && vm_.state.problem != boot_problem::none &&
      (vm_.lifecycle_state.now() == condition::starting ||
       (vm_.is_up() && why.code() == describe::reason::NOTHING)))
    why = describe::make_reason(vm_.state.problem == boot_problem::loader_refused
                                    ? describe::reason::LOADER_REFUSED
                                    : describe::reason::NOTHING_TO_BOOT);
  // The cluster would take a mere note for the cause of the pause (is_paused_by_node()).
  const bool is_about_to_resume = vm_.lifecycle_state.now() == condition::paused &&
                                  vm_.lifecycle_state.desired().state == want::running;
  const auto takes_note = [&] {
    return why.code() == describe::reason::NOTHING && vm_.is_alive() && !is_about_to_resume;
  };
  if (takes_note()) why = describe::verbatim_reason(vm_.state.replicas);
  if (takes_note()) why = describe::verbatim_reason(vm_.state.tpm_problem);
  if (takes_note() && vm_.wanted && is_placeholder(*vm_.wanted, vm_.context()))
    why = placeholder_reason();
  clean(why);
  return why;
}

}  // namespace blixard::vm
