#include "actors/node_state/list_worker.hpp"

#include <algorithm>

#include "actors/frames.hpp"
#include "actors/post.hpp"
#include "actors/watchdog.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/net/io/loop.hpp"

namespace blixard::actors {
namespace {

frame_ptr as_single_buffer(const frame_header& header, const std::vector<slice>& chunks,
                           std::size_t size) {
  auto joined = buffer::make(size);
  auto* to = joined->data();
  for (const slice& p : chunks) to = std::ranges::copy(p.bytes(), to).out;
  const auto* begin = joined->data();
  return frame::make(header, slice{std::move(joined), begin, size});
}

}  // namespace

frame_ptr continue_list(list_read& r, std::size_t chunks) {
  const auto is_delegated = [&] {
    return r.forwarding_peer && r.list->bytes() > peer_answer_max_bytes;
  };
  bool more = true;
  for (; more && chunks > 0 && !is_delegated(); --chunks) more = r.list->proceed();
  if (more && !is_delegated()) return {};
  pb::Answer head;
  head.set_index(r.index.value());
  head.set_term(r.term.value());
  head.set_node(r.self.value());
  frame_header header{
      .kind = frame_kind::answer, .cls = priority::normal, .request = r.asked.from.request};
  if (is_delegated()) {
    header.target = r.forwarding_peer;
    return frame::make(header, to_slice(head));
  }
  auto all = r.list->take(head);
  std::size_t size = 0;
  for (const slice& p : all) size += p.size();
  // Use a single buffer for local actors, which read the answer in place, and for short answers,
  // where a gathered write is not worthwhile.
  const bool gathered = r.asked.from.where != origin::kind::local && size > peer_answer_max_bytes;
  return gathered ? frame::make(header, std::move(all)) : as_single_buffer(header, all, size);
}

list_worker::list_worker(caf::actor_config& config, const links& to,
                         std::shared_ptr<list_workers> workers, std::shared_ptr<list_read> read)
    : caf::event_based_actor(config),
      to_(to),
      workers_(std::move(workers)),
      read_(std::move(read)) {
  set_exception_handler(must_not_throw("list worker"));
}

caf::behavior list_worker::make_behavior() {
  send(this, flush_atom::value);
  return {[this](flush_atom) { make(); }};
}

void list_worker::make() {
  const auto from = read_->asked.from;
  if (workers_->cancelled.load(std::memory_order_relaxed)) {
    reroute again{from, read_->asked.query, node_id{}};
    end();
    post(to_.router, std::move(again));
    return;
  }
  if (from.is_late(net::monotonic_ns())) return end();
  auto answer = continue_list(*read_, 1);
  if (!answer) return send(this, flush_atom::value);
  end();
  post(to_.router, answers{{{from, std::move(answer)}}});
}

void list_worker::end() {
  read_.reset();
  workers_->in_progress.fetch_sub(1, std::memory_order_relaxed);
  quit();
}

}  // namespace blixard::actors
