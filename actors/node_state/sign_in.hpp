// A short-lived actor for one step of a sign-in (runtime/sso/sign_in.hpp). It waits for the
// provider, so it runs on its own thread. It proposes the session of a user whom it has verified.
#pragma once

#include <atomic>
#include <caf/event_based_actor.hpp>
#include <memory>

#include "actors/links.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard::actors {

class sign_in_worker final : public caf::event_based_actor {
 public:
  /// The maximum number of concurrent steps per node. They need no credentials.
  static constexpr int concurrent_max = 8;

  /// The caller has incremented `busy`, and the actor decrements it.
  sign_in_worker(caf::actor_config& config, const links& to, const shared_info& info, origin from,
                 pb::Sso settings, pb::Query query, std::shared_ptr<std::atomic<int>> busy);

  caf::behavior make_behavior() override;

 private:
  void finish(frame_ptr answer);

  const links& to_;
  const shared_info& info_;
  const origin from_;
  const pb::Sso settings_;
  const pb::Query query_;
  const std::shared_ptr<std::atomic<int>> busy_;
};

}  // namespace blixard::actors
