#include "runtime/vm/hooks/qemu_hook.hpp"

#include <algorithm>
#include <array>
#include <utility>

namespace blixard::vm {
namespace {

constexpr std::uint64_t connect_again_ms = 50;      // while QEMU is starting
constexpr std::uint64_t connect_soon_ms = 5;        // another node waits for it
constexpr std::uint64_t reconnect_ms = 1000;        // later
constexpr std::uint64_t settle_ms = 1000;           // a guest that stood still must run for so long
constexpr std::uint64_t status_every_ms = 100;      // however often the guest changes it
constexpr std::uint64_t status_again_ms = 5000;     // while QEMU is on its way to another state
constexpr std::uint64_t status_after_word_ms = 50;  // a guard has passed it on by then
constexpr std::uint64_t pause_ms = 300;             // longer than a guard's word takes
constexpr const char* disk_full_text = "host disk full: the guest is paused until there is space";

void ignore(const qmp_client::answer& /*unused*/) {}

}  // namespace

// ------------------------------------------------------------------ the connection

void qemu_hook::connect() {
  connect_ms_.reset();
  if (qmp_ || !guard_.is_there()) return;
  auto client = qmp_client::connect(vm_.directory, name_of::qmp,
                                    {vm_.environment.options().qmp_deadline_ms,
                                     [this](const qmp_message& m) { on_qmp_event(m); }},
                                    vm_.now_ms);
  if (!client) {
    const bool starting = vm_.lifecycle_state.now() == condition::starting;
    connect_ms_ = vm_.now_ms + (vm_.is_arriving ? connect_soon_ms
                                : starting      ? connect_again_ms
                                                : reconnect_ms);
    return;
  }
  qmp_.emplace(std::move(*client));
  vm_.environment.watch(vm_.id, fd_role::qmp, qmp_->fd());
  greet();
  for (auto* part : vm_.parts) part->connected();
}

void qemu_hook::greet() {
  qmp_->execute(
      "query-uuid",
      [this](const qmp_client::answer& a) {
        if (!a || json_text(*a, "UUID") == vm_.plan.uuid) return;
        vm_.log("warn", "another QEMU answers here; killing it");
        guard_.kill();
      },
      vm_.now_ms);
  ask_status();
}

void qemu_hook::close() {
  if (qmp_) qmp_->close();
}

void qemu_hook::lost() {
  close();
  qmp_.reset();
  if (guard_.is_there()) connect_ms_ = vm_.now_ms + reconnect_ms;
}

void qemu_hook::starts() {
  answers_ = false;
  announced_ = false;
  is_told_to_pause_ = false;
  was_ending_ = false;
  disk_error_.clear();
  status_ms_.reset();
}

void qemu_hook::ended() {
  connect_ms_.reset();
  status_ms_.reset();
  close();
  qmp_.reset();
}

void qemu_hook::on_event(fd_role role) {
  if (role == fd_role::qmp && qmp_ && !qmp_->on_readable()) lost();
}

void qemu_hook::on_time() {
  if (qmp_ && !qmp_->tick(vm_.now_ms)) {
    vm_.environment.count(vm_environment::happening::qmp_timeout);
    vm_.log("warn", "QEMU does not answer its control socket");
    vm_.lifecycle_state.remark("QEMU does not answer its control socket", vm_.now_ms);
    lost();
  }
  if (connect_ms_ && *connect_ms_ <= vm_.now_ms) connect();
  if (status_ms_ && *status_ms_ <= vm_.now_ms) ask_status();
}

std::optional<std::uint64_t> qemu_hook::deadline() const {
  return soonest({connect_ms_, status_ms_, qmp_ ? qmp_->deadline() : std::nullopt});
}

// ------------------------------------------------------------------ what the guest does

void qemu_hook::heard(const guard_state& before) {
  if (before.halted && !vm_.state.halted && qmp_) ask_status();
  if (vm_.state.phase != guard_phase::running || !vm_.is_qemu()) return;
  if (!qmp_) connect_ms_ = vm_.now_ms;
  if (answers_ && !vm_.state.halted) is_up();
}

void qemu_hook::ask_status() {
  status_ms_.reset();
  if (!qmp_) return;
  if (holds_) {
    status_ms_ = vm_.now_ms + status_every_ms;
    return;
  }
  asked_status_ms_ = vm_.now_ms;
  qmp_->execute(
      "query-status",
      [this](const qmp_client::answer& a) {
        if (a) on_answer(json_text(*a, "status"));
      },
      vm_.now_ms);
}

void qemu_hook::on_answer(const std::string& status) {
  answers_ = true;
  const bool halted = vm_.state.halted;
  const bool was_paused = std::exchange(seems_paused_, !halted && status == "paused");
  if (halted) return;  // its guard says when it may run, and then it is asked again
  is_up();
  // Its guard lets it stand still for moments, and may say so behind this answer.
  if (seems_paused_ && !was_paused && is_held_by_guard())
    status_ms_ = vm_.now_ms + pause_ms;
  else
    on_status(status);
}

void qemu_hook::on_status(const std::string& status) {
  // A guest that has suspended itself takes no order to stand still, and does already.
  if (status == "suspended" && is_told_to_pause_) return vm_.lifecycle_state.paused(vm_.now_ms);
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
      explain_stall(remark);
      return;
    case run_state::broken:
      vm_.lifecycle_state.broken(remark, vm_.now_ms);
      return;
    case run_state::busy:
      // A guest that has shut down takes its QEMU with it, as a rule before the next question.
      if (status == "shutdown" && std::exchange(was_ending_, true))
        vm_.lifecycle_state.broken("QEMU does not exit, though its guest has shut down",
                                   vm_.now_ms);
      else
        status_ms_ = vm_.now_ms + status_again_ms;
      return;
  }
}

/// Why the disk stopped the guest: an event has said it, or, where the guest was found like this,
/// its devices do.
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
  const std::string why = json_text(event, "reason");
  const std::string what =
      json_text(event, "operation") + " failed" + (why.empty() ? "" : ": ") + why;
  if (json_text(event, "action") == "stop")
    disk_error_ = json_flag(event, "nospace") ? disk_full_text : "disk error: " + what;
  else
    vm_.lifecycle_state.remark("the guest was told of a disk error: " + what, vm_.now_ms);
}

/// The machine is; its guest, where it is one that says so, may still boot, or hang in that.
void qemu_hook::is_up() {
  if (vm_.plan.warm.is_held) return vm_.lifecycle_state.boots(vm_.now_ms);
  if (qmp_ && !std::exchange(announced_, true)) announce();
  if (vm_.plan.ready_text.empty() || vm_.state.ready)
    vm_.lifecycle_state.started(vm_.now_ms);
  else
    vm_.lifecycle_state.boots(vm_.now_ms);
}

void qemu_hook::on_qmp_event(const qmp_message& m) {
  if (m.name == "BLOCK_IO_ERROR") on_disk_error(m.text);
  // Why it stopped, or whether it goes on for longer than a moment, is the run state's to say.
  const bool is_update = m.name == "STOP" || m.name == "SUSPEND" || m.name == "WAKEUP";
  if (is_update) status_ms_ = std::max(vm_.now_ms, asked_status_ms_ + status_every_ms);
  // That its guard lets it stand still for a moment is said by the guard.
  if (m.name == "STOP" && is_held_by_guard()) status_ms_ = vm_.now_ms + pause_ms;
  if (m.name == "RESUME")
    status_ms_ = vm_.now_ms + (vm_.lifecycle_state.now() == condition::stalled ? settle_ms : 0);
  if (m.name == "WATCHDOG") vm_.watchdog_ms = std::max(vm_.now_ms, vm_.watchdog_ms + 1);
  if (m.name == "RESET")
    for (auto* part : vm_.parts) part->reboots();
  if (m.name == "SHUTDOWN") {
    const std::string why = json_text(m.text, "reason");
    vm_.log("info", "shutdown" + (why.empty() ? "" : ", " + why));
  }
}

// ------------------------------------------------------------------ what it is told

void qemu_hook::execute(const char* command, const std::string& arguments,
                        qmp_client::answer_handler done) {
  if (is_ready()) return qmp_->execute(command, std::move(done), vm_.now_ms, arguments);
  done(tl::unexpected(make_error(errc::connection_lost, "its QEMU has exited")));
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
  tell(wish::power_down);
}

/// A guest that has suspended itself hears nothing. Any other refuses to be woken.
void qemu_hook::wake() {
  if (qmp_) qmp_->execute("system_wakeup", ignore, vm_.now_ms);
}

void qemu_hook::pause() {
  if (!is_held_by_guard()) return tell(wish::pause);
  is_told_to_pause_ = true;
  guard_.send(guard_commands::pause{});  // it stops the guest, too, and keeps the order
  status_ms_ = vm_.now_ms + status_after_word_ms;
}

void qemu_hook::resume() {
  is_told_to_pause_ = false;
  if (is_held_by_guard()) {
    guard_.send(guard_commands::resume{});
    status_ms_ = vm_.now_ms + status_after_word_ms;
  } else {
    tell(wish::resume);
  }
  wake();
}

void qemu_hook::hold(bool still) {
  holds_ = still;
  if (is_held_by_guard()) return guard_.set_paused(still);
  if (qmp_) qmp_->execute(still ? "stop" : "cont", ignore, vm_.now_ms);
}

void qemu_hook::tell(wish what) {
  struct row {
    const char* command;  // of QMP
    const char* name;
  };
  constexpr std::array<row, 3> rows{
      {{"system_powerdown", "power-down"}, {"stop", "pause"}, {"cont", "resume"}}};
  const auto [command, name] = rows[static_cast<std::size_t>(what)];
  const std::string failed = std::string{name} + " failed: ";
  if (!qmp_) return vm_.lifecycle_state.remark(failed + "no connection to QEMU", vm_.now_ms);
  qmp_->execute(
      command,
      [this, what, failed](const qmp_client::answer& a) {
        if (a) {
          if (what == wish::pause) vm_.lifecycle_state.paused(vm_.now_ms);
          if (what == wish::resume && vm_.lifecycle_state.now() != condition::stalled)
            vm_.lifecycle_state.resumed(vm_.now_ms);
          return;
        }
        if (a.error().code == errc::timeout)
          vm_.environment.count(vm_environment::happening::qmp_timeout);
        if (a.error().code != errc::connection_lost)
          vm_.lifecycle_state.remark(failed + a.error().message, vm_.now_ms);
      },
      vm_.now_ms);
}

}  // namespace blixard::vm
