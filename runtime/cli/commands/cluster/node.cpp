// The `node` commands, which list, cordon and drain nodes.
#include <algorithm>

#include "messages/domain/drains.hpp"
#include "messages/domain/node_name.hpp"
#include "messages/domain/pools.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/access/access.hpp"
#include "runtime/cli/commands/cluster/drains.hpp"
#include "runtime/cli/commands/cluster/stats.hpp"
#include "runtime/cli/commands/cluster/top.hpp"
#include "runtime/cli/commands/vm/firmware.hpp"
#include "runtime/cli/commands/vm/vm_cpu.hpp"
#include "runtime/cli/commands/vm/vm_devices.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/flags.hpp"
#include "runtime/cli/core/format_helpers.hpp"
#include "runtime/cli/core/procedure.hpp"
#include "runtime/cli/core/shapes.hpp"

namespace blixard::cli {
namespace {

using namespace build;

constexpr std::array node_list_flags{with_label, wide, limit, after, stale};

constexpr std::array drain_flags{
    flag_spec{.name = "--keep-replicas",
              .help = "for a reboot: migrate running VMs to their other replica, and copy no disk"},
    flag_spec{.name = "--for",
              .value = "TIME",
              .help = "with --keep-replicas: how long the node may be off before its replicas are "
                      "rebuilt elsewhere; at most 7d",
              .by_default = "2h"},
    flag_spec{.name = "--leave",
              .help = "skip VMs and disks that cannot leave, and do not wait for replicas"},
    flag_spec{.name = "--force", .help = "drain even if the remaining nodes have no majority"},
    flag_spec{.name = "--settle",
              .value = "DURATION",
              .help = "how long migrated VMs must run before the drain succeeds",
              .by_default = "10s after a cold migration of a VM with its own OS, else 0"}};

constexpr std::array undrain_flags{
    flag_spec{.name = "--back", .help = "bring back the VMs that left in the node's last drain"}};

template <bool On>
result cordon(const invocation& i, const request_context& c) {
  const auto node = node_number(i.arg(0));
  if (!node) return tl::unexpected(node.error());
  pb::Command command;
  command.mutable_node_cordon()->set_node(*node);
  command.mutable_node_cordon()->set_cordon(On);
  return propose(frame_kind::command, command, c);
}

/// Returns pb::NodeDrain.keep_replicas_seconds.
tl::expected<std::uint32_t, error> keep_replicas_seconds(const invocation& i) {
  if (!i.has("--for")) return i.has("--keep-replicas") ? default_keep_replicas_seconds : 0;
  if (!i.has("--keep-replicas")) return refuse_flag("--for", "needs --keep-replicas");
  return seconds_flag(i, "--for", keep_replicas_max_seconds);
}

template <bool On>
result node_drain(const invocation& i, const request_context& c) {
  const auto node = node_number(i.arg(0));
  if (!node) return tl::unexpected(node.error());
  if (const auto text = i.value("--settle"))
    if (const auto ms = parse_duration_ms(*text); !ms) return at_flag("--settle", ms.error());
  const auto keep_seconds = keep_replicas_seconds(i);
  if (!keep_seconds) return tl::unexpected(keep_seconds.error());
  pb::Command command;
  auto& drain =
      On ? *command.mutable_checked_drain()->mutable_drain() : *command.mutable_node_drain();
  drain.set_keep_replicas_seconds(*keep_seconds);
  drain.set_node(*node);
  drain.set_drain(On);
  drain.set_back(i.has("--back"));
  if (i.has("--force")) command.mutable_checked_drain()->set_force(true);
  if (i.has("--leave")) command.mutable_checked_drain()->set_leave(true);
  return propose(On ? frame_kind::planned : frame_kind::command, command, c);
}

result node_list(const invocation& i, const request_context& c) {
  pb::Query query;
  auto& list = *query.mutable_node_list();
  if (auto ok = add_constraints(i, "--label", *list.mutable_labels()); !ok)
    return tl::unexpected(ok.error());
  const auto limit = limit_flag(i);
  if (!limit) return tl::unexpected(limit.error());
  const auto after = number_flag(i, "--after", {}, 0);
  if (!after) return tl::unexpected(after.error());
  list.set_limit(*limit);
  list.set_after(*after);
  return read_request(query, i, c);
}

result node_show(const invocation& i, const request_context& c) {
  const auto node = node_number(i.arg(0));
  if (!node) return tl::unexpected(node.error());
  pb::Query query;
  query.mutable_node_show()->set_id(*node);
  return read_request(query, i, c);
}

// ---------------------------------------------------------------- answers

/// Returns, for example, "qemu/tcg,process".
std::string backends_text(const pb::Node& n) {
  std::string out;
  for (const auto b : n.backends()) {
    out += (out.empty() ? "" : ",") + backend_name(static_cast<pb::Backend>(b));
    if (b == pb::BACKEND_QEMU && !n.accelerator().empty()) out += "/" + n.accelerator();
  }
  return out;
}

/// Returns "1.5/8G" or "512M/8G": a unit that both sizes share is written once.
std::string short_size_used_of(std::uint64_t used, std::uint64_t total) {
  auto first = format_size(used);
  const auto second = format_size(total);
  const bool has_unit = !first.empty() && (first.back() < '0' || first.back() > '9');
  if (has_unit && first.back() == second.back()) first.pop_back();
  return first + "/" + second;
}

bool has_custom_name(const pb::Node& n) { return is_custom_node_name(n.id(), n.name()); }

/// Renders the leftover files of VMs that now run on other nodes.
std::string leftovers_text(const pb::Node& n) {
  if (n.kept().empty()) return {};
  text_table table({"ID", "LEFTOVER", ">SIZE", "VM"});
  for (const auto& k : n.kept())
    table.add({uuid_text(k.id()), k.disk() ? "disk" : "work directory", format_size(k.bytes()),
               shown_name(k.tenant(), k.vm())});
  return "\n" + table.str() +
         (has_more_leftovers(n) ? "only the largest leftovers are listed; there may be more\n"
                                : "") +
         "`disk recover` shows which leftovers an admin can use again\n`disk delete ID --node " +
         std::to_string(n.id()) + "` deletes a leftover from this node only\n";
}

/// Returns the host's resources if they differ from the capacity offered to VMs.
std::string host_text(const pb::Node& n) {
  if (!n.has_host()) return {};
  return std::to_string(n.host().vcpus()) + " CPUs, " + format_size(n.host().memory_bytes()) +
         " memory, " + format_size(n.host().disk_bytes()) + " disk";
}

std::string cpus_text(const pb::QemuOffer& qemu) {
  std::string out;
  for (const auto& model : cpu_models_of(qemu)) out += (out.empty() ? "" : ", ") + printable(model);
  return out;
}

std::string confinement_text(const pb::Node& n) {
  if (!n.has_qemu()) return {};
  if (n.qemu().confines()) return "yes";
  const auto& why = n.qemu().why_unconfined();
  return why.empty() ? "no" : "no: " + printable(why);
}

bool is_drained(const pb::Node& n) { return n.condition() == "draining" && !n.has_drain(); }

std::string shown_state(const pb::Node& n) { return is_drained(n) ? "drained" : n.condition(); }

/// Covers all pools. A data directory that is full or read-only has no free space for VMs.
std::uint64_t usable_disk_bytes(const pb::Node& n) {
  const auto state = shown_state(n);
  const auto all = n.capacity().disk_bytes();
  const bool is_unwritable = state == "disk_full" || state == "read_only";
  return total_disk_bytes(n.capacity()) -
         (is_unwritable ? all - std::min(all, n.allocated().disk_bytes()) : 0);
}

/// Returns an empty string if the node has only the pool "default".
std::string pools_summary(const pb::Node& n) {
  std::string out{default_pool};
  for (const auto& pool : n.pools())
    if (!pool.name().empty())
      out += ", " + pool.name() +
             (!is_available(pool) ? " (unavailable)"
              : pool.is_filling() ? " (filling)"
                                  : "");
  return out == default_pool ? "" : out;
}

std::string node_text(const pb::Node& n) {
  text_fields f;
  f.add("id", std::to_string(n.id()));
  f.add("name", n.name());
  f.add("address", n.address());
  f.add("state", shown_state(n));
  if (is_draining_only_vms(n))
    f.add("replicas", "kept; not rebuilt elsewhere before " + format_utc(n.awaited_until_ms()));
  f.add("vcpus", used_of(n.allocated().vcpus(), n.capacity().vcpus()) + " allocated");
  f.add("memory",
        size_used_of(n.allocated().memory_bytes(), n.capacity().memory_bytes()) + " allocated");
  f.add("disk", size_used_of(total_disk_bytes(n.allocated()), usable_disk_bytes(n)) + " allocated");
  f.add("pools", pools_summary(n));
  f.add("host", host_text(n));
  f.add("overcommit", n.overcommit());
  f.add("backends", dash_if(n.backends().empty(), backends_text(n)));
  const auto& qemu = n.qemu();
  f.add("qemu",
        printable(qemu.version() + (qemu.types().empty() ? "" : ", machine " + qemu.types(0))));
  f.add("confined", confinement_text(n));
  f.add("cpu models", cpus_text(qemu));
  f.add("firmware", firmware_text(n));
  f.add("network", n.network() + (n.network_reason().empty() ? "" : ": " + n.network_reason()));
  f.add("devices", devices_text(n));
  f.add("labels", labels_text(n.labels()));
  f.add("version", n.version());
  return f.str() + leftovers_text(n);
}

/// Renders `node list`. Empty columns are omitted so that a row fits in 80 columns.
std::string nodes_text(const pb::NodeItems& items, bool is_wide) {
  const bool versioned = is_wide || std::ranges::any_of(items.nodes(), [&](const pb::Node& n) {
                           return !n.version().empty() && n.version() != items.nodes(0).version();
                         });
  const bool named = std::ranges::any_of(items.nodes(), has_custom_name);
  const bool labelled =
      std::ranges::any_of(items.nodes(), [](const pb::Node& n) { return n.labels_size() != 0; });
  std::vector<std::string> titles{">ID"};
  if (named) titles.emplace_back("NAME");
  for (const auto* t : {"ADDRESS", "STATE", ">VCPUS", ">MEMORY", ">DISK", "BACKENDS"})
    titles.emplace_back(t);
  if (versioned) titles.emplace_back("VERSION");
  if (labelled) titles.emplace_back("LABELS");
  text_table table(std::move(titles));
  for (const auto& n : items.nodes()) {
    if (n.is_gone() && n.state() == pb::NODE_LEFT) continue;  // it never was in this cluster
    const auto& has = n.capacity();
    const auto& used = n.allocated();
    std::vector<std::string> row{std::to_string(n.id())};
    if (named) row.push_back(n.name());
    row.push_back(n.address());
    row.push_back(shown_state(n));
    row.push_back(used_of(used.vcpus(), has.vcpus()));
    row.push_back(short_size_used_of(used.memory_bytes(), has.memory_bytes()));
    row.push_back(short_size_used_of(total_disk_bytes(used), usable_disk_bytes(n)));
    row.push_back(backends_text(n));
    if (versioned) row.push_back(dash_if(n.version().empty(), n.version()));
    if (labelled) row.push_back(labels_text(n.labels()));
    table.add(std::move(row));
  }
  return table.str() +
         truncation_note(items.truncated(), items.next() == 0 ? "" : std::to_string(items.next()));
}

/// Renders the leftover files of VMs that now run on other nodes.
json leftovers_json(const google::protobuf::RepeatedPtrField<pb::KeptFiles>& kept) {
  json out = json::array();
  for (const auto& k : kept)
    out.push_back({{"id", uuid_text(k.id())},
                   {"vm", k.vm()},
                   {"tenant", k.tenant()},
                   {"bytes", k.bytes()},
                   {"what", k.disk() ? "disk" : "work folder"}});
  return out;
}

json node_json(const pb::Node& node) {
  json backends = json::array();
  for (const auto b : node.backends())
    backends.push_back(backend_name(static_cast<pb::Backend>(b)));
  return {{"id", node.id()},
          {"name", node.name()},
          {"address", node.address()},
          {"state", json_node_state(shown_state(node))},
          {"cordoned", node.cordoned()},
          {"draining", node.draining()},
          {"drained", is_drained(node)},
          {"keeps_replicas_until_ms", is_draining_only_vms(node) ? node.awaited_until_ms() : 0},
          {"has_maintenance_hook", node.has_maintenance_hook()},
          {"drained_vms", node.drained_size()},
          {"capacity", resources_json(node.capacity())},
          {"allocated", resources_json(node.allocated())},
          {"labels", labels_json(node.labels())},
          {"devices", devices_json(node)},
          {"backends", std::move(backends)},
          {"accelerator", node.accelerator()},
          {"qemu", qemu_json(node)},
          {"version", node.version()},
          {"incarnation", node.incarnation()},
          {"level", node.level()},
          {"host", resources_json(node.has_host() ? node.host() : node.capacity())},
          {"overcommit", node.overcommit()},
          {"kept", leftovers_json(node.kept())},
          {"kept_truncated", has_more_leftovers(node)},
          {"network", node.network()},
          {"network_reason", node.network_reason()}};
}

/// Returns true for `node show`, whose output is a single node instead of a list.
bool is_single_node(const command_result& r, const invocation* inv) {
  return inv != nullptr && inv->spec->verb == "show" && r.answer->nodes().nodes_size() == 1;
}

}  // namespace

const resource& node_resource() {
  static const resource all{
      .commands =
          {command_spec{"node", "list", no_args, node_list_flags,
                        "list nodes with their state and resource usage", "node list",
                        contract::read("NodeList"), action::request, node_list},
           command_spec{"node", "show", node_arg, stale_flag, "show the details of a node",
                        "node show 2", contract::read("Node"), action::request, node_show},
           node_top_command(),
           command_spec{"node", "cordon", node_arg, no_flags, "stop placing new VMs on a node",
                        "node cordon 2", contract::log_entry(harmless, "NodeList"), action::request,
                        cordon<true>},
           command_spec{"node", "uncordon", node_arg, no_flags,
                        "allow new VMs on a cordoned node again", "node uncordon 2",
                        contract::log_entry(harmless, "NodeList"), action::request, cordon<false>},
           command_spec{
               "node", "drain", node_arg, drain_flags,
               "migrate all VMs and disk replicas off a node", "node drain 2",
               contract::log_entry(
                   stops("Guests that cannot migrate live are shut down, and boot on other nodes."),
                   "NodeList|StartedTask")
                   .waits("empty", "respond when the node is empty"),
               action::request, node_drain<true>, make_drain},
           command_spec{
               "node", "undrain", node_arg, undrain_flags,
               "end a drain and allow new VMs on the node again", "node undrain 2",
               contract::log_entry(stops("With --back, guests that cannot migrate live are shut "
                                         "down, and boot on this node.")
                                       .with("--back"),
                                   "NodeList")
                   .waits("back", "with back=true: respond when the VMs have returned to the node"),
               action::request, node_drain<false>, make_drain},
           node_invite_command()},
      .views = {
          {pb::Answer::kNodesFieldNumber,
           [](const command_result& r, const invocation& inv, std::size_t columns) {
             const auto& items = r.answer->nodes();
             return is_single_node(r, &inv) ? node_text(items.nodes(0))
                                            : nodes_text(items, shows_all_columns(inv, columns));
           },
           [](const command_result& r, const invocation* inv) {
             const auto& items = r.answer->nodes();
             if (is_single_node(r, inv)) return node_json(items.nodes(0));
             return page_json("nodes", items.nodes(), node_json, items.truncated(), items.next());
           }},
          node_top_view()}};
  return all;
}

}  // namespace blixard::cli
