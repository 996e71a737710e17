// The router's door: whose requests count, and which commands clients may give.
#include "actors/frames.hpp"
#include "actors/router.hpp"
#include "runtime/state/command_view.hpp"

namespace blixard::actors {

/// Any certificate of a node opens the door to a peer: a new member is not known everywhere when it
/// comes, and one that was removed has to hear that. What they ask for does not count.
bool router::is_from_member(const arrival& a) {
  const bool is_known = io_ == nullptr || io_->is_member(a.peer);
  if (!is_request(a.frame->header().kind) || (is_known && !removed_.contains(a.peer))) return true;
  invalid_count_.add();
  refuse(origin_of(a), make_error(errc::unavailable,
                                  "node " + to_string(a.peer) + " is not a member of the cluster",
                                  "if it has just joined, try again"));
  return false;
}

/// What clients propose is judged where they are connected: between nodes it is one command among
/// others.
bool router::may_propose(const arrival& a) {
  const auto& h = a.frame->header();
  if (h.kind != frame_kind::command && h.kind != frame_kind::planned) return true;
  // An entry that fills a frame fits into no append, and nothing behind it would be replicated. A
  // cas has two values.
  constexpr auto command_max_bytes = limits::command_max_bytes + limits::value_max_bytes;
  const bool fits = a.frame->body().size() <= command_max_bytes;
  const auto verdict =
      fits ? state::judge_client_command(h.kind, a.frame->body(),
                                         facts_.level.load(std::memory_order_relaxed))
           : errc::too_large;
  if (verdict == errc::ok) return true;
  invalid_count_.add();
  const auto why =
      verdict == errc::permission_denied
          ? make_error(verdict, "only a node of the cluster may propose this command")
      : verdict == errc::unsupported
          ? make_error(verdict,
                       "some members run an older version, which does not support this command",
                       "see `cluster status`: it lists the members that need an update")
      : verdict == errc::too_large
          ? make_error(verdict, "the command has " + std::to_string(a.frame->body().size()) +
                                    " bytes; at most " + std::to_string(command_max_bytes) +
                                    " can be replicated")
          : make_error(verdict, "not a command");
  if (io_ != nullptr) (void)io_->send(a.connection, error_answer(h.request, why, facts_.self));
  return false;
}

}  // namespace blixard::actors
