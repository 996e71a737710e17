#include "tests/sim/models/events_model.hpp"

#include "messages/domain/levels.hpp"
#include "messages/domain/principal.hpp"
#include "messages/errc.hpp"
#include "messages/proto.hpp"
#include "runtime/state/tables/machine.hpp"
#include "tests/sim/failure.hpp"
#include "tests/sim/models/permissions_model.hpp"

namespace blixard::sim {
namespace {

/// Lists events without their text, which depends on the nodes' current names.
pb::EventItems events_of(const state::machine& m, std::uint64_t after, std::uint32_t limit = 0) {
  pb::Query q;
  q.mutable_event_list()->set_after(after);
  q.mutable_event_list()->set_limit(limit);
  auto out = m.answer_own(q).events();
  for (auto& event : *out.mutable_items()) event.clear_text();
  return out;
}

bool is_same_event(const pb::Event& a, const pb::Event& b) {
  return a.SerializeAsString() == b.SerializeAsString();
}

}  // namespace

void events_model::applied(const entry& e, const pb::Answer& answer, const state::machine& after) {
  if (e.index > known_) take_new(e, answer, after);
  // The client queries the node that is applying, even one that is replaying its log or has just
  // installed a snapshot.
  if (++calls_ % 13 == 0) follow(after);
}

void events_model::take_new(const entry& e, const pb::Answer& answer, const state::machine& after) {
  const auto fresh =
      after.last_event_index() > known_ ? events_of(after, known_.value()) : pb::EventItems{};
  known_ = e.index;
  stream_.insert(stream_.end(), fresh.items().begin(), fresh.items().end());
  pb::Command c;
  if (e.kind != entry_kind::normal || !parse(c, e.data) || !c.client().starts_with(official))
    return;
  const auto fail = [&](const char* what) {
    throw failure("one event for each command", "entry " + to_string(e.index) + " " + what);
  };
  if (is_nameless(c.who()) && after.inventory()->level >= callers_level) {
    if (!fresh.items().empty()) fail("has no caller, but records an event");
    return;
  }
  if (!operations_.emplace(c.client(), c.seq()).second) {
    if (!fresh.items().empty()) fail("is a retry, but records an event");
    return;
  }
  if (fresh.items().empty()) fail("records no event");
  const auto& first = fresh.items(0);
  if (first.who().name() != c.who().name() || first.who().node() != c.who().node() ||
      first.time_ms() != c.time_ms() || first.error() != answer.error())
    fail("records an event with the wrong caller, time or error");
}

void events_model::follow(const state::machine& at) {
  if (calls_ % 1000 == 0) after_ = received_ = 0;  // a new client starts from the beginning
  const auto got = events_of(at, after_, static_cast<std::uint32_t>(1 + calls_ % 5));
  const auto fail = [&](const char* what) {
    throw failure("no missed or duplicate events",
                  "after index " + std::to_string(after_) + " " + what);
  };
  for (const auto& event : got.items())
    if (received_ == stream_.size() || !is_same_event(event, stream_[received_++]))
      fail("an unexpected event is returned");
  if (got.next() < after_ || got.kept_from() != 0)
    fail("the cursor moves backwards or the answer has a gap");
  if (received_ != stream_.size() && stream_[received_].index() <= got.next())
    fail("an event is skipped");
  after_ = got.next();
}

void expect_events_kept(const state::machine& former, const state::machine& now) {
  const auto fail = [](const char* what) { throw failure("recovery keeps the events", what); };
  const auto before = events_of(former, 0);
  const auto all = events_of(now, 0);
  if (all.items_size() <= before.items_size()) fail("the new cluster has no additional event");
  for (int i = 0; i < before.items_size(); ++i)
    if (!is_same_event(before.items(i), all.items(i))) fail("an earlier event has changed");
  const auto& first = all.items(before.items_size());
  if (first.index() <= former.applied_index().value() || !first.kind().starts_with("cluster.re"))
    fail("the first new event does not record the recovery or restore");
}

}  // namespace blixard::sim
