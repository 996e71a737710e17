#include "runtime/vm/migration/migration_target_hook.hpp"

#include <unistd.h>

#include <array>
#include <utility>

#include "messages/domain/vm_replicas.hpp"
#include "messages/domain/vm_stops.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/vm/hooks/devices_hook.hpp"
#include "runtime/vm/host/last_run.hpp"

namespace blixard::vm {

// ------------------------------------------------------------------ accepting the offer

void migration_target_hook::handle_request(const migration_request& request, responder answer) {
  const auto reject = [&answer](errc code, const std::string& why) {
    answer(tl::unexpected(make_error(code, why)), {});
  };
  if (request.what == migration_request::kind::digest) {
    if (!vm_.is_migrating_in || vm_.plan.incoming_attempt != request.generation)
      return reject(errc::not_found, "no migration of this VM is in progress");
    if (digest_responder_)
      digest_responder_(tl::unexpected(make_error(errc::cancelled, "the request was repeated")),
                        {});
    digest_responder_ = std::move(answer);
    return guard_.send(guard_commands::make_digest{});
  }
  if (vm_.is_migrating_in) {  // an earlier offer's stream never arrived, or broke
    if (vm_.state.memory.status == memory_state::step::none)
      abort_migration("the source repeated its offer");
    return reject(errc::unavailable, "the QEMU of an earlier attempt has not exited");
  }
  if (const auto* medium = missing_medium(vm_))
    return reject(errc::overloaded, "it has not fetched image " + medium->image() + " yet");
  if (const auto started = start(request); !started) {
    has_failed_ = true;
    return reject(started.error().code, started.error().message);
  }
  vm_.is_migrating_in = true;
  offer_responder_ = std::move(answer);
  deadline_ms_ = vm_.now_ms + vm_.environment.options().start_deadline_ms;
  if (vm_.wanted->desired() == pb::DESIRED_PAUSED) guard_.send(guard_commands::pause{});
  guard_.send_decision();
}

tl::expected<void, error> migration_target_hook::start(const migration_request& offer) {
  if (!vm_.environment.lease_is_valid())
    return tl::unexpected(make_error(errc::unavailable, "it has no lease"));
  auto shape = decode_shape(offer.shape);
  if (!shape) return tl::unexpected(shape.error());
  auto& store = vm_.environment.store();
  auto lock = store.open_directory(vm_.files);
  if (!lock) return tl::unexpected(lock.error());
  auto info = store.info_of(vm_.files);
  auto context = vm_.context();
  context.info = &info;
  context.incoming = &*shape;
  auto plan = make_plan(*vm_.wanted, context);
  if (!plan) return tl::unexpected(plan.error());
  if (!plan->incoming || (!plan->disks.empty() && plan->copied.directories.empty()))
    return tl::unexpected(make_error(errc::conflict, "it would not run the VM in the same way"));
  vm_.info = std::move(info);
  vm_.plan = std::move(*plan);
  vm_.plan.incoming_attempt = offer.generation;
  vm_.state = {};
  shape_ = std::make_shared<const machine_shape>(std::move(*shape));
  for (auto* hook : vm_.hooks) hook->on_start();
  if (shape_->owes_thaw) agent_.channel().remember_thaw();
  if (auto stored = store.keep(vm_.files, vm_.info); !stored) return stored;
  for (const char* old :
       {name_of::state, name_of::qmp, name_of::agent, name_of::screen, name_of::errors})
    ::unlink(vm_.path(old).c_str());
  return guard_.start(std::move(*lock), {});
}

void migration_target_hook::check_processor() {
  describe_machine(qemu_.executor(), vm_.plan, vm_.state,
                   [this, wanted = std::weak_ptr{shape_}](const auto& has) {
                     const auto shape = wanted.lock();
                     if (!shape || !offer_responder_) return;
                     // If QEMU rejected its command line, on_exit() reports its error output
                     // instead.
                     if (!has && has.error().code == errc::connection_lost) return;
                     const auto same =
                         has ? check_same_processor(*shape, *has) : tl::unexpected(has.error());
                     same ? accept_offer() : abort_migration(same.error().message);
                   });
}

void migration_target_hook::accept_offer() {
  deadline_ms_.reset();
  const auto pass_stream_to_guard = [this](const unique_fd& stream) {
    if (!stream || !guard_.send(guard_commands::receive_memory{}, std::array{stream.get()}))
      abort_migration("the connection for its memory was lost");
  };
  std::exchange(offer_responder_,
                {})(std::string{}, [&loop = vm_.environment, id = vm_.id, pass_stream_to_guard,
                                    alive = std::weak_ptr{shape_}](unique_fd stream) {
    loop.later(
        id, [alive, pass_stream_to_guard, held = std::make_shared<unique_fd>(std::move(stream))] {
          if (!alive.expired()) pass_stream_to_guard(*held);
        });
  });
}

// ------------------------------------------------------------------ until the guest resumes

void migration_target_hook::on_assignment_changed(bool is_assigned_here) {
  const auto& vm = *vm_.wanted;
  const bool was_assigned_here = std::exchange(is_assigned_here_, is_assigned_here);
  if (!vm_.is_migrating_in) return;
  if (!is_assigned_here) {
    if (!offer_responder_ && !is_aborting_) deadline_ms_.reset();
    if (vm.generation() != vm_.plan.incoming_attempt) abort_migration("that attempt is over");
  } else if ((vm.desired() == pb::DESIRED_DELETED && !shuts_down_before_deletion(vm)) ||
             (vm.desired() == pb::DESIRED_STOPPED && vm.force_stop())) {
    abort_migration("the VM is being stopped or deleted");
  } else if (!was_assigned_here && !is_aborting_) {
    deadline_ms_ = vm_.now_ms + vm_.environment.options().start_deadline_ms;
  }
  // Record the handover in the plan before sending it to the guard, so that the next supervisor can
  // tell that the guest may be running.
  if (is_assigned_here && vm.arrival().generation() == vm_.plan.incoming_attempt &&
      vm_.plan.generation == vm_.plan.incoming_attempt) {
    vm_.plan.placed = vm.placed_index();
    vm_.plan.generation = vm.generation();
    vm_.save_plan();
  }
  guard_.send_decision();
}

void migration_target_hook::await_confirmation() {
  is_assigned_here_ = false;
  deadline_ms_ = soonest({deadline_ms_, vm_.now_ms + confirmation_timeout_ms});
}

void migration_target_hook::abort_migration(const std::string& why) {
  if (!vm_.is_migrating_in) return;
  if (!std::exchange(is_aborting_, true)) vm_.log().info("incoming migration aborted: " + why);
  fail_pending_requests(why);
  deadline_ms_ = vm_.now_ms + vm_.environment.options().kill_retry_ms;
  guard_.kill();
}

void migration_target_hook::fail_pending_requests(const std::string& why) {
  for (auto* open : {&offer_responder_, &digest_responder_})
    if (*open) std::exchange(*open, {})(tl::unexpected(make_error(errc::conflict, why)), {});
}

void migration_target_hook::on_time() {
  if (deadline_ms_ && *deadline_ms_ <= vm_.now_ms) abort_migration("the migration timed out");
}

void migration_target_hook::on_guard_state(const guard_state& /*before*/) {
  // Do this before qemu_hook handles the same state, because the VM may have to be adopted as
  // paused.
  if (vm_.is_migrating_in && is_assigned_here_ && !is_aborting_ && vm_.state.downtime_ms)
    finish_migration();
}

void migration_target_hook::reconcile() {
  if (!vm_.is_migrating_in) return;
  on_guard_state(vm_.state);  // an earlier supervisor may have missed this state
  if (offer_responder_ && qemu_.is_ready() && !std::exchange(cpu_check_started_, true))
    check_processor();
  const auto& memory = vm_.state.memory;
  if (digest_responder_ && !memory.digest.empty())
    std::exchange(digest_responder_, {})(memory.digest, {});
  if (digest_responder_ && !memory.reason.empty()) abort_migration(memory.reason);
}

void migration_target_hook::finish_migration() {
  vm_.is_migrating_in = false;
  deadline_ms_.reset();
  shape_.reset();
  vm_.plan.incoming_attempt = 0;
  vm_.save_plan();
  vm_.log().info("arrived by live migration, process " + std::to_string(vm_.state.pid));
  const auto desired = desired_of(*vm_.wanted);
  const auto status = desired.state == want::paused ? condition::paused : condition::running;
  vm_.lifecycle_state.adopt({status, vm_.plan.restarts, 0}, vm_.now_ms);
  vm_.lifecycle_state.set_desired(desired, vm_.now_ms);
}

void migration_target_hook::on_exit() {
  if (!std::exchange(vm_.is_migrating_in, false)) return;
  const auto end = read_exit_info(vm_.directory, backend_kind::qemu);
  const auto why = end.reason + (end.tail.empty() ? "" : ": " + end.tail);
  if (!is_aborting_) vm_.log().warn("incoming migration aborted: " + why);
  fail_pending_requests(why);
  has_failed_ = true;
  deadline_ms_.reset();
  shape_.reset();
  vm_.state.downtime_ms.reset();
  if (is_assigned_here_) vm_.lifecycle_state.set_desired(desired_of(*vm_.wanted), vm_.now_ms);
}

void migration_target_hook::add_to_report(pb::VmReport_One& report) const {
  if (vm_.state.downtime_ms) report.mutable_move()->set_still_ms(*vm_.state.downtime_ms);
}

// ------------------------------------------------------------------ post_migration_hook

void post_migration_hook::on_guard_state(const guard_state& before) {
  if (!vm_.state.wants_locks) claim_ms_ = 0;
  // A clone must not announce the addresses of its source.
  if (vm_.plan.warm.is_held && !(vm_.wanted && vm_.wanted->warm().itself())) return;
  was_paused_ = was_paused_ || before.memory.status == memory_state::step::complete ||
                before.memory.status == memory_state::step::flowing;
}

void post_migration_hook::reconcile() {
  if (vm_.state.wants_locks && guard_.is_present() && !is_claiming_ && vm_.now_ms >= claim_ms_) {
    is_claiming_ = true;
    std::vector<std::string> disks;
    disks.reserve(vm_.plan.copied.directories.size());
    for (const auto& directory : vm_.plan.copied.directories)
      disks.push_back(directory.substr(directory.rfind('/') + 1));
    vm_.environment.claim_disks(vm_.id, std::move(disks));
  }
  if (!was_paused_ || vm_.state.halted || !agent_.guest_runs() || !qemu_.is_ready()) return;
  was_paused_ = false;
  qemu_.announce();
}

void post_migration_hook::on_disks_claimed(const claimed_disks& locks) {
  is_claiming_ = false;
  claim_ms_ = vm_.now_ms + claim_retry_ms;
  if (!locks) return vm_.log().warn(locks.error().message);
  std::vector<int> files;
  files.reserve(locks->size());
  for (const auto& lock : *locks) files.push_back(lock.get());
  // Do not claim again until the guard has reported that it has the locks.
  if (guard_.send(guard_commands::take_locks{}, files)) claim_ms_ = UINT64_MAX;
}

void post_migration_hook::on_exit() {
  was_paused_ = false;
  claim_ms_ = 0;
}

std::optional<std::uint64_t> post_migration_hook::deadline() const {
  const bool waits = vm_.state.wants_locks && claim_ms_ > vm_.now_ms && claim_ms_ != UINT64_MAX;
  return waits ? std::optional{claim_ms_} : std::nullopt;
}

}  // namespace blixard::vm
