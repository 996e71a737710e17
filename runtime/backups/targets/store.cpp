#include "runtime/backups/targets/store.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <map>
#include <nlohmann/json.hpp>
#include <optional>
#include <ranges>
#include <set>
#include <thread>

#include "messages/domain/error_details.hpp"
#include "messages/unique_fd.hpp"
#include "runtime/backups/targets/restic_cache.hpp"
#include "runtime/base/files/sparse.hpp"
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
constexpr std::string_view omitted_tag = "without=";

std::string text_in(const json& j, const char* key) {
  const auto it = j.find(key);
  return it != j.end() && it->is_string() ? it->get<std::string>() : std::string{};
}

/// Takes a line of `restic ls`. The owner must be able to read and delete what it describes.
bool is_plain_entry(const json& entry) {
  constexpr std::uint64_t go_setuid_bit = 1U << 23U;
  const auto type = text_in(entry, "type");
  if (!text_in(entry, "path").starts_with('/') || (type != "dir" && type != "file") ||
      !entry.value("mode", json{}).is_number_unsigned())
    return false;
  const auto mode = entry["mode"].get<std::uint64_t>();
  const std::uint64_t needed = type == "dir" ? 0700 : 0400;
  return (mode & (needed | go_setuid_bit)) == needed;
}

pb::StoredBackup backup_of(const tagged& snapshot) {
  pb::StoredBackup out;
  out.set_id(snapshot.id);
  out.set_taken_ms(static_cast<std::int64_t>(snapshot.number("taken")));
  for (const auto* tag : {"policy", "owner"})  // earlier releases wrote either
    if (const auto policy = snapshot.value(tag); is_dns_label(policy)) out.set_policy(policy);
  out.set_date(static_cast<std::uint32_t>(snapshot.number("date")));
  out.set_bytes(snapshot.number("bytes"));
  out.set_run(snapshot.number("run"));
  out.set_frozen(snapshot.has("frozen"));
  out.set_good(snapshot.has("good"));
  out.set_asked(snapshot.has("asked"));
  out.set_has_layers(snapshot.has("layers"));
  out.set_is_protected(snapshot.has("protected"));
  out.set_stopped(snapshot.has("stopped"));
  out.set_doubted(snapshot.has("doubted"));
  out.set_malformed(snapshot.has("malformed"));
  out.set_cleared(snapshot.has("cleared"));
  for (const auto& tag : snapshot.tags)
    if (tag.starts_with(omitted_tag) && is_dns_label(tag.substr(omitted_tag.size())))
      out.add_omitted_disks(tag.substr(omitted_tag.size()));
  out.set_damaged(out.doubted() || out.malformed() || snapshot.has("damaged"));
  out.mutable_provenance()->set_blixard(snapshot.value("blixard"));
  out.mutable_provenance()->set_qemu(snapshot.value("qemu"));
  out.mutable_provenance()->set_replicas_differed(snapshot.has("unequal"));
  return out;
}

std::string tags_of(const pb::StoredBackup& b) {
  const auto if_known = [](const char* tag, const std::string& value) {
    return value.empty() ? value : tag + value;
  };
  std::string omitted;
  for (const auto& disk : b.omitted_disks()) omitted.append(",").append(omitted_tag).append(disk);
  return "taken=" + std::to_string(b.taken_ms()) + ",run=" + std::to_string(b.run()) +
         ",policy=" + b.policy() + ",date=" + std::to_string(b.date()) +
         ",bytes=" + std::to_string(b.bytes()) + (b.frozen() ? ",frozen" : "") +
         (b.asked() ? ",asked" : "") + (b.has_layers() ? ",layers" : "") +
         (b.stopped() ? ",stopped" : "") + if_known(",blixard=", b.provenance().blixard()) +
         if_known(",qemu=", b.provenance().qemu()) +
         (b.provenance().replicas_differed() ? ",unequal" : "") + omitted;
}

}  // namespace

const char* manifest_file(const pb::StoredBackup& backup) {
  return backup.has_layers() ? layers_manifest_file : "disk.qcow2.json";
}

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

std::string path_of_vm(std::uint64_t cluster, const pb::Vm& vm) {
  return path_of_vm(cluster, vm.spec().tenant(),
                    vm.first_name().empty() ? vm.spec().name() : vm.first_name(), vm.id());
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

tl::expected<std::vector<tagged>, failure> store::snapshots(bool* has_omitted) const {
  const restic_call call{.words = {"snapshots", "--json", "--no-lock"}, .has_omitted = has_omitted};
  auto output = run_restic(target_, path_, call, options_);
  // Another restic may have replaced the file meanwhile, to change its tags.
  if (output && has_omitted != nullptr && *has_omitted)
    output = run_restic(target_, path_, call, options_);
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
tl::expected<std::vector<pb::StoredBackup>, failure> store::list(bool* has_omitted) const {
  const auto all = snapshots(has_omitted);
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

tl::expected<std::string, failure> store::read(const pb::StoredBackup& backup,
                                               const std::string& file,
                                               std::uint64_t max_bytes) const {
  std::string out;
  const auto append = [&out](std::string_view bytes) {
    out += bytes;
    return true;
  };
  return stream(backup, file, append, max_bytes).map([&] { return std::move(out); });
}

tl::expected<std::vector<std::string>, failure> store::index_files() const {
  return run_restic(target_, path_, {{"list", "index", "--no-lock"}}, options_)
      .map([](const std::string& lines) {
        auto out = lines | std::views::split('\n') | std::ranges::to<std::vector<std::string>>();
        std::ranges::sort(out);
        return out;
      });
}

/// A prune replaces the index files before it deletes any data. A failure is therefore the backup's
/// fault only if those files were the same before and after it. `sink` gets each byte once.
/// The cache may be full or damaged itself, so only the first attempt uses it.
store::done store::read_despite_prunes(const pb::StoredBackup& backup, const byte_sink& sink,
                                       const read_fn& read) const {
  std::uint64_t passed = 0;
  const auto resume = [&](restic_cache* cache) {
    const auto pass_on = [&, known = passed](std::string_view bytes) mutable {
      const auto skipped = std::min<std::uint64_t>(known, bytes.size());
      known -= skipped;
      bytes.remove_prefix(skipped);
      passed += bytes.size();
      return sink(bytes);
    };
    return read(pass_on, cache);
  };
  std::optional<std::vector<std::string>> index;
  for (int repeats = 0; repeats <= repeated_reads_max; ++repeats) {
    const bool uses_cache =
        repeats == 0 && options_.cache != nullptr && options_.cache->is_usable();
    auto result = resume(uses_cache ? options_.cache : nullptr);
    if (!result && uses_cache && options_.cache->may_have_caused(result.error()))
      result = resume(nullptr);
    if (result || !blames_backup(result.error())) return result;
    auto now = index_files();
    if (!now) return tl::unexpected(now.error());
    if (std::exchange(index, *now) != *now) continue;
    const auto left = list();
    if (!left) return tl::unexpected(left.error());
    if (std::ranges::contains(*left, backup.taken_ms(), &pb::StoredBackup::taken_ms)) return result;
    return tl::unexpected(failure{make_error(
        errc::not_found, "the backup was deleted while it was read", "see `backup list`")});
  }
  return tl::unexpected(failure{make_error(
      errc::invalid_state, "the repository " + path_ + " has kept changing while it was read",
      "run the command again when no backup or prune is writing to it")});
}

/// `backup protect` may have changed the backup's id meanwhile. It is then found by its tags, for
/// which restic must read all snapshots.
store::done store::stream(const pb::StoredBackup& backup, const std::string& path,
                          const byte_sink& sink, std::uint64_t max_bytes) const {
  return read_despite_prunes(backup, sink, [&](const byte_sink& take, restic_cache* cache) {
    bool has_begun = false;
    const auto dump_of = [&](std::vector<std::string> words) {
      words.insert(words.begin(), {"dump", "--no-lock"});
      words.push_back(path);
      const auto pass_on = [&](std::string_view bytes) {
        has_begun = has_begun || !bytes.empty();
        return take(bytes);
      };
      return run_restic(target_, path_,
                        {.words = std::move(words),
                         .timeout = long_timeout,
                         .sink = pass_on,
                         .output_max_bytes = max_bytes,
                         .cache = cache},
                        options_)
          .map([](const std::string&) {});
    };
    auto by_id = dump_of({backup.id()});
    if (by_id || has_begun || by_id.error().cause != problem::other) return by_id;
    auto by_tags = dump_of({"--tag", "good,taken=" + std::to_string(backup.taken_ms()), "latest"});
    return by_tags || has_begun ? by_tags : by_id;
  });
}

store::done store::dump(const pb::StoredBackup& backup, const std::string& file,
                        const std::string& to, std::uint64_t max_bytes) const {
  const unique_fd fd{::open(to.c_str(), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600)};
  if (!fd) return tl::unexpected(failure{system_error("cannot create " + to)});
  tl::expected<void, error> written;
  std::uint64_t size = 0;
  const auto append = [&](std::string_view bytes) {
    written = write_sparse(fd.get(), std::exchange(size, size + bytes.size()), bytes);
    return written.has_value();
  };
  auto dumped = stream(backup, file, append, max_bytes);
  if (!written) dumped = tl::unexpected(failure{written.error()});
  if (!dumped) ::unlink(to.c_str());
  return dumped;
}

store::done store::check_files(const pb::StoredBackup& backup,
                               const std::map<std::string, std::uint64_t>& files) const {
  std::set<std::string> found;
  std::string line;
  bool is_valid = true;
  const auto take = [&](std::string_view bytes) {
    for (const char c : bytes) {
      if (c != '\n') {
        line += c;
        continue;
      }
      const auto entry = json::parse(std::exchange(line, {}), nullptr, false);
      if (entry.is_object() && entry.contains("tree")) continue;  // the snapshot itself
      is_valid = is_valid && is_plain_entry(entry);
      const auto wanted = is_valid ? files.find(text_in(entry, "path").substr(1)) : files.end();
      if (wanted != files.end())
        is_valid = entry["type"] == "file" && entry.value("size", json{}) == wanted->second &&
                   found.insert(wanted->first).second;
    }
    return is_valid = is_valid && line.size() < limits::MiB;
  };
  const auto listed =
      read_despite_prunes(backup, take, [&](const byte_sink& sink, restic_cache* cache) {
        return run_restic(target_, path_,
                          {.words = {"ls", "--json", "--no-lock", backup.id()},
                           .timeout = long_timeout,
                           .sink = sink,
                           .output_max_bytes = 4 * limits::GiB,
                           .cache = cache},
                          options_)
            .map([](const std::string&) {});
      });
  if (is_valid && !listed) return tl::unexpected(listed.error());
  if (is_valid && found.size() == files.size()) return {};
  return tl::unexpected(failure{
      make_error(errc::invalid_state, "the backup is damaged: its files do not match its index", {},
                 {.cause = error_cause::malformed_backup}),
      problem::damaged});
}

store::done store::extract(const pb::StoredBackup& backup, const std::vector<std::string>& files,
                           const std::string& to) const {
  restic_call call{{"restore", "--no-lock", "--verify", "--target", to, backup.id()}, long_timeout};
  call.cpus = cpus_for_backup(std::thread::hardware_concurrency());
  for (const auto& file : files) call.words.push_back("--include=/" + file);
  call.output_directory = to;
  return read_despite_prunes(backup, {}, [&](const byte_sink&, restic_cache* cache) {
    call.cache = cache;
    return run_restic(target_, path_, call, options_).map([](const std::string&) {});
  });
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

store::done store::keep_only_key_for(const std::string& passphrase) const {
  const auto output = write({{"key", "list", "--json"}});
  if (!output) return tl::unexpected(output.error());
  const auto keys = json::parse(*output, nullptr, false);
  if (!keys.is_array()) return tl::unexpected(parse_failure());
  for (const auto& key : keys) {
    const auto id = text_in(key, "id");
    if (hex_decode(id).empty()) return tl::unexpected(parse_failure());
    if (key.value("current", json{}) == true) continue;
    if (auto removed = change({{"key", "remove", id}}); !removed) return removed;
  }
  return change(
      {.words = {"key", "passwd", "--new-password-file", "/dev/fd/0"}, .input = passphrase});
}

/// Passes files instead of a pipe. If a pipe's writer died, restic would store the partial data as
/// a complete backup.
tl::expected<store::added, failure> store::add(const std::string& directory,
                                               const std::string& host,
                                               const pb::StoredBackup& about,
                                               const std::string& parent) const {
  restic_call call{.words = {"backup", "--json"}, .timeout = long_timeout, .directory = directory};
  call.cpus = cpus_for_backup(std::thread::hardware_concurrency());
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

tl::expected<pb::StoredBackup, failure> store::protect(const pb::StoredBackup& backup,
                                                       bool on) const {
  const auto all =
      change({{"tag", on ? "--add" : "--remove", "protected", backup.id()}}).and_then([&] {
        return list();
      });
  if (!all) return tl::unexpected(all.error());
  for (const auto& one : *all)
    if (one.good() && one.taken_ms() == backup.taken_ms() && one.is_protected() == on) return one;
  return tl::unexpected(
      failure_of({problem::other, "the backup's tags could not be changed"}, target_, path_));
}

store::done store::mark_damaged(const pb::StoredBackup& backup) const {
  const auto only_this = "good,taken=" + std::to_string(backup.taken_ms());
  const auto all =
      change({{"tag", "--add", "doubted", "--tag", "good"}})
          .and_then([&] {
            return change({{"tag", "--add", backup.malformed() ? "damaged,malformed" : "damaged",
                            "--tag", only_this}});
          })
          .and_then([&] { return list(); });
  if (!all) return tl::unexpected(all.error());
  if (std::ranges::all_of(*all, [](const auto& b) { return b.doubted() || !b.good(); })) return {};
  return tl::unexpected(
      failure_of({problem::other, "the backups' tags could not be changed"}, target_, path_));
}

store::done store::clear_damage(bool is_abandoned) const {
  restic_call call{{"tag", "--remove", "doubted,damaged", "--tag", "good"}};
  if (is_abandoned) call.words.insert(call.words.end(), {"--add", "cleared"});
  return change(call);
}

store::done store::withdraw_clearance() const {
  return change({{"tag", "--remove", "cleared", "--tag", "cleared"}});
}

/// Deletes by id, because one mistake in restic's own retention flags could delete all backups.
store::done store::forget(const std::vector<std::string>& ids) const {
  if (ids.empty()) return {};
  restic_call call{{"forget"}, long_timeout};
  call.words.insert(call.words.end(), ids.begin(), ids.end());
  const auto left = change(call).and_then([this] { return snapshots(); });
  if (!left) return tl::unexpected(left.error());
  const auto is_same = [](const tagged& one, const std::string& id) {
    return one.id.starts_with(id);
  };
  if (std::find_first_of(left->begin(), left->end(), ids.begin(), ids.end(), is_same) ==
      left->end())
    return {};
  return tl::unexpected(failure_of(
      {problem::other, "the target still lists a backup after its deletion"}, target_, path_));
}

store::done store::prune(bool may_repack) const {
  restic_call call{{"prune"}, long_timeout};
  if (!may_repack) call.words.emplace_back("--max-repack-size=0");
  return change(call);
}

}  // namespace blixard::backups
