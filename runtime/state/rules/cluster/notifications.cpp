// See notifications.hpp.
#include "runtime/state/rules/cluster/notifications.hpp"

#include <algorithm>
#include <tuple>
#include <utility>
#include <vector>

#include "messages/domain/alerts.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/saved_state.hpp"
#include "runtime/model/spec_fields.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/rules/cluster/saved_state.hpp"
#include "runtime/state/rules/vm/spec.hpp"
#include "runtime/state/tables/required_permissions.hpp"

namespace blixard::state {
namespace {

constexpr std::size_t notifier_max_bytes = 64 * limits::KiB;

const notifier_table& notifiers_of(const machine::tables& t) {
  return std::get<notifier_table>(t.all);
}

/// Returns the keys of the target's messages, in the order of delivery.
std::vector<std::string> queued_keys(const machine::tables& t, const std::string& target) {
  std::vector<std::string> out;
  const auto prefix = target + '/';
  std::get<notification_table>(t.all).items().for_each_from(
      std::string_view{prefix}, [&](const notification_table::item& i) {
        if (!i.message->key().starts_with(prefix)) return false;
        out.push_back(i.message->key());
        return true;
      });
  return out;
}

/// Remembers which problems the target has not been told about.
void drop_message(const command_context& w, const pb::Notification& message, pb::Notifier& target) {
  target.set_dropped(target.dropped() + 1);
  for (const auto& alert : message.alerts()) {
    if (w.level() < problems_level || alert.key().empty() || alert.resolved()) continue;
    target.set_owed_from(
        std::min(target.owed_to() == 0 ? UINT64_MAX : target.owed_from(), alert.index()));
    target.set_owed_to(std::max(target.owed_to(), alert.index()));
  }
}

/// Queues a message, and stores the target. If the backlog is full, drops its oldest message,
/// preferring those that report no problem.
void enqueue(const command_context& w, pb::Notifier target, pb::Notification message) {
  auto& queue = std::get<notification_table>(w.tables.all);
  if (message.is_test() || !message.alerts().empty()) {
    if (const auto keys = queued_keys(w.tables, target.name());
        keys.size() >= notification_backlog_max) {
      const auto has_only_events = [&](const std::string& key) {
        return std::ranges::all_of(queue.find(key)->alerts(),
                                   [](const pb::Alert& a) { return a.key().empty(); });
      };
      const auto least_needed = std::ranges::find_if(keys, has_only_events);
      const auto& key = least_needed != keys.end() ? *least_needed : keys.front();
      drop_message(w, *queue.find(key), target);
      queue.erase(key);
    }
    message.set_key(target.name() + (message.is_test() ? "/0" : "/1") +
                    task_key(w.applied.value()));
    message.set_id(to_string(w.applied));
    message.set_time_ms(w.time_ms);
    queue.put(std::move(message));
  }
  std::get<notifier_table>(w.tables.all).put(std::move(target));
}

/// Builds a message from the alerts that the target wants. The most severe come first.
pb::Notification message_for(const pb::Notifier& target, std::vector<const pb::Alert*> alerts) {
  std::erase_if(alerts, [&](const pb::Alert* a) { return !wants(target, *a); });
  std::ranges::stable_sort(alerts, {}, [](const pb::Alert* a) {
    return std::tuple{a->is_incident(), a->resolved(), -a->severity()};
  });
  pb::Notification out;
  for (const auto* alert : alerts)
    if (out.alerts_size() < alerts_per_message_max)
      *out.add_alerts() = *alert;
    else
      out.set_omitted(out.omitted() + 1);
  for (auto& alert : *out.mutable_alerts())
    if (alert.is_incident()) alert.clear_key();
  return out;
}

/// Queues the open problems that were raised from log index `from` to `to`, and stores the target.
/// Leaves out those that it has already got with the settings `before`.
void enqueue_open(const command_context& w, const pb::Notifier& target, std::uint64_t from,
                  std::uint64_t to, const pb::Notifier* before = nullptr) {
  std::vector<const pb::Alert*> open;
  std::get<alert_table>(w.tables.all).items().for_each([&](const alert_table::item& i) {
    const auto index = i.message->index();
    if (!i.message->is_incident() && index >= from && index <= to &&
        (before == nullptr || !wants(*before, *i.message)) &&
        silence_of(std::get<silence_table>(w.tables.all), *i.message, w.time_ms) == nullptr)
      open.push_back(i.message.get());
  });
  enqueue(w, target, message_for(target, std::move(open)));
}

pb::Notifier shown_notifier(const machine::tables& t, pb::Notifier target) {
  target.set_backlog(static_cast<std::uint32_t>(queued_keys(t, target.name()).size()));
  target.set_has_secret(!target.secret().empty());
  target.set_has_ca(!target.ca().empty());
  target.clear_url();
  target.clear_secret();
  target.clear_ca();
  return target;
}

/// Removes the fields that only the cluster sets.
pb::Notifier requested_notifier(pb::Notifier target) {
  target.clear_delivered_ms();
  target.clear_failure();
  target.clear_failing_ms();
  target.clear_dropped();
  target.clear_tested_id();
  target.clear_test_failure();
  target.clear_test_fault();
  target.clear_backlog();
  target.clear_has_secret();
  target.clear_owed_from();
  target.clear_owed_to();
  return target;
}

/// Returns false and sets the error in `answer` if the target cannot be stored.
bool check_notifier(const pb::Notifier& target, pb::Answer& answer) {
  if (target.url().empty() || !pb::Notifier::Type_IsValid(target.type()) ||
      (target.type() == pb::Notifier::HEARTBEAT && target.every_seconds() == 0))
    refuse(answer, errc::invalid_argument, "the target is incomplete");
  else if (target.ByteSizeLong() > notifier_max_bytes)
    refuse(answer, errc::too_large, "a target's settings can have at most 64 KiB");
  return answer.error() == 0;
}

void create_notifier(const command_context& w, const pb::Notifier& wanted, pb::Answer& answer) {
  const auto& all = notifiers_of(w.tables);
  if (!is_dns_label(wanted.name()))
    return refuse(answer, errc::invalid_argument, "the name " + quote(wanted.name()) + name_rule);
  if (!check_notifier(wanted, answer)) return;
  if (all.find(wanted.name()) != nullptr)
    return refuse(answer, errc::already_exists,
                  "notification target " + quote(wanted.name()) + " already exists",
                  "see `help notify set`", {.names = {wanted.name()}});
  if (all.items().size() >= notifiers_max)
    return refuse(answer, errc::quota_exceeded,
                  "the cluster has " + std::to_string(notifiers_max) +
                      " notification targets, which is the limit");
  mark_set_up_again(w, std::string{omitted_notifier_prefix} + wanted.name());
  auto target = requested_notifier(wanted);
  target.set_events_index(w.applied.value());
  if (w.level() >= edited_settings_level) target.set_revision(w.applied.value());
  // The new target learns of the open problems, because it will get their resolutions.
  enqueue_open(w, target, 0, UINT64_MAX);
  *answer.mutable_notifiers()->add_items() = shown_notifier(w.tables, std::move(target));
}

const pb::Notifier* find_notifier(const command_context& w, const std::string& name,
                                  pb::Answer& answer) {
  const auto* found = notifiers_of(w.tables).find(name);
  if (found == nullptr)
    refuse(answer, errc::not_found, "there is no notification target " + quote(name),
           "see `notify list`");
  else
    answer.mutable_done();
  return found;
}

/// The client checks how the settings fit together, against the target that it has read. The rules
/// that guard the secret are checked here too, because the target may have changed since.
void set_notifier(const command_context& w, const pb::NotifierSet& change, pb::Answer& answer) {
  using n = pb::Notifier;
  const auto* found = find_notifier(w, change.name(), answer);
  if (found == nullptr) return;
  const n old = *found;
  n target = old;
  const auto replaces = [&](int field) {
    return std::ranges::contains(change.fields(), static_cast<std::uint32_t>(field));
  };
  for (int i = 0; i < n::descriptor()->field_count(); ++i) {
    const auto* field = n::descriptor()->field(i);
    if (is_notifier_setting(field->number()) && replaces(field->number()))
      model::copy_field(target, change.target(), field);
  }
  if (change.target().type() != old.type())
    return refuse(answer, errc::invalid_argument, "a target keeps its type",
                  "delete it, and create it again");
  if (!check_notifier(target, answer)) return;
  if (target.server() != old.server() && !target.secret().empty() &&
      !replaces(n::kSecretFieldNumber))
    return refuse(answer, errc::invalid_argument,
                  "the secret is not sent to another server unless --secret-file gives it again");
  if (!target.user().empty() && target.tls() > n::REQUIRED)
    return refuse(answer, errc::invalid_argument,
                  "a password is sent only over a verified connection; change --tls or --user");
  target.set_revision(w.applied.value());
  if (old.severity() != pb::SEVERITY_INFO) target.set_events_index(w.applied.value());
  enqueue_open(w, target, 0, UINT64_MAX, &old);
  *answer.mutable_notifiers()->add_items() = shown_notifier(w.tables, std::move(target));
}

void delete_notifier(const command_context& w, const std::string& name, pb::Answer& answer) {
  if (find_notifier(w, name, answer) == nullptr) return;
  for (const auto& key : queued_keys(w.tables, name))
    std::get<notification_table>(w.tables.all).erase(key);
  std::get<notifier_table>(w.tables.all).erase(name);
  if (notifiers_of(w.tables).items().empty()) std::get<alert_table>(w.tables.all) = {};
}

void test_notifier(const command_context& w, const std::string& name, pb::Answer& answer) {
  pb::Notification message;
  message.set_is_test(true);
  if (const auto* target = find_notifier(w, name, answer)) enqueue(w, *target, std::move(message));
}

/// Applies one change to the open alerts. Returns false if it is no news, as when an entry repeats.
bool apply_alert(const command_context& w, pb::Alert& alert) {
  auto& open = std::get<alert_table>(w.tables.all);
  const bool ends_with_commands =
      w.level() >= problems_level && alert.kind() == alert_kinds::network_conflict.name;
  alert.set_text(
      bounded(alert.text(), ends_with_commands ? problem_text_max_bytes : alert_text_max_bytes));
  if (alert.key().empty()) return true;
  const auto* known = open.find(alert.key());
  if (alert.resolved()) {
    if (known == nullptr) return false;
    alert = *known;
    alert.set_resolved(true);
    return open.erase(alert.key()) && !alert.is_incident();
  }
  if (known != nullptr || open.items().size() >= open_alerts_max) return false;
  alert.set_index(w.applied.value());
  open.put(alert);
  return true;
}

void change_alerts(const command_context& w, const pb::AlertsChange& change, pb::Answer& answer) {
  answer.mutable_done();
  const auto targets = notifiers_of(w.tables).frozen();
  if (targets.items.empty() || change.alerts_size() > alerts_per_entry_max) return;
  auto alerts = change.alerts();
  std::vector<const pb::Alert*> news;
  for (auto& alert : alerts)
    if (apply_alert(w, alert)) news.push_back(&alert);
  targets.items.for_each([&](const notifier_table::item& i) {
    pb::Notifier target = *i.message;
    auto message = message_for(target, news);
    target.set_events_index(std::max(target.events_index(), change.events_index()));
    enqueue(w, std::move(target), std::move(message));
  });
}

void record_delivery(const command_context& w, const pb::NotifyResult& result, pb::Answer& answer) {
  answer.mutable_done();
  auto& queue = std::get<notification_table>(w.tables.all);
  const auto* known = notifiers_of(w.tables).find(result.name());
  const auto* queued = queue.find(result.key());
  const bool is_current =
      result.key().empty() || (queued != nullptr && queued->attempts() == result.attempts());
  if (known == nullptr || !is_current) return;
  pb::Notifier target = *known;
  const bool has_failed = !result.failure().empty();
  const bool knows_refusals = w.level() >= problems_level;
  const bool is_delivered = !has_failed || (knows_refusals && result.is_delivered());
  if (is_delivered) target.set_delivered_ms(w.time_ms);
  if (!has_failed || target.failure().empty()) target.set_failing_ms(has_failed ? w.time_ms : 0);
  target.set_failure(bounded(result.failure(), alert_text_max_bytes));
  if (queued != nullptr) {
    pb::Notification message = *queued;
    message.set_attempts(message.attempts() + 1);
    if (message.is_test()) {
      target.set_tested_id(message.id());
      target.set_test_failure(target.failure());
      if (w.level() >= edited_settings_level) target.set_test_fault(result.fault());
    }
    const bool is_in_the_way = knows_refusals && result.is_refused() && !message.is_test() &&
                               queued_keys(w.tables, target.name()).back() != message.key();
    const bool gives_up =
        !is_delivered && (message.attempts() >= notification_attempts_max || is_in_the_way);
    if (gives_up) drop_message(w, message, target);
    if (is_delivered || gives_up || message.is_test())
      queue.erase(message.key());
    else
      queue.put(std::move(message));
  }
  if (target.owed_to() == 0 || backlog_of(w.tables, target.name()) != 0)
    return std::get<notifier_table>(w.tables.all).put(std::move(target));
  const auto from = target.owed_from();
  const auto to = target.owed_to();
  target.clear_owed_from();
  target.clear_owed_to();
  enqueue_open(w, target, from, to);
}

void set_silence(const command_context& w, const pb::SilenceSet& wanted, pb::Answer& answer) {
  auto& all = std::get<silence_table>(w.tables.all);
  if (wanted.name().empty() || wanted.name().size() > alert_text_max_bytes)
    return refuse(answer, errc::invalid_argument, "that is not the key or the kind of a problem");
  all.frozen().items.for_each([&](const silence_table::item& i) {
    if (!is_in_force(*i.message, w.time_ms)) all.erase(i.message->name());
  });
  if (all.find(wanted.name()) == nullptr && all.items().size() >= silences_max)
    return refuse(
        answer, errc::quota_exceeded,
        "the cluster has " + std::to_string(silences_max) + " silences, which is the limit",
        "silence a whole kind instead");
  pb::Silence silence;
  silence.set_name(wanted.name());
  if (wanted.seconds() != 0)
    silence.set_until_ms(w.time_ms + std::int64_t{wanted.seconds()} * 1000);
  silence.set_by(bounded(w.tables.who.name(), limits::name_max_bytes));
  all.put(std::move(silence));
  answer.mutable_done();
}

void end_silence(const command_context& w, const std::string& name, pb::Answer& answer) {
  if (!std::get<silence_table>(w.tables.all).erase(name))
    return refuse(answer, errc::not_found, quote(name) + " is not silenced", "see `problem list`");
  answer.mutable_done();
}

void list_notifiers(const machine::tables& t, const pb::Query& /*q*/, pb::Answer& out) {
  auto& list = *out.mutable_notifiers();
  notifiers_of(t).items().for_each(
      [&](const notifier_table::item& i) { *list.add_items() = shown_notifier(t, *i.message); });
}

}  // namespace

const pb::Silence* silence_of(const silence_table& all, const pb::Alert& problem,
                              std::int64_t now_ms) {
  for (const auto& name : {problem.kind(), problem.key()})
    if (const auto* silence = all.find(name); silence != nullptr && is_in_force(*silence, now_ms))
      return silence;
  return nullptr;
}

std::uint32_t notify_after_seconds(const pb::ClusterSettings& settings) noexcept {
  return settings.has_notify_after_seconds() ? settings.notify_after_seconds()
                                             : default_notify_after_seconds;
}

const pb::Notification* next_notification(const machine::tables& t, const std::string& target) {
  const auto keys = queued_keys(t, target);
  return keys.empty() ? nullptr : std::get<notification_table>(t.all).find(keys.front());
}

std::size_t backlog_of(const machine::tables& t, const std::string& target) {
  return queued_keys(t, target).size();
}

void show_failing_notifiers(const machine::tables& t, pb::ClusterStatus& out) {
  notifiers_of(t).items().for_each([&](const notifier_table::item& i) {
    if (i.message->failure().empty()) return;
    auto& shown = *out.add_failing_notifiers();
    shown.set_name(i.message->name());
    shown.set_failure(i.message->failure());
    shown.set_failing_ms(i.message->failing_ms());
    shown.set_backlog(static_cast<std::uint32_t>(queued_keys(t, shown.name()).size()));
  });
}

bool is_notifier_setting(int field) noexcept {
  using n = pb::Notifier;
  return (field >= n::kFormatFieldNumber && field <= n::kEverySecondsFieldNumber) ||
         field == n::kTlsFieldNumber;
}

const rule_set& notifier_rules() {
  using c = pb::Command;
  static const rule_set all{
      .commands = {{c::kNotifyCreateFieldNumber, notifications_level, proposer::client,
                    size_check::not_needed, replica_effect::none, data_flow::none,
                    needs::admin_of_all, run<&c::notify_create, create_notifier>},
                   {c::kNotifySetFieldNumber, edited_settings_level, proposer::client,
                    size_check::not_needed, replica_effect::none, data_flow::none,
                    needs::admin_of_all, run<&c::notify_set, set_notifier>},
                   {c::kNotifyDeleteFieldNumber, notifications_level, proposer::client,
                    size_check::not_needed, replica_effect::none, data_flow::none,
                    needs::admin_of_all, run<&c::notify_delete, delete_notifier>},
                   {c::kNotifyTestFieldNumber, notifications_level, proposer::client,
                    size_check::not_needed, replica_effect::none, data_flow::none,
                    needs::admin_of_all, run<&c::notify_test, test_notifier>}},
      .queries = {{.field = pb::Query::kNotifyListFieldNumber,
                   .needs = needs::admin_of_all,
                   .answer = list_notifiers}}};
  return all;
}

const rule_set& notification_rules() {
  using c = pb::Command;
  static const rule_set all{
      .commands = {{c::kNotifyResultFieldNumber, notifications_level, proposer::node,
                    size_check::not_needed, replica_effect::none, data_flow::none,
                    needs::nodes_only, run<&c::notify_result, record_delivery>}}};
  return all;
}

const rule_set& silence_rules() {
  using c = pb::Command;
  static const rule_set all{
      .commands = {{c::kProblemSilenceFieldNumber, problems_level, proposer::client,
                    size_check::not_needed, replica_effect::none, data_flow::none,
                    needs::admin_of_all, run<&c::problem_silence, set_silence>},
                   {c::kProblemUnsilenceFieldNumber, problems_level, proposer::client,
                    size_check::not_needed, replica_effect::none, data_flow::none,
                    needs::admin_of_all, run<&c::problem_unsilence, end_silence>}}};
  return all;
}

const rule_set& alert_rules() {
  using c = pb::Command;
  static const rule_set all{
      .commands = {{c::kAlertsChangeFieldNumber, notifications_level, proposer::node,
                    size_check::not_needed, replica_effect::none, data_flow::none,
                    needs::nodes_only, run<&c::alerts_change, change_alerts>}}};
  return all;
}

}  // namespace blixard::state
