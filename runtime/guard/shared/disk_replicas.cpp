#include "runtime/guard/shared/disk_replicas.hpp"

#include <array>
#include <nlohmann/json.hpp>
#include <utility>

namespace blixard::vm {
namespace {

using nlohmann::json;
using replication::change;
using replication::replica_state;

constexpr std::array change_names{"progress", "open",  "close",  "out",      "rewrite",
                                  "in_sync",  "refit", "verify", "hand_over"};
constexpr std::array turn_names{"none", "waiting", "catch_up", "full_copy"};
constexpr std::array state_names{"in_sync", "out", "rewritten"};

template <class Enum, std::size_t N>
Enum enum_from_json(const std::array<const char*, N>& names, const json& name) {
  for (std::size_t i = 0; i < N; ++i)
    if (name == names[i]) return static_cast<Enum>(i);
  throw std::out_of_range("unknown value " + name.dump());
}

json encode_differences(const std::vector<replication::difference>& all) {
  json out = json::array();
  for (const auto& d : all)
    out.push_back({d.disk, d.block, d.first, d.second, d.damaged.value(), d.is_outvoted});
  return out;
}

std::vector<replication::difference> differences_of(const json& parent) {
  std::vector<replication::difference> out;
  for (const auto& d : parent.value("differences", json::array()))
    out.push_back({d.at(0), d.at(1), d.at(2), d.at(3), node_id{d.at(4).get<std::uint64_t>()},
                   d.size() > 5 && d.at(5).get<bool>()});
  return out;
}

json encode_nodes(const std::vector<node_id>& all) {
  json out = json::array();
  for (const auto node : all) out.push_back(node.value());
  return out;
}

std::vector<node_id> nodes_in(const json& all) {
  std::vector<node_id> out;
  for (const auto& node : all) out.emplace_back(node.get<std::uint64_t>());
  return out;
}

json encode_judged(const std::optional<replication::judged_blocks>& j) {
  if (!j) return nullptr;
  return {j->by_majority, j->by_default, j->need_choice, j->need_stop, j->lost};
}

template <class F>
auto catching_errors(F&& read) -> tl::expected<decltype(read()), error> try {
  return read();
} catch (const json::exception& e) {
  return tl::unexpected(make_error(errc::internal, e.what()));
} catch (const std::out_of_range& e) {
  return tl::unexpected(make_error(errc::internal, e.what()));
}

}  // namespace

std::string encode(const replication::decision& d) {
  json replicas = json::array();
  for (const auto& c : d.replicas)
    replicas.push_back({{"node", c.node.value()},
                        {"state", state_names.at(static_cast<std::size_t>(c.state))},
                        {"stamp", c.stamp},
                        {"placed", c.placed},
                        {"address", c.address},
                        {"is_failing", c.is_failing},
                        {"turn", turn_names.at(static_cast<std::size_t>(c.turn))},
                        {"bandwidth", c.bandwidth},
                        {"sources", encode_nodes(c.sources)}});
  return json{{"generation", d.generation},
              {"open", d.open},
              {"opener", d.opener},
              {"copies", std::move(replicas)},
              {"verify", d.verify},
              {"repair_from", d.repair_from.value()},
              {"resync_bandwidth", d.resync_bandwidth},
              {"uses_checksums", d.uses_checksums},
              {"repairs_damage", d.repairs_damage},
              {"is_ending", d.is_ending},
              {"is_rolled_back", d.is_rolled_back},
              {"differences", encode_differences(d.differences)},
              {"has_more_differences", d.has_more_differences},
              {"is_scheduled", d.is_scheduled},
              {"may_be_alone", d.may_be_alone},
              {"chosen", d.chosen.value()},
              {"records_damage", true},  // the guards of 0.10.0 need these two
              {"has_turns", true},
              {"vm", json{{"generation", d.vm.generation},
                          {"node", d.vm.node.value()},
                          {"placed", d.vm.placed},
                          {"to", d.vm.to.value()},
                          {"verify", d.vm.verify},
                          {"came_with", d.vm.arrived_attempt},
                          {"max_downtime_ms", d.vm.max_downtime_ms},
                          {"may_exceed_downtime", d.vm.may_exceed_downtime},
                          {"is_urgent", d.vm.is_urgent},
                          {"bandwidth", d.vm.bandwidth}}}}
      .dump();
}

std::string encode(const replication::proposal& w) {
  json found = json::array();
  for (const auto& f : w.found)
    found.push_back({{"node", f.node.value()},
                     {"differing", f.differing},
                     {"more", f.more},
                     {"first", f.first},
                     {"unreadable", f.unreadable},
                     {"repaired", f.repaired},
                     {"damaged", f.damaged},
                     {"intact", f.intact}});
  return json{{"what", change_names.at(static_cast<std::size_t>(w.what))},
              {"generation", w.generation},
              {"copy", w.replica.value()},
              {"percent", w.percent},
              {"seconds_left", w.seconds_left},
              {"discarded_map", w.discarded_map},
              {"failure", w.failure},
              {"diskless", w.diskless},
              {"rewritten", w.rewritten},
              {"differences", encode_differences(w.differences)},
              {"opener", w.opener},
              {"stamped", encode_nodes(w.stamped)},
              {"judged", encode_judged(w.judged)},
              {"has_more_damage", w.has_more_damage},
              {"has_doubts", w.has_doubts},
              {"turn_bytes", w.turn.bytes},
              {"is_catch_up", w.turn.is_catch_up},
              {"disks", w.disks},
              {"differed", w.differed},
              {"verify", w.verify},
              {"unreadable", w.unreadable},
              {"vm_generation", w.vm_generation},
              {"still_ms", w.still_ms},
              {"found", std::move(found)}}
      .dump();
}

tl::expected<replication::decision, error> decode_decision(std::string_view text) {
  return catching_errors([&] {
    const json j = json::parse(text);
    replication::decision d;
    d.generation = j.at("generation").get<std::uint64_t>();
    d.open = j.at("open").get<bool>();
    d.opener = j.at("opener").get<std::uint64_t>();
    d.verify = j.value("verify", std::uint64_t{0});
    d.repair_from = node_id{j.value("repair_from", std::uint64_t{0})};
    d.resync_bandwidth = j.value("resync_bandwidth", std::uint64_t{0});
    d.uses_checksums = j.value("uses_checksums", false);
    d.repairs_damage = j.value("repairs_damage", false);
    d.is_ending = j.value("is_ending", false);
    d.is_rolled_back = j.value("is_rolled_back", true);
    d.differences = differences_of(j);
    d.has_more_differences = j.value("has_more_differences", false);
    d.is_scheduled = j.value("is_scheduled", !d.repair_from);
    d.may_be_alone = j.value("may_be_alone", false);
    d.chosen = node_id{j.value("chosen", std::uint64_t{0})};
    if (const auto vm = j.find("vm"); vm != j.end())
      d.vm = {.generation = vm->at("generation").get<std::uint64_t>(),
              .node = node_id{vm->at("node").get<std::uint64_t>()},
              .placed = vm->at("placed").get<std::uint64_t>(),
              .to = node_id{vm->at("to").get<std::uint64_t>()},
              .verify = vm->at("verify").get<bool>(),
              .arrived_attempt = vm->at("came_with").get<std::uint64_t>(),
              .max_downtime_ms = vm->value("max_downtime_ms", 0U),
              .may_exceed_downtime = vm->value("may_exceed_downtime", false),
              .is_urgent = vm->value("is_urgent", false),
              .bandwidth = vm->value("bandwidth", std::uint64_t{0})};
    for (const auto& c : j.at("copies"))
      d.replicas.push_back(
          {.node = node_id{c.at("node").get<std::uint64_t>()},
           .state = enum_from_json<replica_state>(state_names, c.at("state")),
           .stamp = c.at("stamp").get<std::uint64_t>(),
           .placed = c.at("placed").get<std::uint64_t>(),
           .address = c.at("address").get<std::string>(),
           .is_failing = c.value("is_failing", false),
           .sources = nodes_in(c.value("sources", json::array())),
           .turn = enum_from_json<replication::turn_state>(turn_names, c.value("turn", "none")),
           .bandwidth = c.value("bandwidth", std::uint64_t{0})});
    return d;
  });
}

tl::expected<replication::proposal, error> decode_proposal(std::string_view text) {
  return catching_errors([&] {
    const json j = json::parse(text);
    replication::proposal w;
    w.what = enum_from_json<change>(change_names, j.at("what"));
    w.generation = j.at("generation").get<std::uint64_t>();
    w.replica = node_id{j.at("copy").get<std::uint64_t>()};
    w.percent = j.at("percent").get<std::uint32_t>();
    w.opener = j.at("opener").get<std::uint64_t>();
    w.seconds_left = j.value("seconds_left", 0U);
    w.discarded_map = j.value("discarded_map", "");
    w.failure = j.value("failure", "");
    w.diskless = j.value("diskless", false);
    w.rewritten = j.value("rewritten", std::uint64_t{0});
    w.differences = differences_of(j);
    w.disks = j.value("disks", 0U);
    w.differed = j.value("differed", std::uint64_t{0});
    w.stamped = nodes_in(j.at("stamped"));
    if (const auto n = j.value("judged", json{}); !n.is_null())
      w.judged = replication::judged_blocks{n.at(0), n.at(1), n.at(2), n.at(3), n.at(4)};
    w.has_more_damage = j.value("has_more_damage", false);
    w.turn = {j.value("turn_bytes", std::uint64_t{0}), j.value("is_catch_up", false)};
    w.has_doubts = j.value("has_doubts", false);
    w.verify = j.value("verify", std::uint64_t{0});
    w.unreadable = j.value("unreadable", std::uint64_t{0});
    w.vm_generation = j.value("vm_generation", std::uint64_t{0});
    w.still_ms = j.value("still_ms", std::uint64_t{0});
    for (const auto& f : j.value("found", json::array()))
      w.found.push_back({.node = node_id{f.at("node").get<std::uint64_t>()},
                         .differing = f.at("differing").get<std::uint64_t>(),
                         .more = f.at("more").get<bool>(),
                         .first = f.at("first").get<std::uint64_t>(),
                         .unreadable = f.at("unreadable").get<std::uint64_t>(),
                         .repaired = f.at("repaired").get<bool>(),
                         .damaged = f.value("damaged", std::uint64_t{0}),
                         .intact = f.value("intact", std::uint64_t{0})});
    return w;
  });
}

}  // namespace blixard::vm
