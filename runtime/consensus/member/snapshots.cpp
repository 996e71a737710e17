#include "runtime/consensus/member/snapshots.hpp"

#include <algorithm>
#include <utility>

#include "runtime/consensus/storage/compression.hpp"
#include "runtime/consensus/storage/format.hpp"
#include "runtime/state/tables/machine.hpp"

namespace blixard::consensus {

snapshots::snapshots(member_context& b, const raft::disk_state& disk)
    : b_(b),
      newest_(disk.snapshot ? disk.snapshot->index : log_index{}),
      sendable_(newest_),
      bytes_(disk.snapshot ? disk.snapshot->data.size() : 0),
      marks_(b.how.log_marks),
      growth_(b.how.snapshot_log_bytes, disk.snapshot ? storage::raw_size(disk.snapshot->data) : 0),
      leaving_(b.how.snapshot_rate, b.how.chunks) {
  for (const auto& e : disk.entries) marks_.appended(e.index, payloads_.added_by(e.data));
  if (auto in = std::exchange(b.how.incoming, std::nullopt))
    coming_.resume({in->name.index, in->name.term, in->name.total, in->name.content},
                   std::move(in->data), in->received);
}

// ---------------------------------------------------------------- of the own state

void snapshots::maybe_take() {
  if (taking_ || !b_.applied) return;
  const bool due =
      b_.applied > sendable_ && (needed_ || growth_.is_too_much() ||
                                 (b_.how.snapshot_entries != 0 &&
                                  b_.applied.value() >= newest_.value() + b_.how.snapshot_entries));
  if (!due && callers_.empty()) return;
  // The configuration that goes with it must be the one at the snapshot's index, which is what was
  // handed out (the state machine works in order): wait while a change of it is on its way.
  if (b_.applied < b_.conf_handed) return;
  taking_ = true;
  growth_.snapshot_begins();
  b_.to.take_snapshot(b_.core.configuration());
}

void snapshots::ask(const origin& from) {
  if (callers_.size() >= limits::client_outstanding_max) {
    auto e = make_error(errc::overloaded, "too many requests are waiting for a snapshot");
    e.retry_after_ms = 1000;
    return b_.to.refuse(from, e);
  }
  callers_.push_back(from);
  maybe_take();
}

void snapshots::stored(snapshot s) {
  taking_ = false;
  auto callers = std::exchange(callers_, {});
  if (s.empty()) {
    // The log is kept, and the next attempt waits for more entries, or a moment where somebody
    // needs it.
    newest_ = b_.applied;
    growth_.snapshot_failed();
    not_before_ = b_.ticks + b_.how.snapshot_retry_ticks;
    for (const auto& a : callers)
      b_.to.refuse(a, make_error(errc::disk_full, "the snapshot could not be stored",
                                 "free space in the data directory"));
    return;
  }
  b_.note(fact::snapshot_taken);
  const auto index = s.index;
  const auto written = callers.empty() ? std::string{} : b_.to.describe(s);
  bytes_ = s.data.size();
  growth_.snapshot_ends(storage::raw_size(s.data));
  sendable_ = std::max(sendable_, index);
  newest_ = std::max(newest_, index);
  b_.core.set_snapshot(std::make_shared<const snapshot>(std::move(s)));
  const auto first = first_to_keep(index);
  if (b_.core.compact(first)) {
    marks_.compacted(first);
    b_.to.compact(first.prev());
  }
  for (const auto& a : callers) b_.to.done(a, written);
}

// Nothing new for one: what the newest covers may still be there, for the sake of the one before.
void snapshots::wanted_by_disk() {
  if (sendable_ && b_.applied <= sendable_) b_.to.compact(sendable_);
  needed_ = needed_ || b_.ticks >= not_before_;
  maybe_take();
}

void snapshots::received(const snapshot& s) {
  newest_ = sendable_ = s.index;
  bytes_ = s.data.size();
  growth_.snapshot_begins();
  growth_.snapshot_ends(storage::raw_size(s.data));
}

// ---------------------------------------------------------------- the log behind them

void snapshots::appended(const std::vector<entry>& entries) {
  for (const auto& e : entries) marks_.appended(e.index, payloads_.added_by(e.data));
}

void snapshots::handed(const std::vector<entry>& entries) {
  for (const auto& e : entries) growth_.add(storage::record_bytes(e.data.size()));
}

void snapshots::shorten_log() {
  const auto s = b_.status();
  const auto shorter =
      raft::shorten(s, marks_, {b_.core.id(), b_.applied, sendable_, bytes_}, b_.how.log);
  needed_ = shorter.snapshot_needed && b_.ticks >= not_before_;
  if (needed_) maybe_take();
  if (shorter.first > s.first && b_.core.compact(shorter.first)) marks_.compacted(shorter.first);
}

log_index snapshots::first_to_keep(log_index taken) {
  const auto wanted = raft::first_to_keep(taken, b_.status().peers, b_.how.log.keep);
  return std::min(std::max(wanted, marks_.reach(b_.how.log.most_bytes)), taken.next());
}

// ---------------------------------------------------------------- on the way

void snapshots::send(raft::message& m) {
  const auto to = m.to;
  const auto what = m.snapshot;
  if (!leaving_.start(std::move(m), b_.to.now_ns())) return;
  b_.note(fact::snapshot_begins, to, what->index.value(), what->data.size());
  pump();
}

void snapshots::pump() {
  if (leaving_.empty()) return;
  leaving_.pump(b_.to.now_ns(), [this](const raft::message& m, const raft::snapshot_chunk& chunk) {
    b_.out.add(m, chunk, true);
    b_.note(fact::chunk_sent, m.to, chunk.data.size());
  });
  const bool ended = leaving_.finish(b_.to.now_ns(), [this](node_id to, raft::report_kind what) {
    b_.note(fact::snapshot_ends, to, what == raft::report_kind::snapshot_ok ? 1 : 0);
    (void)b_.core.report(to, what);
  });
  if (ended || !b_.out.empty()) b_.to.flush_soon();
}

bool snapshots::take(raft::decoded_message& d) {
  if (d.msg.reject) {
    if (const auto* jumped = leaving_.answered(d, b_.to.now_ns()))
      b_.note(fact::snapshot_resumes, d.msg.from, jumped->received(), jumped->name().total);
    pump();
    return false;
  }
  const auto& meta = *d.msg.snapshot;
  if (!raft::snapshots_in::is_believable(b_.core, d.msg, b_.leases.knows(d.msg.from)) ||
      d.chunk.total > limits::snapshot_max_bytes) {
    b_.note(fact::invalid_frame);
    return false;
  }
  auto taken = coming_.take(b_.core, d);
  b_.out.add(taken.answer, taken.state, false);
  const auto& name = taken.name;
  if (!taken.fresh.empty())
    b_.to.keep(
        {{name.index, name.term, name.total, name.content}, taken.offset, std::move(taken.fresh)});
  if (!taken.whole) return true;
  auto data = std::move(*taken.whole);
  if (data.empty() && b_.how.witness) {
    // What its own start can load: a state machine that holds nothing, at the snapshot's place.
    state::machine nothing;
    nothing.stand_at(meta.index, meta.term);
    data = nothing.view().encode({b_.how.cluster, meta.conf});
  }
  d.msg.snapshot =
      std::make_shared<const snapshot>(snapshot{meta.index, meta.term, meta.conf, std::move(data)});
  (void)b_.core.step(std::move(d.msg));
  return true;
}

}  // namespace blixard::consensus
