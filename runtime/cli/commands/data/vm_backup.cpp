// `backup create` into local files: a standard qcow2 file for each disk, and a manifest with the
// VM's settings (manifest.hpp). `vm export` adds more files (export_directory.hpp). This file also
// defines the commands `backup restore`, `backup test`, `backup attach` and `backup detach`.
//
//   snapshot (backup_create.hpp) ─► write chunks to temporary files ─► hash ─► rename all files
#include <algorithm>
#include <array>
#include <filesystem>
#include <map>
#include <optional>

#include "messages/domain/firmware.hpp"
#include "messages/limits.hpp"
#include "runtime/backups/archive/manifest.hpp"
#include "runtime/backups/archive/qcow2_file.hpp"
#include "runtime/base/files/atomic_file.hpp"
#include "runtime/base/os/entropy.hpp"
#include "runtime/base/os/home.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/sha256.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/data/backup_create.hpp"
#include "runtime/cli/commands/data/vm_backup.hpp"
#include "runtime/cli/commands/imports/export_directory.hpp"
#include "runtime/cli/commands/vm/vm.hpp"
#include "runtime/cli/core/node_job.hpp"

namespace blixard::cli {
namespace {

using namespace build;
namespace fs = std::filesystem;

constexpr std::size_t download_window = 8;  // the same as in upload.cpp
constexpr std::uint64_t hash_step_bytes = 16 * limits::MiB;
constexpr std::array create_args{arg_spec{.name = "VM", .kind = completes::vm},
                                 arg_spec{.name = "FILE|DIRECTORY", .kind = completes::file}};
constexpr std::array vm_export_args{arg_spec{.name = "VM", .kind = completes::vm},
                                    arg_spec{.name = "DIRECTORY", .kind = completes::file}};
constexpr std::array restore_args{
    arg_spec{.name = "FILE", .kind = completes::file, .optional = true},
    arg_spec{.name = "VM", .kind = completes::name, .optional = true}};
constexpr std::array test_args{arg_spec{.name = "VM", .kind = completes::vm}};
constexpr std::array backup_flags{flag_spec{.name = "--limit-download",
                                            .value = "SIZE",
                                            .help = "maximum download per second, such as 10M",
                                            .by_default = "none"},
                                  freeze_flag, tenant, time_limit};
constexpr std::array detach_flags{tenant};

result create_backup(const invocation& i, const request_context& c) {
  if (auto ok = check_vm(i); !ok) return tl::unexpected(ok.error());
  if (const auto seconds = freeze_seconds_of(i); !seconds) return tl::unexpected(seconds.error());
  if (const auto rate = download_rate_of(i); !rate) return tl::unexpected(rate.error());
  pb::Query query;
  query.mutable_vm_show()->set_tenant(tenant_of(i));
  query.mutable_vm_show()->set_name(i.args[0]);
  return make_request(frame_kind::query, query, c);
}

// ---------------------------------------------------------------- file names

/// Formats a time for a file name, such as 20261222-180632Z.
std::string text_of_time(std::int64_t now_ms) {
  auto time = format_utc(now_ms);
  std::erase_if(time, [](char c) { return c == ':' || c == '-'; });
  std::ranges::replace(time, ' ', '-');
  return time;
}

/// Returns true if `name` is a temporary file of an unfinished backup of `vm`. Such names have the
/// form VM-TIMESTAMP...tmp, which no other program is likely to use.
bool is_unfinished_backup(const std::string& vm, const std::string& name) {
  const auto begin = vm + "-";
  if (!name.starts_with(begin) || !name.ends_with(".tmp")) return false;
  const auto sample = text_of_time(1);  // a sample timestamp; 0 would mean "no time"
  const auto time = std::string_view{name}.substr(begin.size(), sample.size());
  return std::ranges::equal(time, sample, [](char a, char b) {
    return (a >= '0' && a <= '9') == (b >= '0' && b <= '9') && (b != '-' || a == '-');
  });
}

/// Returns the path of the backup. If the argument is a directory, the file name consists of the
/// VM's name, the time, and the tenant unless it is the default.
std::string backup_path_for(const invocation& i, std::int64_t now_ms) {
  const auto path = expand_home(i.args[1], home_directory());
  std::error_code ignored;
  if (!fs::is_directory(path, ignored)) return path;
  remove_abandoned(path,
                   [&](const std::string& name) { return is_unfinished_backup(i.args[0], name); });
  const auto tenant_suffix = tenant_of(i) == default_tenant ? std::string{} : "." + tenant_of(i);
  return (fs::path(path) / (i.args[0] + "-" + text_of_time(now_ms) + tenant_suffix + ".qcow2"))
      .string();
}

/// Checks that the directory exists, and that the backup would overwrite only an earlier backup or
/// an empty file.
checked check_destination(const std::string& path) {
  std::error_code ignored;
  if (const auto directory = fs::path(path).parent_path();
      !directory.empty() && fs::status(directory, ignored).type() == fs::file_type::not_found)
    return refuse("the directory " + directory.string() + " does not exist",
                  "create it, or name another directory", errc::not_found);
  const bool is_backup = fs::exists(archive::manifest_of(path), ignored);
  if (is_backup || !fs::exists(path, ignored)) return {};
  if (fs::is_regular_file(path, ignored) && fs::file_size(path, ignored) == 0) return {};
  return refuse(
      path + " exists and is not a VM backup: " + archive::manifest_of(path) + " is missing",
      "the file may be a disk of another backup: choose another name, or delete the file first",
      errc::conflict);
}

// ---------------------------------------------------------------- the procedure

class backup_create final : public backup_download {
 public:
  using backup_download::backup_download;

  task::step start(task_clock now) override {
    if (auto ok = check_vm(inv_); !ok) return finish_with(ok.error());
    if (inv_.spec->verb == "export")
      export_.emplace(expand_home(inv_.args[1], home_directory()), inv_.args[0]);
    path_ = export_ ? export_->path_of(".qcow2") : backup_path_for(inv_, now.wall_ms);
    // Check that the file can be written before the node does any work.
    const auto is_free = export_ ? export_->open() : check_destination(path_);
    if (auto begun = is_free.and_then([&] { return begin_file({}); }); !begun)
      return finish_with(begun.error());
    auto first = backup_download::start(now);
    if (const auto former = archive::read_manifest(path_))
      first.note = "once complete, this backup replaces the backup of " +
                   printable(shown_name(former->spec)) + " from " + format_utc(former->taken_ms) +
                   " in " + path_;
    return first;
  }

 private:
  task::step begin_copy(std::size_t which) override {
    requests_sent_ = which;
    return begin_disk();
  }

  task::step abort_backup(command_result why) {
    files_.clear();
    return release_snapshot(std::move(why));
  }

  tl::expected<void, error> begin_file(const std::string& disk) {
    const auto id = random_bits();
    const bool is_system_disk = disk.empty();
    auto path = is_system_disk ? path_ : archive::path_beside(path_, disk, id);
    files_.push_back(std::make_unique<archive::qcow2_file>(
        path, id, is_system_disk ? std::string{} : path_ + ".disk-" + disk + ".tmp"));
    manifest_.files.push_back({.disk = disk, .path = std::move(path), .id = id});
    return files_.back()->begin();
  }

  task::step begin_disk() {
    next_offset_ = 0;
    if (disk_ != 0)
      if (auto begun = begin_file(disk().disk()); !begun)
        return abort_backup(result_of(begun.error()));
    return continue_copy();
  }

  /// Keeps several requests in flight. Replies arrive in any order, because a busy node rejects the
  /// latest requests first.
  task::step continue_copy() override {
    task::step out{.what = task::step::kind::send};
    while (in_flight_.size() < download_window &&
           (!retries_.empty() || next_offset_ < disk().bytes())) {
      auto at = next_offset_;
      if (retries_.empty()) {
        next_offset_ += chunk_bytes;
      } else {
        at = retries_.back();
        retries_.pop_back();
      }
      in_flight_.emplace(requests_sent_++, at);
      out.send.push_back(snapshot_node_query(read_at(disk(), at)));
    }
    out.progress =
        progress_text("receiving", "backup of " + inv_.args[0],
                      std::min(in_flight_.begin()->second, disk().bytes()), disk().bytes());
    return out;
  }

  task::step on_chunk(std::size_t which, command_result got) override {
    const auto at = in_flight_.extract(which).mapped();
    if (got.ok()) {
      tries_ = 0;
      if (auto written = write_chunk(at, got.answer->piece()); !written)
        failed_ = result_of(written.error());
    } else if (is_transient_failure(got) && ++tries_ <= tries_max) {
      retries_.push_back(at);
    } else {
      failed_ = std::move(got);
    }
    const bool waits = failed_ || !retries_.empty();  // drain all requests in flight first
    if (waits && !in_flight_.empty()) return {.what = task::step::kind::send};
    if (failed_) return abort_backup(std::move(*failed_));
    if (waits) return {.what = task::step::kind::wait, .wait_ms = try_again_ms};
    return in_flight_.empty() && next_offset_ >= disk().bytes() ? end_disk() : continue_copy();
  }

  /// Writes a chunk to the file. If there is a hole, the data starts after the requested offset.
  tl::expected<void, error> write_chunk(std::uint64_t at, const pb::FilePiece& chunk) {
    const auto end = std::min(at + chunk_bytes, disk().bytes());
    if (chunk.offset() < at || chunk.offset() + chunk.data().size() > std::max(end, chunk.offset()))
      return tl::unexpected(
          make_error(errc::internal, "the node sent the wrong chunk of the backup"));
    if (chunk.data().empty()) {  // a hole: skip ahead to its end
      next_offset_ = std::max(next_offset_, chunk.offset() / chunk_bytes * chunk_bytes);
      return {};
    }
    if (export_ && is_firmware(disk())) export_->add_firmware(chunk.offset(), chunk.data());
    // Align to a qcow2 cluster, because holes in the node's file system need not be aligned.
    const auto before = chunk.offset() % archive::qcow2_file::cluster_bytes;
    if (before == 0) return files_.back()->put(chunk.offset(), chunk.data());
    return files_.back()->put(chunk.offset() - before, std::string(before, '\0') + chunk.data());
  }

  task::step end_disk() {
    const auto done = files_.back()->end(disk().disk_bytes());
    manifest_.files.back().disk_bytes = disk().disk_bytes();
    manifest_.files.back().bytes = files_.back()->bytes();
    if (done && ++disk_ < image_.files_size()) return begin_disk();
    return done ? release_snapshot(std::move(end_)) : abort_backup(result_of(done.error()));
  }

  /// Hashes the files as they are stored locally. This can take minutes, so each call hashes only a
  /// part.
  task::step conclude() override {
    auto& file = *files_[files_hashed_];
    std::string read_buffer(limits::MiB, '\0');
    for (const auto until = hash_offset_ + hash_step_bytes; hash_offset_ < until;) {
      const auto got = file.file().read(hash_offset_, read_buffer);
      if (!got) return finish_with(got.error());
      hash_.add({read_buffer.data(), *got});
      hash_offset_ += *got;
      if (*got == read_buffer.size()) continue;
      manifest_.files[files_hashed_].sha256 = std::exchange(hash_, sha256{}).end();
      hash_offset_ = 0;
      if (++files_hashed_ == files_.size()) return finish();
      break;
    }
    return {.what = task::step::kind::wait,
            .progress = progress_text("checking", "backup of " + inv_.args[0], hash_offset_,
                                      files_[files_hashed_]->bytes())};
  }

  task::step finish_export(export_directory& to) {
    const auto done =
        to.write(vm_, manifest_).and_then([&] { return rename_all_into_place(); }).and_then([&] {
          return to.rename_into_place();
        });
    if (!done) return finish_with(done.error());
    auto answer = std::make_shared<pb::Answer>();
    answer->mutable_lines()->mutable_lines()->Assign(to.lost().begin(), to.lost().end());
    end_.answer = std::move(answer);
    end_.text = to.script();
    return finish_with(std::move(end_));
  }

  task::step finish() {
    if (export_) return finish_export(*export_);
    if (auto placed = rename_all_into_place(); !placed) return finish_with(placed.error());
    end_.text = path_ + "\n";
    return finish_with(std::move(end_));
  }

  /// Renames all files into place. An earlier backup stays intact until the new backup is complete.
  tl::expected<void, error> rename_all_into_place() {
    const auto previous_manifest = archive::read_manifest(path_);
    atomic_file manifest_file{archive::manifest_of(path_)};
    auto done = manifest_file.begin()
                    .and_then([&] { return manifest_file.write(0, text_of(manifest_)); })
                    .and_then([&] { return manifest_file.end(); });
    // Attached disks go first: their unique names are not in use until the manifest lists them.
    for (std::size_t i = files_.size(); done && i-- > 0;)
      done = files_[i]->file().rename_into_place();
    if (done) done = manifest_file.place();
    if (!done) {
      for (std::size_t i = 1; i < manifest_.files.size(); ++i) {
        std::error_code ignored;
        fs::remove(manifest_.files[i].path, ignored);
      }
      return done;
    }
    if (previous_manifest) archive::remove_files_of(*previous_manifest, manifest_);
    return done;
  }

  std::optional<export_directory> export_;  // outlives the temporary files in it
  std::string path_;                        // the file of the VM's system disk
  std::vector<std::unique_ptr<archive::qcow2_file>>
      files_;                                       // in manifest order; the last is being written
  std::uint64_t next_offset_ = 0;                   // disk offset of the next request
  std::size_t requests_sent_ = 0;                   // number of requests sent so far
  std::map<std::size_t, std::uint64_t> in_flight_;  // offsets in flight, by request number
  std::vector<std::uint64_t> retries_;              // offsets to request again
  std::optional<command_result> failed_;
  int tries_ = 0;
  std::size_t files_hashed_ = 0;   // number of files that are hashed
  std::uint64_t hash_offset_ = 0;  // offset in the file being hashed
  sha256 hash_;
};

std::unique_ptr<procedure> make_backup_create(const procedure_plan& plan) {
  auto work =
      plan.inv.stream != nullptr ? make_backup_stream(plan) : std::make_unique<backup_create>(plan);
  return within_time_limit(plan, std::move(work));
}

/// The answer's lines are what the export lacks, and the result's text is the script for libvirt.
std::string vm_export_text(const command_result& r, const invocation& inv,
                           std::size_t /*columns*/) {
  auto out = "exported VM " + inv.args[0] + ", without:\n";
  for (const auto& line : r.answer->lines().lines()) out += "  " + printable(line) + "\n";
  return out + "to add it to libvirt, run as root:\n" + r.text;
}

json vm_export_json(const command_result& r, const invocation* /*inv*/) {
  const auto& lost = r.answer->lines().lines();
  return {{"lost", json(std::vector(lost.begin(), lost.end()))}, {"script", r.text}};
}

}  // namespace

const resource& vm_export_resource() {
  static const resource all{
      .commands = {{"vm", "export", vm_export_args, backup_flags,
                    "copy a VM into DIRECTORY, with a domain file for libvirt",
                    "vm export web /var/lib/libvirt/images/web", contract::change(harmless),
                    action::request, create_backup, make_backup_create}},
      .views = {{pb::Answer::kLinesFieldNumber, vm_export_text, vm_export_json}}};
  return all;
}

const resource& backup_resource() {
  static const resource all{
      .commands = {{"backup", "create", create_args, backup_flags,
                    "back up a VM to FILE and FILE.json, or to dated files in DIRECTORY",
                    "backup create web web.qcow2", contract::change(harmless).downloads(1),
                    action::request, create_backup, make_backup_create},
                   {"backup", "restore", restore_args, restore_flags,
                    "restore a VM from a local file, or VMs from a backup target",
                    "backup restore web.qcow2 web2",
                    contract::change(
                        destroys("With --replace, the VM stops and gets the backup's disks. Its "
                                 "present ones are kept as a snapshot, unless they are lost.")
                            .with("--replace")
                            .asked(asking::with_plan),
                        "Vm|Disk|EachVm|Done|StartedTask")
                        .waits()
                        .in_steps_with("--restart|!--vm")
                        .uploads(0),
                    action::request, backup_restore, make_backup_restore},
                   {"backup", "test", test_args, test_flags,
                    "test a VM's backup by booting it without a network", "backup test web",
                    contract::change(harmless, "BackupTest").waits(), action::request, fetch_backup,
                    make_backup_fetch},
                   {"backup", "attach", test_args, attach_flags,
                    "give a running VM a backup as a read-only disk, to get single files back",
                    "backup attach web", contract::change(harmless, "AttachedBackup").waits(),
                    action::request, fetch_backup, make_backup_fetch},
                   {"backup", "detach", test_args, detach_flags,
                    "remove the attached backup from a VM", "backup detach web",
                    contract::change(harmless), action::request, find_attached_backup,
                    make_backup_detach}},
      .views = {fetch_view(),
                {pb::Answer::kImagesFieldNumber,
                 [](const command_result& r, const invocation&, std::size_t) { return r.text; },
                 [](const command_result& r, const invocation*) {
                   auto file = r.text;
                   if (!file.empty()) file.pop_back();
                   return json{{"file", file},
                               {"frozen", r.answer->images().items(0).source().frozen()},
                               {"disk_bytes", r.answer->images().items(0).files(0).disk_bytes()}};
                 }}}};
  return all;
}

}  // namespace blixard::cli
