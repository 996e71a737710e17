// Builds long lists (state::listing) for the node-state actor, off the I/O loop.
//
// Short lists are built on the loop. Longer ones continue here on CAF's scheduler, one chunk per
// message, so that other actors can run in between. The answer goes directly to the router.
//
// The loop only sends the result, so its thread mostly sleeps, and the kernel wakes such a thread
// promptly even on an overloaded host. Building lists on the loop delayed a put by 15 ms on such a
// host.
#pragma once

#include <atomic>
#include <caf/event_based_actor.hpp>
#include <memory>

#include "actors/links.hpp"
#include "messages/limits.hpp"
#include "runtime/state/core/listing.hpp"

namespace blixard::actors {

/// If the answer to a forwarded query is larger than this, the forwarding node builds the answer
/// itself, provided that it has the state.
inline constexpr std::size_t peer_answer_max_bytes = 16 * limits::KiB;

struct list_read {
  read_request asked;
  node_id
      forwarding_peer;  // the peer that forwarded the query, if it can build a long answer itself
  log_index index;      // applied index of the listed state
  blixard::term term;
  node_id self;
  std::unique_ptr<state::listing> list;
};

/// Builds up to `chunks` more chunks. Returns the answer, or null if the list is not finished.
[[nodiscard]] frame_ptr continue_list(list_read& r, std::size_t chunks);

/// Shared by the node-state actor and its list workers. The node-state actor increments
/// `in_progress` and sets `cancelled`; each worker decrements `in_progress` before it answers.
struct list_workers {
  std::atomic<std::size_t> in_progress{0};
  /// Set when the listed state has been replaced. The workers then stop and have their queries
  /// dispatched again, because the last holder of the old state would have to free all of it.
  std::atomic<bool> cancelled{false};
};

class list_worker final : public caf::event_based_actor {
 public:
  list_worker(caf::actor_config& config, const links& to, std::shared_ptr<list_workers> workers,
              std::shared_ptr<list_read> read);

  caf::behavior make_behavior() override;

 private:
  void make();
  void end();

  const links& to_;
  const std::shared_ptr<list_workers> workers_;
  std::shared_ptr<list_read> read_;
};

}  // namespace blixard::actors
