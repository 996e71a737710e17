// The cluster: grammar, requests, answers.
#include <algorithm>
#include <utility>

#include "messages/domain/node_name.hpp"
#include "messages/failover.hpp"
#include "runtime/base/text/endpoint.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/cluster/access.hpp"
#include "runtime/cli/commands/cluster/cluster_plan.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/flags.hpp"
#include "runtime/cli/core/format.hpp"
#include "runtime/cli/core/format_helpers.hpp"
#include "runtime/cli/core/procedure.hpp"
#include "runtime/cli/core/shapes.hpp"

namespace blixard::cli {
namespace {

using namespace build;

constexpr std::array join_args{arg_spec{.name = "NODE"}, arg_spec{.name = "HOST:PORT"}};
constexpr std::array remove_flags{
    yes, flag_spec{.name = "--no-drain", .help = "do not move its VMs and disks away first"}};
constexpr std::array status_flags{stale, wide};
constexpr std::array cluster_set_flags{
    flag_spec{.name = "--voters",
              .value = "N",
              .help = "how many members vote at most: odd, up to 9 [5]"},
    flag_spec{.name = "--failover-after",
              .value = "TIME",
              .help = "when VMs of an unreachable host start elsewhere: 8s to 10m [8s]"},
    flag_spec{.name = "--keep-deleted",
              .value = "TIME",
              .help = "how long a deleted VM can be taken back; 0: not at all [1d]"},
    flag_spec{.name = "--verify-every",
              .value = "TIME",
              .help = "how often the copies of disks are compared; 0: never [30d]"},
    flag_spec{.name = "--max-migrations",
              .value = "N",
              .help = "how many VMs a drain moves at a time: 1 to 32 [2]"},
    flag_spec{.name = "--shutdown-drain",
              .value = "TIME",
              .help = "how long VMs may move off a host that shuts down; 0: never [2m]"}};
constexpr std::array backup_args{arg_spec{.name = "FILE", .kind = completes::file}};
constexpr std::array digest_flags{
    flag_spec{.name = "--at", .value = "INDEX", .help = "wait until this index is applied"}};

result cluster_status(const invocation& i, const request_context& c) {
  pb::Query query;
  query.mutable_cluster_status();
  return ask(query, i, c);
}

/// 0: not given.
tl::expected<std::uint32_t, error> failover_after(const invocation& i) {
  const auto text = i.value("--failover-after");
  if (!text) return 0;
  const auto ms = parse_duration_ms(*text);
  if (!ms) return at_flag("--failover-after", ms.error());
  constexpr std::uint64_t least = limits::failover_after.count();
  constexpr std::uint64_t most = limits::failover_after_max.count();
  const auto seconds = (*ms + 999) / 1000;
  if (seconds < least || seconds > most)
    return tl::unexpected(make_error(errc::invalid_argument, "--failover-after must be from " +
                                                                 std::to_string(least) + "s to " +
                                                                 std::to_string(most / 60) + "m"));
  return static_cast<std::uint32_t>(seconds);
}

/// The periods that are given, in whole seconds.
checked put_periods(const invocation& i, pb::ClusterSettings& to) {
  using settings = pb::ClusterSettings;
  for (const auto& [flag, put] :
       {std::pair{"--keep-deleted", &settings::set_keep_deleted_seconds},
        std::pair{"--verify-every", &settings::set_verify_every_seconds},
        std::pair{"--shutdown-drain", &settings::set_shutdown_drain_seconds}}) {
    const auto text = i.value(flag);
    if (!text) continue;
    const auto ms = parse_duration_ms(*text);
    if (!ms) return at_flag(flag, ms.error());
    (to.*put)(static_cast<std::uint32_t>((*ms + 999) / 1000));
  }
  return {};
}

result cluster_set(const invocation& i, const request_context& c) {
  const auto voters = number_flag(i, "--voters", {1, limits::voters_max}, 0);
  if (!voters) return tl::unexpected(voters.error());
  const auto failover = failover_after(i);
  if (!failover) return tl::unexpected(failover.error());
  pb::Command command;
  auto& settings = *command.mutable_cluster_set();
  if (*voters != 0) settings.set_voters(static_cast<std::uint32_t>(*voters));
  if (*failover != 0) settings.set_failover_after_seconds(static_cast<std::uint32_t>(*failover));
  const auto at_once = number_flag(i, "--max-migrations", {1, 32}, 0);
  if (!at_once) return tl::unexpected(at_once.error());
  if (*at_once != 0) settings.set_moves_at_once(static_cast<std::uint32_t>(*at_once));
  if (auto ok = put_periods(i, settings); !ok) return tl::unexpected(ok.error());
  if (settings.ByteSizeLong() == 0)
    return refuse("no setting is given", "such as `cluster set --voters 5`");
  return propose(frame_kind::command, command, c);
}

std::unique_ptr<procedure> make_cluster_set(const procedure_plan& plan) {
  constexpr std::uint32_t their_level = 2;
  const auto& i = plan.inv;
  const bool is_new = i.has("--failover-after") || i.has("--keep-deleted") ||
                      i.has("--verify-every") || i.has("--max-migrations") ||
                      i.has("--shutdown-drain");
  return is_new ? make_from_level(plan, their_level) : nullptr;
}

result cluster_join(const invocation& i, const request_context& c) {
  const auto node = node_number(i.arg(0));
  if (!node) return tl::unexpected(node.error());
  const auto address = parse_endpoint(i.arg(1));
  if (!address) return tl::unexpected(address.error());
  if (address->port == 0) return refuse("port 0 cannot be dialled");
  pb::AdminRequest admin;
  admin.mutable_join()->set_node(*node);
  admin.mutable_join()->set_address(to_string(*address));
  return make_request(frame_kind::admin, admin, c);
}

result cluster_remove(const invocation& i, const request_context& c) {
  const auto node = node_number(i.arg(0));
  if (!node) return tl::unexpected(node.error());
  pb::AdminRequest admin;
  admin.set_remove(*node);
  return make_request(frame_kind::admin, admin, c);
}

result cluster_transfer(const invocation& i, const request_context& c) {
  const auto node = node_number(i.arg(0));
  if (!node) return tl::unexpected(node.error());
  pb::AdminRequest admin;
  admin.set_transfer(*node);
  return make_request(frame_kind::admin, admin, c);
}

result cluster_digest(const invocation& i, const request_context& c) {
  const auto index = number_flag(i, "--at", {1, UINT64_MAX}, 0);
  if (!index) return tl::unexpected(index.error());
  pb::Query query;
  query.set_stale(true);  // of the node that is asked: that is what the command is for
  query.mutable_digest()->set_index(*index);
  return make_request(frame_kind::local, query, c);
}

result cluster_snapshot(const invocation& /*i*/, const request_context& c) {
  pb::AdminRequest admin;
  admin.mutable_snapshot();
  return make_request(frame_kind::admin, admin, c);
}

result cluster_backup(const invocation& i, const request_context& c) {
  pb::Query query;
  query.mutable_backup();
  return ask(query, i, c);
}

// ---------------------------------------------------------------- answers

void add_summary(const pb::Summary& s, text_fields& f) {
  std::string vms;
  for (int i = 0; i < s.vms_by_phase_size(); ++i)
    if (s.vms_by_phase(i) != 0)
      vms += (vms.empty() ? "" : ", ") + std::to_string(s.vms_by_phase(i)) + " " +
             phase_name(static_cast<pb::Phase>(i));
  f.add("nodes",
        std::to_string(s.nodes_healthy()) + " of " + std::to_string(s.nodes_total()) + " healthy" +
            (s.nodes_leaving() == 0 ? "" : ", " + std::to_string(s.nodes_leaving()) + " leaving"));
  f.add("vcpus", used_of(s.used().vcpus(), s.total().vcpus()) + " used");
  f.add("memory", size_used_of(s.used().memory_bytes(), s.total().memory_bytes()) + " used");
  f.add("disk", size_used_of(s.used().disk_bytes(), s.total().disk_bytes()) + " used");
  f.add("vms", vms.empty() ? "none" : vms);
}

/// Who is waited for until the level rises. The released program says nothing of it: then it is
/// whoever has answered.
std::vector<std::uint64_t> behind_of(const command_result& r) {
  const auto& s = r.answer->status();
  if (s.level() == 0 && s.voters() == 0 && s.behind().empty() && r.node) return {r.node.value()};
  return {s.behind().begin(), s.behind().end()};
}

bool votes(const pb::MemberStatus& m) { return m.role() != "learner" && m.role() != "none"; }

std::ptrdiff_t voters_in(const pb::ClusterStatus& s) {
  return std::ranges::count_if(s.members(), votes);
}

/// As far as the answer tells. Which learner takes a place that is free, zones and hosts decide.
std::string why_no_vote(const pb::ClusterStatus& s, const pb::MemberStatus& m) {
  constexpr std::uint64_t lag_max = 100;  // as consensus::membership
  if (m.role() != "learner") return {};
  if (!is_healthy_state(m.state())) return m.state();
  if (!m.progress().empty() && m.match_index() + lag_max < s.commit_index()) return "not caught up";
  const bool are_enough = s.voters() != 0 && std::cmp_greater_equal(voters_in(s), s.voters());
  return are_enough ? "enough others do" : "soon";
}

/// How far a member's log is, and what is on its way to it, is for who looks for a fault.
std::string members_text(const pb::ClusterStatus& s, bool all) {
  const bool named = std::ranges::any_of(
      s.members(), [](const auto& m) { return is_own_node_name(m.id(), m.name()); });
  const bool all_vote = voters_in(s) == s.members_size();
  std::vector<std::string> titles{">ID"};
  if (named) titles.emplace_back("NAME");
  for (const auto* t : {"ADDRESS", "ROLE", "STATE", "VERSION"}) titles.emplace_back(t);
  if (!all_vote) titles.emplace_back("NO VOTE");
  if (all)
    for (const auto* t : {">MATCH", ">WINDOW", "LINK", ">RTT"}) titles.emplace_back(t);
  text_table table(std::move(titles));
  for (const auto& m : s.members()) {
    std::vector<std::string> row{std::to_string(m.id())};
    if (named) row.push_back(m.name());
    row.insert(row.end(), {m.address(), m.role(), m.state(), m.version()});
    if (!all_vote) row.push_back(dash_if(votes(m), why_no_vote(s, m)));
    if (all)
      row.insert(
          row.end(),
          {dash_if(m.match_index() == 0, std::to_string(m.match_index())),
           dash_if(m.window_messages() == 0 || m.role() == "leader",
                   std::to_string(m.inflight()) + "/" + std::to_string(m.window_messages())),
           dash_if(m.quality().empty(), m.quality() == "disconnected" ? "none" : m.quality()),
           dash_if(m.rtt_us() == 0, format_duration_ns(std::uint64_t{m.rtt_us()} * 1000))});
    table.add(std::move(row));
  }
  return table.str();
}

node_names names_in(const pb::ClusterStatus& s) {
  node_names out;
  for (const auto& m : s.members()) out.add(m.id(), m.name());
  return out;
}

std::string status_text(const command_result& r, const invocation& inv, std::size_t columns) {
  const auto& s = r.answer->status();
  const auto names = names_in(s);
  const auto behind = behind_of(r);
  text_fields head;
  head.add("cluster", hex_digits(s.cluster_id()));
  head.add("leader", s.leader() == 0 ? "none" : "node " + names.of(s.leader()));
  head.add("term", std::to_string(s.term()));
  head.add("commit", std::to_string(s.commit_index()));
  head.add("applied", std::to_string(s.applied_index()));
  const auto voters = voters_in(s);
  const bool all_vote = voters == s.members_size();
  if (!all_vote)
    head.add("voters", std::to_string(voters) + " of " + std::to_string(s.members_size()) +
                           " members" +
                           (s.voters() == 0 ? "" : ", " + std::to_string(s.voters()) + " at most"));
  if (s.reads() == "lease") head.add("reads", "by lease");
  constexpr auto usual = limits::failover_after.count();
  if (s.failover_after_seconds() != 0 && s.failover_after_seconds() != usual)
    head.add("failover", "after " + std::to_string(s.failover_after_seconds()) + " s");
  if (!behind.empty())
    head.add("level", std::to_string(s.level()) + ", until node " +
                          names.of({behind.begin(), behind.end()}) + " is updated");
  if (s.has_summary()) add_summary(s.summary(), head);
  head.add("one host", reserve_text(s, names));
  for (const auto& m : s.members())
    if (m.certificate_ends() != 0)
      head.add("certificate", "of node " + names.of(m.id()) + " expires " +
                                  format_utc(m.certificate_ends() * 1000) + ": replace it");
  return head.str() + "\n" + members_text(s, shows_all_columns(inv, columns));
}

std::string joined_text(const command_result& r, const invocation& inv) {
  if (inv.spec->verb == "remove") return "removed node " + printable(inv.arg(0)) + "\n";
  return "node " + printable(inv.arg(0)) + " is admitted to cluster " +
         hex_digits(r.answer->joined().cluster_id()) + "; it is expected at " +
         printable(inv.arg(1)) + "\n";
}

json summary_json(const pb::Summary& s) {
  json phases = json::object();
  for (int i = 0; i < s.vms_by_phase_size(); ++i)
    phases[phase_name(static_cast<pb::Phase>(i))] = s.vms_by_phase(i);
  return {{"at_index", s.at_index()},           {"nodes_total", s.nodes_total()},
          {"nodes_healthy", s.nodes_healthy()}, {"nodes_leaving", s.nodes_leaving()},
          {"total", resources_json(s.total())}, {"used", resources_json(s.used())},
          {"vms_by_phase", std::move(phases)}};
}

json status_json(const command_result& r) {
  const auto& s = r.answer->status();
  json nodes = json::array();
  for (const auto& m : s.members())
    nodes.push_back({{"id", m.id()},
                     {"address", m.address()},
                     {"role", m.role()},
                     {"state", state_for_programs(m.state())},
                     {"match_index", m.match_index()},
                     {"version", m.version()},
                     {"quality", m.quality()},
                     {"rtt_us", m.rtt_us()},
                     {"rank", m.rank()},
                     {"progress", m.progress()},
                     {"inflight", m.inflight()},
                     {"window_messages", m.window_messages()},
                     {"window_bytes", m.window_bytes()},
                     {"inflight_bytes", m.inflight_bytes()},
                     {"ack_delay_us", m.ack_delay_us()},
                     {"no_vote", why_no_vote(s, m)},
                     {"name", m.name()},
                     {"certificate_ends", m.certificate_ends()}});
  json out{{"cluster_id", hex_digits(s.cluster_id())},
           {"leader", s.leader()},
           {"term", s.term()},
           {"commit_index", s.commit_index()},
           {"applied_index", s.applied_index()},
           {"reads", s.reads()},
           {"level", s.level()},
           {"voters", s.voters()},
           {"failover_after_seconds", s.failover_after_seconds()},
           {"behind", json(behind_of(r))},
           {"nodes", std::move(nodes)}};
  if (s.has_summary()) out["summary"] = summary_json(s.summary());
  out["one_host"] = reserve_json(s);
  return out;
}

json joined_json(const pb::JoinResult& joined) {
  json out = list_json("members", joined.members(), [](const pb::NodeAddress& m) {
    return json{{"node", m.node()}, {"address", m.address()}};
  });
  out["cluster_id"] = hex_digits(joined.cluster_id());
  return out;
}

}  // namespace

const resource& cluster_resource() {
  static const resource all{
      .commands = {command_spec{"cluster", "status", no_args, status_flags,
                                "show the leader, the members and the log", "cluster status",
                                action::request, cluster_status},
                   cluster_plan_command(),
                   command_spec{"cluster", "set", no_args, cluster_set_flags,
                                "set how many members vote, and how soon VMs fail over",
                                "cluster set --voters 5", action::request, cluster_set,
                                make_cluster_set},
                   command_spec{"cluster", "join", join_args, no_flags,
                                "admit a node, which starts as a learner",
                                "cluster join 4 127.0.0.1:7004", action::request, cluster_join},
                   command_spec{"cluster", "remove", node_arg, remove_flags,
                                "drain a node, then remove it for good", "cluster remove 3",
                                action::request, cluster_remove, make_removal},
                   command_spec{"cluster", "transfer", node_arg, no_flags, "make a node the leader",
                                "cluster transfer 2", action::request, cluster_transfer},
                   command_spec{"cluster", "digest", no_args, digest_flags,
                                "show a hash of this node's replicated state",
                                "cluster digest --at 42", action::request, cluster_digest},
                   command_spec{"cluster", "snapshot", no_args, no_flags, "write a snapshot now",
                                "cluster snapshot", action::request, cluster_snapshot},
                   command_spec{
                       "cluster", "backup", backup_args, no_flags,
                       "save the state of the cluster, without VMs' disks, in a local file",
                       "cluster backup today.blx", action::request, cluster_backup, make_backup},
                   cluster_rekey_command()},
      .views = {{pb::Answer::kStatusFieldNumber,
                 [](const command_result& r, const invocation& inv, std::size_t columns) {
                   return status_text(r, inv, columns);
                 },
                 [](const command_result& r, const invocation*) { return status_json(r); }},
                forecast_view(),
                {pb::Answer::kJoinedFieldNumber,
                 [](const command_result& r, const invocation& inv, std::size_t) {
                   return joined_text(r, inv);
                 },
                 [](const command_result& r, const invocation*) {
                   return joined_json(r.answer->joined());
                 }},
                {pb::Answer::kBackupFieldNumber,
                 [](const command_result& r, const invocation& inv, std::size_t) {
                   return printable(inv.arg(0)) + ": " +
                          std::to_string(r.answer->backup().offset()) +
                          " bytes, the state at index " + to_string(r.index) + "\n";
                 },
                 [](const command_result& r, const invocation*) -> json {
                   return {{"bytes", r.answer->backup().offset()}};
                 }},
                {pb::Answer::kDigestFieldNumber,
                 [](const command_result& r, const invocation&, std::size_t) {
                   const auto& d = r.answer->digest();
                   return d.digest() + "  at index " + std::to_string(d.index()) + "\n";
                 },
                 [](const command_result& r, const invocation*) -> json {
                   const auto& d = r.answer->digest();
                   return {{"index", d.index()}, {"digest", d.digest()}};
                 }}}};
  return all;
}

}  // namespace blixard::cli
