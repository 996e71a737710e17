#include "runtime/consensus/member/outbox.hpp"

#include <utility>

#include "runtime/base/faults/injected_bugs.hpp"

namespace blixard::consensus {
namespace {

priority class_of(raft::message_type t) noexcept {
  switch (t) {
    case raft::message_type::append:
    case raft::message_type::propose:
    case raft::message_type::read_index:
    case raft::message_type::read_index_resp:
    case raft::message_type::transfer:
      return priority::high;
    case raft::message_type::snapshot:
      return priority::low;
    case raft::message_type::vote:
    case raft::message_type::vote_resp:
    case raft::message_type::prevote:
    case raft::message_type::prevote_resp:
    case raft::message_type::append_resp:
    case raft::message_type::heartbeat:
    case raft::message_type::heartbeat_resp:
    case raft::message_type::timeout_now:
      return priority::critical;
  }
  return priority::critical;
}

// Only the newest heartbeat or heartbeat response matters, so the transport replaces a queued frame
// that has the same key. The key is sent as the request ID, which frames between nodes do not
// otherwise use.
request_id supersede_key(raft::message_type t) noexcept {
  return t == raft::message_type::heartbeat || t == raft::message_type::heartbeat_resp
             ? request_id{static_cast<std::uint64_t>(t) + 1}
             : request_id{};
}

}  // namespace

bool outbox::add(raft::message& m) {
  slices_.clear();
  encoder_.encode(m, slices_);
  peer_frame f{.to = m.to,
               .bulk = false,
               .frame = frame::make({.kind = frame_kind::raft,
                                     .cls = class_of(m.type),
                                     .request = supersede_key(m.type),
                                     .target = m.to},
                                    std::span<slice>{slices_})};
  if (m.after.value() == 0 || m.after <= durable_ || injected(bug::gate_ignored)) {
    // Every append carries the commit index, so it makes an earlier notice unnecessary.
    if (m.type == raft::message_type::append)
      std::erase_if(notices_, [&](const peer_frame& notice) { return notice.to == m.to; });
    (m.notice ? notices_ : ready_.frames).push_back(std::move(f));
    return true;
  }
  gated_.push_back({m.after, std::move(f)});
  return false;
}

void outbox::add(const raft::message& m, const raft::snapshot_chunk& chunk, bool bulk) {
  std::vector<slice> slices;
  raft::encode_chunk(m, chunk, slices);
  add({.to = m.to,
       .bulk = bulk,
       .frame = frame::make(
           {.kind = frame_kind::raft, .cls = bulk ? priority::low : priority::high, .target = m.to},
           std::move(slices))});
}

void outbox::durable(persist_seq seq) {
  durable_ = seq;
  while (!gated_.empty() && gated_.front().after <= seq) {
    add(std::move(gated_.front().frame));
    gated_.pop_front();
  }
}

void outbox::release_notices() {
  for (auto& f : std::exchange(notices_, {})) add(std::move(f));
}

std::uint64_t outbox::end_encoding_batch() noexcept {
  encoder_.forget();
  return encoder_.assembled() - std::exchange(assembled_, encoder_.assembled());
}

}  // namespace blixard::consensus
