#include "runtime/vm/hooks/qemu_hook.hpp"

#include <algorithm>
#include <array>
#include <utility>

#include "runtime/guard/shared/qemu_names.hpp"

namespace blixard::vm {
namespace {

constexpr std::uint64_t connect_again_ms = 50;  // while QEMU is starting
constexpr std::uint64_t connect_soon_ms = 5;    // during an incoming migration
constexpr std::uint64_t reconnect_ms = 1000;    // at any other time
// Time for a stalled guest to prove that it keeps running.
constexpr std::uint64_t settle_ms = 1000;
constexpr std::uint64_t status_every_ms = 100;         // minimum interval between status queries
constexpr std::uint64_t status_again_ms = 5000;        // while QEMU is in a transitional state
constexpr std::uint64_t status_after_command_ms = 50;  // time for the guard to forward a command
constexpr std::uint64_t pause_ms = 300;  // longer than the guard needs to report a pause
constexpr std::uint64_t deferral_max_ms = 3000;
constexpr const char* disk_full_text = "host disk full: the guest is paused until there is space";

void ignore(const qmp_client::answer& /*unused*/) {}

}  // namespace

// ------------------------------------------------------------------ connection

void qemu_hook::connect() {
  connect_ms_.reset();
  if (qmp_ || !guard_.is_present()) return;
  auto client = qmp_client::connect(vm_.directory, name_of::qmp,
                                    {vm_.environment.options().qmp_deadline_ms,
                                     [this](const qmp_message& m) { on_qmp_event(m); }},
                                    vm_.now_ms);
  if (!client) {
    const bool starting = vm_.lifecycle_state.now() == condition::starting;
    connect_ms_ = vm_.now_ms + (vm_.is_migrating_in ? connect_soon_ms
                                : starting          ? connect_again_ms
                                                    : reconnect_ms);
    return;
  }
  qmp_.emplace(std::move(*client));
  vm_.environment.watch(vm_.id, fd_role::qmp, qmp_->fd());
  verify_uuid();
  for (auto* hook : vm_.hooks) hook->on_qmp_connected();
}

void qemu_hook::verify_uuid() {
  qmp_->execute(
      "query-uuid",
      [this](const qmp_client::answer& a) {
        if (!a || json_text(*a, "UUID") == vm_.plan.uuid) return;
        vm_.log().warn("the QEMU on its control socket has the wrong UUID; killing it");
        guard_.kill();
      },
      vm_.now_ms);
  query_status();
}

void qemu_hook::close() {
  if (qmp_) qmp_->close();
}

void qemu_hook::on_disconnect() {
  close();
  qmp_.reset();
  if (guard_.is_present()) connect_ms_ = vm_.now_ms + reconnect_ms;
}

void qemu_hook::on_start() {
  has_responded_ = false;
  announced_ = false;
  seems_paused_ = false;
  pause_requested_ = false;
  saw_shutdown_status_ = false;
  disk_error_.clear();
  status_ms_.reset();
}

void qemu_hook::on_exit() {
  connect_ms_.reset();
  status_ms_.reset();
  close();
  qmp_.reset();
}

void qemu_hook::on_event(fd_role role) {
  if (role == fd_role::qmp && qmp_ && !qmp_->on_readable()) on_disconnect();
}

void qemu_hook::on_time() {
  if (qmp_ && !qmp_->tick(vm_.now_ms)) {
    vm_.environment.count(vm_environment::counter::qmp_timeout);
    vm_.log().warn("QEMU does not respond on its control socket");
    vm_.lifecycle_state.remark("QEMU does not respond on its control socket", vm_.now_ms);
    on_disconnect();
  }
  if (connect_ms_ && *connect_ms_ <= vm_.now_ms) connect();
  if (status_ms_ && *status_ms_ <= vm_.now_ms) query_status();
}

std::optional<std::uint64_t> qemu_hook::deadline() const {
  return soonest({connect_ms_, status_ms_, qmp_ ? qmp_->deadline() : std::nullopt});
}

// ------------------------------------------------------------------ run state

void qemu_hook::on_guard_state(const guard_state& before) {
  if (before.halted && !vm_.state.halted && qmp_) query_status();
  if (vm_.state.phase != guard_phase::running || !vm_.is_qemu()) return;
  if (!qmp_) connect_ms_ = vm_.now_ms;
  if (has_responded_ && !vm_.state.halted) is_up();
}

void qemu_hook::query_status() {
  status_ms_.reset();
  if (!qmp_) return;
  if (holds_guest_) {
    status_ms_ = vm_.now_ms + status_every_ms;
    return;
  }
  last_status_query_ms_ = vm_.now_ms;
  qmp_->execute(
      "query-status",
      [this](const qmp_client::answer& a) {
        if (a) on_status_response(json_text(*a, "status"));
      },
      vm_.now_ms);
}

void qemu_hook::on_status_response(const std::string& status) {
  has_responded_ = true;
  const bool halted = vm_.state.halted;
  const bool is_paused = status == "paused" || status == "prelaunch";
  const bool was_paused = std::exchange(seems_paused_, !halted && is_paused);
  if (halted) return;  // the status is queried again when the guard resumes the guest
  is_up();
  // The guard may have paused the guest briefly and not reported that yet, so query again later.
  if (seems_paused_ && !was_paused)
    status_ms_ = vm_.now_ms + pause_ms;
  else
    on_status(status);
}

void qemu_hook::on_status(const std::string& status) {
  // A guest that has suspended itself ignores `stop`, but is effectively paused already.
  if (status == "suspended" && pause_requested_) return vm_.lifecycle_state.paused(vm_.now_ms);
  const auto [state, remark] = meaning_of(status);
  switch (state) {
    case run_state::running:
      vm_.lifecycle_state.resumed(vm_.now_ms);
      vm_.lifecycle_state.remark(remark, vm_.now_ms);
      return;
    case run_state::paused:
      vm_.lifecycle_state.paused(vm_.now_ms);
      vm_.lifecycle_state.remark(remark, vm_.now_ms);
      return;
    case run_state::stalled:
      if (!disk_error_.empty() || pause_requested_ || vm_.now_ms >= deferral_ends_ms_)
        return explain_stall(remark);
      // A deferred read of a backup has stopped the guest, which is no fault of the host's disk.
      if (!holds_guest_) guard_.send(guard_commands::resume{});
      status_ms_ = vm_.now_ms + settle_ms;
      return;
    case run_state::broken:
      vm_.lifecycle_state.broken(remark, vm_.now_ms);
      return;
    case run_state::busy:
      // QEMU normally exits after a guest shutdown, before the next query.
      if (status == "shutdown" && std::exchange(saw_shutdown_status_, true))
        vm_.lifecycle_state.broken("QEMU did not exit after its guest shut down", vm_.now_ms);
      else
        status_ms_ = vm_.now_ms + status_again_ms;
      return;
  }
}

/// Reports a stall with its cause. The cause comes from an earlier event or, if the guest was
/// already stalled when it was adopted, from `query-block`.
void qemu_hook::explain_stall(const std::string& otherwise) {
  vm_.lifecycle_state.stalled(disk_error_.empty() ? otherwise : disk_error_, vm_.now_ms);
  if (!disk_error_.empty()) return;
  qmp_->execute(
      "query-block",
      [this](const qmp_client::answer& a) {
        if (!a || a->find("\"nospace\"") == std::string::npos) return;
        disk_error_ = disk_full_text;
        vm_.lifecycle_state.stalled(disk_error_, vm_.now_ms);
      },
      vm_.now_ms);
}

void qemu_hook::on_disk_error(const std::string& event) {
  if (json_text(event, "node-name") == node_of_disk(backup_disk) && json_flag(event, "nospace")) {
    has_deferred_read_ = true;
    deferral_ends_ms_ = vm_.now_ms + deferral_max_ms;
    return;
  }
  if (json_text(event, "node-name") == "seed") return;  // it is read-only
  const std::string why = json_text(event, "reason");
  const std::string what =
      json_text(event, "operation") + " failed" + (why.empty() ? "" : ": ") + why;
  if (json_text(event, "action") == "stop")
    disk_error_ = json_flag(event, "nospace") ? disk_full_text : "disk error: " + what;
  else
    vm_.lifecycle_state.remark("a disk error was reported to the guest: " + what, vm_.now_ms);
}

/// Informs the lifecycle that QEMU is up. A guest that announces its readiness on the console
/// counts as booting until it has done so.
void qemu_hook::is_up() {
  if (vm_.plan.warm.is_held) return vm_.lifecycle_state.booting(vm_.now_ms);
  if (qmp_ && !std::exchange(announced_, true)) announce();
  if (vm_.plan.ready_text.empty() || vm_.state.ready)
    vm_.lifecycle_state.started(vm_.now_ms);
  else
    vm_.lifecycle_state.booting(vm_.now_ms);
}

void qemu_hook::on_qmp_event(const qmp_message& m) {
  if (m.name == "BLOCK_IO_ERROR") on_disk_error(m.text);
  // These events only trigger a status query, which gives the cause and skips brief changes.
  const bool is_update = m.name == "STOP" || m.name == "SUSPEND" || m.name == "WAKEUP";
  if (is_update) status_ms_ = std::max(vm_.now_ms, last_status_query_ms_ + status_every_ms);
  // Wait for the guard to report whether it caused this pause.
  if (m.name == "STOP") status_ms_ = vm_.now_ms + pause_ms;
  if (m.name == "STOP" && has_deferred_read_ && !holds_guest_ && !pause_requested_)
    guard_.send(guard_commands::resume{});
  if (m.name == "RESUME") {
    has_deferred_read_ = false;
    ++resumes_;
    status_ms_ = vm_.now_ms + (vm_.lifecycle_state.is_stalled() ? settle_ms : 0);
  }
  if (m.name == "WATCHDOG") vm_.watchdog_ms = std::max(vm_.now_ms, vm_.watchdog_ms + 1);
  if (m.name == "RESET")
    for (auto* hook : vm_.hooks) hook->on_reboot();
  if (m.name == "SHUTDOWN") {
    const std::string why = json_text(m.text, "reason");
    vm_.log().info("shutdown" + (why.empty() ? "" : ", " + why));
  }
}

// ------------------------------------------------------------------ commands

void qemu_hook::execute(const char* command, const std::string& arguments,
                        qmp_client::answer_handler done) {
  execute({command, arguments}, std::move(done));
}

void qemu_hook::execute(const file_command& what, qmp_client::answer_handler done) {
  if (!is_ready())
    return done(tl::unexpected(make_error(errc::connection_lost, "its QEMU has exited")));
  const auto send = [this](const char* command, const std::string& arguments, int file, auto then) {
    qmp_->execute(command, std::move(then), vm_.now_ms, arguments, file);
  };
  send_file_command(send, vm_.directory, what, std::move(done));
}

qmp_execute qemu_hook::executor() {
  return [this](const char* command, const std::string& arguments,
                qmp_client::answer_handler done) { execute(command, arguments, std::move(done)); };
}

void qemu_hook::announce() {
  if (qmp_ && !vm_.plan.taps.empty())
    qmp_->execute("announce-self", ignore, vm_.now_ms,
                  R"({"initial": 50, "max": 550, "rounds": 5, "step": 100})");
}

void qemu_hook::press_power_button() {
  wake();
  const std::string failed = "power-down failed: ";
  if (!qmp_) return vm_.lifecycle_state.remark(failed + "no connection to QEMU", vm_.now_ms);
  const auto on_answer = [this, failed](const qmp_client::answer& a) {
    if (a || a.error().code == errc::connection_lost) return;
    if (a.error().code == errc::timeout)
      vm_.environment.count(vm_environment::counter::qmp_timeout);
    vm_.lifecycle_state.remark(failed + a.error().message, vm_.now_ms);
  };
  qmp_->execute("system_powerdown", on_answer, vm_.now_ms);
}

/// Wakes a guest that has suspended itself, which would ignore input. Otherwise this has no effect.
void qemu_hook::wake() {
  if (qmp_) qmp_->execute("system_wakeup", ignore, vm_.now_ms);
}

void qemu_hook::pause() {
  pause_requested_ = true;
  // The guard also pauses the guest, so it must order all pauses.
  guard_.send(guard_commands::pause{});
  status_ms_ = vm_.now_ms + status_after_command_ms;
}

void qemu_hook::resume() {
  pause_requested_ = false;
  if (holds_guest_) return wake();  // it is resumed when the hold ends
  guard_.send(guard_commands::resume{});
  status_ms_ = vm_.now_ms + status_after_command_ms;
  wake();
}

void qemu_hook::hold(bool pause_guest) {
  holds_guest_ = pause_guest;
  // The guard cannot tell this pause from one that the user has requested meanwhile.
  guard_.set_paused(pause_guest || pause_requested_);
}

}  // namespace blixard::vm
