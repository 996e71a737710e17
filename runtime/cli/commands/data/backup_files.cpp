// `backup files` and `backup get`: the files in a backup, read by a temporary VM on the node
// (runtime/images/job_browse.cpp).
//
//   choose the backup ─► start the node's job, or find it running ─► read the answer in pieces
//
// A download goes into the one file that the user names. A directory stays an archive, so no name
// from the backup decides where anything is written. If some of its content cannot be read, the
// archive is kept and the command fails. An HTTP download cannot say why, so `backup files --check`
// gives the same report.
#include <array>
#include <filesystem>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "messages/domain/restores.hpp"
#include "runtime/backups/archive/browsing.hpp"
#include "runtime/base/files/atomic_file.hpp"
#include "runtime/base/os/entropy.hpp"
#include "runtime/base/os/home.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/data/restore_trial.hpp"
#include "runtime/cli/commands/data/vm_backup.hpp"
#include "runtime/cli/core/file_stream.hpp"
#include "runtime/cli/core/shapes.hpp"

namespace blixard::cli {
namespace {

constexpr std::uint32_t piece_poll_ms = 25;
constexpr std::uint32_t piece_retry_ms = 500;
constexpr int piece_failures_max = 20;

constexpr flag_spec in_downloads_too(flag_spec flag) {
  flag.offered = offered_in::all;
  return flag;
}

constexpr std::array files_args{arg_spec{.name = "VM", .kind = completes::vm},
                                arg_spec{.name = "PATH", .optional = true}};
constexpr std::array backup_get_args{arg_spec{.name = "VM", .kind = completes::vm},
                                     arg_spec{.name = "PATH"},
                                     arg_spec{.name = "FILE", .kind = completes::file}};
constexpr flag_spec names_flag{.name = "--limit",
                               .value = "N",
                               .help = "maximum number of names",
                               .kind = completes::number,
                               .by_default = "1000",
                               .group = advanced_group};
constexpr flag_spec check_files_flag{
    .name = "--check",
    .help = "instead of listing PATH, name what a download cannot read or keep of it"};
constexpr flag_spec ignore_unreadable_flag{
    .name = "--ignore-unreadable",
    .help = "succeed even if some files in the directory cannot be read",
    .group = advanced_group};
constexpr std::array files_flags{check_files_flag, taken_flag,   before_flag, cluster_flag,
                                 from_flag,        secrets_flag, names_flag,  after,
                                 tenant,           time_limit};
constexpr std::array backup_get_flags{in_downloads_too(taken_flag),
                                      in_downloads_too(before_flag),
                                      in_downloads_too(cluster_flag),
                                      in_downloads_too(ignore_unreadable_flag),
                                      from_flag,
                                      secrets_flag,
                                      tenant,
                                      time_limit};

tl::expected<pb::BackupRead, error> backup_read_of(const invocation& i) {
  const auto path =
      build::check_vm(i).and_then([&] { return backup_choice_of(i); }).and_then([&](const auto&) {
        return archive::path_in_backup(i.arg(1));
      });
  if (!path) return tl::unexpected(path.error());
  pb::BackupRead out;
  out.set_tenant(build::tenant_of(i));
  out.set_name(i.args[0]);
  out.set_path(archive::escaped_name(*path));
  out.set_reports_gaps(true);
  out.set_only_checks(i.has("--check"));
  if (i.spec->verb == "get" || out.only_checks()) {
    if (!path->empty()) return out;
    return build::refuse("PATH must begin with a volume",
                         "`backup files " + i.args[0] + "` lists them");
  }
  const auto names = parse_unsigned(i.value("--limit").value_or("1000"), browse_limits::page_size);
  const auto skipped = parse_unsigned(i.value("--after").value_or("0"), INT32_MAX);
  if (names.value_or(0) == 0) return build::refuse_flag("--limit", "must be from 1 to 1000");
  if (!skipped)
    return build::refuse_flag("--after", "must be the `next` value of the previous page");
  out.set_names(static_cast<std::uint32_t>(*names));
  out.set_skipped(static_cast<std::uint32_t>(*skipped));
  return out;
}

class backup_reader final : public procedure {
 public:
  explicit backup_reader(const procedure_plan& plan)
      : inv_(plan.inv),
        timeout_ms_(plan.timeout_ms),
        listing_(timeout_ms_),
        job_("backup of " + inv_.args[0], timeout_ms_) {}

  task::step start(task_clock /*now*/) override {
    auto wanted = backup_read_of(inv_);
    if (!wanted) return finish_with(wanted.error());
    read_ = std::move(*wanted);
    read_.set_id(random_bits());
    fetch_.set_tenant(read_.tenant());
    fetch_.set_vm(read_.name());
    fetch_.set_browse(true);
    pb::StoreErrand errand;
    if (inv_.has("--from") || inv_.has("--secrets")) {
      const auto from = target_of(inv_, "--from");
      if (!from) return finish_with(from.error());
      *errand.mutable_target() = *fetch_.mutable_from() = *from;
    }
    if (is_download() && inv_.stream == nullptr)
      if (const auto opened = open_file(); !opened) return finish_with(opened.error());
    // An exact time needs no search of the target.
    fetch_.set_taken(inv_.value("--taken").value_or(""));
    if (fetch_.taken() == format_utc(parse_utc(fetch_.taken()).value_or(1)) &&
        !inv_.has("--cluster"))
      return start_job();
    auto& list = *errand.mutable_list() = *backup_choice_of(inv_);
    list.set_tenant(read_.tenant());
    list.set_vm(read_.name());
    return listing_.start(std::move(errand));
  }

  task::step on_reply(const reply& r, task_clock /*now*/, std::size_t /*which*/) override {
    if (stage_ == stage::read) return on_piece(result_of(r));
    auto next = stage_ == stage::listing ? listing_.on_reply(r) : job_.on_reply(r);
    if (next) return std::move(*next);
    return stage_ == stage::listing ? on_listing() : on_job_ready(job_.end());
  }

  task::step on_timer(task_clock /*now*/) override {
    if (stage_ == stage::read) return next_piece();
    return stage_ == stage::listing ? listing_.on_timer() : job_.on_timer();
  }

  /// The job stays, because other commands may be using it.
  std::vector<request> cleanup_requests() override {
    if (stage_ != stage::read) return {};
    read_.set_gives_up(true);
    return {piece_request()};
  }

 private:
  enum class stage : std::uint8_t { listing, job, read };

  [[nodiscard]] bool is_download() const { return inv_.spec->verb == "get"; }

  build::checked open_file() {
    const auto path = expand_home(inv_.args[2], home_directory());
    if (std::error_code ignored;
        std::filesystem::exists(std::filesystem::symlink_status(path, ignored)))
      return build::refuse(path + " exists", "name a new file", errc::already_exists);
    return file_.emplace(path, path + "." + hex_digits(read_.id()) + ".tmp").begin();
  }

  task::step on_listing() {
    const auto chosen = chosen_backup::of(listing_.end());
    if (!chosen) return finish_with(chosen.error());
    if (!chosen->newer.empty()) result_.add_warnings(chosen->newer);
    fetch_.set_taken(format_utc(chosen->backup.taken_ms()));
    if (inv_.has("--cluster")) fetch_.set_store(chosen->backup.store().path());
    return start_job();
  }

  task::step start_job() {
    stage_ = stage::job;
    pb::JobStart what;
    *what.mutable_restore() = fetch_;
    what.set_lasts(true);
    return job_.start(std::move(what), {});
  }

  task::step on_job_ready(const command_result& got) {
    if (!got.ok()) return finish_with(got);
    const auto& fetched = got.answer->job().fetched();
    if (!fetched.note().empty()) result_.add_warnings(fetched.note());
    files().set_vm(read_.name());
    files().set_path(read_.path());
    files().set_taken_ms(fetched.taken_ms());
    if (!fetched.unreadable().empty()) {
      if (!read_.path().empty())
        return finish_with(make_error(errc::unsupported, fetched.unreadable()));
      auto& whole = *files().add_files();
      whole.set_name(read_.name());
      whole.set_type("volume");
      whole.set_problem(fetched.unreadable());
      return finish();
    }
    stage_ = stage::read;
    node_ = got.node;
    read_.set_job(got.answer->job().id());
    read_.set_taken_ms(fetched.taken_ms());
    return next_piece();
  }

  [[nodiscard]] request piece_request() const {
    pb::Query q;
    *q.mutable_backup_read() = read_;
    return node_query(q, node_, timeout_ms_);
  }

  task::step next_piece() {
    if (inv_.stream != nullptr && !inv_.stream->has_capacity()) return wait_for_stream();
    return send_one(piece_request());
  }

  task::step on_piece(command_result got) {
    if (is_transient_failure(got) && ++failures_ <= piece_failures_max)
      return {.what = task::step::kind::wait, .wait_ms = piece_retry_ms};
    if (!got.ok()) {
      if (!read_.path().empty()) got.failure.message.insert(0, read_.path() + ": ");
      return finish_with(got.failure);
    }
    failures_ = 0;
    const auto& piece = got.answer->backup_piece();
    read_.set_offset(read_.offset() + piece.data().size());
    if (read_.only_checks() && (!piece.data().empty() || (piece.is_last() && !piece.has_gaps())))
      return finish_with(make_error(errc::unsupported, "the node's release has no --check",
                                    "update it, or connect to another node"));
    auto done = take(piece.data());
    if (done && piece.is_last() && !read_.only_checks())
      done = is_download() ? end_download() : archive::parse_listing(text_, read_, files());
    if (!done) return finish_with(done.error());
    if (piece.is_last()) return finish_with_gaps(piece);
    auto next = piece.data().empty()
                    ? task::step{.what = task::step::kind::wait, .wait_ms = piece_poll_ms}
                    : next_piece();
    if (piece.total_bytes() != 0)
      next.progress = progress_text("downloading", "backup of " + read_.name(),
                                    piece.fetched_bytes(), piece.total_bytes());
    else if (has_begun_)
      next.progress = progress_text("receiving", read_.path(), written_, size_.value_or(0));
    return next;
  }

  static build::checked wrong_size() {
    return build::refuse("the temporary VM has sent more or less data than it should",
                         "a file system in the backup may be damaged", errc::invalid_state);
  }

  build::checked take(std::string_view data) {
    if (has_begun_) return write(data);
    text_ += data;
    if (text_.size() > archive::listing_max_bytes) return wrong_size();
    const auto end = text_.find('\n');
    if (!is_download() || end == std::string::npos) return {};
    has_begun_ = true;
    if (const auto size = parse_unsigned(text_.substr(0, end))) size_ = *size;
    if (inv_.stream != nullptr)
      inv_.stream->open(read_.path().substr(read_.path().rfind('/') + 1) + (size_ ? "" : ".tar"),
                        size_);
    return write(std::string_view{text_}.substr(end + 1));
  }

  build::checked write(std::string_view data) {
    const auto at = std::exchange(written_, written_ + data.size());
    if (written_ > size_.value_or(UINT64_MAX)) return wrong_size();
    if (file_) return file_->write_sparse(at, data);
    inv_.stream->write(data);
    return {};
  }

  build::checked end_download() {
    if (!has_begun_ || written_ != size_.value_or(written_)) return wrong_size();
    auto& entry = *files().add_files();
    entry.set_name(archive::escaped_name(inv_.args[2]));
    entry.set_type(size_ ? "file" : "directory");
    entry.set_bytes(written_);
    return file_ ? file_->end().and_then([&] { return file_->place(); }) : build::checked{};
  }

  pb::BackupFiles& files() { return *result_.mutable_backup_files(); }
  task::step finish(error failure = command_result{}.failure) {
    return finish_with(command_result{.failure = std::move(failure),
                                      .answer = std::make_shared<pb::Answer>(std::move(result_))});
  }

  task::step finish_with_gaps(const pb::BackupPiece& last) {
    const auto& gaps = last.gaps();
    if (!last.has_gaps() && is_download() && !size_)
      result_.add_warnings("the node has release 0.10.0, whose archives lack ACLs and more");
    for (const auto& note : gaps.notes()) result_.add_warnings(note);
    for (const auto& one : gaps.unreadable()) result_.add_warnings("cannot read " + one);
    if (gaps.unreadable_count() == 0 || read_.names() != 0 || inv_.has("--ignore-unreadable"))
      return finish();
    return finish(make_error(errc::invalid_state,
                             "the archive " + std::string{is_download() ? "is" : "would be"} +
                                 " incomplete: cannot read " + archive::unreadable_summary(gaps),
                             "those files are missing from it, or partly zeroes; try another "
                             "backup, or let a guest read them with `backup attach VM`"));
  }

  const invocation inv_;
  const std::uint32_t timeout_ms_;
  stage stage_ = stage::listing;
  target_request listing_;
  node_job job_;
  node_id node_;
  pb::BackupFetch fetch_;
  pb::BackupRead read_;
  int failures_ = 0;
  std::string text_;  // the listing, or the first piece of a download
  bool has_begun_ = false;
  std::optional<std::uint64_t> size_;  // unknown for an archive
  std::uint64_t written_ = 0;
  std::optional<atomic_file> file_;
  pb::Answer result_;
};

std::string backup_files_text(const command_result& r, const invocation& inv,
                              std::size_t /*columns*/) {
  const auto& all = r.answer->backup_files();
  const auto taken = format_utc(all.taken_ms());
  if (inv.spec->verb == "get")
    return "wrote " + all.files(0).name() +
           (all.files(0).type() == "file" ? ", " : ", a tar archive of ") +
           format_size(all.files(0).bytes()) + ", from the backup of " + taken + "\n";
  if (inv.has("--check"))
    return all.path() + (r.ok() ? ": all" : ": not all") +
           " content can be read from the backup of " + taken + "\n";
  text_table volumes{{"NAME", "SIZE", "FILE SYSTEM", "LABEL", "PROBLEM"}};
  text_table files{{"NAME", "TYPE", "SIZE", "MODIFIED"}};
  for (const auto& one : all.files())
    if (one.type() == "volume")
      volumes.add(
          {one.name(), format_size(one.bytes()), one.file_system(), one.label(), one.problem()});
    else
      files.add({one.name(), one.type(), one.type() == "file" ? format_size(one.bytes()) : "-",
                 format_utc(one.modified_ms())});
  return (all.path().empty() ? volumes : files).str() + "backup of " + taken +
         (all.next().empty() ? "" : "; --after " + all.next() + " lists more") + "\n";
}

json backup_files_json(const command_result& r, const invocation* /*inv*/) {
  const auto& all = r.answer->backup_files();
  json files = json::array();
  for (const auto& one : all.files())
    files.push_back({{"name", one.name()},
                     {"type", one.type()},
                     {"bytes", one.bytes()},
                     {"modified_ms", one.modified_ms()},
                     {"file_system", one.file_system()},
                     {"label", one.label()},
                     {"problem", one.problem()}});
  return {{"vm", all.vm()},     {"taken", format_utc(all.taken_ms())}, {"taken_ms", all.taken_ms()},
          {"path", all.path()}, {"files", std::move(files)},           {"next", all.next()}};
}

build::result check_backup_read(const invocation& i, const request_context& c) {
  return backup_read_of(i).map([&](const pb::BackupRead& wanted) {
    pb::Query q;
    *q.mutable_backup_read() = wanted;
    return build::make_request(frame_kind::local, q, c);
  });
}

std::unique_ptr<procedure> make_backup_reader(const procedure_plan& plan) {
  return within_time_limit(plan, std::make_unique<backup_reader>(plan));
}

}  // namespace

const resource& backup_files_resource() {
  static const resource all{
      .commands =
          {{"backup", "files", files_args, files_flags,
            "list the volumes in a VM's backup, or the directory VOLUME/PATH",
            "backup files web web.1/etc", contract::change(harmless, "BackupFiles"),
            action::request, check_backup_read, make_backup_reader},
           {"backup", "get", backup_get_args, backup_get_flags,
            "fetch the file VOLUME/PATH from a VM's backup, or a directory as a tar archive",
            "backup get web web.1/etc/fstab fstab", contract::change(harmless).downloads(2),
            action::request, check_backup_read, make_backup_reader}},
      .views = {{pb::Answer::kBackupFilesFieldNumber, backup_files_text, backup_files_json}}};
  return all;
}

}  // namespace blixard::cli
