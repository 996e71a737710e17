// `blixard restore` creates a single-node cluster from a backup. A former node's log is set aside,
// and its disks stay.
//
// A backup has the same format as the files in `snap` (runtime/consensus/storage/README.md), so
// those can be restored too. It can also be fetched from a policy's backup target
// (restore_source.hpp). The new cluster gets a new id, so it never mixes with the cluster from
// which the backup was taken.
#include <algorithm>
#include <array>
#include <cstdio>
#include <filesystem>
#include <string_view>

#include "apps/admin/restore_source.hpp"
#include "apps/admin/setup.hpp"
#include "apps/cli/commands.hpp"
#include "apps/node/cluster_files.hpp"
#include "messages/domain/vm_job.hpp"
#include "messages/generation.hpp"
#include "runtime/base/config/flags.hpp"
#include "runtime/base/os/directories.hpp"
#include "runtime/base/os/entropy.hpp"
#include "runtime/base/os/home.hpp"
#include "runtime/base/os/unix_time.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/core/commands.hpp"
#include "runtime/cli/core/shapes.hpp"
#include "runtime/consensus/member/recovery.hpp"
#include "runtime/net/tls/tls_directory.hpp"

namespace blixard::apps {
namespace {

constexpr const char* restore_usage =
    "usage: blixard restore FILE --data-dir D [--id N] [--others-are-off]\n"
    "       blixard restore --from URL --secrets FILE --data-dir D [...]\n"
    "\n"
    "Creates a single-node cluster from a backup file (blixard cluster backup), or from the\n"
    "cluster state that a policy has saved to a backup target.\n"
    "\n"
    "  --from URL                 the backup target\n"
    "  --secrets FILE             file with its passphrase and keys (-: standard input)\n"
    "  --cluster ID               the cluster to restore, if the target holds several\n"
    "  --taken TIME               time of the backup, in UTC, such as 2026-12-26 [newest]\n"
    "  --before TIME              the newest backup from before this time, in UTC\n"
    "  --data-dir D               the data directory; its log is set aside, and its disks stay\n"
    "  --id N                     id of the node that will run there [its former id, or 1]\n"
    "  --others-are-off           all hosts of the backup's cluster are off, so VMs can start\n"
    "                             immediately\n";

struct restore_flags {
  std::string file;  // empty if the backup comes from `source`
  restore_source source;
  std::string data_dir;
  std::uint64_t id = 0;
  bool others_are_off = false;
  bool help = false;
};

/// Returns a usage error, or an empty string if the arguments name exactly one backup.
std::string problem_with_source(const strings& words, const restore_source& from) {
  if (words.size() > 1) return "only one file can be restored; unexpected argument " + words[1];
  if (!from.url.empty() && !words.empty()) return "a backup comes from a file or --from, not both";
  if (!from.url.empty()) return from.secrets.empty() ? "--from needs --secrets FILE" : "";
  if (!(from.secrets + from.cluster + from.taken).empty() || from.before_ms != 0)
    return "--secrets, --cluster, --taken and --before need --from URL";
  return words.empty() ? "there is no file to restore" : "";
}

int parse_restore_flags(const strings& args, restore_flags& flags) {
  flag_parser parser;
  std::string id;
  std::string before;
  parser.option("--before", before);
  parser.option("--data-dir", flags.data_dir);
  parser.option("--id", id);
  parser.option("--from", flags.source.url);
  parser.option("--secrets", flags.source.secrets);
  parser.option("--cluster", flags.source.cluster);
  parser.option("--taken", flags.source.taken);
  parser.toggle("--others-are-off", flags.others_are_off);
  parser.toggle("--help,-h", flags.help);
  const auto rest = parser.parse(args);
  if (!rest) return report_error(ctl_exit::usage, rest.error(), "see blixard restore --help");
  if (flags.help) return 0;
  const auto& words = *rest;
  for (const auto& word : words)
    if (word.starts_with("-")) return unknown_flag(word, parser.names(), "blixard restore --help");
  flags.data_dir = expand_home(flags.data_dir, home_directory());
  storage::posix_file_system fs;
  auto former = storage::stored_owner(fs, flags.data_dir);
  if (!former) former = storage::stored_owner(fs, flags.data_dir + half_moved_name);
  if (id.empty()) id = former ? to_string(former->node) : "1";
  const auto number = parse_unsigned(id, UINT64_MAX);
  if (!number)
    return report_error(ctl_exit::usage, "--id: " + number.error().message,
                        "see blixard restore --help");
  flags.id = *number;
  const auto before_ms = before.empty() ? 0 : parse_before(before);
  if (!before_ms)
    return report_error(ctl_exit::usage, before_ms.error().message, before_ms.error().hint);
  flags.source.before_ms = *before_ms;
  auto problem = problem_with_source(words, flags.source);
  if (problem.empty() && flags.data_dir.empty()) problem = "--data-dir is missing";
  if (problem.empty() && flags.id == 0) problem = "--id: a node's id cannot be 0";
  if (!problem.empty()) return report_error(ctl_exit::usage, problem, "see blixard restore --help");
  if (!words.empty()) flags.file = expand_home(words[0], home_directory());
  return 0;
}

/// Returns the name of an entry that shows that the directory is not a node's, or an empty string.
std::string unexpected_entry(const std::string& dir) {
  auto names = names_in(dir);
  std::erase(names, "lost+found");
  const auto is_of_node = [](const std::string& name) {
    return name == "disks" || name == "vms" || name == "LOCK" || name.starts_with("former");
  };
  return names.empty() || std::ranges::any_of(names, is_of_node) || has_cluster_files(dir)
             ? ""
             : names.front();
}

/// Only files that are damaged, or of the backup's cluster or a related one, are set aside.
int make_room(const std::string& dir, cluster_id restored) {
  if (!has_cluster_files(dir)) return 0;
  storage::posix_file_system fs;
  const auto owner = storage::stored_owner(fs, dir);
  if (!owner && !are_cluster_files_damaged(dir))
    return report_error(ctl_exit::failed, owner.error().message);
  if (owner && !may_be_same_cluster(owner->cluster, restored) &&
      !are_related_clusters(owner->cluster, restored) && !is_empty_cluster(dir, owner->node))
    return report_error(ctl_exit::failed,
                        dir + " holds the data of cluster " + hex_digits(owner->cluster.value()) +
                            ", but the backup is of cluster " + hex_digits(restored.value()),
                        "choose another directory with --data-dir");
  const auto moved = set_cluster_files_aside(dir, with_keys::yes);
  if (!moved) return report_error(ctl_exit::failed, moved.error().message, moved.error().hint);
  std::printf("Moved the former log to %s.\n", moved->c_str());
  return 0;
}

/// Cleans up after a failed restore. The former files have been set aside before.
void remove_restored_files(const std::string& dir) {
  std::error_code ignored;
  for (const char* made : {"node.json", "meta", "snap", "wal", "tls", "LOCK"})
    std::filesystem::remove_all(dir + "/" + made, ignored);
}

storage::result<cluster_id> restore(storage::file_system& fs, const restore_flags& flags,
                                    consensus::backup from) {
  const node_id self{flags.id};
  auto opened = storage::store::open(fs, flags.data_dir,
                                     {.owner = {self, cluster_id{}}, .salt = random_bits()});
  if (!opened) return tl::unexpected(opened.error());
  auto id = consensus::restore(
      *opened->disk, self, std::move(from),
      {.random = random_bits(), .unix_ms = unix_time_ms(), .others_are_off = flags.others_are_off});
  if (!id) remove_restored_files(flags.data_dir);
  return id;
}

/// A backup does not contain the CA, but it does contain the keys of the nodes that the CA
/// certified.
bool had_own_authority(const state::machine& machine) {
  bool had = false;
  machine.inventory()->nodes.for_each(
      [&](const state::node_usage& n) { had = had || !n.info->key().empty(); });
  return had;
}

int create_cluster(const restore_flags& flags, storage::file_system& fs, consensus::backup from) {
  const auto& dir = flags.data_dir;
  if (const auto owned = become_owner_of(dir); !owned) return report_error(owned.error());
  const auto former = from.cluster;
  if (const int code = make_room(dir, former); code != 0) return code;
  const auto size = from.machine.size();
  const bool signs = had_own_authority(from.machine);
  name_list jobs;
  for (const auto& vm : from.machine.vms_after({}, SIZE_MAX))
    if (is_job(vm->spec())) jobs.add(cli::shown_name(vm->spec()));
  const auto id = restore(fs, flags, std::move(from));
  if (!id) return report_error(ctl_exit::failed, id.error().message);
  if (signs)
    if (const auto made = net::tls_directory{dir}.bootstrap(node_id{flags.id}); !made) {
      remove_restored_files(dir);
      return report_error(ctl_exit::failed, made.error().message);
    }
  std::printf(
      "Restored %zu keys and %zu VMs of cluster %s into %s as cluster %s. Start it:\n"
      "  blixard node --id %llu --data-dir %s\n"
      "The cluster that the backup was taken from must not run any more. %s\n"
      "A VM with a disk waits until the nodes have reported their replicas. `disk recover` lists\n"
      "the VMs that are newer than the backup.\n",
      size.keys, size.vms, hex_digits(former.value()).c_str(), dir.c_str(),
      hex_digits(id->value()).c_str(), static_cast<unsigned long long>(flags.id), dir.c_str(),
      vm_start_notice(flags.others_are_off).c_str());
  if (!jobs.empty())
    std::printf("These had --ttl or --on-exit, but are no longer deleted automatically: %s\n",
                jobs.text().c_str());
  if (signs)
    std::printf(
        "The cluster has a new certificate authority: joining nodes and users need new tokens.\n"
        "`sudo blixard init --data-dir %s` starts it as the service, on this host's address.\n",
        dir.c_str());
  return 0;
}

int run_from_target(const restore_flags& flags, storage::file_system& fs) {
  const auto target = target_of(flags.source);
  if (!target) return report_error(ctl_exit::usage, target.error().message, target.error().hint);
  if (!target->warning.empty()) std::fprintf(stderr, "note: %s\n", target->warning.c_str());
  auto fetched = fetch_state(*target, flags.source);
  if (!fetched)
    return report_error(ctl_exit::failed, fetched.error().message, fetched.error().hint);
  if (const int code = create_cluster(flags, fs, std::move(fetched->state)); code != 0) return code;
  const auto before_ms = flags.source.before_ms;
  const auto earlier = before_ms == 0 ? "" : " --before '" + format_utc(before_ms) + "'";
  std::printf(
      "The backup was taken at %s. If the disks are lost too, start the node, join the\n"
      "other hosts and add their pools. This then restores the VMs, and lists what is left to do:\n"
      "  blixard backup restore --all --replace --accept-loss --others-are-off%s \\\n"
      "    --from %s --secrets %s\n",
      format_utc(fetched->taken_ms).c_str(), earlier.c_str(), cli::quote_word(target->url).c_str(),
      cli::quote_word(flags.source.secrets).c_str());
  return 0;
}

int restore_cluster(const restore_flags& flags) {
  if (const auto name = unexpected_entry(flags.data_dir); !name.empty())
    return report_error(ctl_exit::failed, flags.data_dir + " is not empty: it contains " + name,
                        "choose a node's data directory, or a new one");
  storage::posix_file_system fs;
  if (!flags.source.url.empty()) return run_from_target(flags, fs);
  auto from = consensus::read_backup(fs, flags.file);
  if (!from) return report_error(ctl_exit::failed, from.error().message);
  return create_cluster(flags, fs, std::move(*from));
}

}  // namespace

int run_restore(const strings& args) {
  restore_flags flags;
  if (const int code = parse_restore_flags(args, flags); code != 0) return code;
  if (!flags.help) return restore_cluster(flags);
  std::fputs(restore_usage, stdout);
  return 0;
}

}  // namespace blixard::apps
