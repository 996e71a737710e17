// See cluster_plan.hpp.
#include "runtime/state/rules/cluster/cluster_plan.hpp"

#include <algorithm>
#include <iterator>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "messages/proto.hpp"
#include "runtime/describe/drains.hpp"
#include "runtime/state/core/list_chunks.hpp"
#include "runtime/state/core/majority.hpp"
#include "runtime/state/rules/cluster/forecast.hpp"
#include "runtime/state/rules/vm/spec.hpp"

namespace blixard::state {
namespace {

using node_ids = google::protobuf::RepeatedField<std::uint64_t>;

constexpr int degraded_named_max = 1000;

void sort_unique_ids(node_ids& ids) {
  std::sort(ids.begin(), ids.end());
  ids.erase(std::unique(ids.begin(), ids.end()), ids.end());
}

bool could_register(const pb::WhatIf::NewNode& node) {
  constexpr std::uint64_t most = 1ULL << 50;  // the same limit as in nodes.cpp
  return node.vcpus() != 0 && node.memory_bytes() != 0 &&
         std::max({node.vcpus(), node.memory_bytes(), node.disk_bytes()}) <= most &&
         node.labels_size() <= spec_limits::labels;
}

/// Validates the query. On failure, writes the error to `answer` and returns false.
bool validate_what_if(const inventory& in, const pb::WhatIf& q, pb::Answer& answer) {
  const auto reject = [&](errc code, std::string why, std::string hint = {}) {
    refuse(answer, code, std::move(why), std::move(hint));
    return false;
  };
  if (q.add_size() + q.drain_size() + q.fail_size() > what_if_max_nodes)
    return reject(errc::too_large,
                  "a plan can cover at most " + std::to_string(what_if_max_nodes) + " nodes");
  if (!std::ranges::all_of(q.add(), could_register))
    return reject(errc::invalid_argument,
                  "a new node needs vcpus and memory, at most 2^50 of each, and at most 64 labels");
  node_ids back;
  if (q.back() != 0) back.Add(q.back());
  if (!back.empty() && q.add_size() + q.drain_size() + q.fail_size() != 0)
    return reject(errc::invalid_argument,
                  "--back cannot be combined with adding, draining or failing nodes");
  for (const auto* ids : {&q.drain(), &q.fail(), &std::as_const(back)})
    for (const auto id : *ids)
      if (const auto* n = in.find(node_id{id}); n == nullptr || n->info->state() == pb::NODE_LEFT)
        return reject(errc::not_found, "there is no node " + std::to_string(id), "see `node list`");
  return true;
}

/// Returns the VMs that a forecast must visit. Those of a few nodes are looked up.
vm_tree vms_for_forecast(const fleet& all, const pb::WhatIf& q) {
  std::vector<vm_id> ids;
  const auto look_up = [&](std::uint64_t id) {
    const auto node = all.node(node_id{id});
    return node && all.add_vms_concerning(*node, ids);
  };
  const bool are_few = q.add().empty() && (q.back() == 0 || look_up(q.back())) &&
                       std::ranges::all_of(q.drain(), look_up) &&
                       std::ranges::all_of(q.fail(), look_up);
  if (!are_few) return all.vms();
  vm_tree out;
  for (const vm_id id : ids) out.put(*all.vms().find(id));
  return out;
}

class forecast_listing final : public listing {
 public:
  forecast_listing(const fleet& all, pb::WhatIf question, list_options options)
      : disks_(all.detached_disks().items()),
        nodes_(all.inventory()),
        query_(std::move(question)),
        options_(std::move(options)) {
    if (!validate_what_if(nodes_, query_, answer_)) return;
    sort_unique_ids(*query_.mutable_drain());
    sort_unique_ids(*query_.mutable_fail());
    auto& out = *answer_.mutable_forecast();
    *out.mutable_off() = query_.drain();
    out.mutable_off()->MergeFrom(query_.fail());
    sort_unique_ids(*out.mutable_off());
    voters{nodes_, options_.observer}.count(out);
    query_.mutable_fail()->MergeFrom(out.cut_off());  // they lose their leases
    sort_unique_ids(*query_.mutable_fail());
    vms_ = vms_for_forecast(all, query_);
  }

  bool proceed() override {
    if (answer_.error() != 0) return false;
    if (!forecast_) {
      if (!collect_affected_vms()) forecast_.emplace(nodes_, query_, std::move(affected_));
      return true;
    }
    if (forecast_->proceed() || scan_disks(*answer_.mutable_forecast())) return true;
    write(*answer_.mutable_forecast());
    return false;
  }
  /// Always 0: there is no output before the last step, and the query must not be passed to another
  /// node, which would repeat all the work.
  [[nodiscard]] std::size_t bytes() const noexcept override { return 0; }
  [[nodiscard]] std::vector<slice> take(const pb::Answer& head) override {
    answer_.MergeFrom(head);
    return {to_slice(answer_)};
  }

 private:
  [[nodiscard]] bool should_return(const pb::Vm& vm) const {
    if (query_.back() == 0 || vm.node() == 0 || vm.node() == query_.back() ||
        vm.desired() == pb::DESIRED_DELETED)
      return false;
    const auto& had = nodes_.find(node_id{query_.back()})->info->drained();
    return std::binary_search(had.begin(), had.end(), vm.id());
  }

  /// Collects the next batch of affected VMs. Returns false after the last batch.
  bool collect_affected_vms() {
    std::size_t seen = 0;
    vms_.for_each_from(next_, [&](const vm_item& i) {
      next_ = i.id;
      if (++seen > units_per_step) return false;
      if (forecast::concerns(query_, *i.vm) || should_return(*i.vm)) affected_.push_back(i.vm);
      return true;
    });
    return seen > units_per_step;
  }

  /// Evaluates the next batch of disks that are not attached to a VM; each may need a placement.
  /// Returns false after the last batch.
  bool scan_disks(pb::Forecast& out) {
    constexpr int disks_per_step = 16;
    constexpr int disks_named_max = 100;
    int seen = 0;
    disks_.for_each_from(std::string_view{next_disk_}, [&](const disk_table::item& i) {
      if (++seen > disks_per_step) {
        next_disk_ = i.message->key();
        return false;
      }
      auto outcome = forecast_->outcome_of_disk(*i.message);
      if (!outcome) return true;
      out.set_disk_count(out.disk_count() + 1);
      if (options_.caller_permissions.sees(outcome->tenant()) && out.disks_size() < disks_named_max)
        *out.add_disks() = std::move(*outcome);
      return true;
    });
    return seen > disks_per_step;
  }

  void write(pb::Forecast& out) {
    const bool lacks_majority = !describe::has_majority(out);
    out.mutable_counts()->Resize(pb::Fate::What_ARRAYSIZE, 0);
    std::size_t size = 0;
    for (auto& one : forecast_->take()) {
      if (lacks_majority && one.outcome.what() == pb::Fate::STARTS) {
        one.outcome.set_what(pb::Fate::NO_MAJORITY);
        one.outcome.clear_to();
      }
      ++(*out.mutable_counts())[one.outcome.what()];
      if (!options_.caller_permissions.sees(one.outcome.tenant())) continue;
      size += one.outcome.ByteSizeLong();
      if (std::cmp_less(out.vms_size(), page_size_for(0)) && size <= limits::list_max_bytes)
        *out.add_vms() = std::move(one.outcome);
      else
        out.set_truncated(true);
    }
    out.set_degraded_count(forecast_->degraded().size());
    for (const auto& one : forecast_->degraded())
      if (options_.caller_permissions.sees(one.tenant()) &&
          out.degraded_size() < degraded_named_max)
        *out.add_degraded() = one;
    out.mutable_added()->Add(forecast_->added().begin(), forecast_->added().end());
  }

  vm_tree vms_;
  const disk_table::tree disks_;
  const inventory nodes_;
  pb::WhatIf query_;
  const list_options options_;
  vm_id next_;  // where collect_affected_vms() resumes
  std::string next_disk_;
  std::vector<vm_ptr> affected_;
  std::optional<forecast> forecast_;
  pb::Answer answer_;
};

}  // namespace

std::unique_ptr<listing> list_forecast(const machine::tables& t, const pb::Query& q,
                                       const list_options& options) {
  return std::make_unique<forecast_listing>(t.vms_and_nodes, q.cluster_plan(), options);
}

}  // namespace blixard::state
