// Makes a long list (state::listing) for node-state, away from the I/O loop.
//
// What is short is made where it was asked for. The rest goes on here, on CAF's scheduler, one
// piece per message, so that other actors have their turns between; the answer goes to the router,
// not back to node-state. The loop only sends it: its thread stays one that mostly sleeps, which
// the kernel wakes at once, also on a machine that has more to do than processors (made in turns of
// the loop, lists let a put take 15 ms there).
#pragma once

#include <atomic>
#include <caf/event_based_actor.hpp>
#include <memory>

#include "actors/links.hpp"
#include "messages/limits.hpp"
#include "runtime/state/core/listing.hpp"

namespace blixard::actors {

/// Longer answers to what another node passed on are made there, if it has the state.
inline constexpr std::size_t sent_to_peers_max_bytes = 16 * limits::KiB;

struct list_read {
  read_request asked;
  node_id has_state;  // the peer that passed the question on, if it can make a long answer itself
  log_index index;    // of the state that it shows
  blixard::term term;
  node_id self;
  std::unique_ptr<state::listing> list;
};

/// The answer, after `pieces` more at most; null: it takes more.
[[nodiscard]] frame_ptr go_on(list_read& r, std::size_t pieces);

/// Shared by a node-state and its makers. Writers: node-state adds and ends, each maker takes
/// itself off before it answers.
struct list_turns {
  std::atomic<std::size_t> being_made{0};
  /// The state that they show has been replaced: whoever lets go of it last frees all of it, so
  /// they give up, and the question is asked again.
  std::atomic<bool> over{false};
};

class list_worker final : public caf::event_based_actor {
 public:
  list_worker(caf::actor_config& config, const links& to, std::shared_ptr<list_turns> turns,
              std::shared_ptr<list_read> read);

  caf::behavior make_behavior() override;

 private:
  void make();
  void end();

  const links& to_;
  const std::shared_ptr<list_turns> turns_;
  std::shared_ptr<list_read> read_;
};

}  // namespace blixard::actors
