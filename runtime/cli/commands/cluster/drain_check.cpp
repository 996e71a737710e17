#include "runtime/cli/commands/cluster/drain_check.hpp"

#include <utility>

#include "runtime/base/text/text_table.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/shapes.hpp"

namespace blixard::cli {
namespace {

constexpr int listed_max = 4;  // rejected nodes shown per VM

std::string rejection_reasons_text(const pb::Decision& d) {
  std::string out;
  for (int i = 0; i < d.rejected_size() && i < listed_max; ++i) {
    out += (i == 0 ? "node " : "; node ") + std::to_string(d.rejected(i).node()) + " ";
    for (int k = 0; k < d.rejected(i).reasons_size(); ++k)
      out += (k == 0 ? "" : ", ") + printable(d.rejected(i).reasons(k));
  }
  if (d.rejected_size() > listed_max)
    out += "; and " + std::to_string(d.rejected_size() - listed_max) + " more";
  return out;
}

}  // namespace

void capacity_check::add(const pb::VmSpec& vm, bool is_replica) {
  if (queries_.size() < queries_max) queries_.push_back({vm.tenant(), vm.name(), is_replica});
}

task::step capacity_check::ask(std::uint32_t timeout_ms) const {
  const auto& next = queries_.at(answered_);
  pb::Query q;
  q.mutable_vm_explain()->set_tenant(next.tenant);
  q.mutable_vm_explain()->set_name(next.name);
  q.mutable_vm_explain()->set_elsewhere(true);
  request_context c;
  c.timeout_ms = timeout_ms;
  return send_one(build::make_request(frame_kind::query, q, c));
}

bool capacity_check::take(const reply& r) {
  const auto& item = queries_.at(answered_++);
  const auto answer = result_of(r);  // a deleted VM gives an error and does not count as stuck
  if (answer.ok() && answer.answer->has_decision()) {
    const auto& d = answer.answer->decision();
    const bool can_leave = item.is_replica ? d.copy() != 0 : d.candidates_size() != 0;
    if (!can_leave) {
      ++stuck_count_;
      (item.is_replica ? replicas_ : vms_).add(shown_name(item.tenant, item.name));
      if (first_vm_reasons_.empty() && !item.is_replica)
        first_vm_reasons_ = rejection_reasons_text(d);
    }
  }
  return answered_ == queries_.size();
}

std::string capacity_check::text() const {
  std::string out;
  if (!vms_.empty())
    out = "no other node can take " + vms_.text() +
          (first_vm_reasons_.empty() ? "" : " (" + first_vm_reasons_ + ")");
  if (!replicas_.empty())
    out += std::string{out.empty() ? "" : "; "} + "no other node can store the disk replicas of " +
           replicas_.text();
  return out;
}

}  // namespace blixard::cli
