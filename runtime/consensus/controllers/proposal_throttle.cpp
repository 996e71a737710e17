#include "runtime/consensus/controllers/proposal_throttle.hpp"

#include <algorithm>
#include <concepts>

#include "messages/schema/cluster.pb.h"
#include "runtime/base/text/hash_text.hpp"

namespace blixard::consensus {
namespace {

template <class... Parts>
std::string key_of(int what, const Parts&... parts) {
  std::string out = std::to_string(what);
  [[maybe_unused]] const auto add = [&out](const auto& part) {
    out += '/';
    if constexpr (std::integral<std::decay_t<decltype(part)>>)
      out += std::to_string(part);
    else
      out += part;
  };
  (add(parts), ...);
  return out;
}

/// Returns the subject name of a replica change. Each change increments the generation and so
/// starts a new subject. Handover and verification reports do not, and use other keys.
std::string name_of(const pb::CopiesChange& c) {
  if (c.what() == pb::CopiesChange::HAND_OVER)
    return key_of(static_cast<int>(c.what()), c.vm(), c.vm_generation());
  if (c.what() == pb::CopiesChange::DAMAGE) return key_of(static_cast<int>(c.what()), c.disk_id());
  if (c.what() == pb::CopiesChange::VERIFY)
    return key_of(static_cast<int>(c.what()), c.verified().id(), c.verified().copies_size(),
                  c.verified().has_judged());
  return key_of(static_cast<int>(c.what()), c.vm(), c.disk(), c.generation(), c.copy());
}

}  // namespace

entry_subject subject_of(const pb::Command& c) {
  const int what = c.op_case();
  const auto about = [&](const auto&... parts) {
    return entry_subject{key_of(what, parts...), proposal_throttle::usual_ns};
  };
  if (c.has_vm_place()) {
    const bool fits = c.vm_place().decision().node() != 0;
    return {key_of(what, c.vm_place().vm(), fits),
            fits ? proposal_throttle::usual_ns : proposal_throttle::unplaceable_ns};
  }
  if (c.has_vm_move()) return about(c.vm_move().tenant(), c.vm_move().name(), c.vm_move().to());
  if (c.has_copies_change()) return about(name_of(c.copies_change()));
  if (c.has_copy_place())
    return about(c.copy_place().vm(), c.copy_place().disk(), c.copy_place().generation(),
                 c.copy_place().turn_of());
  if (c.has_disk_attach()) return about(c.disk_attach().tenant(), c.disk_attach().name());
  if (c.has_disk_detach()) return about(c.disk_detach().tenant(), c.disk_detach().name());
  if (c.has_policy_due()) return about(c.policy_due().name(), c.policy_due().turn());
  if (c.has_policy_sweep()) return about(c.policy_sweep().name(), c.policy_sweep().after());
  if (c.has_run_begin()) return about(c.run_begin().cover(), c.run_begin().node());
  if (c.has_run_end()) return about(c.run_end().id());
  if (c.has_node_disks()) return about(c.node_disks().index(), c.node_disks().after());
  if (c.has_survey_end()) return about(c.survey_end().vm(), c.survey_end().disk());
  if (c.has_verify_due()) return about(c.verify_due());
  if (c.has_disk_verify_due()) return about(c.disk_verify_due());
  if (c.has_maintenance_update())
    return about(c.maintenance_update().step_index(), c.maintenance_update().waits().empty());
  if (const auto& step = c.workflow_advance(); c.has_workflow_advance())
    return about(step.id(), step.step(), step.attempts());
  if (const auto& set = c.clock_set(); c.has_clock_set())  // each reading differs a little
    return about(set.epoch(), static_cast<int>(set.basis()), set.offset_ms() / 1000);
  if (c.has_vm_expire()) return about(c.vm_expire().vm());
  if (c.has_trash_expire()) return about(c.trash_expire().key());
  return about();  // the subject is this node or the whole cluster
}

entry_subject subject_of(const pb::VmReport::One& one) {
  return {key_of(pb::Command::kVmReport, one.vm(), one.generation(), one.move().has_failed()),
          proposal_throttle::usual_ns};
}

proposal_throttle::record& proposal_throttle::find(const std::string& name, std::uint64_t now_ns) {
  const auto known = subjects_.find(hash_text(name));
  if (known != subjects_.end()) return known->second;
  if (subjects_.size() >= subjects_max && now_ns - swept_ns_ >= first_ns) {
    swept_ns_ = now_ns;
    std::erase_if(subjects_, [now_ns](const auto& s) { return s.second.is_idle(now_ns); });
  }
  return subjects_[subjects_.size() < subjects_max ? hash_text(name) : 0];
}

bool proposal_throttle::try_acquire(const entry_subject& subject, std::uint64_t now_ns) {
  auto& r = find(subject.name, now_ns);
  if (r.written != 0 && r.is_idle(now_ns)) r = {};
  r.longest_ns = std::max(r.longest_ns, subject.longest_ns);
  r.last_requested_ns = now_ns;
  if (r.written >= burst_max && now_ns - r.written_ns < r.pause_ns) return false;
  if (r.written < burst_max)
    r.pause_ns = first_ns;
  else
    r.pause_ns = std::min(2 * r.pause_ns, r.longest_ns);
  ++r.written;
  r.written_ns = now_ns;
  return true;
}

void proposal_throttle::undo_acquire(const entry_subject& subject) {
  const auto known = subjects_.find(hash_text(subject.name));
  if (known != subjects_.end() && known->second.written != 0) --known->second.written;
}

}  // namespace blixard::consensus
