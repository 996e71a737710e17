#include "runtime/state/core/reasons.hpp"

#include <algorithm>
#include <utility>

#include "messages/domain/levels.hpp"
#include "messages/limits.hpp"
#include "runtime/state/core/text.hpp"

namespace blixard::state {
namespace {

// Limits on a reason from a node: its size without the quoted text, and its nesting depth.
constexpr std::size_t code_max_bytes = 512;
constexpr int nested_max = 4;

bool is_nested_too_deep(const reason& why, int left = nested_max) {
  if (left == 0) return true;
  return (why.has_because() && is_nested_too_deep(why.because(), left - 1)) ||
         (why.has_then() && is_nested_too_deep(why.then(), left - 1));
}

}  // namespace

bool is_same(const reason& a, const reason& b) {
  return a.SerializeAsString() == b.SerializeAsString();
}

bool is_same(const reasons& a, const reasons& b) {
  return std::ranges::equal(a, b, [](const auto& x, const auto& y) { return is_same(x, y); });
}

reason why_of(const pb::Vm& vm) { return vm.has_why() ? vm.why() : verbatim_reason(vm.reason()); }

void set_why(pb::Vm& vm, const moment& now, reason why) {
  clear_why(vm);
  if (why.code() == reason::NOTHING) return;
  if (now.level < codes_level)
    vm.set_reason(describe::sentence_for(why, now.level));
  else
    *vm.mutable_why() = std::move(why);
}

void clear_why(pb::Vm& vm) {
  vm.clear_reason();
  vm.clear_why();
}

reason reported(const pb::VmReport::One& one, std::uint32_t level) {
  const bool has_code = level >= codes_level && one.why().code() != reason::NOTHING &&
                        one.why().ByteSizeLong() <= limits::reason_max_bytes + code_max_bytes &&
                        !is_nested_too_deep(one.why());
  return has_code ? one.why() : verbatim_reason(bounded(one.reason(), limits::reason_max_bytes));
}

reason bounded_reason(const reason& why, int wrappers) {
  const bool is_usual = why.ByteSizeLong() <= limits::reason_max_bytes + code_max_bytes &&
                        !is_nested_too_deep(why, nested_max + wrappers);
  return is_usual ? why : make_reason(why.code());
}

void add_reason(pb::NodeReason& to, const reason& why, std::uint32_t level) {
  if (level < codes_level)
    to.add_reasons(describe::sentence_for(why, level));
  else
    *to.add_why() = why;
}

pb::Decision decision_at_level(pb::Decision decision, std::uint32_t level) {
  if (level >= codes_level) return decision;
  if (!decision.fixes().empty())
    decision.set_fix(describe::fixes_sentence(decision.fixes(), level));
  decision.clear_fixes();
  for (auto& node : *decision.mutable_rejected()) {
    for (const auto& why : node.why()) node.add_reasons(describe::sentence_for(why, level));
    node.clear_why();
  }
  return decision;
}

void set_verdict(pb::Vm& vm, const pb::Decision& verdict) {
  *vm.mutable_rejected() = verdict.rejected();
  *vm.mutable_fixes() = verdict.fixes();
  vm.set_fix(verdict.fix());
}

void clear_verdict(pb::Vm& vm) {
  vm.clear_rejected();
  vm.clear_fixes();
  vm.clear_fix();
}

bool has_verdict(const pb::Vm& vm, const pb::Decision& verdict, std::uint32_t level) {
  if (vm.rejected().empty()) return false;
  return vm.fix().empty() ? is_same(vm.fixes(), verdict.fixes())
                          : vm.fix() == describe::fixes_sentence(verdict.fixes(), level);
}

}  // namespace blixard::state
