#include "runtime/cli/commands/cluster/drain_check.hpp"

#include <utility>

#include "runtime/base/text/text_table.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/shapes.hpp"

namespace blixard::cli {
namespace {

constexpr int listed_max = 4;  // rejected nodes shown per VM

std::string reasons_of(const pb::Decision& d) {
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

void elsewhere::add(const pb::VmSpec& vm, bool copy) {
  if (asked_.size() < asked_max) asked_.push_back({vm.tenant(), vm.name(), copy});
}

task::step elsewhere::ask(std::uint32_t timeout_ms) const {
  const auto& next = asked_.at(answered_);
  pb::Query q;
  q.mutable_vm_explain()->set_tenant(next.tenant);
  q.mutable_vm_explain()->set_name(next.name);
  q.mutable_vm_explain()->set_elsewhere(true);
  request_context c;
  c.timeout_ms = timeout_ms;
  return send_one(build::make_request(frame_kind::query, q, c));
}

bool elsewhere::take(const reply& r) {
  const auto& asked = asked_.at(answered_++);
  const auto answer = result_of(r);  // a deleted VM gives an error and does not count as stuck
  if (answer.ok() && answer.answer->has_decision()) {
    const auto& d = answer.answer->decision();
    const bool can_go = asked.copy ? d.copy() != 0 : d.candidates_size() != 0;
    if (!can_go) {
      ++stuck_;
      (asked.copy ? copies_ : vms_).add(shown_name(asked.tenant, asked.name));
      if (why_.empty() && !asked.copy) why_ = reasons_of(d);
    }
  }
  return answered_ == asked_.size();
}

std::string elsewhere::text() const {
  std::string out;
  if (!vms_.empty())
    out = "no other node can take " + vms_.text() + (why_.empty() ? "" : " (" + why_ + ")");
  if (!copies_.empty())
    out += std::string{out.empty() ? "" : "; "} + "no other node can store the disk replicas of " +
           copies_.text();
  return out;
}

}  // namespace blixard::cli
