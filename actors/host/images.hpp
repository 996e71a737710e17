// The images actor: between the cluster and the files of images here (runtime/images). It has a
// thread of its own, since it reads and writes pieces of them.
//
//   node-state ─► local_query (a piece, an upload, a job) ─► answers ─► router
//   state ─► all images and nodes, asked for when something was applied ─► stock.learn()
//   stock  ─► image_command (ImageAdd) ─► router ─► leader ─► log
//
// Which files are here is told the cluster like that, too, and again until it knows. So are the
// tasks of this node (runtime/images/local_tasks.hpp).
#pragma once

#include <functional>
#include <map>
#include <vector>

#include "actors/links.hpp"
#include "messages/schema/cluster.pb.h"
#include "metrics/registry.hpp"
#include "runtime/consensus/controllers/proposal_throttle.hpp"
#include "runtime/images/image_store.hpp"
#include "runtime/net/routing/buffer_pool.hpp"

namespace blixard::actors {

/// An images::look_up_fn. Any thread, while the router lives.
void look_up(const links& to, const pb::Query& q, std::function<void(const pb::Answer&)> done);

class image_manager final : public images_actor::base {
 public:
  image_manager(caf::actor_config& config, const links& to, shared_info& info,
                images::image_store& image_store);

  behavior_type make_behavior() override;

 private:
  void answer(const local_query& q);
  void propose(const image_command& c);
  void heard(const local_answer& a);
  void tick();
  void open_tasks();
  void tell_of_tasks();
  void look_at_tasks();
  void look();
  void take_page(const pb::Answer& page);
  [[nodiscard]] request_id ask(frame_kind kind, slice body);

  const links& to_;
  shared_info& info_;
  images::image_store& store_;
  routing::buffer_pool chunks_;
  metrics::counter encodes_;
  request_id last_request_;
  std::map<request_id, std::function<void(const pb::Answer&)>> proposed_;
  consensus::proposal_throttle pace_;  // of what it says by itself

  request_id looking_;  // the page that is asked for; 0: none
  std::uint64_t looked_ns_ = 0;
  log_index seen_;                 // what was applied when the last look began
  bool was_registered_ = false;    // then: so the state was not one of before this start
  std::uint64_t incarnation_ = 0;  // of this process; 0: not known
  bool looks_at_tasks_ = false;
  std::vector<pb::Image> images_;
  std::vector<pb::Node> nodes_;
};

}  // namespace blixard::actors
