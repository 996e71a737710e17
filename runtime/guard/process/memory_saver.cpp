#include "runtime/guard/process/memory_saver.hpp"

#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <nlohmann/json.hpp>
#include <utility>

#include "runtime/base/os/system.hpp"

namespace blixard::vm {
namespace {

/// Checks that saved memory can be loaded into the QEMU described by `now`. A q35 machine type is
/// versioned and stays the same in later QEMU versions; a microvm needs the same QEMU version.
tl::expected<void, error> check_compatible(const memory_header& saved, const memory_header& now) {
  if (saved.machine.machine.empty() && saved.qemu != now.qemu)
    return tl::unexpected(make_error(errc::conflict, "the memory was saved by QEMU " + saved.qemu +
                                                         ", and a microvm cannot resume in QEMU " +
                                                         now.qemu));
  return check_same_processor(saved.machine, now.machine).and_then([&] {
    return check_disks(saved);
  });
}

/// Returns true for the block node of a CD. A CD's file is not checked for changes, because it may
/// be downloaded again with the same contents. A CD has a node name that QEMU generated ("#...").
/// So does a backing file, which is recognized because another node refers to it.
bool is_cd(const std::string& node, const nlohmann::json& all) {
  const auto uses_as_backing_file = [&](const nlohmann::json& other) {
    return json_text(other.dump(), "backing_file") == json_text(node, "file");
  };
  return json_text(node, "node-name").starts_with('#') &&
         std::none_of(all.begin(), all.end(), uses_as_backing_file);
}

}  // namespace

std::vector<std::string> disk_files_in(const std::string& nodes,
                                       const std::vector<std::string>& passed) {
  std::vector<std::string> out;
  const auto all = nlohmann::json::parse(nodes, nullptr, false);
  for (const auto& node : all) {
    const auto text = node.dump();
    // The guest has the firmware code in its memory, so the host's file may be updated meanwhile.
    if (json_text(text, "node-name") == "uefi-code") continue;
    if (json_text(text, "node-name").starts_with("snapshot-")) continue;  // a temporary file
    if (json_text(text, "drv") != "file" || json_text(text, "node-name") == "seed-file" ||
        is_cd(text, all))
      continue;
    const auto name = json_text(text, "file");
    const auto disk = std::ranges::find(passed, name, fdset_path);
    out.push_back(disk == passed.end() ? name : *disk);
  }
  return out;
}

memory_saver::memory_saver(guard_monitor& qemu, memory_stream& stream, guard_state& state,
                           bool resumes, std::string warm)
    : qemu_(qemu),
      stream_(stream),
      state_(state),
      saver_state_(state.saver),
      warm_state_path_(std::move(warm)) {
  if (!resumes && warm_state_path_.empty()) return;
  saver_state_.status = step::loading;
  stage_ = stage::waiting;
}

void memory_saver::set_status(step status, std::string why) {
  saver_state_.status = status;
  saver_state_.why = std::move(why);
  changed_ = true;
}

void memory_saver::save(std::uint64_t suspend_generation, std::uint64_t now_ms) {
  if (saver_state_.status == step::loading || saver_state_.status == step::not_loaded) return;
  saver_state_.suspend_generation = suspend_generation;
  changed_ = true;
  if (is_saving() || saver_state_.status == step::saved) return;
  set_status(step::saving);
  saver_state_.bytes = 0;
  bytes_ = 0;
  cancelled_ = false;
  stage_ = stage::waiting;
  since_ms_ = now_ms_ = now_ms;
}

void memory_saver::cancel() {
  if (!is_saving() || stage_ == stage::committing) return;
  cancelled_ = true;
  if (stage_ == stage::waiting) fail({});
  if (stage_ == stage::streaming) stream_.cancel("the suspend was cancelled");
}

bool memory_saver::can_kill_safely() const noexcept {
  return saver_state_.status == step::loading && stage_ != stage::committing;
}

template <class File>
void memory_saver::close_later(File file) {
  if (closing_.valid()) closing_.wait();
  closing_ = worker_.ask([file = std::move(file)] mutable {
    file.reset();
    return outcome{};
  });
}

void memory_saver::fail(const std::string& why) {
  const bool has_sent = std::exchange(stage_, stage::idle) >= stage::streaming;
  socket_.reset();
  if (!is_saving()) return set_status(step::not_loaded, why);
  if (writer_) close_later(std::move(writer_));
  if (has_sent) stream_.resume_guest();  // if the stream failed, the guest has already resumed
  cancelled_ ? set_status(step::none) : set_status(step::not_saved, why);
}

// ------------------------------------------------------------------ before streaming

void memory_saver::query_machine() {
  // Reread the spec, because the supervisor updates it when the running machine changes.
  const auto plan = read_file(name_of::spec).and_then(decode_plan);
  if (!plan) return fail(plan.error().message);
  stage_ = stage::describing;
  header_ = {};
  header_.placed = plan->placed;
  disk_files_.clear();
  for (const auto& directory : plan->copied.directories) disk_files_.push_back(directory + "/data");
  // Replies arrive in order, so these two are handled before describe_machine() completes.
  qemu_.execute_qmp("query-version", {}, -1, [this](const auto& answer) {
    if (answer) header_.qemu = qemu_version_in(*answer);
  });
  qemu_.execute_qmp("query-named-block-nodes", {}, -1, [this](const auto& answer) {
    if (!answer) return;
    const auto opened_by_qemu = disk_files_in(*answer, qemu_.passed_disks);
    disk_files_.insert(disk_files_.end(), opened_by_qemu.begin(), opened_by_qemu.end());
  });
  describe_machine(
      [this](const char* command, const std::string& arguments, auto done) {
        qemu_.execute_qmp(command, arguments, -1, std::move(done));
      },
      *plan, state_,
      [this](tl::expected<machine_shape, error> shape) {
        if (stage_ != stage::describing) return;
        // If QEMU has exited, qemu_ended() reports a better reason.
        if (!shape && shape.error().code == errc::connection_lost) return;
        if (!shape) return fail(shape.error().message);
        header_.machine = std::move(*shape);
        begin_stream();
      });
}

void memory_saver::begin_stream() {
  if (cancelled_) return fail({});
  if (is_saving() && stream_.holds_guest()) return fail("it is migrating to another node");
  std::array<int, 2> ends{};
  if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends.data()) != 0)
    return fail(system_error("cannot create a socket").message);
  socket_ = unique_fd{ends[0]};
  stage_ = stage::streaming;
  stream_result_ = {};
  since_ms_ = now_ms_;
  is_saving() ? begin_saving(unique_fd{ends[1]}) : begin_loading(unique_fd{ends[1]});
}

void memory_saver::begin_saving(unique_fd qemu_end) {
  if (closing_.valid()) closing_.wait();  // the previous attempt used the same file name
  writer_ = std::make_unique<memory_writer>(name_of::memory);
  job_ = worker_.ask([this] { return writer_->read_from(socket_.get(), bytes_); });
  stream_.send(std::move(qemu_end), {.answers = false, .pauses_first = true}, now_ms_);
}

void memory_saver::begin_loading(unique_fd qemu_end) {
  auto file = memory_file::open(warm_state_path_.empty() ? name_of::memory : warm_state_path_);
  if (!file) return fail(file.error().message);
  if (!warm_state_path_.empty()) file->header.disks.clear();  // a warm start has new disks
  if (const auto fits = check_compatible(file->header, header_); !fits)
    return fail(fits.error().message);
  file_ = std::move(*file);
  job_ = worker_.ask([this] { return file_->send_to(socket_.get(), bytes_); });
  stream_.receive(std::move(qemu_end), false);
}

// ------------------------------------------------------------------ streaming and committing

bool memory_saver::is_job_done() {
  return job_.valid() && job_.wait_for(std::chrono::seconds{0}) == std::future_status::ready;
}

void memory_saver::poll_stream(bool disks_ready) {
  if (now_ms_ >= since_ms_ + report_interval_ms) {
    since_ms_ = now_ms_;
    saver_state_.bytes = bytes_.load(std::memory_order_relaxed);
    changed_ = true;
  }
  if (is_job_done()) {
    stream_result_ = job_.get();
    if (!stream_result_ && !is_saving()) return fail(stream_result_.error().message);
    if (!stream_result_) stream_.cancel(stream_result_.error().message);
  }
  const auto status = stream_.now();
  if (status == memory_state::step::failed) ::shutdown(socket_.get(), SHUT_RDWR);
  if (job_.valid() || status == memory_state::step::flowing) return;
  if (!stream_result_) return fail(stream_result_.error().message);
  if (status != memory_state::step::complete || cancelled_) return fail(state_.memory.reason);
  if (is_saving() || disks_ready) commit();
}

void memory_saver::commit() {
  stage_ = stage::committing;
  saver_state_.bytes = bytes_.load(std::memory_order_relaxed);
  socket_.reset();
  if (!is_saving() && !warm_state_path_.empty()) return on_committed({});
  const auto finish_file = [this]() -> outcome {
    for (const auto& path : disk_files_) {  // QEMU has finished writing to them
      auto mark = mark_of(path);
      if (!mark) return tl::unexpected(mark.error());
      header_.disks.push_back(std::move(*mark));
    }
    return writer_->finish(header_);
  };
  const auto remove_file = []() -> outcome {
    if (::unlink(name_of::memory) != 0)
      return tl::unexpected(system_error("cannot remove its memory file"));
    return sync_path(".");
  };
  job_ = is_saving() ? worker_.ask(finish_file) : worker_.ask(remove_file);
}

void memory_saver::on_committed(const outcome& done) {
  if (!done) return fail(done.error().message);
  stage_ = stage::idle;
  if (is_saving()) return set_status(step::saved);
  set_status(warm_state_path_.empty() ? step::resumed : step::warm);
  stream_.resume_guest();
  close_later(std::move(file_->fd));
}

bool memory_saver::tick(std::uint64_t now_ms, bool disks_ready) {
  now_ms_ = now_ms;
  // A host shutdown aborts a live migration, but the migration holds the guest until QEMU or the
  // cluster has confirmed the abort. Saving has to wait until then.
  const bool is_migrating = is_saving() && stream_.holds_guest();
  if (stage_ == stage::waiting && disks_ready && !is_migrating)
    query_machine();
  else if (stage_ == stage::waiting && is_saving() && now_ms >= since_ms_ + disks_wait_ms)
    fail("timed out after " + std::to_string(disks_wait_ms / 1000) + " s while waiting for " +
         (is_migrating ? "its migration to finish" : "the replicas of its disks"));
  else if (stage_ == stage::streaming)
    poll_stream(disks_ready);
  else if (stage_ == stage::committing && is_job_done())
    on_committed(job_.get());
  return std::exchange(changed_, false);
}

std::optional<std::uint64_t> memory_saver::deadline() const {
  return stage_ == stage::idle ? std::nullopt : std::optional{now_ms_ + poll_interval_ms};
}

void memory_saver::qemu_ended() {
  const auto was = std::exchange(stage_, stage::idle);
  if (was == stage::idle) return;
  ::shutdown(socket_.get(), SHUT_RDWR);
  const auto done = job_.valid() ? job_.get() : outcome{};
  writer_.reset();
  if (is_saving()) return set_status(was == stage::committing && done ? step::saved : step::none);
  if (was == stage::committing && done) return set_status(step::resumed);
  // If QEMU was killed, the next attempt may succeed. If it exited with an error, loading has
  // failed.
  if (!done)
    set_status(step::not_loaded, done.error().message);
  else if (state_.exit_code > 0 || !warm_state_path_.empty())
    set_status(step::not_loaded, "QEMU could not load the saved memory" +
                                     (file_ && file_->header.qemu != header_.qemu
                                          ? " (saved by version " + file_->header.qemu + ")"
                                          : ""));
}

}  // namespace blixard::vm
