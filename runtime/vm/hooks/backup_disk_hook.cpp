#include "runtime/vm/hooks/backup_disk_hook.hpp"

#include <algorithm>
#include <array>
#include <string>
#include <utility>

#include "messages/schema/cluster.pb.h"
#include "runtime/guard/shared/qemu_names.hpp"

namespace blixard::vm {
namespace {

constexpr std::uint64_t backup_poll_ms = 25;
constexpr std::uint64_t backup_ping_timeout_ms = 75;
constexpr std::uint64_t backup_plug_timeout_ms = 10'000;
constexpr std::uint64_t backup_unplug_retry_ms = 30'000;

}  // namespace

tl::expected<void, error> backup_disk_hook::check_can_attach(bool is_busy) const {
  const auto reject = [this](errc code, const char* why, std::string hint = {}) {
    return tl::unexpected(make_error(code, "VM '" + vm_.files.name + "' " + why, std::move(hint)));
  };
  if (!vm_.is_qemu() || vm_.lifecycle_state.now() != condition::running)
    return reject(errc::invalid_state, "is not a running QEMU VM");
  if (is_plugged() && is_wanted())
    return reject(errc::already_exists, "has a backup attached", "see `help backup detach`");
  if (is_plugged()) return reject(errc::unavailable, "has not released its last backup yet");
  if (is_busy || vm_.wanted->move_to() != 0 || vm_.wanted->has_suspension())
    return reject(errc::unavailable, "is migrating or being changed", "try again in a moment");
  if (std::ranges::count(vm_.state.ports, std::string{}) == 0)
    return reject(errc::invalid_state, "has no free port for another disk");
  return {};
}

void backup_disk_hook::handle_request(backup_disk_request request, bool is_busy) {
  if (auto possible = check_can_attach(is_busy); !possible || !request.socket)
    return request.done(possible);
  if (!guard_.send(guard_commands::plug_backup{}, std::array{request.socket->get()}))
    return request.done(
        tl::unexpected(make_error(errc::unavailable, "its guard does not respond")));
  job_ = request.job;
  has_rebooted_ = false;
  done_ = std::move(request.done);
  plug_deadline_ms_ = vm_.now_ms + backup_plug_timeout_ms;
  poll_ms_ = unplug_ms_ = vm_.now_ms;
}

void backup_disk_hook::watch_reads() {
  const auto reads = job_.lock();
  if (!reads) return;
  if (ping_ms_) reads->should_defer = vm_.now_ms - *ping_ms_ >= backup_ping_timeout_ms;
  if (ping_ms_ || !reads->are_waiting) return;
  ping_ms_ = vm_.now_ms;
  qemu_.execute("query-status", {}, [this, reads = job_](const qmp_client::answer&) {
    ping_ms_.reset();
    if (const auto shared = reads.lock()) shared->should_defer = false;
  });
}

void backup_disk_hook::reconcile() {
  if (poll_ms_ <= vm_.now_ms) {
    poll_ms_ = vm_.now_ms + backup_poll_ms;
    watch_reads();
  }
  const bool guest_has_it = vm_.has_backup_disk() && vm_.state.disk_bytes.contains(backup_disk);
  if (done_ && guest_has_it) std::exchange(done_, nullptr)({});
  if (done_ && vm_.now_ms >= plug_deadline_ms_)
    std::exchange(done_, nullptr)(tl::unexpected(make_error(
        errc::invalid_state,
        "the backup was not plugged in: " +
            (vm_.state.disks_reason.empty() ? "QEMU does not respond" : vm_.state.disks_reason))));
  if (!guest_has_it || !vm_.wanted || vm_.now_ms < unplug_ms_) return;
  if (is_wanted() && vm_.wanted->move_to() == 0 && !vm_.wanted->has_suspension()) return;
  unplug_ms_ = vm_.now_ms + backup_unplug_retry_ms;
  guard_.send(guard_commands::unplug{backup_disk});
}

void backup_disk_hook::on_exit() {
  job_.reset();
  if (done_)
    std::exchange(done_,
                  nullptr)(tl::unexpected(make_error(errc::invalid_state, "the VM has stopped")));
}

std::optional<std::uint64_t> backup_disk_hook::deadline() const {
  return is_plugged() ? std::optional{poll_ms_} : std::nullopt;
}

}  // namespace blixard::vm
