// The `cluster` commands: status, settings, membership and backups of the cluster state.
#include <algorithm>
#include <utility>

#include "messages/domain/alerts.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/node_name.hpp"
#include "messages/domain/objects.hpp"
#include "messages/domain/pools.hpp"
#include "messages/failover.hpp"
#include "runtime/base/text/endpoint.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/access/access.hpp"
#include "runtime/cli/commands/cluster/cluster_network.hpp"
#include "runtime/cli/commands/cluster/cluster_plan.hpp"
#include "runtime/cli/commands/cluster/drains.hpp"
#include "runtime/cli/commands/cluster/maintain.hpp"
#include "runtime/cli/commands/cluster/power_off.hpp"
#include "runtime/cli/commands/cluster/problem.hpp"
#include "runtime/cli/commands/cluster/rebalance.hpp"
#include "runtime/cli/commands/cluster/selftest_report.hpp"
#include "runtime/cli/commands/stacks/object_settings.hpp"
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
    yes, flag_spec{.name = "--no-drain",
                   .help = "remove the node at once and unchecked; what only it has is lost"}};
constexpr std::array status_flags{stale, wide, problem_exit_flag};
constexpr std::array cluster_set_flags{
    flag_spec{.name = "--voters",
              .value = "N",
              .help = "maximum number of voting nodes: odd, up to 9",
              .kind = completes::number,
              .by_default = "5"},
    flag_spec{
        .name = "--failover-after",
        .value = "TIME",
        .help = "delay before the VMs of an unreachable node restart on other nodes: 8s to 10m",
        .by_default = "8s"},
    flag_spec{.name = "--keep-deleted",
              .value = "TIME",
              .help = "how long deleted VMs stay in the trash; 0 disables the trash",
              .by_default = "1d"},
    flag_spec{.name = "--verify-every",
              .value = "TIME",
              .help = "interval for verifying disk replicas; 0 disables it",
              .by_default = "30d"},
    flag_spec{.name = "--max-migrations",
              .value = "N",
              .help = "parallel migrations per drain: 1 to 32",
              .kind = completes::number,
              .by_default = "2"},
    flag_spec{
        .name = "--shutdown-drain",
        .value = "TIME",
        .help =
            "time allowed for migrating VMs when a host shuts down; 0 disables these migrations",
        .by_default = "2m"},
    flag_spec{.name = "--resync-bandwidth",
              .value = "RATE",
              .help = "limit for copying the disks of one VM to a replica, such as 100M/s",
              .by_default = "none"},
    flag_spec{.name = "--node-bandwidth",
              .value = "RATE",
              .help = "limit for all rebuilds and image copies of one node together",
              .by_default = "none"},
    flag_spec{.name = "--migration-bandwidth",
              .value = "RATE",
              .help = "limit for sending the memory of one VM",
              .by_default = "none"},
    flag_spec{.name = "--notify-after",
              .value = "TIME",
              .help = "how long a problem must last, or be gone, before a notification is sent",
              .by_default = "30s"}};
constexpr std::array backup_args{arg_spec{.name = "FILE", .kind = completes::file}};
constexpr std::array digest_flags{
    flag_spec{.name = "--at",
              .value = "INDEX",
              .help = "first wait until the node has applied this log index",
              .kind = completes::number}};

result cluster_status(const invocation& i, const request_context& c) {
  pb::Query query;
  query.mutable_cluster_status();
  return read_request(query, i, c);
}

/// Parses --failover-after into seconds. Returns 0 if the flag is not given.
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

/// Copies the duration flags that are given into `to`, rounded up to whole seconds.
checked set_durations(const invocation& i, pb::ClusterSettings& to) {
  using settings = pb::ClusterSettings;
  for (const auto& [flag, put] :
       {std::pair{"--keep-deleted", &settings::set_keep_deleted_seconds},
        std::pair{"--verify-every", &settings::set_verify_every_seconds},
        std::pair{"--notify-after", &settings::set_notify_after_seconds},
        std::pair{"--shutdown-drain", &settings::set_shutdown_drain_seconds}}) {
    const auto text = i.value(flag);
    if (!text) continue;
    const auto ms = parse_duration_ms(*text);
    if (!ms) return at_flag(flag, ms.error());
    (to.*put)(static_cast<std::uint32_t>((*ms + 999) / 1000));
  }
  return {};
}

checked set_bandwidths(const invocation& i, pb::ClusterSettings& to) {
  using settings = pb::ClusterSettings;
  for (const auto& [flag, put] :
       {std::pair{"--resync-bandwidth", &settings::set_resync_bandwidth},
        std::pair{"--node-bandwidth", &settings::set_node_bandwidth},
        std::pair{"--migration-bandwidth", &settings::set_migration_bandwidth}}) {
    const auto text = i.value(flag);
    if (!text) continue;
    const auto rate = parse_rate(text == "none" ? "0" : *text);
    if (!rate) return at_flag(flag, rate.error());
    (to.*put)(*rate);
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
  const auto max_migrations = number_flag(i, "--max-migrations", {1, 32}, 0);
  if (!max_migrations) return tl::unexpected(max_migrations.error());
  if (*max_migrations != 0) settings.set_moves_at_once(static_cast<std::uint32_t>(*max_migrations));
  if (auto ok = set_durations(i, settings); !ok) return tl::unexpected(ok.error());
  if (auto ok = set_bandwidths(i, settings); !ok) return tl::unexpected(ok.error());
  if (settings.ByteSizeLong() == 0)
    return refuse("no setting given", "such as `cluster set --voters 5`");
  return propose(frame_kind::command, command, c);
}

result cluster_join(const invocation& i, const request_context& c) {
  const auto node = node_number(i.arg(0));
  if (!node) return tl::unexpected(node.error());
  const auto address = parse_endpoint(i.arg(1));
  if (!address) return tl::unexpected(address.error());
  if (address->port == 0) return refuse("cannot connect to port 0");
  pb::AdminRequest admin;
  admin.mutable_join()->set_node(*node);
  admin.mutable_join()->set_address(to_string(*address));
  return make_request(frame_kind::admin, admin, c);
}

result cluster_remove(const invocation& i, const request_context& c) {
  const auto node = node_number(i.arg(0));
  if (!node) return tl::unexpected(node.error());
  pb::WorkflowStart removal;
  removal.set_removal(*node);
  if (!i.has("--no-drain")) return workflow_request(removal, c);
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
  query.set_stale(true);  // the command exists to inspect the connected node's own state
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
  return read_request(query, i, c);
}

// ---------------------------------------------------------------- answers

void add_summary(const pb::Summary& s, bool is_current, text_fields& f) {
  std::string vms;
  for (int i = 0; i < s.vms_by_phase_size(); ++i)
    if (s.vms_by_phase(i) != 0)
      vms += (vms.empty() ? "" : ", ") + std::to_string(s.vms_by_phase(i)) + " " +
             phase_name(static_cast<pb::Phase>(i));
  f.add("nodes",
        std::to_string(s.nodes_healthy()) + " of " + std::to_string(s.nodes_total()) + " healthy" +
            (s.nodes_leaving() == 0 ? "" : ", " + std::to_string(s.nodes_leaving()) + " leaving"));
  if (!is_current) return (void)f.add("vms", vms.empty() ? "none" : "last known: " + vms);
  f.add("vcpus", used_of(s.used().vcpus(), s.total().vcpus()) + " allocated");
  f.add("memory", size_used_of(s.used().memory_bytes(), s.total().memory_bytes()) + " allocated");
  f.add("disk",
        size_used_of(total_disk_bytes(s.used()), total_disk_bytes(s.total())) + " allocated");
  f.add("vms", vms.empty() ? "none" : vms);
}

/// Adds the settings, written as the flags of `cluster set`.
void add_settings(const pb::ClusterSettings& s, text_fields& f) {
  const auto text_of = [](std::uint64_t seconds) { return format_duration_ms(seconds * 1000); };
  f.add("settings", "--voters " + std::to_string(s.voters()) + " --failover-after " +
                        text_of(s.failover_after_seconds()) + " --max-migrations " +
                        std::to_string(s.moves_at_once()));
  f.add("", "--shutdown-drain " + text_of(s.shutdown_drain_seconds()) + " --keep-deleted " +
                text_of(s.keep_deleted_seconds()) + " --verify-every " +
                text_of(s.verify_every_seconds()));
  const auto rate_of = [](std::uint64_t rate) {
    return rate == 0 ? "none" : format_size(rate) + "/s";
  };
  if (s.resync_bandwidth() != 0 || s.migration_bandwidth() != 0)
    f.add("", "--resync-bandwidth " + rate_of(s.resync_bandwidth()) + " --migration-bandwidth " +
                  rate_of(s.migration_bandwidth()));
  if (s.node_bandwidth() != 0) f.add("", "--node-bandwidth " + rate_of(s.node_bandwidth()));
  if (s.has_notify_after_seconds() && s.notify_after_seconds() != default_notify_after_seconds)
    f.add("", "--notify-after " + text_of(s.notify_after_seconds()));
}

bool is_voter(const pb::MemberStatus& m) { return m.role() != "learner" && m.role() != "none"; }

std::ptrdiff_t voters_in(const pb::ClusterStatus& s) {
  return std::ranges::count_if(s.members(), is_voter);
}

struct no_vote {
  std::string code;  // a JSON value, which must not change
  std::string text = code;
};

/// Returns why a learner has no vote, as far as the answer shows. Zones and hosts determine which
/// learner fills a vacancy.
no_vote why_no_vote(const pb::ClusterStatus& s, const pb::MemberStatus& m) {
  constexpr std::uint64_t lag_max = 100;  // same as in consensus::membership
  if (m.role() != "learner") return {};
  if (!is_healthy_state(m.state())) return {m.state()};
  if (!m.progress().empty() && m.match_index() + lag_max < s.commit_index())
    return {"not caught up"};
  const bool are_enough = s.voters() != 0 && std::cmp_greater_equal(voters_in(s), s.voters());
  return are_enough ? no_vote{"enough others do", "enough voters"}
                    : no_vote{"soon", "promotion pending"};
}

/// Renders the member table. `all` adds the log position and in-flight messages, for
/// troubleshooting.
std::string members_text(const pb::ClusterStatus& s, bool all) {
  const bool named = std::ranges::any_of(
      s.members(), [](const auto& m) { return is_custom_node_name(m.id(), m.name()); });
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
    row.insert(row.end(),
               {m.address(), m.role(), m.is_drained() ? "drained" : m.state(), m.version()});
    if (!all_vote) row.push_back(dash_if(is_voter(m), why_no_vote(s, m).text));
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
  const auto& behind = s.behind();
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
  if (!behind.empty())
    head.add("level", std::to_string(s.level()) + ", until node " +
                          names.of({behind.begin(), behind.end()}) + " is updated");
  if (s.has_summary()) add_summary(s.summary(), s.leader() != 0, head);
  if (s.leader() != 0) head.add("failover", failover_status_text(s, names));
  if (s.has_maintenance() && s.maintenance().status() != pb::Maintenance::DONE &&
      s.maintenance().status() != pb::Maintenance::CANCELLED)
    head.add("maintenance", maintenance_text(s.maintenance(), names));
  if (s.has_settings()) add_settings(s.settings(), head);
  constexpr int problems_max = 5;
  const auto problems = problems_text(s, problems_max);
  return problems + (problems.empty() ? "" : "\n") + head.str() + "\n" +
         members_text(s, shows_all_columns(inv, columns));
}

std::string joined_text(const command_result& r, const invocation& inv) {
  if (inv.spec->verb == "remove") return "removed node " + printable(inv.arg(0)) + "\n";
  return "node " + printable(inv.arg(0)) + " was admitted to cluster " +
         hex_digits(r.answer->joined().cluster_id()) + " with address " + printable(inv.arg(1)) +
         "\n";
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

json settings_json(const pb::ClusterSettings& s) {
  return {{"voters", s.voters()},
          {"failover_after_seconds", s.failover_after_seconds()},
          {"max_migrations", s.moves_at_once()},
          {"shutdown_drain_seconds", s.shutdown_drain_seconds()},
          {"keep_deleted_seconds", s.keep_deleted_seconds()},
          {"verify_every_seconds", s.verify_every_seconds()},
          {"resync_bandwidth", s.resync_bandwidth()},
          {"node_bandwidth", s.node_bandwidth()},
          {"migration_bandwidth", s.migration_bandwidth()},
          {"notify_after_seconds", s.notify_after_seconds()}};
}

/// Returns the settings as `cluster set` takes them.
json cluster_set_json(const pb::ClusterSettings& s) {
  const auto rate = [](std::uint64_t bytes) { return bytes == 0 ? "none" : size_setting(bytes); };
  return {{"voters", s.voters()},
          {"failover_after", seconds_setting(s.failover_after_seconds())},
          {"keep_deleted", seconds_setting(s.keep_deleted_seconds())},
          {"verify_every", seconds_setting(s.verify_every_seconds())},
          {"max_migrations", s.moves_at_once()},
          {"shutdown_drain", seconds_setting(s.shutdown_drain_seconds())},
          {"resync_bandwidth", rate(s.resync_bandwidth())},
          {"node_bandwidth", rate(s.node_bandwidth())},
          {"migration_bandwidth", rate(s.migration_bandwidth())},
          {"notify_after", seconds_setting(s.notify_after_seconds())}};
}

json status_json(const command_result& r) {
  const auto& s = r.answer->status();
  json nodes = json::array();
  for (const auto& m : s.members())
    nodes.push_back({{"id", m.id()},
                     {"address", m.address()},
                     {"role", m.role()},
                     {"state", json_node_state(m.state())},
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
                     {"no_vote", why_no_vote(s, m).code},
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
           {"behind", std::vector<std::uint64_t>(s.behind().begin(), s.behind().end())},
           {"nodes", std::move(nodes)}};
  if (s.has_summary()) out["summary"] = summary_json(s.summary());
  if (s.has_settings()) {
    out["settings"] = settings_json(s.settings());
    out["changeable_settings"] = cluster_set_json(s.settings());
    out["revision"] = revision_of(s.settings());
  }
  out["one_host"] = failover_status_json(s);
  out.update(list_json("failing_notifications", s.failing_notifiers(), [](const pb::Notifier& n) {
    return json{{"name", n.name()},
                {"failure", n.failure()},
                {"failing_since_ms", n.failing_ms()},
                {"backlog", n.backlog()}};
  }));
  out["maintenance"] = s.has_maintenance() ? maintenance_json(s.maintenance()) : json(nullptr);
  out.update(problems_json(s));
  return out;
}

json joined_json(const pb::JoinResult& joined) {
  json out = list_json("members", joined.members(), [](const pb::NodeAddress& m) {
    return json{{"node", m.node()}, {"address", m.address()}};
  });
  out["cluster_id"] = hex_digits(joined.cluster_id());
  return out;
}

view digest_view() {
  return {pb::Answer::kDigestFieldNumber,
          [](const command_result& r, const invocation&, std::size_t) {
            const auto& d = r.answer->digest();
            return d.digest() + "  at index " + std::to_string(d.index()) + "\n";
          },
          [](const command_result& r, const invocation*) -> json {
            const auto& d = r.answer->digest();
            return {{"index", d.index()}, {"digest", d.digest()}};
          }};
}

consequence removal_consequence() {
  return destroys(
             "The node leaves the cluster permanently. It is drained first, unless --no-drain is "
             "given: then what only this node has is lost.")
      .asked(asking::by_name)
      .ending(", and remove the node permanently");
}

constexpr std::array confirm_clock_flags{yes};

build::result cluster_confirm_clock(const invocation& /*i*/, const request_context& c) {
  pb::Command command;
  command.mutable_clock_confirm();
  return build::propose(frame_kind::command, command, c);
}

command_spec confirm_clock_command() {
  return {"cluster",
          "confirm-clock",
          no_args,
          confirm_clock_flags,
          "confirm that the time is right, and carry out the deletions that wait for that",
          "cluster confirm-clock --yes",
          contract::log_entry(
              destroys("Whatever has outlived its TTL, the trash or a policy's retention by the "
                       "cluster's present time is deleted."))
              .needs(one_clock_level),
          action::request,
          cluster_confirm_clock};
}

}  // namespace

const resource& cluster_resource() {
  static const resource all{
      .commands =
          {{"cluster", "status", no_args, status_flags,
            "show the cluster's problems, leader, nodes, usage and settings", "cluster status",
            contract::read("ClusterStatus"), action::request, cluster_status, make_status},
           cluster_network_command(),
           cluster_plan_command(),
           cluster_maintain_command(),
           cluster_power_off_command(),
           cluster_rebalance_command(),
           selftest_command(),
           cluster_report_command(),
           {"cluster", "set", no_args, cluster_set_flags, "change cluster-wide settings",
            "cluster set --voters 5", contract::log_entry(harmless), action::request, cluster_set},
           confirm_clock_command(),
           {"cluster", "join", join_args, no_flags,
            "admit a node to the cluster, initially without a vote",
            "cluster join 4 127.0.0.1:7004", contract::change(harmless, "Members"), action::request,
            cluster_join},
           {"cluster", "remove", node_arg, remove_flags,
            "drain a node and remove it from the cluster permanently", "cluster remove 3",
            contract::change(removal_consequence(), "Members|StartedTask")
                .waits()
                .with_dry_run()
                .needs(workflows_level, "--no-drain"),
            action::request, cluster_remove, make_removal},
           {"cluster", "transfer", node_arg, no_flags, "transfer leadership to another node",
            "cluster transfer 2", contract::change(harmless), action::request, cluster_transfer},
           {"cluster", "digest", no_args, digest_flags,
            "show a hash of the connected node's cluster state", "cluster digest --at 42",
            contract::read("Digest"), action::request, cluster_digest},
           {"cluster", "snapshot", no_args, no_flags,
            "write a Raft snapshot of the cluster state now", "cluster snapshot",
            contract::change(harmless), action::request, cluster_snapshot},
           {"cluster", "backup", backup_args, no_flags,
            "save the cluster state (not VM disks) to a local file", "cluster backup today.blx",
            contract::read().downloads(0), action::request, cluster_backup, make_backup},
           cluster_rekey_command()},
      .views = {power_off_view(),
                {pb::Answer::kStatusFieldNumber,
                 [](const command_result& r, const invocation& inv, std::size_t columns) {
                   return status_text(r, inv, columns);
                 },
                 [](const command_result& r, const invocation*) { return status_json(r); }},
                paths_view(),
                forecast_view(),
                maintenance_view(),
                rebalance_view(),
                selftest_view(),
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
                          " bytes, cluster state at index " + to_string(r.index) + "\n";
                 },
                 [](const command_result& r, const invocation*) -> json {
                   return {{"bytes", r.answer->backup().offset()}};
                 }},
                digest_view()}};
  return all;
}

}  // namespace blixard::cli
