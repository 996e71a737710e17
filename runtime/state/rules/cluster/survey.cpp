// See survey.hpp.
#include "runtime/state/rules/cluster/survey.hpp"

#include <utility>

#include "messages/domain/vm_replicas.hpp"
#include "runtime/state/core/list_chunks.hpp"
#include "runtime/state/core/majority.hpp"
#include "runtime/state/placement/shared_rankings.hpp"

namespace blixard::state {
namespace {

/// Returns true if the owner configured the VM so that it cannot run without its node.
bool is_bound_on_purpose(const forecast::prediction& o) {
  return o.outcome.what() == pb::Fate::PINNED ||
         (o.outcome.what() == pb::Fate::WAITS_FOR_DISK && !has_redundancy(*o.vm));
}

}  // namespace

survey::survey(const host_view& of, log_index index)
    : vms_(of.vms),
      nodes_(of.nodes),
      index_(index),
      rankings_(std::make_shared<shared_rankings>(nodes_)) {}

bool survey::is_current_for(const host_view& state) const noexcept {
  return vms_ == state.vms && nodes_->version == state.nodes->version;
}

bool survey::proceed() {
  if (next_vm_) {
    group_vms_by_node();
    return true;
  }
  if (forecast_) {
    if (!forecast_->proceed()) store_forecast(by_node_.at(failing_));
    return true;
  }
  const auto next = by_node_.upper_bound(failing_);
  if (next == by_node_.end()) {
    rankings_.reset();
    return false;
  }
  failing_ = next->first;
  pb::WhatIf question;
  question.add_fail(failing_.value());
  forecast_.emplace(*nodes_, std::move(question), std::move(next->second.vms), rankings_.get());
  return true;
}

void survey::group_vms_by_node() {
  std::size_t seen = 0;
  vms_.for_each_from(*std::exchange(next_vm_, std::nullopt), [&](const vm_item& i) {
    if (++seen > units_per_step) {
      next_vm_ = i.id;
      return false;
    }
    if (i.vm->node() != 0 && i.vm->desired() != pb::DESIRED_DELETED)
      by_node_[node_id{i.vm->node()}].vms.push_back(i.vm);
    return true;
  });
}

void survey::store_forecast(node_result& to) {
  for (auto& one : forecast_->take()) {
    ++to.counts[static_cast<std::size_t>(one.outcome.what())];
    if (gets_a_node(one.outcome)) continue;
    if (!is_bound_on_purpose(one)) ++without_reserve_;
    if (one.outcome.what() == pb::Fate::NO_ROOM) ++without_room_;
    if (stored_count_ == stored_max) {
      to.truncated = true;
      continue;
    }
    ++stored_count_;
    to.waiting.push_back(std::move(one.outcome));
  }
  forecast_.reset();
}

pb::Reserve survey::shown(const host_view& now, const node_observer& observer,
                          const permissions& caller) const {
  static const node_result no_vms;
  const voters members{*now.nodes, observer};
  pb::Reserve out;
  out.set_index(index_.value());
  out.set_current(is_current_for(now));
  out.set_vms_without_reserve(without_reserve_);
  int named = 0;
  now.nodes->nodes.for_each([&](const node_usage& n) {
    if (!is_healthy(*n.info) && !members.answers(n.id)) return;  // includes witnesses
    const auto known = by_node_.find(n.id);
    const auto& found = known == by_node_.end() ? no_vms : known->second;
    auto& one = *out.add_nodes();
    one.set_node(n.id.value());
    one.add_off(n.id.value());
    members.count(one);
    one.mutable_counts()->Add(found.counts.begin(), found.counts.end());
    one.set_truncated(found.truncated);
    for (const auto& outcome : found.waiting) {
      if (!caller.sees(outcome.tenant())) continue;
      if (one.vms_size() == named_max_per_node || named == named_max)
        return one.set_truncated(true);
      *one.add_vms() = outcome;
      ++named;
    }
  });
  return out;
}

}  // namespace blixard::state
