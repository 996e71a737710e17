#include "runtime/notifications/dispatcher.hpp"

#include <algorithm>
#include <chrono>
#include <utility>

#include "messages/domain/alerts.hpp"
#include "runtime/base/os/log.hpp"
#include "runtime/notifications/message.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/node_names.hpp"
#include "runtime/state/rules/cluster/notifications.hpp"

namespace blixard::notifications {
namespace {

constexpr std::uint64_t second_ns = 1'000'000'000;
constexpr std::uint64_t pause_max_seconds = 600;
constexpr std::uint64_t proposal_retry_ns = 2 * second_ns;
constexpr std::size_t own_backlog_max = 4;

/// Returns the pause after that many failed attempts.
std::uint64_t pause_ns(std::uint32_t attempts) {
  return attempts == 0
             ? 0
             : std::min(std::uint64_t{1} << std::min(attempts, 20U), pause_max_seconds) * second_ns;
}

const state::notifier_table& targets_of(const state::machine& m) {
  return std::get<state::notifier_table>(m.contents().all);
}

}  // namespace

dispatcher::dispatcher(node_id self, cluster_id cluster, sender send)
    : self_(self), cluster_(cluster), send_(send ? std::move(send) : [this](curl_request request) {
        auto deliver = [this, request = std::move(request)] {
          return delivery_of(request, perform(request, worker_.stop_flag()));
        };
        const auto refused = [](const error& why) { return delivery{.failure = why.message}; };
        return worker_.ask(std::move(deliver), refused);
      }),
      // A target that was removed keeps its thread until its request ends.
      worker_("blixard-notify", {.threads = 2 * notifiers_max}) {}

std::vector<pb::NotifyResult> dispatcher::tick(const state::machine& m, const moment& at) {
  watch_majority(m, at);
  for (auto& each : channels_) collect(each.first, each.second, at.now_ns);
  std::erase_if(channels_, [&](const auto& each) {
    return !each.second.sending.valid() && targets_of(m).find(each.first) == nullptr;
  });
  std::vector<pb::NotifyResult> out;
  targets_of(m).items().for_each([&](const state::notifier_table::item& i) {
    auto& c = channels_[i.message->name()];
    if (c.sending.valid() || !serve(m, *i.message, c, at) || !c.last) return;
    if (c.proposed_ns != 0 && at.now_ns - c.proposed_ns < proposal_retry_ns) return;
    c.proposed_ns = at.now_ns;
    out.push_back(*c.last);
  });
  return out;
}

void dispatcher::watch_majority(const state::machine& m, const moment& at) {
  if (at.has_leader || leader_seen_ns_ == 0) leader_seen_ns_ = at.now_ns;
  const auto outage_ns = at.now_ns - leader_seen_ns_;
  if (at.has_leader && outage_ms_ != 0) {
    queue_own(m, at, true);
    outage_ms_ = 0;
  } else if (outage_ms_ == 0 && at.is_spokesman &&
             outage_ns >= state::notify_after_seconds(m.settings()) * second_ns) {
    outage_ms_ = at.unix_ms - static_cast<std::int64_t>(outage_ns / 1'000'000);
    queue_own(m, at, false);
  }
}

void dispatcher::queue_own(const state::machine& m, const moment& at, bool is_resolved) {
  pb::Notification message;
  message.set_id("node" + to_string(self_) + "-" + std::to_string(outage_ms_) +
                 (is_resolved ? "-resolved" : ""));
  message.set_time_ms(at.unix_ms);
  auto& alert = *message.add_alerts();
  alert.set_key("node/" + to_string(self_) + "/majority");
  alert.set_kind(std::string{alert_kinds::no_majority.name});
  alert.set_severity(alert_kinds::no_majority.severity);
  alert.set_node(self_.value());
  alert.set_text("node " + state::names_of(*m.inventory())(self_.value()) +
                 " cannot reach a majority of the cluster, so its VMs are frozen");
  alert.set_since_ms(outage_ms_);
  alert.set_resolved(is_resolved);
  if (state::silence_of(std::get<state::silence_table>(m.contents().all), alert, at.unix_ms) !=
      nullptr)
    return;
  targets_of(m).items().for_each([&](const state::notifier_table::item& i) {
    auto& own = channels_[i.message->name()].own;
    if (wants(*i.message, alert) && own.size() < own_backlog_max) own.push_back(message);
  });
}

void dispatcher::collect(const std::string& target, channel& c, std::uint64_t now_ns) {
  if (!c.sending.valid() ||
      c.sending.wait_for(std::chrono::seconds{0}) != std::future_status::ready)
    return;
  auto result = c.sending.get();
  if (!result.failure.empty()) logger{}.about("notification target " + target).warn(result.failure);
  c.ended_ns = now_ns;
  c.proposed_ns = 0;
  if (std::exchange(c.is_sending_own, false)) {
    auto& message = c.own.front();
    message.set_attempts(message.attempts() + 1);
    if (result.failure.empty() || result.is_refused ||
        message.attempts() >= notification_attempts_max)
      c.own.pop_front();
  } else if (c.last) {
    c.last->set_failure(std::move(result.failure));
    c.last->set_fault(result.fault);
    c.last->set_is_refused(result.is_refused);
    c.last->set_is_delivered(result.is_delivered);
    if (!result.remaining.empty()) c.remaining = std::move(result.remaining);
  }
}

bool dispatcher::serve(const state::machine& m, const pb::Notifier& target, channel& c,
                       const moment& at) {
  const auto idle_ns = at.now_ns - c.ended_ns;
  if (!c.own.empty() && idle_ns >= pause_ns(c.own.front().attempts())) {
    c.is_sending_own = true;
    c.sending = send_(request_for(target, c.own.front(), cluster_, at.unix_ms));
    return false;
  }
  if (!at.leads) return false;
  const auto* next = state::next_notification(m.contents(), target.name());
  const auto& message = next != nullptr ? *next : pb::Notification::default_instance();
  const bool is_repeat = c.last && c.last->key() == message.key();
  if (next == nullptr) {
    if (target.type() != pb::Notifier::HEARTBEAT) return false;
    // Heartbeats write to the log only when they begin to fail or to work.
    if (c.ended_ns != 0 && idle_ns < target.every_seconds() * second_ns)
      return is_repeat &&
             (c.last->failure().empty() ? target.delivered_ms() == 0 || !target.failure().empty()
                                        : target.failure().empty());
  } else if (is_repeat) {
    if (c.last->attempts() == message.attempts()) return true;
    // Another refusal moves the message out of the way of those that wait.
    const bool is_in_the_way =
        c.last->is_refused() && state::backlog_of(m.contents(), target.name()) > 1;
    if (!is_in_the_way && idle_ns < pause_ns(message.attempts())) return false;
  }
  if (!is_repeat) c.remaining.clear();
  c.last.emplace();
  c.last->set_name(target.name());
  c.last->set_key(message.key());
  c.last->set_attempts(message.attempts());
  auto request = request_for(target, message, cluster_, at.unix_ms);
  if (!c.remaining.empty()) request.mail_to = c.remaining;
  c.sending = send_(std::move(request));
  return false;
}

}  // namespace blixard::notifications
