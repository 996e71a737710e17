#include "runtime/describe/advice.hpp"

#include <utility>

namespace blixard::describe {
namespace {

std::string command_line_of(const pb::Advice::Step& step) {
  std::string out;
  for (const auto& word : step.command()) {
    const char* mark = word.find_first_of(" \"'$&;|<>()*?\\") == std::string::npos ? "" : "'";
    out += std::string{out.empty() ? "" : " "} + mark;
    for (const char c : word) out += c == '\'' ? std::string{"'\\''"} : std::string{c};
    out += mark;
  }
  return "`" + out + "`";
}

std::string advice_step_text(const pb::Advice::Step& step, const namer& names) {
  const auto node = "node " + (names ? names(step.node()) : std::to_string(step.node()));
  const auto pool = "pool " + step.pool() + " on " + node;
  switch (step.action()) {
    case pb::Advice::RUN:
      return "run " + command_line_of(step);
    case pb::Advice::INSPECT:
      return "see " + command_line_of(step);
    case pb::Advice::START_NODE:
      return "start the host and the service of " + node;
    case pb::Advice::MOUNT_POOL:
      return "mount the file system of " + pool;
    case pb::Advice::REPLACE_DRIVE:
      return "replace the drive of " + pool;
    case pb::Advice::MAKE_ROOM:
      if (step.node() == 0 && !step.pool().empty())
        return "add pool " + step.pool() + " on another node (`help pool add`)";
      return step.node() == 0 ? "make room for a replica on another node" : "free space in " + pool;
    case pb::Advice::WAIT:
      return "wait for the cluster to repair it";
    case pb::Advice::CHECK_DRIVE:
      return step.node() == 0 ? "check the drives of the node that `event list` names"
                              : "check the drive of " + node;
    case pb::Advice::CHECK_LINK:
      return "check the cable and the switch port of " + node;
    case pb::Advice::JOIN_NODE:
      return "let the host of " + node + " join again with its data directory (`blixard join`)";
    case pb::Advice_Action_Advice_Action_INT_MIN_SENTINEL_DO_NOT_USE_:
    case pb::Advice_Action_Advice_Action_INT_MAX_SENTINEL_DO_NOT_USE_:
      break;
  }
  return {};
}

}  // namespace

pb::Advice::Step run_step(const std::vector<std::string>& command) {
  pb::Advice::Step out;
  for (const auto& word : command) out.add_command(word);
  return out;
}

pb::Advice::Step inspect_step(const std::vector<std::string>& command) {
  auto out = run_step(command);
  out.set_action(pb::Advice::INSPECT);
  return out;
}

pb::Advice::Step manual_step(pb::Advice::Action action, std::uint64_t node, std::string pool) {
  pb::Advice::Step out;
  out.set_action(action);
  out.set_node(node);
  out.set_pool(std::move(pool));
  return out;
}

pb::Advice advice_of(const advice_steps& steps, std::string when) {
  pb::Advice out;
  out.mutable_steps()->Add(steps.begin(), steps.end());
  out.set_when(std::move(when));
  return out;
}

pb::Advice lossy_advice_of(const advice_steps& steps, std::string when) {
  auto out = advice_of(steps, std::move(when));
  out.set_loses_data(true);
  return out;
}

std::string advice_sentence(std::span<const pb::Advice> alternatives, const namer& names) {
  std::string out;
  for (const auto& one : alternatives) {
    if (!out.empty()) out += one.when().empty() ? "; or " : "; ";
    if (!one.when().empty()) out += one.when() + ", ";
    for (const char* joint = ""; const auto& step : one.steps())
      out += std::exchange(joint, ", then ") + advice_step_text(step, names);
  }
  return out;
}

}  // namespace blixard::describe
