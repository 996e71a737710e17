#include "runtime/consensus/controllers/alert_controller.hpp"

#include <algorithm>
#include <set>
#include <utility>
#include <vector>

#include "messages/domain/alerts.hpp"
#include "runtime/consensus/controllers/stamped.hpp"
#include "runtime/describe/text.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/rules/cluster/notifications.hpp"
#include "runtime/state/rules/cluster/problems.hpp"

namespace blixard::consensus {

struct alert_controller::scan {
  const state::alert_table& open;
  std::uint64_t now_ns = 0;
  std::uint64_t delay_ns = 0;  // --notify-after
  pb::AlertsChange change = {};
  bool is_more_coming = false;

  void add(pb::Alert alert) {
    alert.clear_advice();  // messages have its sentence
    if (change.alerts_size() < alerts_per_entry_max) *change.add_alerts() = std::move(alert);
  }
};

void alert_controller::note_sightings(const state::problem_list& problems, const scan& s) {
  const auto see = [&](const std::string& key) {
    seen_.try_emplace(key, sighting{s.now_ns, s.now_ns}).first->second.last_ns = s.now_ns;
  };
  for (const auto& [key, alert] : problems.all) {
    see(key);
    if (alert.is_incident() && incidents_.size() < open_alerts_max) incidents_[key] = alert;
  }
  std::erase_if(incidents_, [&](const auto& each) {
    return each.second.has_silence() || s.open.find(each.first) != nullptr;
  });
  for (const auto& each : incidents_) see(each.first);
  std::erase_if(seen_, [&](const auto& each) {
    return s.now_ns - each.second.last_ns >= s.delay_ns && s.open.find(each.first) == nullptr;
  });
}

void alert_controller::find_raised(const state::problem_list& problems, scan& s) const {
  const auto raise = [&](const pb::Alert& alert) {
    if (s.now_ns - seen_.at(alert.key()).first_ns >= s.delay_ns)
      s.add(alert);
    else
      s.is_more_coming = true;
  };
  for (const auto& [key, alert] : problems.all)
    if (s.open.find(key) == nullptr && !alert.has_silence() && !alert.is_incident()) raise(alert);
  for (const auto& each : incidents_) raise(each.second);
  // In a crash loop, the failure is on the list only while its outage is not.
  if (!incidents_.empty())
    for (const auto& [key, seen] : seen_)
      if (seen.last_ns != s.now_ns && s.open.find(key) == nullptr) s.is_more_coming = true;
}

void alert_controller::find_resolved(scan& s) {
  std::set<std::pair<std::uint64_t, std::string_view>> continuing;  // by batch and kind
  std::vector<const pb::Alert*> gone;
  s.open.items().for_each([&](const state::alert_table::item& i) {
    const auto& alert = *i.message;
    const auto& seen = seen_.try_emplace(alert.key(), sighting{s.now_ns, s.now_ns}).first->second;
    const auto gone_ns = s.now_ns - seen.last_ns;
    if (gone_ns >= s.delay_ns)
      gone.push_back(&alert);
    else
      continuing.emplace(alert.index(), alert.kind());
    if (gone_ns != 0 && gone_ns < s.delay_ns && !alert.is_incident()) s.is_more_coming = true;
  });
  const auto is_overdue = [&](const pb::Alert* alert) {
    return s.now_ns - seen_.at(alert->key()).last_ns >= s.delay_ns + resolution_delay_max_ns;
  };
  const bool sends_all = std::ranges::any_of(gone, is_overdue);
  for (const auto* alert : gone) {
    if (!sends_all && continuing.contains({alert->index(), alert->kind()})) continue;
    pb::Alert resolved;
    resolved.set_key(alert->key());
    resolved.set_resolved(true);
    s.add(std::move(resolved));
  }
}

/// Adds the events that a target with the severity "info" wants and has not been sent.
void alert_controller::add_events(const state::machine& m, pb::AlertsChange& out) {
  std::vector<const pb::Notifier*> targets;
  std::get<state::notifier_table>(m.contents().all).items().for_each([&](const auto& i) {
    if (i.message->severity() == pb::SEVERITY_INFO && i.message->type() != pb::Notifier::HEARTBEAT)
      targets.push_back(i.message.get());
  });
  if (targets.empty()) return;
  const auto* furthest_behind = *std::ranges::min_element(targets, {}, &pb::Notifier::events_index);
  pb::Query q;
  q.mutable_event_list()->set_after(
      std::max(furthest_behind->events_index(), unwanted_events_index_));
  q.mutable_event_list()->set_limit(alerts_per_message_max);
  const auto answer = m.answer_own(q);
  for (const auto& event : answer.events().items()) {
    pb::Alert alert;
    alert.set_kind(event.kind());
    alert.set_tenant(event.tenant());
    alert.set_name(event.name());
    alert.set_node(event.node());
    const auto by = event.who().name().empty() ? "" : " (by " + event.who().name() + ")";
    alert.set_text(describe::bounded(event.text() + by, alert_text_max_bytes));
    alert.set_since_ms(event.time_ms());
    alert.set_index(event.index());
    if (out.alerts_size() < alerts_per_entry_max &&
        std::ranges::any_of(targets, [&](const auto* target) { return wants(*target, alert); }))
      *out.add_alerts() = std::move(alert);
  }
  out.set_events_index(answer.events().next());
  if (out.alerts().empty()) unwanted_events_index_ = answer.events().next();
}

slice alert_controller::due(const state::machine& m, const state::problem_list& problems,
                            std::int64_t unix_ms, std::uint64_t now_ns) {
  const auto& all = m.contents().all;
  if (std::get<state::notifier_table>(all).items().empty() ||
      now_ns - last_scan_ns_ < scan_interval_ns)
    return {};
  // After a pause, as when another node was the leader, the sightings say nothing about that time.
  if (now_ns - std::exchange(last_scan_ns_, now_ns) > 10 * scan_interval_ns) {
    seen_.clear();
    incidents_.clear();
  }
  scan s{.open = std::get<state::alert_table>(all),
         .now_ns = now_ns,
         .delay_ns = std::uint64_t{state::notify_after_seconds(m.settings())} * 1'000'000'000};
  note_sightings(problems, s);
  find_raised(problems, s);
  find_resolved(s);
  if (s.change.alerts().empty())
    due_since_ns_ = 0;
  else if (due_since_ns_ == 0)
    due_since_ns_ = now_ns;
  if (s.is_more_coming && now_ns - due_since_ns_ < s.delay_ns) s.change.clear_alerts();
  if (now_ns >= next_events_ns_ && s.change.alerts().empty()) {
    next_events_ns_ = now_ns + s.delay_ns;
    add_events(m, s.change);
  }
  if (s.change.alerts().empty()) return {};
  if (s.change.events_index() == 0) due_since_ns_ = 0;
  pb::Command c;
  *c.mutable_alerts_change() = std::move(s.change);
  return stamped(std::move(c), unix_ms);
}

}  // namespace blixard::consensus
