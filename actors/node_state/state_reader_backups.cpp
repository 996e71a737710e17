// Answers the queries about backup targets (state_reader.hpp).
#include "actors/frames.hpp"
#include "actors/node_state/backup_runs.hpp"
#include "actors/node_state/state_reader.hpp"
#include "actors/node_state/status.hpp"
#include "actors/post.hpp"
#include "messages/domain/levels.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard::actors {

void state_reader::answer_store_query(const origin& from, const pb::Query& q,
                                      const frame_ptr& frame) {
  // Backups are found by the names in this node's state, so a follower first catches up. Without a
  // leader, it answers from what it has.
  auto header = frame->header();
  const auto view = info_.raft.load();
  if (header.kind == frame_kind::local && from.where != origin::kind::peer &&
      !q.store_errand().again() && !q.store_errand().has_contact() && view && view->leader &&
      view->leader != info_.self && current_node_view(info_)(view->leader).answers &&
      machine_.inventory()->level >= workflows_level) {
    header.kind = frame_kind::query;
    header.target = {};
    return post(to_.router, reroute{from, frame->with_header(header), {}});
  }
  if (header.kind == frame_kind::query && from.peer && header.target == from.peer) {
    pb::Answer a;
    a.set_index(machine_.applied_index().value());
    complete_header(a);
    return post(to_.router, answers{{{from, delegate_to_peer(from, a)}}});
  }
  auto a = answer_store_request(machine_, info_, to_, q);
  complete_header(a);
  answer(from, a);
}

}  // namespace blixard::actors
