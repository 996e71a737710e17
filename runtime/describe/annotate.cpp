#include "runtime/describe/annotate.hpp"

#include "runtime/describe/events.hpp"
#include "runtime/describe/reasons.hpp"

namespace blixard::describe {
namespace {

// Text without a code comes from feature level 0 or 1, and is left unchanged.

void describe_rejections(google::protobuf::RepeatedPtrField<pb::NodeReason>& rejected,
                         const namer& names) {
  for (auto& node : rejected) {
    if (node.why().empty()) continue;
    node.clear_reasons();
    for (const auto& why : node.why()) node.add_reasons(sentence_for(why, limits::level, names));
  }
}

void describe_event(pb::VmEvent& event, const namer& names) {
  if (event.has_why()) event.set_text(times_sentence(event.why(), event.times(), names));
}

}  // namespace

void annotate(pb::Vm& vm, const namer& names) {
  if (vm.has_why()) vm.set_reason(sentence_for(vm.why(), limits::level, names));
  if (vm.has_health_why())
    vm.set_health_reason(sentence_for(vm.health_why(), limits::level, names));
  if (!vm.fixes().empty()) vm.set_fix(fixes_sentence(vm.fixes(), limits::level, names));
  if (vm.moving().has_why())
    vm.mutable_moving()->set_reason(sentence_for(vm.moving().why(), limits::level, names));
  if (vm.moved().has_why())
    vm.mutable_moved()->set_reason(sentence_for(vm.moved().why(), limits::level, names));
  if (vm.warm().has_why())
    vm.mutable_warm()->set_reason(sentence_for(vm.warm().why(), limits::level, names));
  describe_rejections(*vm.mutable_rejected(), names);
  describe_rejections(*vm.mutable_misplaced(), names);
  for (auto& event : *vm.mutable_events()) describe_event(event, names);
}

void annotate(pb::Decision& decision, const namer& names) {
  if (!decision.fixes().empty())
    decision.set_fix(fixes_sentence(decision.fixes(), limits::level, names));
  describe_rejections(*decision.mutable_rejected(), names);
}

void annotate(pb::Answer& answer, const namer& names) {
  if (answer.has_vm()) annotate(*answer.mutable_vm(), names);
  if (answer.has_decision()) annotate(*answer.mutable_decision(), names);
}

bool has_reasons(const pb::Vm& vm) noexcept {
  return vm.has_why() || vm.has_health_why() || !vm.fixes().empty() || !vm.rejected().empty() ||
         vm.moving().has_why() || vm.moved().has_why() || vm.warm().has_why();
}

}  // namespace blixard::describe
