#include "tests/sim/models/clock_model.hpp"

#include "messages/host_report.hpp"
#include "messages/proto.hpp"
#include "runtime/state/rules/cluster/clock.hpp"
#include "tests/sim/failure.hpp"

namespace blixard::sim {

void clock_model::applied(const entry& e, const pb::Answer& answer, const state::machine& after) {
  if (e.index <= last_) return;
  last_ = e.index;
  pb::Command c;
  if (e.kind != entry_kind::normal || !parse(c, e.data) || !epochs_.contains(c.clock().epoch()))
    return;
  const auto now_ms = c.clock().running_ms() - epochs_.at(c.clock().epoch());
  const auto offset_ms = state::clock_of(after.contents()).offset_ms();
  if (std::exchange(offset_ms_, offset_ms) != offset_ms || c.policy_due().rewinds()) ++corrections;
  for (const auto& deleted : after.trash_after({}, SIZE_MAX))
    if (deleted->deleted_index() == e.index.value())
      kept_until_ms_[deleted->key()] =
          now_ms + std::int64_t{deleted->vm().trashing().seconds()} * 1000;
  const auto kept = kept_until_ms_.find(c.trash_expire().key());
  if (kept != kept_until_ms_.end() && c.trash_expire().room() == 0 && answer.error() == 0 &&
      now_ms + clock_report::tolerance_ms < kept->second)
    throw failure("no unrequested deletion", "a VM leaves the trash before its time");
}

}  // namespace blixard::sim
