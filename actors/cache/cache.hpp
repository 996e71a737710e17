// The cache actor holds cluster summaries, placement decisions and the quality of peer connections
// (runtime/state/cache). A cached result is served only for the inventory version from which it was
// computed. Every `vm create` passes through this actor before it is proposed, so placing another
// VM with the same requirements costs only a lookup.
//
//   request ─┬► hit ─────────────────────────────────────► Raft actor or router
//            └► miss: waits ─► planner ─► plan_result ───┘ (identical requests share one job)
#pragma once

#include <unordered_map>
#include <variant>
#include <vector>

#include "actors/hosted.hpp"
#include "actors/links.hpp"
#include "metrics/registry.hpp"
#include "runtime/state/cache/caches.hpp"

namespace blixard::pb {
class ClusterStatus;
class VmSpec;
}  // namespace blixard::pb

namespace blixard::actors {

class cache final : public hosted<cache_actor::base> {
 public:
  cache(caf::actor_config& config, host* where, const links& to, shared_info& info);

  behavior_type make_behavior() override;

 private:
  void plan_create(const plan_command& command);
  void complete(const complete_answer& request);
  void stats(const local_query& q);
  void fill_links(pb::ClusterStatus& status);

  /// A `vm create` that has not been proposed yet.
  struct pending_create {
    origin from;
    frame_ptr frame;
    std::shared_ptr<pb::Command> command;
  };
  /// The work that resumes once the placement decision is available.
  using continuation = std::variant<pending_create, complete_answer>;

  void request_placement(const inventory_ptr& in, const pb::VmSpec& spec,
                         const state::plan_options& options, continuation then);
  void on_plan_result(const plan_result& found);
  using found_ptr = blixard::cache::placement_cache::value;
  void resume_request(const pending_create& r, const found_ptr& found);
  void resume_request(const complete_answer& r, const found_ptr& found);
  void bind(metrics::registry& r, metrics::cache_name name, const blixard::cache::cache_stats& s);

  const links& to_;
  shared_info& info_;
  inventory_ptr inventory_;
  blixard::cache::summary_cache summaries_;
  blixard::cache::placement_cache placements_;
  blixard::cache::peer_cache peers_;
  std::shared_ptr<const link_view> recorded_links_;
  std::unordered_map<blixard::cache::waiter_id, continuation> waiting_;  // waiting for the planner
  blixard::cache::waiter_id last_waiter_ = 0;
  metrics::counter encodes_;
  std::vector<metrics::registry::binding> bindings_;
};

}  // namespace blixard::actors
