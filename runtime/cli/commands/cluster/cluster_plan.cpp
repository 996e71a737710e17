#include "runtime/cli/commands/cluster/cluster_plan.hpp"

#include <algorithm>
#include <array>
#include <set>
#include <string_view>
#include <tuple>
#include <utility>
#include <vector>

#include "messages/domain/drains.hpp"
#include "messages/domain/labels.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/cluster/drains.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/flags.hpp"
#include "runtime/cli/core/format_helpers.hpp"
#include "runtime/cli/core/procedure.hpp"
#include "runtime/cli/core/shapes.hpp"
#include "runtime/describe/drains.hpp"

namespace blixard::cli {
namespace {

using namespace build;
using describe::has_majority;

constexpr std::array what_if_flags{
    flag_spec{
        .name = "--fail",
        .value = "NODE",
        .help = "simulate a failure of this node; all failures occur together, after any drains",
        .kind = completes::node,
        .repeated = true},
    flag_spec{.name = "--drain",
              .value = "NODE",
              .help = "simulate draining this node and powering it off",
              .kind = completes::node,
              .repeated = true},
    flag_spec{.name = "--keep-replicas",
              .help = "with --drain: simulate a drain that keeps the replicas"},
    flag_spec{.name = "--add",
              .value = "SIZES",
              .help = "simulate adding a node first: vcpus=N,memory=SIZE, and optionally "
                      "disk=SIZE, zone=Z, label=K=V",
              .repeated = true},
    flag_spec{.name = "--back",
              .value = "NODE",
              .help = "simulate `node undrain NODE --back`; use without --fail, --drain and --add",
              .kind = completes::node},
    stale};

// ---------------------------------------------------------------- requests

constexpr std::string_view add_example = "such as --add vcpus=16,memory=64G";

checked set_new_node_field(std::string_view key, std::string_view value,
                           pb::WhatIf::NewNode& node) {
  const auto label = [&](std::string_view k, std::string_view v) -> checked {
    auto& added = *node.add_labels();
    added.set_key(std::string{k});
    added.set_value(std::string{v});
    return {};
  };
  if (key == zone_label) return label(key, value);
  if (key == "label") {
    const auto equals = value.find('=');
    if (equals == 0 || equals == std::string_view::npos)
      return refuse_value("--add", "the label " + build::quoted(value) + " is not KEY=VALUE",
                          "such as label=gpu=yes");
    return label(value.substr(0, equals), value.substr(equals + 1));
  }
  if (key != "vcpus" && key != "memory" && key != "disk")
    return refuse_value("--add", build::quoted(key) + " is not vcpus, memory, disk, zone or label",
                        add_example);
  const auto amount = key == "vcpus" ? parse_unsigned(value) : parse_memory_or_disk_size(value);
  if (!amount) return at_flag("--add " + std::string{key}, amount.error());
  if (*amount == 0)
    return refuse_value("--add", std::string{key} + " must be more than 0", add_example);
  if (key == "vcpus") node.set_vcpus(*amount);
  if (key == "memory") node.set_memory_bytes(*amount);
  if (key == "disk") node.set_disk_bytes(*amount);
  return {};
}

checked fill_new_node(std::string_view text, pb::WhatIf::NewNode& node) {
  std::set<std::string_view> given;
  while (!text.empty()) {
    const auto part = text.substr(0, text.find(','));
    text.remove_prefix(std::min(text.size(), part.size() + 1));
    const auto equals = part.find('=');
    if (equals == std::string_view::npos)
      return refuse_value("--add", build::quoted(part) + " is not KEY=VALUE", add_example);
    const auto key = part.substr(0, equals);
    if (key != "label" && !given.insert(key).second)
      return refuse_value("--add", excerpt(key) + " is given twice",
                          "give --add once for each node");
    if (auto ok = set_new_node_field(key, part.substr(equals + 1), node); !ok) return ok;
  }
  if (node.vcpus() == 0 || node.memory_bytes() == 0)
    return refuse_flag("--add", "needs vcpus and memory", add_example);
  return {};
}

checked fill_nodes(const invocation& i, std::string_view flag,
                   google::protobuf::RepeatedField<std::uint64_t>& to) {
  for (const auto& text : i.values(flag)) {
    const auto node = node_number(text);
    if (!node) return at_flag(flag, node.error());
    to.Add(*node);
  }
  return {};
}

result cluster_plan(const invocation& i, const request_context& c) {
  pb::Query query;
  auto& what = *query.mutable_cluster_plan();
  for (const auto& text : i.values("--add"))
    if (auto ok = fill_new_node(text, *what.add_add()); !ok) return tl::unexpected(ok.error());
  const auto ok = fill_nodes(i, "--drain", *what.mutable_drain()).and_then([&] {
    return fill_nodes(i, "--fail", *what.mutable_fail());
  });
  if (!ok) return tl::unexpected(ok.error());
  if (const auto text = i.value("--back")) {
    const auto node = node_number(*text);
    if (!node) return at_flag("--back", node.error());
    what.set_back(*node);
  }
  if (i.has("--keep-replicas") && what.drain().empty())
    return refuse_flag("--keep-replicas", "needs --drain",
                       "such as `cluster plan --drain 2 --keep-replicas`");
  what.set_keep_replicas(i.has("--keep-replicas"));
  if (what.ByteSizeLong() == 0)
    return refuse(
        "cluster plan needs --fail, --drain, --add or --back",
        "such as `cluster plan --fail 2`; `cluster status` shows whether one node can fail");
  return read_request(query, i, c);
}

// ---------------------------------------------------------------- answers

/// The labels of one outcome. The table below is indexed by pb::Fate::What.
struct outcome_wording {
  const char* key;  // the JSON value
  const char* singular;
  const char* plural;
};
constexpr std::array<outcome_wording, pb::Fate::What_ARRAYSIZE> outcomes{
    {{"starts", "starts on another node", "start on other nodes"},
     {"moves", "migrates", "migrate"},
     {"no_room", "does not fit on any node", "do not fit on any node"},
     {"waits_for_disk", "waits for its disk", "wait for their disks"},
     {"pinned", "is pinned", "are pinned"},
     {"stays", "cannot leave its node", "cannot leave their nodes"},
     {"copy_stays", "leaves a disk replica behind", "leave disk replicas behind"},
     {"no_majority", "waits for a majority", "wait for a majority"}}};
constexpr int first_unplaced_outcome = pb::Fate::NO_ROOM;

/// An unknown outcome from a newer release counts as a VM that gets no node.
const outcome_wording& outcome_labels(int what) {
  static constexpr outcome_wording unknown{"unknown", "gets no node", "get no node"};
  return pb::Fate::What_IsValid(what) ? outcomes[static_cast<std::size_t>(what)] : unknown;
}

std::uint64_t unplaced_count(const pb::Forecast& f) {
  std::uint64_t out = 0;
  for (int what = first_unplaced_outcome; what < f.counts_size(); ++what) out += f.counts(what);
  return out;
}

bool is_tolerated(const pb::Forecast& f) {
  return describe::can_do_without(f) && unplaced_count(f) == 0;
}

std::string absence_text(const pb::Forecast& f, const node_names& names) {
  return describe::absence_text(f, [&names](std::uint64_t node) { return names.of(node); });
}

/// Summarises the outcomes from `first` onwards: "3 VMs do not fit on any node and 1 waits for its
/// disk".
std::string forecast_counts_text(const pb::Forecast& f, int first) {
  std::vector<std::string> parts;
  for (int what = first; what < f.counts_size(); ++what) {
    const auto n = f.counts(what);
    if (n == 0) continue;
    const auto* vms = !parts.empty() ? " " : n == 1 ? " VM " : " VMs ";
    parts.push_back(std::to_string(n) + vms +
                    (n == 1 ? outcome_labels(what).singular : outcome_labels(what).plural));
  }
  std::string out;
  for (std::size_t n = 0; n < parts.size(); ++n)
    out += (n == 0 ? "" : n + 1 == parts.size() ? " and " : ", ") + parts[n];
  return out;
}

/// Returns " (web, db, ...)": up to three of the VMs that would wait, limited to those that the
/// caller may see.
std::string example_vm_names(const pb::Forecast& f) {
  constexpr int most = 3;
  std::string out;
  const int named = std::min(most, f.vms_size());
  for (int n = 0; n < named; ++n)
    out += (n == 0 ? " (" : ", ") + printable(shown_name(f.vms(n).tenant(), f.vms(n).name()));
  if (out.empty()) return out;
  return out + (std::cmp_less(named, unplaced_count(f)) ? ", ...)" : ")");
}

std::string outcome_text(const pb::Fate& outcome, const pb::Forecast& f, const node_names& names) {
  const bool is_new = std::ranges::find(f.added(), outcome.to()) != f.added().end();
  const auto to = (is_new ? "new node " : "node ") + names.of(outcome.to());
  if (outcome.what() == pb::Fate::STARTS) return "starts on " + to;
  if (outcome.what() == pb::Fate::MOVES && outcome.live()) return "migrates live to " + to;
  if (outcome.what() == pb::Fate::MOVES)
    return "migrates to " + to +
           (outcome.note().empty() ? "" : ", cold: " + printable(outcome.note()));
  if (outcome.note().empty()) return outcome_labels(outcome.what()).singular;
  const std::string before_note = outcome.fixes().empty() ? ": " : "; fix: ";
  return outcome_labels(outcome.what()).singular + before_note + printable(outcome.note());
}

std::string majority_text(const pb::Forecast& f, const node_names& names) {
  if (f.voters() == 0 || (f.off().empty() && has_majority(f))) return {};
  const auto left = std::to_string(f.voters_left()) + " of " + std::to_string(f.voters()) +
                    (f.voters_left() == 1 ? " voters is left" : " voters are left");
  if (describe::can_do_without(f)) return "yes: " + left;
  if (has_majority(f)) return "at risk: " + left + ", but " + absence_text(f, names);
  return "no: " + (f.broken_path().empty() ? left : absence_text(f, names)) +
         "; all VMs freeze and none can be placed until a majority is restored";
}

/// Returns, for example, "1 detached disk would be unavailable: data on node 2".
std::string lost_disks_text(const pb::Forecast& f, const node_names& names) {
  if (f.disk_count() == 0) return {};
  name_list some;
  for (const auto& disk : f.disks())
    some.add(printable(shown_name(disk.tenant(), disk.name())) + " on node " +
             names.of(disk.from()));
  return std::to_string(f.disk_count()) +
         (f.disk_count() == 1 ? " detached disk" : " detached disks") + " would be unavailable" +
         (some.empty() ? "" : ": " + some.text());
}

std::string forecast_text(const command_result& r, const invocation& inv, std::size_t /*columns*/) {
  const auto& f = r.answer->forecast();
  const auto counts = forecast_counts_text(f, 0);
  text_fields head;
  head.add("majority", majority_text(f, inv.names()));
  head.add("vms", !counts.empty() ? counts : has_majority(f) ? "no VM is affected" : "");
  head.add("disks", lost_disks_text(f, inv.names()));
  head.add("replicas", degraded_vms_text(f));
  if (f.vms().empty()) return head.str();
  text_table table({"VM", ">PRIORITY", ">NODE", "WHAT WOULD HAPPEN"});
  for (const auto& outcome : f.vms())
    table.add({printable(shown_name(outcome.tenant(), outcome.name())),
               std::to_string(outcome.priority()),
               dash_if(outcome.from() == 0, inv.names().of(outcome.from())),
               outcome_text(outcome, f, inv.names())});
  return head.str() + "\n" + table.str() +
         (f.truncated() ? "the list is truncated; VMs that would get no node are listed first\n"
                        : "");
}

json forecast_json(const pb::Forecast& f) {
  json counts = json::object();
  for (int what = 0; what < pb::Fate::What_ARRAYSIZE; ++what)
    counts[outcome_labels(what).key] = what < f.counts_size() ? f.counts(what) : 0;
  json out{{"ok", is_tolerated(f)},
           {"majority", has_majority(f)},
           {"voters", f.voters()},
           {"voters_left", f.voters_left()},
           {"risk", describe::absence_text(f)},
           {"counts", std::move(counts)}};
  out.update(list_json("vms", f.vms(), [](const pb::Fate& outcome) {
    return json{{"name", outcome.name()},         {"tenant", outcome.tenant()},
                {"priority", outcome.priority()}, {"fate", outcome_labels(outcome.what()).key},
                {"from", outcome.from()},         {"to", outcome.to()},
                {"live", outcome.live()},         {"note", outcome.note()}};
  }));
  out["truncated"] = f.truncated();
  return out;
}

}  // namespace

std::string degraded_vms_text(const pb::Forecast& forecast) {
  name_list with_one;
  name_list with_none;
  for (const auto& vm : forecast.degraded())
    (vm.to() == 0 ? with_none : with_one).add(printable(shown_name(vm.tenant(), vm.name())));
  std::string out = with_one.empty() ? "" : "only one in-sync replica: " + with_one.text();
  if (!with_none.empty())
    out += (out.empty() ? "" : "; ") + ("no in-sync replica: " + with_none.text());
  return out.empty() ? out : "while the node is off, " + out;
}

command_spec cluster_plan_command() {
  return {"cluster",
          "plan",
          no_args,
          what_if_flags,
          "simulate failing, draining or adding nodes",
          "cluster plan --fail 2",
          contract::read("Forecast"),
          action::request,
          cluster_plan};
}

view forecast_view() {
  return {pb::Answer::kForecastFieldNumber, forecast_text,
          [](const command_result& r, const invocation*) {
            const auto& f = r.answer->forecast();
            auto out = forecast_json(f);
            out["added"] = std::vector(f.added().begin(), f.added().end());
            out["disk_count"] = f.disk_count();
            out.update(list_json("disks", f.disks(), [](const pb::Fate& disk) {
              return json{{"name", disk.name()},
                          {"tenant", disk.tenant()},
                          {"from", disk.from()},
                          {"note", disk.note()}};
            }));
            out["degraded_count"] = f.degraded_count();
            out.update(list_json("degraded", f.degraded(), [](const pb::Fate& vm) {
              return json{{"name", vm.name()},
                          {"tenant", vm.tenant()},
                          {"replicas_left", vm.to() == 0 ? 0 : 1}};
            }));
            return out;
          }};
}

std::string failover_status_text(const pb::ClusterStatus& status, const node_names& names) {
  const auto& reserve = status.reserve();
  const auto& nodes = reserve.nodes();
  if (nodes.empty() || status.members_size() < 2) return {};
  const auto age =
      reserve.current() ? "" : " (as of index " + std::to_string(reserve.index()) + ")";
  const auto critical = nodes.size() - std::count_if(nodes.begin(), nodes.end(), is_tolerated);
  if (critical == 0) return "one node can fail" + age;
  const auto& worst = *std::ranges::max_element(nodes, {}, [](const pb::Forecast& f) {
    return std::tuple{!has_majority(f), f.cut_off_size(), unplaced_count(f),
                      f.needs_drained_size()};
  });
  auto out = "at risk: if node " + names.of(worst.node()) + " fails, ";
  if (!has_majority(worst) && worst.broken_path().empty())
    out += "no majority is left";
  else if (unplaced_count(worst) == 0 || !worst.broken_path().empty())
    out += absence_text(worst, names);
  else
    out += forecast_counts_text(worst, first_unplaced_outcome) + example_vm_names(worst);
  if (critical > 1)
    out += "; " + std::to_string(critical - 1) +
           (critical == 2 ? " other node is" : " other nodes are") + " also critical";
  return out + age;
}

json failover_status_json(const pb::ClusterStatus& status) {
  if (!status.has_reserve()) return nullptr;
  const auto& reserve = status.reserve();
  json out{{"ok", std::ranges::all_of(reserve.nodes(), is_tolerated)},
           {"index", reserve.index()},
           {"current", reserve.current()},
           {"vms_without_reserve", reserve.vms_without_reserve()}};
  out.update(list_json("nodes", reserve.nodes(), [](const pb::Forecast& f) {
    json one{{"node", f.node()}};
    one.update(forecast_json(f));
    return one;
  }));
  return out;
}

}  // namespace blixard::cli
