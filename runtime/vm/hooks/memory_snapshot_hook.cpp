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

/// In the VM's folder. It need not outlast a power cut: the guest does not either.
constexpr const char* release_owed = "release-owed";
constexpr int releases_max = 3;
constexpr std::uint64_t stream_every_ms = 10;

error memory_not_saved(const error& e) {
  return make_error(e.code, "its memory could not be saved: " + e.message, e.hint);
}

unique_fd atomic_file(const std::string& path) {
  return unique_fd{::open(path.c_str(), O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0600)};
}

/// Waits. The state gets the format of a suspended guest's file, with its checksums.
memory_snapshot_hook::outcome write_memory(int from, const saved_memory& to, memory_header header) {
  const auto ram = atomic_file(to.ram);
  const auto rest = atomic_file(to.state);
  if (!ram || !rest) return tl::unexpected(system_error("cannot make a file for it"));
  ::unlink(to.state.c_str());
  auto split = split_memory(from, ram.get(), rest.get(), memory_writer::usual_reserve_bytes);
  if (!split) return split;
  memory_writer state{to.state};
  std::atomic<std::uint64_t> so_far{0};
  if (auto taken = state.take(rest.get(), so_far); !taken) return taken;
  return state.finish(std::move(header));
}

}  // namespace

memory_snapshot_hook::~memory_snapshot_hook() {
  on_going_ = nullptr;
  memory_snapshot_hook::ended();
}

ask_agent memory_snapshot_hook::asking() {
  return [this](agent_question question, agent_handler done) {
    agent_.ask(std::move(question), std::move(done));
  };
}

memory_snapshot_hook::outcome memory_snapshot_hook::check() const {
  const auto no = [](errc code, const std::string& why, const std::string& hint) {
    return tl::unexpected(make_error(code, why, hint));
  };
  const std::string without = "leave out --memory to save its disks alone";
  const auto& name = vm_.files.name;
  if (vm_.lifecycle_state.now() == condition::paused)
    return no(errc::invalid_state, "is paused, and only a guest that runs has its memory saved",
              "`vm resume " + name + "` lets it go on");
  if (vm_.lifecycle_state.now() != condition::running)
    return no(errc::invalid_state, "does not run, so it has no memory to save", without);
  const auto shape = decode_shape(vm_.plan.shape);
  if (!shape || !vm_.state.copies_memory)
    return no(errc::unsupported, "was started by a version of Blixard that cannot save its memory",
              "`vm restart " + name + "` first");
  if (shape->tpm)
    return no(errc::unsupported, "has a TPM, whose keys every copy of its memory would have",
              without);
  if (shape->windows.is)
    return no(errc::unsupported, "runs Windows, whose memory cannot be copied", without);
  const auto is_passed = [](const std::string& word) {
    return word.starts_with("vfio-pci,") || word.starts_with("usb-host,");
  };
  if (std::ranges::any_of(vm_.plan.argv, is_passed))
    return no(errc::unsupported, "has a device of its host, whose state cannot be saved", without);
  return {};
}

// ------------------------------------------------------------------ before the guest stands still

void memory_snapshot_hook::save(const std::string& target, std::function<void(outcome)> then) {
  files_ = {target + "-ram", target + "-state", {}};
  on_still_ = std::move(then);
  releases_left_ = releases_max;
  (void)atomic_file(vm_.path(release_owed));
  has_rebooted_ = false;
  stage_ = stage::prepares;
  step_ = identity_step::prepare(asking(), vm_.identity(), vm_.now_ms);
}

/// A guest that is not prepared can still go on from its memory as itself.
void memory_snapshot_hook::prepared(const identity_step::outcome& guest) {
  files_.info.set_prepared(guest.has_value());
  if (!guest) *files_.info.mutable_unprepared() = guest.error();
  stage_ = stage::describes;
  describe_machine(qemu_.executor(), vm_.plan, vm_.state, [this](const auto& shape) {
    if (stage_ == stage::describes) described(shape);
  });
}

void memory_snapshot_hook::described(const tl::expected<machine_shape, error>& shape) {
  if (!shape) return let_go(tl::unexpected(shape.error()));
  header_ = {.machine = *shape, .qemu = {}, .placed = 0, .disks = {}};
  // As the snapshot has them, and by their names: those of a copy have other ids.
  auto attached = vm_.files.attached;
  std::stable_partition(attached.begin(), attached.end(),
                        [](const auto& disk) { return disk.name != firmware_disk_name; });
  header_.machine.attached.clear();
  for (const auto& disk : attached) {
    header_.machine.attached.push_back(disk.id);
    header_.disks.push_back({disk.name, disk.bytes, 0});
  }
  if (!std::ranges::is_permutation(header_.machine.attached, shape->attached))
    return let_go(tl::unexpected(
        make_error(errc::invalid_state, "its guest does not have all of its disks, and no others",
                   "`vm restart " + vm_.files.name + "` first")));
  auto& info = files_.info;
  info.set_vcpus(vm_.plan.vcpus);
  info.set_memory_bytes(vm_.plan.memory_bytes);
  info.set_accelerator(vm_.plan.accelerator);
  *info.mutable_machine() = machine_in(vm_.plan.argv);
  if (!shape->machine.empty()) info.mutable_machine()->set_type(shape->machine);
  info.set_shape(encode(header_.machine));
  // That of the QEMU which runs: the host may have got a newer one since.
  qemu_.execute("query-version", {}, [this](const qmp_client::answer& a) {
    if (stage_ != stage::describes) return;
    if (!a) return let_go(tl::unexpected(a.error()));
    files_.info.set_qemu(header_.qemu = qemu_version_in(*a));
    if (auto begun = begin_stream(); !begun) return let_go(std::move(begun));
    stage_ = stage::saves;
    look_ms_ = vm_.now_ms + stream_every_ms;
  });
}

// ------------------------------------------------------------------ while it stands still

memory_snapshot_hook::outcome memory_snapshot_hook::begin_stream() {
  std::array<int, 2> ends{};
  if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends.data()) != 0)
    return tl::unexpected(system_error("cannot make a socket"));
  socket_ = unique_fd{ends[0]};
  const unique_fd theirs{ends[1]};
  if (!guard_.send(guard_commands::copy_memory{}, {&ends[1], 1}))
    return tl::unexpected(make_error(errc::unavailable, "its guard does not answer"));
  job_ = std::async(std::launch::async, [from = socket_.get(), to = files_, header = header_] {
    auto written = write_memory(from, to, header);
    if (!written) ::shutdown(from, SHUT_RDWR);  // the guest goes on at once
    return written;
  });
  return {};
}

void memory_snapshot_hook::look_at_stream() {
  look_ms_ = vm_.now_ms + stream_every_ms;
  if (job_.wait_for(std::chrono::seconds{0}) != std::future_status::ready) return;
  if (auto written = job_.get(); !written) return let_go(std::move(written));
  if (has_rebooted_)
    return let_go(tl::unexpected(make_error(errc::invalid_state, "its guest has rebooted")));
  // QEMU has let go of the disks. From version 10 on they take no filter like that; earlier ones
  // refuse this command.
  qemu_.execute("blockdev-set-active", R"({"active": true})", [](const qmp_client::answer&) {});
  stage_ = stage::waits;
  std::exchange(on_still_, nullptr)({});
}

void memory_snapshot_hook::go_on(saved_handler then) {
  if (stage_ != stage::waits)
    return then(tl::unexpected(make_error(errc::unavailable, "its guest has ended")));
  on_going_ = std::move(then);
  let_go({});
}

void memory_snapshot_hook::give_up() {
  if (stage_ == stage::waits)
    let_go(tl::unexpected(make_error(errc::cancelled, "it is of no use")));
}

// ------------------------------------------------------------------ afterwards

void memory_snapshot_hook::let_go(outcome how) {
  streamed_ = std::move(how);
  socket_.reset();
  stage_ = stage::goes_on;
  look_ms_ = vm_.now_ms;
}

/// QEMU takes the disks back when the guest goes on.
void memory_snapshot_hook::look_at_guest() {
  look_ms_ = vm_.now_ms + stream_every_ms;
  if (vm_.state.halted) return;
  stage_ = stage::asks;
  qemu_.execute("query-status", {}, [this](const qmp_client::answer& a) {
    if (stage_ != stage::asks) return;
    const auto status = a ? json_text(*a, "status") : std::string{};
    if (status == "postmigrate" || status == "finish-migrate")
      stage_ = stage::goes_on;
    else
      release();
  });
}

void memory_snapshot_hook::release() {
  stage_ = stage::releases;
  step_ = identity_step::release(asking(), vm_.now_ms);
}

void memory_snapshot_hook::released(const identity_step::outcome& guest) {
  stage_ = stage::idle;
  if (!guest) vm_.log("warn", describe::say(guest.error()));
  releases_left_ = guest ? 0 : std::max(releases_left_ - 1, 0);
  if (releases_left_ == 0) ::unlink(vm_.path(release_owed).c_str());
  auto files = std::exchange(files_, {});
  if (const auto then = std::exchange(on_going_, nullptr)) return then(std::move(files));
  for (const auto& path : {files.ram, files.state}) ::unlink(path.c_str());
  if (const auto then = std::exchange(on_still_, nullptr))
    then(tl::unexpected(memory_not_saved(streamed_.error())));
}

void memory_snapshot_hook::starts() {
  releases_left_ = 0;
  if (!vm_.plan.resumes) ::unlink(vm_.path(release_owed).c_str());
}

void memory_snapshot_hook::connected() {
  if (stage_ == stage::idle && ::access(vm_.path(release_owed).c_str(), F_OK) == 0)
    releases_left_ = releases_max;
}

void memory_snapshot_hook::settle() {
  vm_.holds_programs = releases_left_ > 0;
  if (releases_left_ > 0 && stage_ == stage::idle && agent_.guest_runs() && qemu_.is_ready() &&
      !vm_.state.halted)
    release();
}

void memory_snapshot_hook::ended() {
  const auto was = std::exchange(stage_, stage::idle);
  step_.reset();
  releases_left_ = 0;
  if (socket_) ::shutdown(socket_.get(), SHUT_RDWR);
  if (job_.valid()) job_.wait();
  job_ = {};
  socket_.reset();
  if (was != stage::idle)
    for (const auto& path : {files_.ram, files_.state}) ::unlink(path.c_str());
  const auto gone = tl::unexpected(
      memory_not_saved(make_error(errc::unavailable, "its guest has ended, or its node stops")));
  if (const auto then = std::exchange(on_still_, nullptr)) then(gone);
  if (const auto then = std::exchange(on_going_, nullptr)) then(gone);
}

void memory_snapshot_hook::on_time() {
  if (stage_ == stage::saves && vm_.now_ms >= look_ms_) look_at_stream();
  if (stage_ == stage::goes_on && vm_.now_ms >= look_ms_) look_at_guest();
  if (!step_) return;
  step_->work(vm_.now_ms);
  if (!step_->end()) return;
  const auto end = *step_->end();
  step_.reset();
  stage_ == stage::prepares ? prepared(end) : released(end);
}

std::optional<std::uint64_t> memory_snapshot_hook::deadline() const {
  if (step_) return step_->end() ? 0 : step_->deadline();
  return stage_ == stage::saves || stage_ == stage::goes_on ? std::optional{look_ms_}
                                                            : std::nullopt;
}

}  // namespace blixard::vm
