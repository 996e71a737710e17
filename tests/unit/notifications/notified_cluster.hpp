// A cluster with the leader's alert controller and the dispatcher, and receivers in place of the
// network.
#pragma once

#include <future>
#include <map>
#include <memory>
#include <nlohmann/json.hpp>
#include <optional>
#include <string>
#include <vector>

#include "runtime/consensus/controllers/alert_controller.hpp"
#include "runtime/notifications/dispatcher.hpp"
#include "runtime/state/rules/cluster/problems.hpp"
#include "tests/unit/state/live_cluster.hpp"

namespace blixard::state::testing {

struct notified_cluster : live_cluster {
  struct receiver {
    notifications::delivery answer;
    bool hangs = false;
    int attempts = 0;
    std::vector<nlohmann::json> messages;
  };
  std::map<std::string, receiver> receivers;  // by the target's name, which is also its URL
  std::vector<std::promise<notifications::delivery>> unanswered;
  consensus::alert_controller alerts;
  std::optional<notifications::dispatcher> sender;
  notifications::dispatcher::moment at{.leads = true, .has_leader = true, .is_spokesman = true};
  bool loses_proposals = false;
  node_knowledge known;

  void SetUp() override {
    for (const std::uint64_t id : {1, 2, 3}) join_node(id);
    change_leader();
  }
  void change_leader() {
    alerts = {};
    sender.emplace(node_id{2}, cluster_id{7}, [this](const curl_request& request) {
      auto& to = receivers[request.url];
      ++to.attempts;
      if (to.hangs) return unanswered.emplace_back().get_future();
      if (to.answer.failure.empty())
        to.messages.push_back(nlohmann::json::parse(request.body.value_or("null")));
      std::promise<notifications::delivery> answer;
      answer.set_value(to.answer);
      return answer.get_future();
    });
  }
  pb::Answer create_target(const std::string& name,
                           const std::string& more = "severity: SEVERITY_WARNING") {
    return run_text("notify_create { name: '" + name + "' url: '" + name + "' " + more + " }");
  }
  const problem_list& search() {
    known.now_ms = f.clock_ms;
    known.previous = std::make_shared<problem_list>(find_problems({f.sm.contents(), known}));
    return *known.previous;
  }
  void run_for(int seconds) {
    while (seconds-- > 0) {
      at.now_ns += 1'000'000'000;
      at.unix_ms = f.clock_ms += 1000;
      search();
      const auto change =
          at.leads ? alerts.due(f.sm, *known.previous, at.unix_ms, at.now_ns) : slice{};
      if (!change.empty() && !loses_proposals) f.apply_bytes(change.text());
      for (const auto& result : sender->tick(f.sm, at)) {
        pb::Command c;
        *c.mutable_notify_result() = result;
        if (!loses_proposals) f.run(c);
      }
    }
  }
  [[nodiscard]] std::vector<std::string> titles(const std::string& target = "ops") {
    std::vector<std::string> out;
    for (const auto& message : receivers[target].messages) out.push_back(message["title"]);
    return out;
  }
  [[nodiscard]] pb::Notifier listed(int place = 0) const {
    return f.ask(from_text<pb::Query>("notify_list {}")).notifiers().items(place);
  }
  void raise(const std::string& key) {
    run_text("alerts_change { alerts { key: '" + key + "' text: '" + key +
             "' severity: SEVERITY_WARNING } }");
  }
};

}  // namespace blixard::state::testing
