#include "runtime/vm/hooks/memory_snapshot_hook.hpp"

#include <fcntl.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <chrono>
#include <utility>

#include "messages/domain/firmware.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/os/system.hpp"
#include "runtime/describe/reasons.hpp"
#include "runtime/vm/qemu/memory_split.hpp"
#include "runtime/vm/qemu/qemu_capabilities.hpp"

namespace blixard::vm {
namespace {

/// The marker file in the VM's directory. It is not synced: a power loss stops the guest too.
constexpr const char* release_marker = "release-owed";
constexpr int releases_max = 3;
constexpr std::uint64_t stream_every_ms = 10;

error memory_not_saved(const error& e) {
  return make_error(e.code, "its memory could not be saved: " + e.message, e.hint);
}

unique_fd create_file(const std::string& path) {
  return unique_fd{::open(path.c_str(), O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0600)};
}

/// Writes the memory stream to the two files, and blocks until done. The state file has the format
/// of a suspended guest's file, including its checksums.
memory_snapshot_hook::outcome write_memory(int from, const saved_memory& to, memory_header header) {
  const auto ram = create_file(to.ram);
  const auto rest = create_file(to.state);
  if (!ram || !rest) return tl::unexpected(system_error("cannot create a file for it"));
  ::unlink(to.state.c_str());
  auto split = split_memory(from, ram.get(), rest.get(), memory_writer::default_reserve_bytes);
  if (!split) return split;
  memory_writer state{to.state};
  std::atomic<std::uint64_t> so_far{0};
  if (auto taken = state.read_from(rest.get(), so_far); !taken) return taken;
  return state.finish(std::move(header));
}

}  // namespace

memory_snapshot_hook::~memory_snapshot_hook() {
  on_resumed_ = nullptr;
  memory_snapshot_hook::on_exit();
}

agent_sender memory_snapshot_hook::make_agent_sender() {
  return [this](agent_request request, agent_handler done) {
    agent_.submit(std::move(request), std::move(done));
  };
}

memory_snapshot_hook::outcome memory_snapshot_hook::check() const {
  const auto reject = [](errc code, const std::string& why, const std::string& hint) {
    return tl::unexpected(make_error(code, why, hint));
  };
  const std::string without = "leave out --memory to save only its disks";
  const auto& name = vm_.files.name;
  if (vm_.lifecycle_state.now() == condition::paused)
    return reject(errc::invalid_state, "is paused, and only a running guest's memory can be saved",
                  "`vm resume " + name + "` resumes it");
  if (vm_.lifecycle_state.now() != condition::running)
    return reject(errc::invalid_state, "is not running, so it has no memory to save", without);
  const auto shape = decode_shape(vm_.plan.shape);
  if (!shape) return tl::unexpected(shape.error());
  if (shape->tpm)
    return reject(errc::unsupported, "has a TPM, whose keys all clones would share", without);
  if (shape->windows.is)
    return reject(errc::unsupported, "runs Windows, whose memory cannot be cloned", without);
  const auto is_passed = [](const std::string& word) {
    return word.starts_with("vfio-pci,") || word.starts_with("usb-host,");
  };
  if (std::ranges::any_of(vm_.plan.argv, is_passed))
    return reject(errc::unsupported, "has a passthrough device, whose state cannot be saved",
                  without);
  return {};
}

// ------------------------------------------------------------------ before the pause

void memory_snapshot_hook::save(const std::string& target, std::function<void(outcome)> then) {
  files_ = {target + "-ram", target + "-state", {}};
  on_paused_ = std::move(then);
  releases_left_ = releases_max;
  (void)create_file(vm_.path(release_marker));
  has_rebooted_ = false;
  stage_ = stage::preparing;
  step_ = identity_step::prepare(make_agent_sender(), vm_.identity(), vm_.now_ms);
}

/// Continues even if the preparation failed: the memory can still be used to roll back the same VM.
void memory_snapshot_hook::on_prepared(const identity_step::outcome& guest) {
  files_.info.set_prepared(guest.has_value());
  if (!guest) *files_.info.mutable_unprepared() = guest.error();
  stage_ = stage::describing;
  describe_machine(qemu_.executor(), vm_.plan, vm_.state, [this](const auto& shape) {
    if (stage_ == stage::describing) on_described(shape);
  });
}

void memory_snapshot_hook::on_described(const tl::expected<machine_shape, error>& shape) {
  if (!shape) return close_stream(tl::unexpected(shape.error()));
  header_ = {.machine = *shape, .qemu = {}, .placed = 0, .disks = {}, .tool_files = tool_files_};
  // List the disks in snapshot order and by name, because a clone's disks have other ids.
  auto attached = vm_.files.attached;
  std::stable_partition(attached.begin(), attached.end(),
                        [](const auto& disk) { return disk.name != firmware_disk_name; });
  header_.machine.attached.clear();
  for (const auto& disk : attached) {
    header_.machine.attached.push_back(disk.id);
    header_.disks.push_back({disk.name, disk.bytes, 0});
  }
  if (!std::ranges::is_permutation(header_.machine.attached, shape->attached))
    return close_stream(tl::unexpected(
        make_error(errc::invalid_state, "the disks in its guest differ from the configured disks",
                   "`vm restart " + vm_.files.name + "` first")));
  auto& info = files_.info;
  info.set_vcpus(vm_.plan.vcpus);
  info.set_memory_bytes(vm_.plan.memory_bytes);
  info.set_accelerator(vm_.plan.accelerator);
  *info.mutable_machine() = machine_in(vm_.plan.argv);
  if (!shape->machine.empty()) info.mutable_machine()->set_type(shape->machine);
  info.set_shape(encode(header_.machine));
  // Query the running QEMU, because the installed one may have been upgraded since.
  qemu_.execute("query-version", {}, [this](const qmp_client::answer& a) {
    if (stage_ != stage::describing) return;
    if (!a) return close_stream(tl::unexpected(a.error()));
    files_.info.set_qemu(header_.qemu = qemu_version_in(*a));
    if (auto begun = begin_stream(); !begun) return close_stream(std::move(begun));
    stage_ = stage::saving;
    poll_ms_ = vm_.now_ms + stream_every_ms;
  });
}

// ------------------------------------------------------------------ during the pause

memory_snapshot_hook::outcome memory_snapshot_hook::begin_stream() {
  std::array<int, 2> ends{};
  if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends.data()) != 0)
    return tl::unexpected(system_error("cannot create a socket"));
  socket_ = unique_fd{ends[0]};
  const unique_fd theirs{ends[1]};
  if (!guard_.send(guard_commands::copy_memory{}, {&ends[1], 1}))
    return tl::unexpected(make_error(errc::unavailable, "its guard does not respond"));
  job_ = worker_.ask([from = socket_.get(), to = files_, header = header_] {
    auto written = write_memory(from, to, header);
    if (!written) ::shutdown(from, SHUT_RDWR);  // resumes the guest immediately
    return written;
  });
  return {};
}

void memory_snapshot_hook::poll_stream() {
  poll_ms_ = vm_.now_ms + stream_every_ms;
  if (job_.wait_for(std::chrono::seconds{0}) != std::future_status::ready) return;
  if (auto written = job_.get(); !written) return close_stream(std::move(written));
  if (has_rebooted_)
    return close_stream(tl::unexpected(make_error(errc::invalid_state, "its guest has rebooted")));
  // QEMU has deactivated the disks. Version 10 and later cannot add a filter to an inactive disk.
  // Earlier versions reject this command, which is harmless.
  qemu_.execute("blockdev-set-active", R"({"active": true})", [](const qmp_client::answer&) {});
  stage_ = stage::paused;
  std::exchange(on_paused_, nullptr)({});
}

void memory_snapshot_hook::resume_guest(saved_handler then) {
  if (stage_ != stage::paused)
    return then(tl::unexpected(make_error(errc::unavailable, "its guest has exited")));
  on_resumed_ = std::move(then);
  close_stream({});
}

void memory_snapshot_hook::abort_save() {
  if (stage_ == stage::paused)
    close_stream(tl::unexpected(make_error(errc::cancelled, "the snapshot failed")));
}

// ------------------------------------------------------------------ after the pause

void memory_snapshot_hook::close_stream(outcome how) {
  stream_result_ = std::move(how);
  socket_.reset();
  stage_ = stage::resuming;
  poll_ms_ = vm_.now_ms;
}

/// Polls until the guest has resumed, because only then has QEMU reactivated the disks.
void memory_snapshot_hook::poll_guest() {
  poll_ms_ = vm_.now_ms + stream_every_ms;
  if (vm_.state.halted) return;
  stage_ = stage::querying;
  qemu_.execute("query-status", {}, [this](const qmp_client::answer& a) {
    if (stage_ != stage::querying) return;
    const auto status = a ? json_text(*a, "status") : std::string{};
    if (status == "postmigrate" || status == "finish-migrate")
      stage_ = stage::resuming;
    else
      release();
  });
}

void memory_snapshot_hook::release() {
  stage_ = stage::releasing;
  step_ = identity_step::release(make_agent_sender(), vm_.now_ms, std::exchange(tool_files_, {}));
}

void memory_snapshot_hook::on_released(const identity_step::outcome& guest) {
  stage_ = stage::idle;
  if (!guest) vm_.log().warn(describe::sentence_for(guest.error()));
  // A clone tool that has died may be missing from the saved memory too.
  const bool has_died = !guest && guest.error().code() == pb::Why::GUEST_NOT_HELD;
  if (has_died) {
    files_.info.set_prepared(false);
    *files_.info.mutable_unprepared() = guest.error();
  }
  releases_left_ = guest || has_died ? 0 : std::max(releases_left_ - 1, 0);
  if (releases_left_ == 0) ::unlink(vm_.path(release_marker).c_str());
  auto files = std::exchange(files_, {});
  if (const auto then = std::exchange(on_resumed_, nullptr)) return then(std::move(files));
  for (const auto& path : {files.ram, files.state}) ::unlink(path.c_str());
  if (const auto then = std::exchange(on_paused_, nullptr))
    then(tl::unexpected(memory_not_saved(stream_result_.error())));
}

void memory_snapshot_hook::on_start() {
  releases_left_ = 0;
  if (!vm_.plan.resumes) ::unlink(vm_.path(release_marker).c_str());
}

void memory_snapshot_hook::on_qmp_connected() {
  if (stage_ == stage::idle && ::access(vm_.path(release_marker).c_str(), F_OK) == 0)
    releases_left_ = releases_max;
}

void memory_snapshot_hook::reconcile() {
  vm_.processes_frozen = releases_left_ > 0;
  if (releases_left_ > 0 && stage_ == stage::idle && agent_.guest_runs() && qemu_.is_ready() &&
      !vm_.state.halted)
    release();
}

void memory_snapshot_hook::on_exit() {
  const auto was = std::exchange(stage_, stage::idle);
  step_.reset();
  tool_files_.clear();
  releases_left_ = 0;
  if (socket_) ::shutdown(socket_.get(), SHUT_RDWR);
  if (job_.valid()) job_.wait();
  job_ = {};
  socket_.reset();
  if (was != stage::idle)
    for (const auto& path : {files_.ram, files_.state}) ::unlink(path.c_str());
  const auto gone = tl::unexpected(memory_not_saved(
      make_error(errc::unavailable, "its guest has exited, or its node is stopping")));
  if (const auto then = std::exchange(on_paused_, nullptr)) then(gone);
  if (const auto then = std::exchange(on_resumed_, nullptr)) then(gone);
}

void memory_snapshot_hook::on_time() {
  if (stage_ == stage::saving && vm_.now_ms >= poll_ms_) poll_stream();
  if (stage_ == stage::resuming && vm_.now_ms >= poll_ms_) poll_guest();
  if (!step_) return;
  step_->work(vm_.now_ms);
  if (!step_->end()) return;
  const auto end = *step_->end();
  if (stage_ == stage::preparing && !has_rebooted_) tool_files_ = step_->open_files();
  step_.reset();
  stage_ == stage::preparing ? on_prepared(end) : on_released(end);
}

std::optional<std::uint64_t> memory_snapshot_hook::deadline() const {
  if (step_) return step_->end() ? 0 : step_->deadline();
  return stage_ == stage::saving || stage_ == stage::resuming ? std::optional{poll_ms_}
                                                              : std::nullopt;
}

}  // namespace blixard::vm
