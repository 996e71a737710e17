#include "runtime/vm/hooks/nat_ports_hook.hpp"

#include <algorithm>
#include <utility>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/guard/shared/qemu_names.hpp"
#include "runtime/vm/host/user_network.hpp"

namespace blixard::vm {

void nat_ports_hook::start_over() {
  applied_vm_.reset();
  needs_reopen_ = true;
  retry_ms_.reset();
  failures_ = 0;
}

void nat_ports_hook::on_guard_state(const guard_state& before) {
  if (before.frozen != vm_.state.frozen) start_over();
}

void nat_ports_hook::reconcile() {
  if (retry_ms_ && vm_.now_ms >= *retry_ms_) {
    retry_ms_.reset();
    applied_vm_.reset();
  }
  if (!vm_.plan.has_user_mode_nics || !vm_.is_up() || vm_.state.frozen || !qemu_.is_ready() ||
      pending_ > 0 || vm_.wanted == applied_vm_)
    return;
  applied_vm_ = vm_.wanted;
  const auto wanted = wanted_forwards(*vm_.wanted);
  const auto is_udp = [](const std::string& forward) { return forward.starts_with("udp"); };
  if (!vm_.plan.nic_filters.empty())
    guard_.send(guard_commands::udp_answers{std::ranges::any_of(wanted, is_udp) ? "on" : "off"});
  const bool is_unsure = std::exchange(needs_reopen_, false);
  for (const auto& forward : std::vector{vm_.plan.nat_ports})
    if (is_unsure || std::ranges::count(wanted, forward) == 0) close(forward);
  const auto open_now = vm_.plan.nat_ports;
  if (open_now.size() == wanted.size()) failures_ = 0;
  for (const auto& forward : wanted)
    if (std::ranges::count(open_now, forward) == 0) open(forward);
}

void nat_ports_hook::close(const std::string& forward) {
  qemu_.execute(hmp_command, hostfwd_remove(forward), [](const qmp_client::answer&) {});
  std::erase(vm_.plan.nat_ports, forward);
  vm_.save_plan();
}

void nat_ports_hook::open(const std::string& forward) {
  ++pending_;
  // Remove the port first: an earlier supervisor may have opened it and exited before recording it.
  qemu_.execute(hmp_command, hostfwd_remove(forward), [](const qmp_client::answer&) {});
  qemu_.execute(hmp_command, hostfwd_add(forward), [this, forward](const auto& answer) {
    if (answer && *answer == "\"\"") {  // the command prints only errors
      vm_.plan.nat_ports.push_back(forward);
      vm_.save_plan();
    } else if (answer) {
      failed_forward_ = forward;
      retry_ms_ = vm_.now_ms + retry_every_ms;
    }
    if (--pending_ == 0) failures_ = retry_ms_ ? std::min(failures_ + 1, failures_to_report) : 0;
  });
}

void nat_ports_hook::add_to_report(pb::VmReport_One& report) const {
  if (failures_ < failures_to_report || report.has_why()) return;
  *report.mutable_why() = describe::verbatim_reason(
      "port " + std::to_string(forward_in(failed_forward_).host) +
      " of 127.0.0.1 cannot be opened: another program uses it, or it requires root");
  report.set_reason(describe::sentence_for(report.why()));
}

}  // namespace blixard::vm
