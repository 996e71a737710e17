#include "runtime/backups/targets/store.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <map>
#include <nlohmann/json.hpp>
#include <sstream>

#include "messages/unique_fd.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/os/unix_time.hpp"
#include "runtime/base/text/hex.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/sha256.hpp"
#include "runtime/base/text/units.hpp"

namespace blixard::backups {
namespace {

using json = nlohmann::json;

/// The timeout for operations on all data. restic shows no progress while it loads a large index,
/// and the connection may be slow.
constexpr std::chrono::minutes long_timeout{30};
/// Longer than the connect timeout of `ssh`, whose error is more specific.
constexpr std::chrono::seconds probe_timeout{25};
constexpr std::int64_t clock_skew_ms = 15 * std::int64_t{60'000};
constexpr std::size_t id_bytes = 4;
constexpr std::string_view disk_tag = "disk=";

std::string text_in(const json& j, const char* key) {
  const auto it = j.find(key);
  return it != j.end() && it->is_string() ? it->get<std::string>() : std::string{};
}

/// Formats the tag disk=NAME:FINGERPRINT:BYTES:TIME
std::string tag_of(const pb::PackedDisk& disk) {
  return std::string{disk_tag} + disk.name() + ":" + hex_encode(disk.fingerprint()) + ":" +
         std::to_string(disk.bytes()) + ":" + std::to_string(disk.packed_ms());
}

/// Parses a disk tag. An invalid tag is ignored, so that disk is read again in the next run.
void add_disk_of(const std::string& tag, pb::StoredBackup& to) {
  if (!tag.starts_with(disk_tag)) return;
  std::istringstream parts{tag.substr(disk_tag.size())};
  const auto next = [&parts] {
    std::string part;
    std::getline(parts, part, ':');
    return part;
  };
  pb::PackedDisk disk;
  disk.set_name(next());
  disk.set_fingerprint(hex_decode(next()));
  disk.set_bytes(parse_unsigned(next(), INT64_MAX).value_or(0));
  disk.set_packed_ms(static_cast<std::int64_t>(parse_unsigned(next(), INT64_MAX).value_or(0)));
  if (disk.bytes() != 0 && disk.packed_ms() != 0 && disk.packed_ms() <= to.taken_ms())
    *to.add_disks() = std::move(disk);
}

pb::StoredBackup backup_of(const tagged& snapshot) {
  pb::StoredBackup out;
  out.set_id(snapshot.id);
  out.set_taken_ms(static_cast<std::int64_t>(snapshot.number("taken")));
  if (const auto policy = snapshot.value("policy"); is_dns_label(policy)) out.set_policy(policy);
  out.set_date(static_cast<std::uint32_t>(snapshot.number("date")));
  out.set_bytes(snapshot.number("bytes"));
  out.set_run(snapshot.number("run"));
  out.set_frozen(snapshot.has("frozen"));
  out.set_good(snapshot.has("good"));
  out.set_asked(snapshot.has("asked"));
  for (const auto& tag : snapshot.tags) add_disk_of(tag, out);
  return out;
}

std::string tags_of(const pb::StoredBackup& b) {
  auto out = "taken=" + std::to_string(b.taken_ms()) + ",run=" + std::to_string(b.run()) +
             ",policy=" + b.policy() + ",date=" + std::to_string(b.date()) +
             ",bytes=" + std::to_string(b.bytes()) + (b.frozen() ? ",frozen" : "") +
             (b.asked() ? ",asked" : "");
  for (const auto& disk : b.disks()) out += "," + tag_of(disk);
  return out;
}

}  // namespace

std::string disk_file(const std::string& disk) {
  return disk.empty() ? "disk.qcow2" : "disk-" + disk + ".qcow2";
}

std::string path_of_vm(std::uint64_t cluster, std::string_view tenant, std::string_view vm,
                       std::uint64_t vm_id) {
  sha256 hash;
  hash.add(hex_digits(cluster) + hex_digits(vm_id));
  return std::string{tenant} + "/" + std::string{vm} + "." +
         hex_encode(hash.end().substr(0, id_bytes));
}

std::string path_of_cluster(std::uint64_t cluster) { return "clusters/" + hex_digits(cluster); }

bool is_future_dated(const pb::StoredBackup& backup, std::int64_t now_ms) {
  return backup.taken_ms() - now_ms > clock_skew_ms;
}

void sort_oldest_first(std::vector<pb::StoredBackup>& all, std::int64_t now_ms) {
  std::ranges::stable_sort(all, {}, &pb::StoredBackup::taken_ms);
  // The backups of each cluster are rearranged among the positions that their times gave them.
  std::map<std::uint64_t, std::vector<std::size_t>> positions;
  for (std::size_t i = 0; i < all.size(); ++i)
    if (all[i].run() != 0 || is_future_dated(all[i], now_ms))
      positions[all[i].store().cluster()].push_back(i);
  for (const auto& [cluster, own] : positions) {
    std::vector<pb::StoredBackup> by_run;
    by_run.reserve(own.size());
    for (const auto i : own) by_run.push_back(std::move(all[i]));
    std::ranges::stable_sort(by_run, {}, &pb::StoredBackup::run);
    for (std::size_t i = 0; i < own.size(); ++i) all[own[i]] = std::move(by_run[i]);
  }
}

std::string tagged::value(std::string_view name) const {
  const auto begin = std::string{name} + "=";
  const auto it = std::ranges::find_if(tags, [&](const auto& t) { return t.starts_with(begin); });
  return it == tags.end() ? std::string{} : it->substr(begin.size());
}

std::uint64_t tagged::number(std::string_view name) const {
  return parse_unsigned(value(name), INT64_MAX).value_or(0);
}

bool tagged::has(std::string_view tag) const { return std::ranges::find(tags, tag) != tags.end(); }

// ---------------------------------------------------------------- reading

failure store::parse_failure() const {
  return failure_of({problem::other, "its output could not be parsed"}, target_, path_);
}

store::done store::probe() const {
  if (target_.type == backup_target::kind::directory) return {};
  return run_restic(target_, path_, {{"cat", "config", "--no-lock"}, probe_timeout}, options_)
      .map([](const std::string&) {});
}

tl::expected<std::vector<tagged>, failure> store::snapshots() const {
  const auto output = run_restic(target_, path_, {{"snapshots", "--json", "--no-lock"}}, options_);
  if (!output) return tl::unexpected(output.error());
  const auto all = json::parse(*output, nullptr, false);
  if (!all.is_array() && !all.is_null()) return tl::unexpected(parse_failure());
  std::vector<tagged> out;
  for (const auto& one : all) {
    tagged snapshot{text_in(one, "id"), {}, text_in(one, "original")};
    if (hex_decode(snapshot.id).empty()) return tl::unexpected(parse_failure());
    for (const auto& tag : one.value("tags", json::array()))
      if (tag.is_string()) snapshot.tags.push_back(tag.get<std::string>());
    out.push_back(std::move(snapshot));
  }
  return out;
}

/// Snapshots that were added by hand lack our tags and are ignored.
tl::expected<std::vector<pb::StoredBackup>, failure> store::list() const {
  const auto all = snapshots();
  if (!all) return tl::unexpected(all.error());
  std::vector<pb::StoredBackup> out;
  for (const auto& snapshot : *all) {
    auto backup = backup_of(snapshot);
    if (backup.taken_ms() == 0) continue;
    backup.mutable_store()->set_url(target_.url);
    backup.mutable_store()->set_path(path_);
    out.push_back(std::move(backup));
  }
  sort_oldest_first(out, unix_time_ms());
  return out;
}

tl::expected<std::string, failure> store::read(const std::string& id,
                                               const std::string& file) const {
  return run_restic(target_, path_,
                    {.words = {"dump", "--no-lock", id, file},
                     .timeout = long_timeout,
                     .output_max_bytes = file_max_bytes},
                    options_);
}

store::done store::dump(const std::string& id, const std::string& file, const std::string& to,
                        std::uint64_t max_bytes) const {
  const unique_fd fd{::open(to.c_str(), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600)};
  if (!fd) return tl::unexpected(failure{system_error("cannot create " + to)});
  const auto output = run_restic(target_, path_,
                                 {.words = {"dump", "--no-lock", id, file},
                                  .timeout = long_timeout,
                                  .output = fd.get(),
                                  .output_max_bytes = max_bytes},
                                 options_);
  if (output) return {};
  ::unlink(to.c_str());
  if (output.error().cause != problem::full) return tl::unexpected(output.error());
  return tl::unexpected(failure{system_error("cannot write " + to, ENOSPC)});
}

// ---------------------------------------------------------------- writing

tl::expected<std::string, failure> store::write(const restic_call& call) const {
  auto output = run_restic(target_, path_, call, options_);
  const auto retry_after = [&](std::vector<std::string> unlock) {
    output = run_restic(target_, path_, {std::move(unlock)}, options_);
    if (output) output = run_restic(target_, path_, call, options_);
  };
  const auto is_locked = [&] { return !output && output.error().cause == problem::locked; };
  if (is_locked()) retry_after({"unlock"});
  if (is_locked() && lock_policy_ == locks::remove_all_locks)
    retry_after({"unlock", "--remove-all"});
  return output;
}

store::done store::change(const restic_call& call) const {
  return write(call).map([](const std::string&) {});
}

store::done store::create() const { return change({{"init"}}); }

/// Passes files instead of a pipe. If a pipe's writer died, restic would store the partial data as
/// a complete backup.
tl::expected<store::added, failure> store::add(const std::string& directory,
                                               const std::string& host,
                                               const pb::StoredBackup& about,
                                               const std::string& parent) const {
  restic_call call{.words = {"backup", "--json"}, .timeout = long_timeout, .directory = directory};
  if (parent.empty())
    call.words.emplace_back("--force");
  else
    call.words.insert(call.words.end(), {"--parent", parent, "--ignore-inode", "--ignore-ctime"});
  call.words.insert(call.words.end(), {"--host", host, "--tag", tags_of(about), "."});
  const auto output = write(call);
  if (!output) return tl::unexpected(output.error());
  const auto at = std::min(output->rfind(R"({"message_type":"summary")"), output->size());
  const auto summary = json::parse(output->substr(at, output->find('\n', at) - at), nullptr, false);
  const auto id = text_in(summary, "snapshot_id");
  if (hex_decode(id).empty()) return tl::unexpected(parse_failure());
  return added{id, summary.value("data_added", std::uint64_t{0}),
               summary.value("files_unmodified", std::uint64_t{0})};
}

store::done store::note(const std::vector<std::string>& tags) const {
  restic_call call{.words = {"backup", "--quiet", "--force", "--stdin", "--host", "blixard"},
                   .input = "see the tags\n"};
  for (const auto& tag : tags) call.words.insert(call.words.end(), {"--tag", tag});
  return change(call);
}

store::done store::check(std::uint32_t part, std::uint32_t parts) const {
  restic_call call{{"check"}, long_timeout};
  if (part != 0)
    call.words.push_back("--read-data-subset=" + std::to_string(part) + "/" +
                         std::to_string(parts));
  return change(call);
}

/// Checks the result, because restic exits with 0 if it could not write. The snapshot gets a new
/// id.
store::done store::mark_good(const std::string& id) const {
  const auto all = change({{"tag", "--add", "good", id}}).and_then([&] { return snapshots(); });
  if (!all) return tl::unexpected(all.error());
  const auto is_marked = [&id](const tagged& snapshot) {
    return snapshot.has("good") &&
           (snapshot.original.starts_with(id) || snapshot.id.starts_with(id));
  };
  if (std::ranges::any_of(*all, is_marked)) return {};
  return tl::unexpected(
      failure_of({problem::other, "the backup could not be marked as good"}, target_, path_));
}

/// Deletes by id, because one mistake in restic's own retention flags could delete all backups.
store::done store::forget(const std::vector<std::string>& ids) const {
  if (ids.empty()) return {};
  restic_call call{{"forget"}, long_timeout};
  call.words.insert(call.words.end(), ids.begin(), ids.end());
  return change(call);
}

store::done store::prune(bool may_repack) const {
  restic_call call{{"prune"}, long_timeout};
  if (!may_repack) call.words.emplace_back("--max-repack-size=0");
  return change(call);
}

}  // namespace blixard::backups
