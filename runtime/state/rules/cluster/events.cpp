// Records events from rules and nodes, and implements `event list`. See events.hpp.
#include "runtime/state/rules/cluster/events.hpp"

#include <google/protobuf/io/coded_stream.h>

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "messages/domain/alerts.hpp"
#include "messages/domain/levels.hpp"
#include "runtime/base/faults/injected_access_bugs.hpp"
#include "runtime/base/text/suggest.hpp"
#include "runtime/describe/events.hpp"
#include "runtime/state/core/list_chunks.hpp"
#include "runtime/state/core/node_names.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/tables/required_permissions.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {
namespace {

void apply_event_note(const command_context& w, const pb::Event& reported, pb::Answer& answer) {
  emit_event(w, {reported.noun(), reported.tenant(), reported.name(), reported.node()},
             reported.why());
  w.tables.pending_events.back().set_error(reported.error());
  answer.mutable_done();
}

/// Splits a page into its encoded events.
std::vector<std::string_view> events_in(const pb::EventPage& page) {
  const std::string_view bytes = page.events();
  google::protobuf::io::CodedInputStream in{reinterpret_cast<const std::uint8_t*>(bytes.data()),
                                            static_cast<int>(bytes.size())};
  std::vector<std::string_view> out;
  for (int size = 0; in.ReadTag() != 0 && in.ReadVarintSizeAsInt(&size);) {
    const auto at = static_cast<std::size_t>(in.CurrentPosition());
    if (!in.Skip(size)) break;
    out.push_back(bytes.substr(at, static_cast<std::size_t>(size)));
  }
  return out;
}

/// Lists the events that follow `after`. Without `after`, it first scans backwards from the end to
/// find the start of the newest `limit` matches.
class event_listing final : public chunked_listing {
 public:
  event_listing(const machine::tables& t, const pb::Query& query, permissions caller)
      : chunked_listing(pb::Answer::kEventsFieldNumber, page_size_for(query.event_list().limit())),
        all_(std::get<event_table>(t.all).frozen()),
        q_(query.event_list()),
        caller_name_(query.who().name()),
        caller_(std::move(caller)),
        nodes_(t.vms_and_nodes.inventory()),
        next_(std::max(t.applied.value(), q_.after())),
        to_find_(q_.has_after() ? 0 : page_size_for(q_.limit())) {
    all_.full.for_each_from(q_.after(), [&](const event_table::item& i) {
      pages_.push_back(i.page.get());
      return true;
    });
    pages_.push_back(&all_.open);
    if (!q_.has_after()) {
      load_page(pages_.size() - 1);
      first_ = {page_, at_ = events_.size()};
      return;
    }
    if (pages_.front()->before() > q_.after()) kept_from_ = pages_.front()->before() + 1;
    load_page(0);
    const auto is_before = [&](std::string_view e) { return read(e).index() <= q_.after(); };
    at_ = static_cast<std::size_t>(std::ranges::partition_point(events_, is_before) -
                                   events_.begin());
  }

  bool proceed() override {
    for (begin_step(); may_visit();) {
      if (to_find_ != 0) {
        step_back();
      } else if (!step_forward()) {
        if (is_truncated_) out().add_varint(pb::EventItems::kTruncatedFieldNumber, 1);
        out().add_varint(pb::EventItems::kNextFieldNumber, next_);
        if (kept_from_ != 0) out().add_varint(pb::EventItems::kKeptFromFieldNumber, kept_from_);
        return false;
      }
    }
    return true;
  }

 private:
  void load_page(std::size_t page) {
    page_ = page;
    events_ = events_in(*pages_[page]);
  }
  const pb::Event& read(std::string_view encoded) {
    if (!event_.ParseFromArray(encoded.data(), static_cast<int>(encoded.size()))) event_.Clear();
    return event_;
  }

  void step_back() {
    if (at_ != 0) {
      if (!matches_filter(read(events_[--at_]))) return;
      first_ = {page_, at_};
      --to_find_;
    } else if (page_ != 0) {
      load_page(page_ - 1);
      at_ = events_.size();
    } else {
      const bool may_be_more = pages_.front()->before() != 0 && event_.time_ms() >= q_.since_ms();
      if (may_be_more) kept_from_ = pages_.front()->before() + 1;
      to_find_ = 0;
      load_page(first_.first);
      at_ = first_.second;
    }
  }

  /// Examines the next event. Returns false when the response is complete.
  bool step_forward() {
    if (at_ == events_.size()) {
      if (page_ + 1 == pages_.size()) return false;
      load_page(page_ + 1);
      at_ = 0;
      return true;
    }
    if (!matches_filter(read(events_[at_++]))) return true;
    const bool may_end = event_.index() != last_ || injected(access_bug::page_ends_in_entry);
    if (may_end && !has_capacity(0)) {
      is_truncated_ = true;
      next_ = last_;
      return false;
    }
    last_ = event_.index();
    show();
    return true;
  }

  [[nodiscard]] bool is_callers_event(const pb::Event& e) const {
    return !caller_name_.empty() && e.who().name() == caller_name_;
  }
  [[nodiscard]] pb::Role role_for(const pb::Event& e) const {
    return caller_.in(e.tenant().empty() ? everywhere : std::string_view{e.tenant()});
  }

  [[nodiscard]] bool matches_filter(const pb::Event& e) const {
    if (e.time_ms() < q_.since_ms() || (q_.failed() && e.error() == 0)) return false;
    if (q_.until_ms() != 0 && e.time_ms() > q_.until_ms()) return false;
    if (!q_.by().empty() && (!e.has_who() || name_of(e.who()) != q_.by())) return false;
    // The dropped events could match any of the remaining filters, so always show this marker.
    if (e.why().code() == reason::MORE_EVENTS) return true;
    const auto fits = [](const std::string& wanted, const std::string& is) {
      return wanted.empty() || wanted == is;
    };
    const auto code = e.why().code();
    const bool migrated_from_node =
        (code == reason::MOVED || code == reason::MOVED_LIVE || code == reason::MOVED_WITHOUT) &&
        describe::number_of(e.why(), 0) == q_.node();
    if (!fits(q_.noun(), e.noun()) || !fits(q_.tenant(), e.tenant()) ||
        !fits(q_.name(), e.name()) ||
        (q_.node() != 0 && e.node() != q_.node() && !migrated_from_node))
      return false;
    if (!is_callers_event(e) && role_for(e) == pb::ROLE_NONE) return false;
    if (q_.kinds().empty()) return true;
    const auto kind = describe::kind_of(e);
    return std::ranges::any_of(q_.kinds(), [&](const auto& one) { return is_of_kind(kind, one); });
  }

  /// Adds the event to the response. Only admins and auditors see the address and token of other
  /// callers.
  void show() {
    if (event_.has_who() && !is_callers_event(event_) && role_for(event_) != pb::ROLE_ADMIN &&
        !caller_.audits()) {
      event_.mutable_who()->clear_from();
      event_.mutable_who()->clear_token();
      if (role_for(event_) == pb::ROLE_NONE) event_.clear_who();
    }
    describe::annotate(event_, names_at(nodes_, log_index{event_.index()}));
    const auto size = event_.ByteSizeLong();
    event_.SerializeWithCachedSizesToArray(add_item(size));
  }

  const event_table::copy all_;
  const pb::EventList q_;
  const std::string caller_name_;
  const permissions caller_;
  const inventory nodes_;
  std::uint64_t next_;
  std::size_t to_find_;                        // matches still to find in the backward scan
  std::pair<std::size_t, std::size_t> first_;  // page and position of the oldest match
  std::vector<const pb::EventPage*> pages_;
  std::size_t page_ = 0;
  std::vector<std::string_view> events_;  // the events of the current page
  std::size_t at_ = 0;
  pb::Event event_;         // the event decoded last
  std::uint64_t last_ = 0;  // index of the last event in the response
  std::uint64_t kept_from_ = 0;
  bool is_truncated_ = false;
};

/// Checks permissions and rejects unknown kinds. A mistyped kind would otherwise match nothing, and
/// look as if no such event had happened.
void authorize_event_list(const machine::tables& t, const pb::Query& q, permission_check& j) {
  static const auto known = describe::known_kinds();
  needs::any_role(t, q, j);
  for (const auto& kind : q.event_list().kinds()) {
    if (std::ranges::binary_search(known, kind)) continue;
    const auto typed = bounded(kind, limits::name_max_bytes);
    const auto near = did_you_mean(typed, known);
    return j.refuse(
        make_error(errc::invalid_argument, "unknown event kind " + quote(typed),
                   near.empty() ? "`event list --wide` shows the kind of each event" : near));
  }
}

std::unique_ptr<listing> list_events(const machine::tables& t, const pb::Query& query,
                                     const list_options& options) {
  return std::make_unique<event_listing>(t, query, options.caller_permissions);
}

}  // namespace

void emit_event(const command_context& w, const event_subject& what, describe::reason why) {
  if (w.level() < events_level) return;
  for (auto* part = &why; part != nullptr;
       part = part->has_because() ? part->mutable_because() : nullptr)
    part->set_said(bounded(part->said(), limits::vm_event_max_bytes));
  auto& event = w.tables.pending_events.emplace_back();
  event.set_noun(std::string{what.resource});
  event.set_tenant(std::string{what.tenant});
  event.set_name(std::string{what.name});
  event.set_node(what.node);
  *event.mutable_why() = std::move(why);
}

const rule_set& event_rules() {
  using c = pb::Command;
  static const rule_set events{
      .commands = {{c::kEventNoteFieldNumber, events_level, proposer::node, size_check::not_needed,
                    replica_effect::none, data_flow::none, needs::nodes_only,
                    run<&c::event_note, apply_event_note>}},
      .queries = {{.field = pb::Query::kEventListFieldNumber,
                   .needs = authorize_event_list,
                   .list = list_events}}};
  return events;
}

}  // namespace blixard::state
