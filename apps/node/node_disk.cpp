#include "apps/node/node_disk.hpp"

#include <fmt/format.h>
#include <spdlog/spdlog.h>

#include <algorithm>
#include <chrono>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <nlohmann/json.hpp>
#include <thread>

#include "actors/frames.hpp"
#include "apps/node/cluster_files.hpp"
#include "apps/node/node_check.hpp"
#include "apps/node/update_check.hpp"
#include "messages/generation.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/os/entropy.hpp"
#include "runtime/base/os/service_manager.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/client/client.hpp"
#include "runtime/consensus/member/startup.hpp"
#include "runtime/consensus/raft/codec.hpp"

namespace blixard::apps {
namespace {

using namespace std::chrono_literals;

tl::unexpected<start_error> fail(exit_code code, std::string message) {
  return tl::unexpected(start_error{static_cast<int>(code), std::move(message)});
}

tl::unexpected<start_error> fail_beyond_repair(const std::string& what) {
  return fail(exit_code::corruption,
              what + ". If the cluster has other nodes, " + rejoin_advice +
                  ". If not, `blixard restore` a backup or the newest file in snap into this data "
                  "directory, which keeps the disks too");
}

tl::unexpected<start_error> fail(const storage::storage_error& e) {
  if (e.code == storage::storage_errc::corrupt) return fail_beyond_repair(e.message);
  return tl::unexpected(start_error{storage::exit_code(e.code), e.message});
}

// Writes the first snapshot of a new cluster: an empty state machine at the current feature level.
start_result<void> bootstrap(const node_config& config, node_disk& disk) {
  disk.cluster = cluster_id{random_bits()};
  if (auto r = disk.store->set_cluster(disk.cluster); !r) return fail(r.error());
  pb::Command c;
  c.set_time_ms(unix_time_ms());
  c.mutable_cluster_level()->set_level(limits::level);
  c.mutable_cluster_level()->set_cluster_id(disk.cluster.value());
  disk.machine.apply(entry{.term = term{1}, .index = log_index{1}, .data = to_slice(c)});
  snapshot first{.index = log_index{1}, .term = term{1}, .conf = {.voters = {config.id}}};
  first.data = disk.machine.view().encode({disk.cluster, first.conf});
  disk.raft.hard = {.term = term{1}, .vote = node_id{}, .commit = log_index{1}};
  const storage::persist_batch batch{
      .seq = persist_seq{1}, .snap = &first, .entries = {}, .hard = disk.raft.hard};
  if (auto r = disk.store->write({&batch, 1}); !r) return fail(r.error());
  if (auto r = disk.store->sync(); !r) return fail(r.error());
  disk.last_index = first.index;
  disk.last_term = first.term;
  disk.raft.snapshot = std::make_shared<const snapshot>(std::move(first));
  spdlog::info("created a new cluster {:016x}", disk.cluster.value());
  return {};
}

// Returns true if another node is or was a member, according to the saved addresses or the readable
// part of the log.
bool has_other_members(const node_config& config, const storage::recovery& found) {
  const auto is_other = [&](node_id id) { return id != config.id; };
  if (std::ranges::any_of(load_peers(config.data_dir), is_other, &actors::member_address::id) ||
      std::ranges::any_of(found.snap.conf.voters, is_other))
    return true;
  return std::ranges::any_of(found.entries, [&](const entry& e) {
    if (e.kind != entry_kind::conf) return false;
    const auto change = raft::decode_conf_change(e.data);
    return change &&
           std::ranges::any_of(change->changes, is_other, &raft::conf_change::single::node);
  });
}

// Accepts a damaged log if the peers can repair it. Otherwise nothing is modified, so that the
// damaged file can still be replaced with a copy.
start_result<void> accept_damage(const node_config& config, storage::store::opened& opened) {
  const auto& found = opened.found;
  const auto what = fmt::format("{} is damaged at offset {}: {}", found.corrupt->file,
                                found.corrupt->offset, found.corrupt->what);
  if (!found.corrupt->repairable) return fail_beyond_repair(what);
  if (found.owner.cluster.value() == 0 || !has_other_members(config, found))
    return fail(exit_code::corruption,
                what +
                    ". No other member is known that could repair it: restore the file from a "
                    "copy of the disk, or run `blixard recover --dry-run --data-dir " +
                    config.data_dir + "` to see what continuing without it would lose");
  spdlog::error("{}. Until the other members have repaired it, this node does not vote", what);
  if (auto r = opened.disk->accept_damage(); !r) return fail(r.error());
  return {};
}

// Returns true if a configuration entry in the log applies `op` to this node.
bool log_has_change(node_id self, raft::conf_op op, const storage::recovery& found) {
  return std::ranges::any_of(found.entries, [&](const entry& e) {
    if (e.kind != entry_kind::conf) return false;
    const auto change = raft::decode_conf_change(e.data);
    const raft::conf_change::single made{op, self};
    return change && std::ranges::find(change->changes, made) != change->changes.end();
  });
}

// The role recorded in the log or snapshot is permanent, regardless of the flags of later starts.
start_result<bool> is_witness(const node_config& config, const storage::recovery& found) {
  const auto& conf = found.snap.conf;
  if (conf.is_witness(config.id) || log_has_change(config.id, raft::conf_op::witness, found))
    return true;
  const bool has_data = conf.contains(config.id) ||
                        log_has_change(config.id, raft::conf_op::learner, found) ||
                        log_has_change(config.id, raft::conf_op::voter, found);
  if (!config.witness || !has_data) return config.witness;
  return fail(exit_code::configuration,
              "this node is a member with data: it cannot become a witness. Omit --witness, or "
              "remove the node and join with another --id and another --data-dir");
}

// Warns because the original may have kept running after the copy was made.
void warn_about_copy(const node_config& config, const storage::recovery& found) {
  if (has_other_members(config, found))
    spdlog::warn(
        "{} is a copy of this node's data directory, maybe an old one: this node does not vote "
        "until the other members have brought it up to date. If all members start from copies, "
        "they hold a new election, and the newest copy wins",
        config.data_dir);
  else
    spdlog::warn(
        "{} is a copy of this node's data directory. This node is the only member, so it continues "
        "with the data in the copy. Anything written after the copy was made is missing",
        config.data_dir);
}

std::string peers_path(const std::string& data_dir) { return data_dir + "/peers.json"; }

// The result of one request to the members.
struct attempt {
  std::optional<pb::Answer> answer;
  std::string why;
  errc code = errc::ok;
};

/// The addresses to ask, and the credentials to use.
struct members {
  const std::vector<endpoint>& addresses;
  const tls_ptr& tls;
};

attempt query_members(const members& to, frame_kind kind, const slice& body,
                      std::uint32_t timeout_ms = 5000) {
  client::client client{{.addresses = to.addresses, .tls = to.tls}};
  attempt out;
  bool done = false;
  client.submit({.kind = kind, .body = body, .timeout_ms = timeout_ms},
                [&](const client::reply& reply) {
                  done = true;
                  pb::Answer a;
                  if (!reply) {
                    out.why = reply.error().message;
                    if (reply.error().code == errc::unauthenticated) {
                      out.code = errc::unauthenticated;
                      if (!reply.error().hint.empty()) out.why += ": " + reply.error().hint;
                    }
                  } else if (!a.ParseFromArray(reply->data(), static_cast<int>(reply->size()))) {
                    out.why = "the answer cannot be parsed";
                  } else if (a.error() != 0) {
                    out.why = a.message();
                    out.code = static_cast<errc>(a.error());
                  } else {
                    out.answer = std::move(a);
                  }
                });
  while (!done) client.poll(1000);
  return out;
}

bool lists_as_member(const pb::ClusterStatus& status, node_id id) {
  return std::ranges::any_of(status.members(), [&](const pb::MemberStatus& m) {
    return node_id{m.id()} == id && m.role() != "none";
  });
}

// Returns whether this id is or ever was a member. Returns nullopt if no member could answer;
// `last` then holds the error.
std::optional<bool> ask_whether_known(const members& to, node_id self, attempt& last) {
  pb::Query status;
  status.mutable_cluster_status();
  last = query_members(to, frame_kind::query, to_slice(status));
  if (!last.answer) return std::nullopt;
  if (lists_as_member(last.answer->status(), self)) return true;
  // Removed nodes remain in the inventory.
  pb::Query node;
  node.mutable_node_show()->set_id(self.value());
  last = query_members(to, frame_kind::query, to_slice(node));
  if (last.code == errc::not_found) return false;
  return last.answer ? std::optional{true} : std::nullopt;
}

admission_ticket ticket_from(const pb::Answer& a, bool was_member) {
  admission_ticket t{.cluster = cluster_id{a.joined().cluster_id()},
                     .members = {},
                     .was_member = was_member,
                     .term = blixard::term{a.term()}};
  routing::peer_keys::key_records keys;
  for (const auto& m : a.joined().members()) {
    t.members.push_back({node_id{m.node()}, m.address()});
    keys[node_id{m.node()}].key = m.key();
  }
  t.keys.apply_node_list(log_index{a.index()}, std::move(keys));
  return t;
}

}  // namespace

start_result<node_disk> open_disk(const node_config& config) {
  if (auto ok = check_guards(config); !ok) return tl::unexpected(ok.error());
  if (auto ok = check_data_is_local(config); !ok) return tl::unexpected(ok.error());
  if (are_cluster_files_half_moved(config.data_dir))
    return fail(exit_code::corruption,
                "a `blixard join`, `blixard restore` or --rejoin was interrupted: run it again");
  auto files = std::make_unique<storage::posix_file_system>();
  auto opened = storage::store::open(*files, config.data_dir,
                                     {.owner = {config.id, cluster_id{}},
                                      .segment_bytes = config.segment_bytes,
                                      .salt = random_bits(),
                                      .reserve_bytes = 4 * limits::MiB});
  if (!opened) return fail(opened.error());
  auto& found = opened->found;
  for (const auto& w : found.warnings) spdlog::warn("{}", w);
  if (found.corrupt)
    if (auto r = accept_damage(config, *opened); !r) return tl::unexpected(r.error());
  if (found.copied) warn_about_copy(config, found);
  const auto witness = is_witness(config, found);
  if (!witness) return tl::unexpected(witness.error());
  node_disk disk{.files = std::move(files),
                 .store = std::move(opened->disk),
                 .cluster = found.owner.cluster,
                 .last_index = found.last_index,
                 .last_term = found.last_term,
                 .truncated_bytes = found.truncated_bytes,
                 .witness = *witness,
                 .copy = static_cast<bool>(found.hard.floor),
                 .repair = found.corrupt || found.repair_to ? random_bits() : 0};
  disk.incoming = std::move(found.incoming);
  if (!found.snap.empty()) {
    auto loaded = consensus::load_state(found.snap.data);
    if (!loaded && loaded.error().code == errc::unsupported)
      return fail(exit_code::format_too_new, "snapshot: " + loaded.error().message);
    if (!loaded) return fail_beyond_repair("snapshot: " + loaded.error().message);
    disk.machine = std::move(loaded->machine);
    const auto snapshot_cluster = loaded->context.cluster;
    // Detects a directory that was assembled from the files of two different clusters.
    if (!may_be_same_cluster(snapshot_cluster, disk.cluster))
      return fail(
          exit_code::foreign_data,
          fmt::format(
              "{}/snap holds the data of cluster {:016x}, but {}/node.json names cluster {:016x}",
              config.data_dir, snapshot_cluster.value(), config.data_dir, disk.cluster.value()));
  }
  disk.raft = consensus::take_log(found);
  if (disk.cluster.value() != 0) {
    if (config.bootstrap)
      spdlog::warn("--bootstrap is ignored: {} already contains the data of cluster {:016x}",
                   config.data_dir, disk.cluster.value());
    return disk;
  }
  if (config.bootstrap) {
    if (auto r = bootstrap(config, disk); !r) return tl::unexpected(r.error());
  } else if (config.join.empty()) {
    return fail(exit_code::configuration, no_cluster_message(config));
  }
  return disk;
}

std::uint64_t age_of_newest_snapshot_ns(const std::string& data_dir) {
  using clock = std::filesystem::file_time_type::clock;
  std::optional<clock::time_point> newest;
  std::error_code unknown;
  for (const auto& file : std::filesystem::directory_iterator{data_dir + "/snap", unknown})
    if (file.path().extension() == ".snap")
      newest = std::max(newest, {file.last_write_time(unknown)});
  const auto now = clock::now();
  return static_cast<std::uint64_t>((now - std::min(newest.value_or(now), now)) / 1ns);
}

std::vector<actors::member_address> load_peers(const std::string& data_dir) {
  std::vector<actors::member_address> out;
  std::ifstream in{peers_path(data_dir)};
  const auto json = nlohmann::json::parse(in, nullptr, false);
  if (!json.is_object()) return out;
  for (const auto& [id, address] : json.items())
    if (address.is_string())
      out.push_back({node_id{std::strtoull(id.c_str(), nullptr, 10)}, address});
  return out;
}

void save_peers(const std::string& data_dir, const std::vector<actors::member_address>& members,
                bool keep_others) {
  nlohmann::json json = nlohmann::json::object();
  if (keep_others)
    for (const auto& m : load_peers(data_dir)) json[to_string(m.id)] = m.address;
  for (const auto& m : members) json[to_string(m.id)] = m.address;
  // The file is only a hint. A failed write is retried on the next change.
  (void)write_file(peers_path(data_dir), json.dump() + "\n", false);
}

start_result<void> save_keys(const std::string& data_dir, const admission_ticket& ticket) {
  const auto written =
      write_file(data_dir + routing::peer_keys_file, ticket.keys.encode(ticket.cluster), true);
  if (!written) return fail(exit_code::no_space, written.error().message);
  return {};
}

start_result<void> start_over(node_disk& disk, blixard::term known) {
  spdlog::warn(
      "this node is or was a member and its data directory is empty: it does not vote until the "
      "other members have brought it up to date");
  if (auto r = consensus::start_over(*disk.store, known, disk.raft.hard); !r)
    return fail(r.error());
  disk.repair = random_bits();
  return {};
}

std::optional<std::uint32_t> level_of_cluster(const node_config& config, const tls_ptr& tls) {
  const std::vector own{config.advertise.value_or(config.bind)};
  pb::Query q;
  q.mutable_cluster_status();
  q.set_stale(true);
  auto got = query_members({own, tls}, frame_kind::local, to_slice(q), 1000);
  if (!got.answer) return std::nullopt;
  // A witness has no state, so only its leader knows the level.
  if (std::ranges::any_of(got.answer->status().members(), [&](const pb::MemberStatus& m) {
        return node_id{m.id()} == config.id && m.role() == "witness";
      })) {
    q.clear_stale();
    got = query_members({own, tls}, frame_kind::query, to_slice(q), 1000);
  }
  return got.answer ? std::optional{got.answer->status().level()} : std::nullopt;
}

start_result<void> check_join(const node_config& config, const tls_ptr& tls,
                              cluster_id own_cluster) {
  pb::Query who;
  who.set_stale(true);
  who.mutable_cluster_status();
  const auto got = query_members({config.join, tls}, frame_kind::local, to_slice(who), 1000);
  const auto remote_cluster = got.answer ? got.answer->status().cluster_id() : 0;
  if (remote_cluster == 0 || cluster_id{remote_cluster} == own_cluster) return {};
  return fail(exit_code::foreign_data,
              fmt::format("{} holds the data of cluster {:016x}, and --join names a member of "
                          "cluster {:016x}: {}",
                          config.data_dir, own_cluster.value(), remote_cluster,
                          are_related_clusters(own_cluster, cluster_id{remote_cluster})
                              ? related_clusters_advice
                              : "give this node another --data-dir"));
}

start_result<void> prepare_to_rejoin(const node_config& config, const tls_ptr& tls) {
  if (config.join.empty())
    return fail(exit_code::usage, "--rejoin needs --join HOST:PORT of a member");
  if (!has_cluster_files(config.data_dir)) return {};
  pb::Query status;
  status.mutable_cluster_status();
  const auto got = query_members({config.join, tls}, frame_kind::query, to_slice(status));
  if (!got.answer)
    return fail(exit_code::configuration,
                "--rejoin needs a cluster with a majority, so nothing was changed: " + got.why);
  storage::posix_file_system files;
  const auto owner = storage::owner_for(files, config.data_dir, config.id);
  if (!owner && owner.error().code != storage::storage_errc::corrupt) return fail(owner.error());
  const cluster_id theirs{got.answer->status().cluster_id()};
  if (const auto own = owner && *owner ? (*owner)->cluster : cluster_id{};
      !may_be_same_cluster(own, theirs) && !are_related_clusters(own, theirs))
    return check_join(config, tls, own);
  const auto moved = set_cluster_files_aside(config.data_dir, with_keys::no);
  if (!moved)
    return fail(
        moved.error().code == errc::conflict ? exit_code::data_dir_locked : exit_code::write_failed,
        moved.error().message);
  spdlog::info("moved this node's former log to {}", *moved);
  return {};
}

start_result<void> check_witness(const node_config& config) {
  if (!config.witness) return {};
  storage::posix_file_system files;
  const auto found = storage::store::examine(files, config.data_dir);
  if (!found) return {};  // a running node may have just deleted a file
  return is_witness(config, *found).map([](bool) {});
}

std::string no_cluster_message(const node_config& config) {
  return config.data_dir +
         " holds no cluster yet: start the first node with --bootstrap, the others with --join "
         "HOST:PORT of a member";
}

std::string unusable_address_message(const std::string& address) {
  return "advertise: \"" + address + "\" is not an address that others can connect to";
}

start_result<void> check_certificate(const node_config& config, const tls_ptr& tls) {
  std::vector<endpoint> others = config.join;
  for (const auto& m : load_peers(config.data_dir))
    if (const auto where = parse_endpoint(m.address); where && m.id != config.id)
      others.push_back(*where);
  if (others.empty()) return {};
  pb::Query who;
  who.set_stale(true);
  who.mutable_cluster_status();
  const auto got = query_members({others, tls}, frame_kind::local, to_slice(who), 2000);
  if (got.code != errc::unauthenticated) return {};
  if (!tls) return fail(exit_code::tls, "the other members use TLS: " + got.why);
  return fail(exit_code::tls, "the other members do not accept this certificate: " + got.why);
}

start_result<admission_ticket> ask_to_join(const node_config& config, const tls_ptr& tls,
                                           const std::string& advertise, std::uint64_t disk) {
  const members to{config.join, tls};
  pb::AdminRequest request;
  request.mutable_join()->set_node(config.id.value());
  request.mutable_join()->set_address(advertise);
  request.mutable_join()->set_witness(config.witness);
  request.mutable_join()->set_itself(true);
  request.mutable_join()->set_level(limits::level);
  if (config.witness) request.mutable_join()->set_disk(disk);
  if (config.witness) request.mutable_join()->set_name(config.name);
  // Ask whether this id is known only once, before anything is changed. Otherwise an admission
  // whose answer was lost would look like an earlier membership.
  std::optional<bool> was_member;
  std::string why;
  // A systemd service retries forever, because after a power failure the other nodes may start much
  // later.
  const bool is_service = ::getenv("NOTIFY_SOCKET") != nullptr;  // NOLINT(concurrency-mt-unsafe)
  const auto began = std::chrono::steady_clock::now();
  // start of the current run of conflicts
  auto conflicts_since = std::chrono::steady_clock::time_point::max();
  bool has_notified = false;
  while (is_service || std::chrono::steady_clock::now() < began + 60s) {
    // Report readiness after a minute, so that `systemctl start` does not block forever.
    if (is_service && !has_notified && std::chrono::steady_clock::now() > began + 60s) {
      notify_service_manager("READY=1\nSTATUS=not admitted yet: " + why);
      has_notified = true;
    }
    attempt got;
    if (was_member) {
      got = query_members(to, frame_kind::admin, to_slice(request));
      if (got.answer) return ticket_from(*got.answer, *was_member);
    } else {
      was_member = ask_whether_known(to, config.id, got);
      if (was_member) continue;
    }
    if (got.why != why) spdlog::info("not admitted yet: {}", got.why);
    why = std::move(got.why);
    if (got.code == errc::unauthenticated)
      return fail(exit_code::tls, "the cluster did not admit this node: " + why);
    // Retry conflicts for a while: a host that crashed briefly appears to be still connected, and
    // nodes that join simultaneously block each other briefly.
    const auto now = std::chrono::steady_clock::now();
    conflicts_since = got.code == errc::conflict ? std::min(conflicts_since, now)
                                                 : std::chrono::steady_clock::time_point::max();
    const bool is_final = conflicts_since < now - (is_service ? 60s : 10s);
    if (got.code == errc::invalid_argument || is_final) break;
    std::this_thread::sleep_for(200ms);
  }
  return fail(exit_code::configuration, "the cluster did not admit this node: " + why);
}

}  // namespace blixard::apps
