// The methods of state_reader that answer a query for the state's digest at a given log index.
#include <vector>

#include "actors/node_state/state_reader.hpp"

namespace blixard::actors {

void state_reader::digest(const origin& from, const pb::Query& q, const frame_ptr& /*frame*/) {
  const log_index wanted{q.digest().index()};
  if (wanted > machine_.applied_index()) {
    if (digests_.size() >= digests_max) {
      auto e = make_error(errc::overloaded, "too many clients are waiting for a digest");
      e.retry_after_ms = 100;
      refuse(from, e);
      return;
    }
    digests_.push_back({wanted, from});
    return;
  }
  send_digest(from);
}

void state_reader::send_digest(const origin& to) {
  pb::Query q;
  q.mutable_digest();
  auto a = machine_.answer_own(q);
  complete_header(a);
  answer(to, a);
}

void state_reader::entry_applied() {
  if (digests_.empty()) return;
  std::erase_if(digests_, [this](const waiting_digest& w) {
    if (w.index > machine_.applied_index()) return false;
    send_digest(w.from);
    return true;
  });
}

}  // namespace blixard::actors
