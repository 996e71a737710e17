// `blixard recover` turns the data of one surviving node into a new cluster, after a majority has
// been permanently lost.
//
// The whole log is kept, including entries that may never have been committed: a client may have
// been told that they were, and there is no way left to find out. Entries that the other members
// acknowledged but this node never received are lost. If several nodes survive, recover the one
// with the newest entry (by term, then by index) and let the others join it.
//
//   replay the log ─► probe the old members ─► confirm the cluster id ─► consensus::recover
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <future>
#include <set>

#include "apps/admin/setup.hpp"
#include "apps/cli/commands.hpp"
#include "apps/node/cluster_files.hpp"
#include "messages/generation.hpp"
#include "messages/proto.hpp"
#include "messages/uuid.hpp"
#include "runtime/base/config/flags.hpp"
#include "runtime/base/os/directories.hpp"
#include "runtime/base/os/entropy.hpp"
#include "runtime/base/os/home.hpp"
#include "runtime/base/os/secret_prompt.hpp"
#include "runtime/base/os/unix_time.hpp"
#include "runtime/base/os/worker.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/client/client.hpp"
#include "runtime/consensus/member/recovery.hpp"
#include "runtime/disks/pools/found_disks.hpp"
#include "runtime/guard/shared/lease.hpp"
#include "runtime/net/tls/tls_directory.hpp"
#include "runtime/state/tables/fleet.hpp"

namespace blixard::apps {
namespace {

using consensus::surviving_state;

constexpr const char* recover_usage =
    "usage: blixard recover --data-dir D [--dry-run] [--cluster-id ID] [--others-are-off]\n"
    "\n"
    "Creates a new cluster from one surviving node after a majority of the members is\n"
    "permanently lost. That node becomes the only member. Stop it first.\n"
    "\n"
    "  --data-dir D               data directory of the survivor with the newest log entry\n"
    "  --dry-run                  show its state, what may be lost and which VMs it could run\n"
    "  --cluster-id ID            id of the lost cluster, instead of typing it when asked\n"
    "  --others-are-off           all other hosts are off, so VMs can start immediately\n";

constexpr std::size_t shown_max = 50;              // waiting VMs, and unreachable members
constexpr std::size_t parallel_probes = 32;        // members
constexpr std::uint32_t probe_timeout_ms = 1'500;  // per member

struct recover_flags {
  std::string data_dir;
  std::string cluster;
  tls_flags tls;
  bool dry_run = false;
  bool others_are_off = false;
  bool help = false;
};

int parse_recover_flags(const strings& args, recover_flags& flags) {
  flag_parser parser;
  parser.option("--data-dir", flags.data_dir);
  parser.option("--cluster-id", flags.cluster);
  add_tls_flags(parser, flags.tls);
  parser.toggle("--dry-run", flags.dry_run);
  parser.toggle("--others-are-off", flags.others_are_off);
  parser.toggle("--help,-h", flags.help);
  const auto rest = parser.parse(args);
  if (!rest) return report_error(ctl_exit::usage, rest.error(), "see blixard recover --help");
  if (!rest->empty()) return unknown_flag(rest->front(), parser.names(), "blixard recover --help");
  if (!flags.help && flags.data_dir.empty())
    return report_error(ctl_exit::usage, "--data-dir is missing", "see blixard recover --help");
  flags.data_dir = expand_home(flags.data_dir, home_directory());
  return 0;
}

// ---------------------------------------------------------------- probing the other members

struct probe_result {
  pb::Node node;
  bool responds = false;  // it appears to run as a member of the lost cluster
  std::string description;
};

/// Extracts the reason for `address` from a client error of the form "... (ADDRESS: reason)".
std::string failure_reason(const std::string& text, const std::string& address) {
  const auto at = text.find(address + ": ");
  if (at == std::string::npos || !text.ends_with(')')) return text;
  const auto begin = at + address.size() + 2;
  return text.substr(begin, text.size() - 1 - begin);
}

/// A node that completes the handshake is alive even if the request fails, for example because it
/// has too many clients.
void record_reply(const client::reply& reply, const client::greeting& from, cluster_id lost_cluster,
                  probe_result& out) {
  const auto why =
      reply ? std::string{} : failure_reason(reply.error().message, out.node.address());
  if (from.cluster && from.cluster != lost_cluster) {
    out.description = "no: that address belongs to cluster " + hex_digits(from.cluster.value());
    return;
  }
  out.responds = reply || from.node || reply.error().code == errc::unauthenticated;
  if (out.responds)
    out.description = reply ? "yes" : "yes: " + why;
  else if (why == client::no_answer)
    out.description = "in doubt: " + why + "; it may be hung or cut off";
  else
    out.description = "no: " + why;
}

probe_result probe_member(pb::Node node, cluster_id lost_cluster,
                          const std::shared_ptr<net::tls_credentials>& tls) {
  probe_result out{std::move(node), false, "no: its address is not known"};
  const auto where = parse_endpoint(out.node.address());
  if (!where) return out;
  client::client client{
      {.addresses = {*where}, .connect_timeout_ms = probe_timeout_ms, .tls = tls}};
  pb::Query who;
  who.set_stale(true);
  who.mutable_cluster_status();
  client.submit({.kind = frame_kind::local, .body = to_slice(who), .timeout_ms = probe_timeout_ms},
                [&](const client::reply& reply) {
                  record_reply(reply, client.last_greeting(), lost_cluster, out);
                });
  while (client.outstanding() > 0) client.poll(static_cast<int>(probe_timeout_ms));
  return out;
}

std::vector<probe_result> probe_members(const surviving_state& r,
                                        const std::shared_ptr<net::tls_credentials>& tls) {
  const auto others = consensus::other_nodes_in(r);
  std::vector<probe_result> out;
  worker probes{"blixard-probe", {.threads = parallel_probes}};
  for (std::size_t first = 0; first < others.size(); first += parallel_probes) {
    std::vector<std::future<probe_result>> some;
    for (std::size_t i = first; i < std::min(first + parallel_probes, others.size()); ++i) {
      const auto probe = [&, i] { return probe_member(others[i], r.owner.cluster, tls); };
      some.push_back(probes.ask(probe, [&](const error&) { return probe(); }));
    }
    for (auto& one : some) out.push_back(one.get());
  }
  return out;
}

// ---------------------------------------------------------------- the report

std::string age_text(std::int64_t then_ms) {
  if (then_ms == 0) return "time unknown";
  const auto age = std::max<std::int64_t>(0, unix_time_ms() - then_ms);
  return format_utc(then_ms) + ", " +
         format_duration_ns(static_cast<std::uint64_t>(age) * 1'000'000) + " ago";
}

std::string uncommitted_entries_text(const surviving_state& r) {
  if (r.last <= r.commit) return {};
  const auto count = r.last.value() - r.commit.value();
  return std::to_string(count) + (count == 1 ? " entry" : " entries") + " after " +
         to_string(r.commit) +
         ": possibly never committed, but kept, because a client may have been told that the write "
         "succeeded";
}

/// Names the VMs and disks that have files on this host, but would be missing from the new state.
std::string missing_vms_text(const surviving_state& r, const std::string& dir) {
  std::set<std::string> names;
  for (const auto& disk : names_in(dir + "/disks")) {
    std::size_t room = 0;
    const auto found = disks::examine_disk(dir + "/disks/" + disk, room);
    if (!found.name().empty() && !r.machine.vm(found.tenant(), found.name()) &&
        !r.machine.disk(state::disk_key(found.tenant(), found.name())))
      names.insert((found.tenant() == default_tenant ? "" : found.tenant() + "/") + found.name());
  }
  std::string out;
  for (std::size_t n = 0; const auto& name : names)
    if (++n <= shown_max) out += (out.empty() ? "" : ", ") + name;
  if (names.size() > shown_max) out += " and " + std::to_string(names.size() - shown_max) + " more";
  return out.empty() ? out
                     : out + ": their disks stay on this host, and `disk recover` brings them back";
}

void print_report(const surviving_state& r, const std::vector<probe_result>& others,
                  const std::string& dir) {
  text_fields head;
  head.add("cluster", hex_digits(r.owner.cluster.value()));
  head.add("node", to_string(r.owner.node));
  head.add("newest entry",
           to_string(r.last) + " of term " + to_string(r.last_term) + ", " + age_text(r.last_ms));
  head.add("in doubt", uncommitted_entries_text(r));
  head.add("damage", r.damage);
  if (r.dropped != 0)
    head.add("lost", std::to_string(r.dropped) +
                         " entries from the damage on: all changes since the newest entry above");
  head.add("lost",
           "any writes that the other members acknowledged and this node never received; this node "
           "cannot tell whether there are any");
  head.add("missing VMs", missing_vms_text(r, dir));
  head.add("keys", std::to_string(r.machine.size().keys));
  std::fputs(head.str().c_str(), stdout);
  text_table table({">ID", "ADDRESS", "ANSWERS"});
  std::size_t silent = 0;
  for (const auto& o : others)
    if (o.responds || ++silent <= shown_max)
      table.add({std::to_string(o.node.id()), o.node.address(), printable(o.description)});
  if (!table.empty()) std::printf("\n%s", table.str().c_str());
}

void print_outcomes(const std::vector<consensus::vm_outcome>& vms) {
  const auto runs = std::ranges::count_if(vms, [](const auto& v) { return v.why_not.empty(); });
  const auto waits = static_cast<std::size_t>(vms.size()) - static_cast<std::size_t>(runs);
  std::printf("\n%zu VMs should be running: %zu would run here, %zu would wait.\n", vms.size(),
              static_cast<std::size_t>(runs), waits);
  std::size_t printed = 0;
  for (const auto& v : vms) {
    if (v.why_not.empty() || printed == shown_max) continue;
    ++printed;
    const auto line = (v.tenant == default_tenant ? "" : v.tenant + "/") + v.name + ": " +
                      v.why_not + (v.fix.empty() ? "" : "; " + v.fix);
    std::printf("  %s\n", printable(line).c_str());
  }
  if (waits > printed) std::printf("  and %zu more\n", waits - printed);
}

// ---------------------------------------------------------------- confirmation

constexpr const char* risk_warning =
    "\n"
    "Blixard cannot tell a destroyed host from one that is cut off. If the other nodes are still\n"
    "running, their VMs will run both there and here, and the writes of the two sides are never\n"
    "merged. Those nodes exit as soon as they reach this one. Make sure that they are off, and\n"
    "stay off.\n";

/// Returns 0 if the user has confirmed the recovery, or else the exit code.
int confirm_recovery(const recover_flags& flags, cluster_id lost) {
  std::fputs(risk_warning, stderr);
  std::string typed = flags.cluster;
  if (typed.empty() && ::isatty(STDIN_FILENO) == 1) {
    typed = prompt_for_line("Type the cluster's id to continue: ");
  } else if (typed.empty()) {
    return report_error(ctl_exit::usage, "--cluster-id is missing: nothing was changed",
                        "it confirms which cluster you mean; see blixard recover --help");
  }
  if (typed == hex_digits(lost.value())) return 0;
  return report_error(ctl_exit::failed, "that is not the cluster's id: nothing was changed");
}

int refuse_if_any_responds(const std::vector<probe_result>& others) {
  const auto one = std::ranges::find(others, true, &probe_result::responds);
  if (one == others.end()) return 0;
  return report_error(
      ctl_exit::failed,
      "node " + std::to_string(one->node.id()) + " at " + one->node.address() +
          " is not lost: it responds",
      "a majority that is up needs no recovery. Otherwise stop that node, use --dry-run to see "
      "which of the two has the newest entry, and let the other one join it");
}

// ---------------------------------------------------------------- the data directory

int failed(const std::string& dir, const storage::storage_error& e) {
  const bool full = e.code == storage::storage_errc::no_space;
  return report_error(ctl_exit::failed, e.message,
                      full ? "free some disk space; you can also delete " + dir + "/reserve" : "");
}

/// Examines the data directory without changing it. Fails if a node is running on it.
storage::result<storage::recovery> examine_directory(storage::file_system& fs,
                                                     const std::string& dir) {
  if (const auto owner = storage::stored_owner(fs, dir); !owner)
    return tl::unexpected(owner.error());
  std::unique_ptr<storage::file_lock> held;
  if (const auto has_lock_file = fs.exists(dir + "/LOCK"); has_lock_file && *has_lock_file) {
    auto lock = fs.lock(dir + "/LOCK");
    if (!lock) return tl::unexpected(lock.error());
    held = std::move(*lock);
  }
  return storage::store::examine(fs, dir);
}

/// Revokes the old cluster's lease, which may last up to a minute. Possibly uncommitted entries may
/// assign VMs to this node that run elsewhere, and those must not start under that lease.
void revoke_lease(const std::string& dir) {
  if (auto page = vm::lease_page::open(dir + "/lease")) page->revoke();
}

int print_success(const std::string& dir, const storage::identity& now, const std::string& when) {
  const auto id = to_string(now.node);
  std::printf(
      "\n"
      "Node %s is now the only member of cluster %s. Start it as usual:\n"
      "  blixard node --id %s --data-dir %s\n"
      "%s\n"
      "New nodes join it with --join. Old members exit when they reach it, and print how to join "
      "it.\n",
      id.c_str(), hex_digits(now.cluster.value()).c_str(), id.c_str(), dir.c_str(), when.c_str());
  return 0;
}

/// Returns why the directory cannot be recovered, or an empty string if it can.
std::string why_unrecoverable(const surviving_state& r) {
  const auto self = r.owner.node;
  if (!r.owner.cluster) return "it has never been part of a cluster";
  if (!may_be_same_cluster(r.snapshot_of, r.owner.cluster))
    return "its snapshot belongs to cluster " + hex_digits(r.snapshot_of.value()) +
           ", but its node.json names cluster " + hex_digits(r.owner.cluster.value());
  if (r.conf.is_witness(self)) return "node " + to_string(self) + " is a witness: it has no data";
  const auto is_other = [&](node_id id) { return id != self; };
  if (r.damage.empty() && std::ranges::none_of(r.conf.voters, is_other) &&
      std::ranges::none_of(r.conf.outgoing, is_other))
    return "node " + to_string(self) + " is the only voter of its cluster: just start it";
  return {};
}

int recover_cluster(const recover_flags& flags) {
  auto tls = client_tls(flags.tls);
  if (!tls) return report_error(ctl_exit::usage, tls.error().message, tls.error().hint);
  if (!*tls)  // probe the members with the node's own credentials
    tls = net::tls_credentials::load(net::tls_directory{flags.data_dir}.files(), std::nullopt)
              .value_or(nullptr);
  storage::posix_file_system fs;
  const auto& dir = flags.data_dir;
  if (const auto owned = become_owner_of(dir); !owned) return report_error(owned.error());
  auto found = examine_directory(fs, dir);
  if (!found) return failed(dir, found.error());
  if (found->corrupt && !found->corrupt->repairable)
    return report_error(
        ctl_exit::failed, dir + "/" + found->corrupt->file + ": " + found->corrupt->what,
        "the log cannot be read without it. Run `blixard restore` on this directory, with a backup "
        "or with the newest file in " +
            dir + "/snap");
  auto left = consensus::replay(std::move(*found));
  if (!left) return report_error(ctl_exit::failed, dir + ": " + left.error());
  const auto owner = left->owner;
  if (consensus::is_half_recovered(*left)) {
    if (flags.dry_run)
      return report_error(ctl_exit::failed, "a recovery of " + dir + " was interrupted",
                          "run it without --dry-run");
    const auto now = consensus::finish_recovery(fs, dir, *left);
    return now ? print_success(dir, *now, vm_start_notice(false)) : failed(dir, now.error());
  }
  if (const auto why = why_unrecoverable(*left); !why.empty())
    return report_error(ctl_exit::failed, dir + ": " + why);
  const auto others = probe_members(*left, *tls);
  print_report(*left, others, dir);
  print_outcomes(consensus::outcomes_of_vms(std::move(*left)));
  if (const int code = refuse_if_any_responds(others); code != 0) return code;
  if (flags.dry_run) return 0;
  std::fflush(stdout);
  if (const int code = confirm_recovery(flags, owner.cluster); code != 0) return code;
  const auto kept = copy_cluster_files(dir);
  if (!kept) return report_error(ctl_exit::failed, kept.error().message, "nothing was changed");
  std::printf("\nThe original files are kept in %s.\n", kept->c_str());
  revoke_lease(dir);
  const auto now = consensus::recover(fs, dir, owner,
                                      {.random = random_bits(),
                                       .salt = random_bits(),
                                       .unix_ms = unix_time_ms(),
                                       .others_are_off = flags.others_are_off});
  return now ? print_success(dir, *now, vm_start_notice(flags.others_are_off))
             : failed(dir, now.error());
}

}  // namespace

int run_recover(const strings& args) {
  recover_flags flags;
  if (const int code = parse_recover_flags(args, flags); code != 0) return code;
  if (!flags.help) return recover_cluster(flags);
  std::fputs(recover_usage, stdout);
  std::fputs(tls_usage, stdout);
  return 0;
}

}  // namespace blixard::apps
