// The method of state_reader that answers gets, without Protobuf objects.
#include "actors/node_state/state_reader.hpp"

namespace blixard::actors {

/// Returns false for any other query.
bool state_reader::answer_gets(const origin& from, const frame& query, answers& out) {
  if (info_.witness) return false;
  gets_.clear();
  const auto form = batches::read(frame_kind::query, query.body().text(), gets_);
  if (form == batches::form::other) return false;
  state::get_keys(machine_.contents(), gets_, found_);
  if (batches::is_stale(query.body().text())) metrics_.stale_reads.add(gets_.size());
  const batches::answer_head head{machine_.applied_index(), info_.flags->term(), info_.self};
  const bool is_forwarded = from.peer && query.header().target == from.peer;
  if (is_forwarded && found_.bytes > peer_answer_max_bytes) {
    pb::Answer confirmed;
    confirmed.set_index(head.index.value());
    complete_header(confirmed);
    reads_.spend(per_read_bytes * gets_.size());
    out.list.push_back({from, delegate_to_peer(from, confirmed)});
    return true;
  }
  auto body = batches::encode_answer(form, head, found_.outcomes);
  reads_.spend(per_read_bytes * gets_.size() + body.size());
  out.list.push_back(
      {from, frame::make({.kind = frame_kind::answer, .request = from.request}, std::move(body))});
  return true;
}

}  // namespace blixard::actors
