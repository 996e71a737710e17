// The images actor connects the cluster to this node's image store (runtime/images). It runs on its
// own thread because it reads and writes chunks of image files.
//
//   node-state ─► local_query (file read, upload, job) ─► answers ─► router
//   state ─► all images and nodes, queried after entries were applied ─► image store
//   image store ─► image_command (ImageAdd) ─► router ─► leader ─► log
//
// The actor also proposes commands that report which image files this node has and which tasks it
// runs (runtime/images/local_tasks.hpp). It repeats them until the state reflects them.
#pragma once

#include <functional>
#include <map>
#include <vector>

#include "actors/links.hpp"
#include "messages/schema/cluster.pb.h"
#include "metrics/registry.hpp"
#include "runtime/base/os/thread_watch.hpp"
#include "runtime/consensus/controllers/proposal_throttle.hpp"
#include "runtime/images/image_store.hpp"
#include "runtime/net/routing/buffer_pool.hpp"

namespace blixard::actors {

/// Sends a query to the cluster; implements images::look_up_fn. May be called from any thread while
/// the router is running.
void look_up(const links& to, const pb::Query& q, std::function<void(const pb::Answer&)> done);

class image_manager final : public images_actor::base {
 public:
  image_manager(caf::actor_config& config, const links& to, shared_info& info,
                images::image_store& image_store);

  behavior_type make_behavior() override;
  resume_result resume(caf::execution_unit* unit, std::size_t messages) override {
    const thread_watch watch{"blixard-images"};
    return images_actor::base::resume(unit, messages);
  }

 private:
  void answer(const local_query& q);
  void read_file(const origin& from, const pb::FileRead& wanted);
  void propose(const image_command& c);
  void on_answer(const local_answer& a);
  void tick();
  void schedule_verification(std::uint64_t now_ns);
  void report_tasks();
  void refresh_tasks();
  void refresh();
  void on_page(const pb::Answer& page);
  [[nodiscard]] request_id send_request(frame_kind kind, slice body);

  const links& to_;
  shared_info& info_;
  images::image_store& store_;
  routing::buffer_pool chunks_;
  metrics::counter encodes_;
  request_id last_request_;
  std::map<request_id, std::function<void(const pb::Answer&)>> proposed_;
  consensus::proposal_throttle throttle_;  // limits the actor's own periodic reports

  request_id page_request_;  // the pending page request; 0 if there is none
  std::uint64_t scheduled_ns_ = 0;
  std::uint64_t refreshed_ns_ = 0;
  log_index refreshed_index_;  // applied index when the last refresh began
  /// Whether the node was registered when the last refresh began. If so, the state that was read is
  /// not from before this process started.
  bool was_registered_ = false;
  std::uint64_t incarnation_ = 0;  // of this process; 0 if not known yet
  bool is_refreshing_tasks_ = false;
  std::vector<pb::Image> images_;
  std::vector<pb::Node> nodes_;
  std::shared_ptr<const detours> detours_;
};

}  // namespace blixard::actors
