#include "runtime/consensus/member/snapshots.hpp"

#include <algorithm>
#include <utility>

#include "runtime/consensus/storage/compression.hpp"
#include "runtime/consensus/storage/format.hpp"
#include "runtime/state/tables/machine.hpp"

namespace blixard::consensus {
namespace {

constexpr std::uint64_t spare_log_max_bytes = 16 * limits::MiB;

}  // namespace

snapshots::snapshots(member_context& ctx, const raft::disk_state& disk)
    : ctx_(ctx),
      newest_(disk.snapshot ? disk.snapshot->index : log_index{}),
      sendable_(newest_),
      bytes_(disk.snapshot ? disk.snapshot->data.size() : 0),
      marks_(ctx.opts.log_marks),
      growth_(ctx.opts.snapshot_log_bytes,
              disk.snapshot ? storage::raw_size(disk.snapshot->data) : 0),
      outgoing_(ctx.opts.snapshot_rate, ctx.opts.chunks) {
  for (const auto& e : disk.entries) marks_.appended(e.index, payloads_.added_by(e.data));
  if (auto in = std::exchange(ctx.opts.incoming, std::nullopt))
    incoming_.resume({in->name.index, in->name.term, in->name.total, in->name.content},
                     std::move(in->data), in->received);
}

// ---------------------------------------------------------------- snapshots of this node's state

void snapshots::maybe_take() {
  if (taking_ || !ctx_.applied) return;
  const bool due = ctx_.applied > sendable_ &&
                   (needed_ || growth_.is_snapshot_due() ||
                    (ctx_.opts.snapshot_entries != 0 &&
                     ctx_.applied.value() >= newest_.value() + ctx_.opts.snapshot_entries));
  if (!due && callers_.empty()) return;
  // The snapshot needs the configuration at its own index. The state machine works in order, so
  // that is the last index passed to it. Wait while a configuration change is passed on but not yet
  // applied.
  if (ctx_.applied < ctx_.conf_dispatched) return;
  taking_ = true;
  growth_.snapshot_started();
  ctx_.env.take_snapshot(ctx_.core.configuration());
}

void snapshots::submit(const origin& from) {
  if (callers_.size() >= limits::client_outstanding_max) {
    auto e = make_error(errc::overloaded, "too many requests are waiting for a snapshot");
    e.retry_after_ms = 1000;
    return ctx_.env.refuse(from, e);
  }
  callers_.push_back(from);
  maybe_take();
}

void snapshots::stored(snapshot s) {
  taking_ = false;
  auto callers = std::exchange(callers_, {});
  if (s.empty()) {
    // Keep the log. The next attempt waits for more entries, or for a short delay if a snapshot is
    // needed.
    newest_ = ctx_.applied;
    growth_.snapshot_failed();
    not_before_ = ctx_.ticks + ctx_.opts.snapshot_retry_ticks;
    for (const auto& a : callers)
      ctx_.env.refuse(a, make_error(errc::disk_full, "the snapshot could not be stored",
                                    "free up space in the data directory"));
    return;
  }
  ctx_.note(member_event::snapshot_taken);
  taken_at_ = ctx_.ticks;
  const auto index = s.index;
  const auto written = callers.empty() ? std::string{} : ctx_.env.describe(s);
  bytes_ = s.data.size();
  growth_.snapshot_finished(storage::raw_size(s.data));
  sendable_ = std::max(sendable_, index);
  newest_ = std::max(newest_, index);
  ctx_.core.set_snapshot(std::make_shared<const snapshot>(std::move(s)));
  const auto first = first_to_keep(index);
  if (ctx_.core.compact(first)) {
    marks_.compacted(first);
    ctx_.env.compact(first.prev());
  }
  for (const auto& a : callers) ctx_.env.done(a, written);
}

// If there is nothing new to snapshot, compact instead. Entries that the newest snapshot covers may
// still be on disk for the sake of the previous snapshot.
void snapshots::on_low_disk_space() {
  if (sendable_ && ctx_.applied <= sendable_) ctx_.env.compact(sendable_);
  needed_ = needed_ || ctx_.ticks >= not_before_;
  maybe_take();
}

void snapshots::received(const snapshot& s) {
  newest_ = sendable_ = s.index;
  bytes_ = s.data.size();
  growth_.snapshot_started();
  growth_.snapshot_finished(storage::raw_size(s.data));
}

// ---------------------------------------------------------------- log size

void snapshots::appended(const std::vector<entry>& entries) {
  for (const auto& e : entries) marks_.appended(e.index, payloads_.added_by(e.data));
}

void snapshots::dispatched(const std::vector<entry>& entries) {
  for (const auto& e : entries) growth_.add(storage::record_bytes(e.data.size()));
}

void snapshots::shorten_log() {
  const auto s = ctx_.status();
  const auto shorter =
      raft::shorten(s, marks_, {ctx_.core.id(), ctx_.applied, sendable_, bytes_}, ctx_.opts.log);
  const auto every = ctx_.opts.snapshot_every_ticks;
  const auto age = taken_at_ ? ctx_.ticks - *taken_at_ : ctx_.ticks + ctx_.opts.snapshot_age_ticks;
  needed_ = (shorter.snapshot_needed || (every != 0 && age >= every)) && ctx_.ticks >= not_before_;
  if (needed_) maybe_take();
  if (shorter.first > s.first && ctx_.core.compact(shorter.first)) marks_.compacted(shorter.first);
}

log_index snapshots::first_to_keep(log_index taken) {
  const auto& limit = ctx_.opts.log;
  const auto peers = ctx_.status().peers;
  // An entry may hold hundreds of puts, so the entries that nobody needs yet are limited in bytes.
  const auto spare =
      std::max(raft::first_to_keep(taken, {}, limit.keep), marks_.reach(spare_log_max_bytes));
  const auto needed = raft::first_to_keep(taken, peers, {.always = 0, .most = limit.keep.most});
  const auto wanted = std::min(spare, needed);
  return std::min(std::max(wanted, marks_.reach(limit.most_bytes)), taken.next());
}

// ---------------------------------------------------------------- transfers

void snapshots::send(raft::message& m) {
  const auto to = m.to;
  const auto what = m.snapshot;
  const bool to_voter = ctx_.core.configuration().is_voter(to);
  if (!outgoing_.start(std::move(m), to_voter, ctx_.env.now_ns())) return;
  ctx_.note(member_event::snapshot_started, to, what->index.value(), what->data.size());
  pump();
}

void snapshots::pump() {
  if (outgoing_.empty()) return;
  outgoing_.pump(ctx_.env.now_ns(),
                 [this](const raft::message& m, const raft::snapshot_chunk& chunk) {
                   ctx_.out.add(m, chunk, true);
                   ctx_.note(member_event::chunk_sent, m.to, chunk.data.size());
                 });
  const bool ended = outgoing_.finish(ctx_.env.now_ns(), [this](node_id to,
                                                                raft::report_kind what) {
    ctx_.note(member_event::snapshot_finished, to, what == raft::report_kind::snapshot_ok ? 1 : 0);
    (void)ctx_.core.report(to, what);
  });
  if (ended || !ctx_.out.empty()) ctx_.env.flush_soon();
}

bool snapshots::take(raft::decoded_message& d) {
  if (d.msg.reject) {
    if (const auto* jumped = outgoing_.answered(d, ctx_.env.now_ns()))
      ctx_.note(member_event::snapshot_resumes, d.msg.from, jumped->received(),
                jumped->name().total);
    pump();
    return false;
  }
  const auto& meta = *d.msg.snapshot;
  if (!raft::snapshots_in::is_acceptable_sender(ctx_.core, d.msg, ctx_.leases.knows(d.msg.from)) ||
      d.chunk.total > limits::snapshot_max_bytes) {
    ctx_.note(member_event::invalid_frame);
    return false;
  }
  auto taken = incoming_.take(ctx_.core, d);
  ctx_.out.add(taken.answer, taken.state, false);
  const auto& name = taken.name;
  if (!taken.fresh.empty())
    ctx_.env.keep(
        {{name.index, name.term, name.total, name.content}, taken.offset, std::move(taken.fresh)});
  if (!taken.whole) return true;
  auto data = std::move(*taken.whole);
  if (data.empty() && ctx_.opts.witness) {
    // A witness receives no data. Store an empty state machine at the snapshot's index and term, so
    // that the next start can load it.
    state::machine nothing;
    nothing.skip_to_index(meta.index, meta.term);
    data = nothing.view().encode({ctx_.opts.cluster, meta.conf});
  }
  d.msg.snapshot =
      std::make_shared<const snapshot>(snapshot{meta.index, meta.term, meta.conf, std::move(data)});
  (void)ctx_.core.step(std::move(d.msg));
  return true;
}

}  // namespace blixard::consensus
