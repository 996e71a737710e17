// The procedures behind `vm exec` and `vm copy`. A copy combines shell scripts in the guest with
// chunked transfers:
//
//   to a VM     create an empty file next to the target ─► write the chunks ─► rename the file
//   from a VM   get the size and mode ─► read the chunks ─► rename the local file
//
// The target is therefore always either the old file or the complete new one, and other users
// cannot read the new file during the transfer. The guest agent alone guarantees neither, because
// it creates world-writable files. In the HTTP API, a stream (file_stream.hpp) replaces the local
// file.
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <charconv>
#include <filesystem>
#include <initializer_list>
#include <utility>

#include "messages/guest_limits.hpp"
#include "messages/unique_fd.hpp"
#include "runtime/base/files/atomic_file.hpp"
#include "runtime/base/os/entropy.hpp"
#include "runtime/base/os/file_io.hpp"
#include "runtime/base/os/home.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/text/hash_text.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/base/text/utf8.hpp"
#include "runtime/cli/commands/vm/guest_run.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/file_stream.hpp"
#include "runtime/cli/core/node_job.hpp"

namespace blixard::cli {
namespace {

class guest_exec final : public procedure {
 public:
  explicit guest_exec(const procedure_plan& plan) : exec_request_(exec_request_of(plan.inv)) {
    if (!exec_request_) return;
    // Derive the command id from the operation id, so that a retry does not run the command twice.
    const auto& op = plan.op;
    const auto id =
        op.client.empty() ? random_bits() : hash_text(op.client + "/" + std::to_string(op.seq));
    exec_request_->set_id(id | 1U);
    run_.emplace(*exec_request_,
                 std::min(exec_request_->timeout_ms(), guest_run::guest_boot_timeout_ms));
  }

  task::step start(task_clock /*now*/) override {
    return run_ ? run_->next_request() : finish_with(exec_request_.error());
  }
  task::step on_reply(const reply& r, task_clock now, std::size_t /*which*/) override {
    auto got = result_of(r);
    auto next = run_->take(got, now);
    return next ? std::move(*next) : finish_with(std::move(got));
  }
  task::step on_timer(task_clock /*now*/) override { return run_->next_request(); }
  std::vector<request> cleanup_requests() override {
    return run_ ? std::vector{run_->cancel()} : std::vector<request>{};
  }

 private:
  tl::expected<pb::GuestExec, error> exec_request_;
  std::optional<guest_run> run_;
};

// ---------------------------------------------------------------- vm copy

constexpr std::uint32_t script_timeout_ms = 120'000;
constexpr std::uint32_t chunk_timeout_ms = 60'000;
constexpr int chunk_attempts_max = 5;
constexpr std::uint32_t chunk_retry_ms = 1000;
/// The most that is read from a file that reports a size of 0, such as a file in /proc.
constexpr std::uint64_t unsized_max_bytes = std::uint64_t{16} << 20U;
constexpr unsigned mode_bits = 0777;
constexpr unsigned default_file_mode = 0644;

// The scripts use the same exit codes as `ctl`.
constexpr std::uint32_t exit_not_found = 3;
/// Creates the temporary file and prints the resolved target. $1: target, $2: file name to use if
/// the target is a directory, $3: suffix of the temporary file.
constexpr const char* begin_script = R"sh(to=$1
[ ! -d "$to" ] || to=${to%/}/$2
[ ! -L "$to" ] || to=$(readlink -f "$to") || exit
[ -d "${to%/*}/" ] || { echo "directory ${to%/*} does not exist" >&2; exit 3; }
[ ! -e "$to" ] || [ -f "$to" ] || { echo "$to is not a regular file" >&2; exit 2; }
umask 077; set -C; : >"${to%/*}/.${to##*/}$3" && printf %s "$to")sh";
/// Renames the temporary file to the target. $1: temporary file, $2: target, $3: mode. If the
/// target exists, its owner and mode are preserved.
constexpr const char* end_script = R"sh(set -e; mode=$3
if [ -e "$2" ]; then mode=$(stat -c %a "$2"); chown "$(stat -c %u:%g "$2")" "$1"; fi
chmod "$mode" "$1"; sync "$1"; mv -f "$1" "$2")sh";
constexpr const char* remove_script = R"sh(rm -f "$1")sh";
constexpr const char* stat_script =
    R"sh([ -e "$1" ] || { echo "file $1 does not exist" >&2; exit 3; }
[ -f "$1" ] || { echo "$1 is not a regular file" >&2; exit 2; }
stat -L -c '%s %a' "$1")sh";

std::string base_name(const std::string& path) { return path.substr(path.rfind('/') + 1); }

/// Base class for both directions: runs the scripts, and sends and retries chunk requests.
class guest_copy : public procedure {
 public:
  guest_copy(const invocation& i, copy_end guest_end, const std::string& local)
      : guest_end_(std::move(guest_end)),
        local_(expand_home(local, home_directory())),
        stream_(i.stream) {}

  task::step on_reply(const reply& r, task_clock now, std::size_t /*which*/) final {
    auto got = result_of(r);
    if (!run_) return on_chunk_reply(got);
    if (auto next = run_->take(got, now)) return std::move(*next);
    run_.reset();
    if (pending_error_) return finish_with(*pending_error_);
    if (!got.ok()) return fail(got.failure);
    const auto& output = got.answer->guest_output();
    if (output.exit_code() == 0) return on_script_done(output.out());
    return fail(
        make_error(output.exit_code() == exit_not_found ? errc::not_found : errc::invalid_argument,
                   "in VM '" + guest_end_.vm +
                       "': " + excerpt(output.err().substr(0, output.err().find('\n')))));
  }
  task::step on_timer(task_clock /*now*/) final {
    return run_ ? run_->next_request() : next_chunk();
  }
  std::vector<request> cleanup_requests() final {
    return guest_temp_path_.empty() ? std::vector<request>{}
                                    : run_script(remove_script, {guest_temp_path_}).send;
  }

 protected:
  [[nodiscard]] virtual task::step on_script_done(const std::string& printed) = 0;
  /// Requests the chunk at offset done_, or finishes the copy after the last chunk.
  [[nodiscard]] virtual task::step next_chunk() = 0;
  [[nodiscard]] virtual tl::expected<void, error> on_chunk_done(const pb::GuestPiece& chunk) = 0;

  [[nodiscard]] task::step run_script(const char* script,
                                      std::initializer_list<std::string> words) {
    pb::GuestExec exec_request;
    exec_request.set_tenant(guest_end_.tenant);
    exec_request.set_name(guest_end_.vm);
    exec_request.set_id(random_bits() | 1U);
    exec_request.set_timeout_ms(script_timeout_ms);
    for (const char* word : {"/bin/sh", "-c", script, "sh"}) exec_request.add_argv(word);
    for (const auto& word : words) exec_request.add_argv(word);
    return run_.emplace(std::move(exec_request)).next_request();
  }

  [[nodiscard]] task::step send(pb::GuestFile chunk) const {
    chunk.set_tenant(guest_end_.tenant);
    chunk.set_name(guest_end_.vm);
    chunk.set_offset(bytes_done_);
    pb::Query query;
    *query.mutable_guest_file() = std::move(chunk);
    auto out = send_one(guest_query(query, chunk_timeout_ms));
    if (bytes_done_ != 0) out.progress = format_size(bytes_done_) + " of " + format_size(size_);
    return out;
  }

  /// Removes the temporary file in the guest, if there is one, and then fails with `why`.
  [[nodiscard]] task::step fail(const error& why) {
    if (guest_temp_path_.empty()) return finish_with(why);
    pending_error_ = why;
    return run_script(remove_script, {std::exchange(guest_temp_path_, {})});
  }

  [[nodiscard]] task::step finish_copy(const std::string& to) const {
    auto all = std::make_shared<pb::Answer>();
    all->mutable_guest_piece()->set_bytes(bytes_done_);
    all->mutable_guest_piece()->set_path(to);
    return finish_with(command_result{.answer = std::move(all)});
  }

  const copy_end guest_end_;
  std::string local_;
  file_stream* const stream_;    // if not null, replaces the local file
  std::string guest_temp_path_;  // temporary file in the guest; empty if there is none
  std::uint64_t size_ = 0;
  std::uint64_t bytes_done_ = 0;

 private:
  task::step on_chunk_reply(const command_result& got) {
    if (!got.ok() && is_transient_failure(got) && ++attempts_ < chunk_attempts_max)
      return {.what = task::step::kind::wait, .wait_ms = chunk_retry_ms};
    if (!got.ok()) return fail(got.failure);
    attempts_ = 0;
    if (const auto ok = on_chunk_done(got.answer->guest_piece()); !ok) return fail(ok.error());
    return next_chunk();
  }

  std::optional<guest_run> run_;
  std::optional<error> pending_error_;
  int attempts_ = 0;
};

class copy_into_guest final : public guest_copy {
 public:
  using guest_copy::guest_copy;

  task::step start(task_clock /*now*/) override {
    if (stream_ != nullptr) return start_from_stream();
    file_ = unique_fd{::open(local_.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK)};
    if (!file_ || ::fstat(file_.get(), &opened_stat_) != 0) {
      const auto code = errno == ENOENT ? errc::not_found : errc::invalid_argument;
      return finish_with(make_error(code, system_error("cannot read " + local_).message));
    }
    if (!S_ISREG(opened_stat_.st_mode) || !is_utf8(local_))
      return finish_with(make_error(
          errc::invalid_argument, local_ + " is not a regular file, or its name is not UTF-8",
          "to copy a directory, pack it with tar and unpack it in the guest"));
    size_ = static_cast<std::uint64_t>(opened_stat_.st_size);
    return run_script(begin_script, {guest_end_.path, base_name(local_), temp_suffix_});
  }

 private:
  /// A stream has no file name or mode, so the target must name a file and gets the default mode.
  task::step start_from_stream() {
    if (guest_end_.path.ends_with('/'))
      return finish_with(make_error(errc::invalid_argument,
                                    "the path in the guest must include a file name",
                                    "such as " + guest_end_.vm + ":/tmp/app.conf"));
    size_ = stream_->unread();
    opened_stat_.st_mode = default_file_mode;
    return run_script(begin_script, {guest_end_.path, "", temp_suffix_});
  }

  task::step on_script_done(const std::string& printed) override {
    if (!target_.empty()) return finish_copy(guest_end_.vm + ":" + target_);
    if (!printed.starts_with('/') || !is_utf8(printed) || printed.size() > guest_limits::path_bytes)
      return fail(
          make_error(errc::invalid_argument, "the guest did not return a valid destination path"));
    target_ = printed;
    guest_temp_path_ =
        target_.substr(0, target_.rfind('/') + 1) + "." + base_name(target_) + temp_suffix_;
    return next_chunk();
  }

  /// Reads the next chunk of the local file. Returns nullopt if the file has changed since it was
  /// opened.
  [[nodiscard]] std::optional<std::string> read_local(std::size_t bytes) const {
    std::string data(bytes, '\0');
    struct stat current {};
    if (!read_at(file_.get(), bytes_done_, std::as_writable_bytes(std::span{data})) ||
        ::fstat(file_.get(), &current) != 0 ||
        current.st_mtim.tv_sec != opened_stat_.st_mtim.tv_sec ||
        current.st_mtim.tv_nsec != opened_stat_.st_mtim.tv_nsec)
      return std::nullopt;
    return data;
  }

  task::step next_chunk() override {
    const auto bytes = std::min<std::uint64_t>(guest_limits::chunk_bytes, size_ - bytes_done_);
    if (!data_) data_ = stream_ != nullptr ? stream_->take(bytes) : read_local(bytes);
    if (!data_ && stream_ != nullptr) return wait_for_stream();
    if (!data_) return fail(make_error(errc::conflict, local_ + " changed during the copy"));
    if (data_->empty()) {
      const auto mode = opened_stat_.st_mode & mode_bits;
      const auto octal = std::to_string((mode >> 6U) * 100 + (mode >> 3U & 7U) * 10 + (mode & 7U));
      return run_script(end_script, {guest_temp_path_, target_, octal});
    }
    pb::GuestFile chunk;
    chunk.set_path(guest_temp_path_);
    chunk.set_data(*data_);
    return send(std::move(chunk));
  }

  tl::expected<void, error> on_chunk_done(const pb::GuestPiece& /*chunk*/) override {
    bytes_done_ += data_->size();
    data_.reset();
    return {};
  }

  const std::string temp_suffix_ = ".blixard-" + hex_digits(random_bits());
  unique_fd file_;
  struct stat opened_stat_ {};
  std::string target_;
  std::optional<std::string> data_;  // the chunk at done_, kept until the guest confirms it
};

class copy_out_of_guest final : public guest_copy {
 public:
  using guest_copy::guest_copy;

  task::step start(task_clock /*now*/) override {
    namespace fs = std::filesystem;
    std::error_code ignored;
    if (stream_ == nullptr && fs::is_directory(local_, ignored))
      local_ = (fs::path{local_} / base_name(guest_end_.path)).string();
    return run_script(stat_script, {guest_end_.path});
  }

 private:
  /// Parses the size and mode that the guest printed. The guest is not trusted: at most that size
  /// is written locally.
  task::step on_script_done(const std::string& printed) override {
    const auto* const last = printed.data() + printed.size();
    const auto size = std::from_chars(printed.data(), last, size_);
    unsigned mode = 0;
    if (size.ec != std::errc{} || size.ptr == last ||
        std::from_chars(size.ptr + 1, last, mode, 8).ec != std::errc{})
      return fail(
          make_error(errc::invalid_argument, "the guest did not report the size of the file"));
    if (stream_ != nullptr) return next_chunk();
    std::error_code ignored;
    const auto existing = std::filesystem::status(local_, ignored);
    if (local_.empty() || (exists(existing) && !is_regular_file(existing)))
      return fail(make_error(errc::invalid_argument, local_ + " is not a regular file"));
    if (exists(existing)) mode = static_cast<unsigned>(existing.permissions());
    file_.emplace(local_, local_ + ".blixard-" + hex_digits(random_bits()), mode & mode_bits);
    if (const auto begun = file_->begin(); !begun) return fail(begun.error());
    return next_chunk();
  }

  [[nodiscard]] std::uint32_t next_chunk_size() const {
    const auto left = (size_ == 0 ? unsized_max_bytes : size_) - bytes_done_;
    return static_cast<std::uint32_t>(std::min<std::uint64_t>(guest_limits::chunk_bytes, left));
  }

  task::step next_chunk() override {
    if (!at_eof_ && next_chunk_size() != 0) {
      if (stream_ != nullptr && !stream_->has_capacity()) return wait_for_stream();
      pb::GuestFile chunk;
      chunk.set_path(guest_end_.path);
      chunk.set_read_bytes(next_chunk_size());
      return send(std::move(chunk));
    }
    if (size_ == 0 && !at_eof_)
      return fail(make_error(errc::too_large,
                             guest_end_.path + " reports a size of 0 and is too long to copy"));
    if (stream_ != nullptr) return finish_copy(local_);
    if (const auto placed = file_->end().and_then([&] { return file_->place(); }); !placed)
      return fail(placed.error());
    return finish_copy(local_);
  }

  tl::expected<void, error> on_chunk_done(const pb::GuestPiece& chunk) override {
    const auto data = std::string_view{chunk.data()}.substr(0, next_chunk_size());
    at_eof_ = data.empty();
    const auto at = std::exchange(bytes_done_, bytes_done_ + data.size());
    if (stream_ == nullptr) return file_->write(at, data);
    // Announce no size: a file may be shorter than its reported size, as files in /sys are.
    if (at == 0) stream_->open(base_name(guest_end_.path), std::nullopt);
    stream_->write(data);
    return {};
  }

  std::optional<atomic_file> file_;
  bool at_eof_ = false;
};

}  // namespace

std::unique_ptr<procedure> make_guest_exec(const procedure_plan& plan) {
  return std::make_unique<guest_exec>(plan);
}

std::unique_ptr<procedure> make_guest_copy(const procedure_plan& plan) {
  const auto ends = ends_of_copy(plan.inv);
  if (!ends) return nullptr;  // the plain request then reports the error
  const auto& [from, to] = *ends;
  if (from.vm.empty())
    return within_time_limit(plan, std::make_unique<copy_into_guest>(plan.inv, to, from.path));
  return within_time_limit(plan, std::make_unique<copy_out_of_guest>(plan.inv, from, to.path));
}

}  // namespace blixard::cli
