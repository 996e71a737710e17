// What the cluster is to decide next, and the stamps that go before it. Everything is derived anew
// from what is known: a wish that something else has overtaken is gone by itself.
#include <algorithm>
#include <tuple>
#include <utility>

#include "runtime/base/faults/injected_replication_bugs.hpp"
#include "runtime/disks/replication/peer.hpp"
#include "runtime/disks/replication/relay.hpp"

namespace blixard::replication {
namespace {

/// Progress is an entry in the log: not for less.
constexpr std::uint32_t progress_percent = 5;
constexpr std::uint64_t progress_ms = 1'000;

}  // namespace

void relay::settle(clock_ms now_ms) {
  settled_ms_ = now_ms;
  if (!decided_) return;
  dial(now_ms);
  come_to_rest();
  bring_up(now_ms);
  if (noted_) note(now_ms);
  auto next = noted_ ? std::nullopt : next_wish(now_ms);
  if (next && !stamp_for(*next, now_ms)) next.reset();
  if (next) next->disks = settings_.disks;
  if (next && next->what == change::in_sync) {
    auto& p = *find(next->copy);
    p.in_sync_wished = decision_.generation;
    next->differed = p.differs;
  }
  if (next && next->what == change::out && injected(replication_bug::wished_is_decided) && begun_) {
    find(next->copy)->is = standing::mode::behind;
    release(slot_of(*find(next->copy)));
  }
  wanted_ = std::move(next);
}

std::optional<wish> relay::next_wish(clock_ms now_ms) {
  const auto* const own = decided_of(settings_.self);
  if (own == nullptr || own->state != copy_state::in_sync) return {};
  // Closed disks may be another relay's by now: a stamp from here would contradict its own.
  if (detached_ && is_finished()) return {};
  if (!begun_) return wish_before_start(*own, now_ms);
  wish w{.generation = decision_.generation};
  const auto about = [&](const peer& p, change what) {
    w.what = what;
    w.copy = p.node;
    return w;
  };
  for (const auto& p : peers_)
    if (p && p->is == standing::mode::held) return about(*p, change::out);
  for (const auto& p : peers_)
    if (p && p->is == standing::mode::in_step && decided_of(p->node)->state != copy_state::in_sync)
      return about(*p, change::in_sync);
  if (guest_ == guest::gone) {
    w.what = change::close;
    return is_finished() || !has_drained(now_ms) ? std::nullopt : std::optional{w};
  }
  auto* const p = find(brought_up_);
  if (p == nullptr) return updates_of_verify(now_ms);
  const bool compared = p->ranges.unknown.empty() && jobs_of(p->node) == 0;
  if (compared && !p->ranges.missed.empty() && !is_mixture(*p)) return about(*p, change::rewrite);
  return progress_of(*p, now_ms);
}

/// Of copies that the cluster has for good: whether one says that it is newer than the file here.
/// Nothing: not all have said what they are.
std::optional<bool> relay::is_outdone() const {
  // Of two that say the same the one that was not put back has more.
  const auto age = [](const stamp& s) {
    const bool is_whole = s.is == stamp::word::whole;
    return is_whole || s.is == stamp::word::returned
               ? std::tuple{s.member_context, s.generation + 1, is_whole}
               : std::tuple{0UL, 0UL, false};
  };
  bool outdone = false;
  for (const auto& p : peers_) {
    if (!p || decided_of(p->node)->state != copy_state::in_sync) continue;
    if (!p->connected) return std::nullopt;
    outdone = outdone || age(*p->word) > age(own_);
  }
  return outdone;
}

/// The guest stands until the cluster knows that it is about to write.
std::optional<wish> relay::wish_before_start(const copy& own, clock_ms now_ms) {
  if (guest_ == guest::gone) return {};
  const wish gives_up{
      .what = change::out, .generation = decision_.generation, .copy = settings_.self};
  const bool unsure = decision_.open && decision_.opener == any_may_be_newest;
  if (unsure && !injected(replication_bug::first_is_newest)) {
    const auto outdone = is_outdone();
    own_why_ = !outdone ? "the other copies may be newer and must be checked first" : "";
    if (!outdone) return {};
    if (*outdone) return gives_up;
  }
  if (own_.is == stamp::word::mixture) {
    const bool is_alone = std::ranges::none_of(decision_.copies, [&](const copy& c) {
      return c.node != settings_.self && c.state == copy_state::in_sync;
    });
    if (!is_alone) return gives_up;
    own_why_ =
        "its disk was only partly resynchronized and is inconsistent, so the VM cannot start from "
        "it";
    return {};
  }
  // Where there is no other copy at all, there is nothing better.
  if (!proves(own_, own) && decision_.copies.size() > 1 &&
      !injected(replication_bug::old_file_starts)) {
    own_why_ = "its disk is older than expected: was it restored from a backup?";
    if (!unsure) return gives_up;
    // None is newer. Where it says nothing of itself, a person has to say that it counts.
    own_why_ += " `vm start NAME --accept-loss` starts from it";
    if (own_.is != stamp::word::returned) return {};
    own_why_.clear();
  }
  const wish open{
      .what = change::open, .generation = decision_.generation, .opener = settings_.opener};
  if (decision_.open) return open;  // that takes the others out
  bool complete = true;
  for (const auto& p : peers_) {
    if (!p || p->is != standing::mode::held) continue;
    if (p->out_ms <= now_ms)
      return wish{.what = change::out, .generation = decision_.generation, .copy = p->node};
    complete = false;
  }
  return complete ? std::optional{open} : std::nullopt;
}

std::optional<wish> relay::progress_of(peer& p, clock_ms now_ms) const {
  const auto percent = percent_of(p);
  if (percent >= p.told_percent + progress_percent && now_ms >= p.told_ms + progress_ms) {
    p.told_percent = percent;
    p.told_ms = now_ms;
  }
  if (p.told_percent == 0) return {};
  return wish{.what = change::progress,
              .generation = decision_.generation,
              .copy = p.node,
              .percent = p.told_percent};
}

/// Its file says so, and the cluster knows it: ranges of it may be written over.
bool relay::is_mixture(const peer& p) const noexcept {
  if (injected(replication_bug::rewrite_undecided)) return true;
  return decided_of(p.node)->state == copy_state::rewritten && p.word->is == stamp::word::mixture;
}

// --- stamps

/// Whether all files that are good after this change are marked for it, and the one that is to be a
/// mixture as one. Asks for what is missing.
bool relay::stamp_for(wish& w, clock_ms now_ms) {
  const bool gives_up = w.what == change::out && w.copy == settings_.self;
  const bool is_update = w.what == change::progress || w.what == change::verify;
  if (is_update || gives_up || injected(replication_bug::not_stamped)) return true;
  stamp whole{.generation = w.generation + 1,
              .is = stamp::word::whole,
              .member_context = own_.member_context};
  bool all = is_stamped(settings_.self, own_, whole, now_ms);
  whole.member_context = basis_of(w.generation);
  w.stamped.push_back(settings_.self);
  for (const auto& p : peers_) {
    if (!p) continue;
    if (w.what == change::rewrite && w.copy == p->node) {
      const stamp mixture{.generation = w.generation + 1, .is = stamp::word::mixture};
      all = is_stamped(p->node, *p->word, mixture, now_ms) && all;
    } else if (p->is == standing::mode::in_step && (may_count(*p) || w.copy == p->node)) {
      all = is_stamped(p->node, *p->word, whole, now_ms) && all;
      w.stamped.push_back(p->node);
    }
  }
  return all;
}

bool relay::is_stamped(node_id copy, const stamp& says, const stamp& mark, clock_ms now_ms) {
  if (says.is == mark.is && says.generation >= mark.generation) return true;
  const bool is_asked = std::ranges::any_of(
      jobs_, [&](const job& j) { return j.copy == copy && j.what == action::kind::write_stamp; });
  if (is_asked || (copy == settings_.self && now_ms < own_retry_ms_)) return false;
  if (auto* const p = find(copy)) p->told = mark;
  start({.what = action::kind::write_stamp, .copy = copy, .mark = mark}, now_ms);
  return false;
}

}  // namespace blixard::replication
