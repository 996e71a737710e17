#include "runtime/vm/hooks/suspension_hook.hpp"

#include <algorithm>
#include <array>

#include "messages/domain/identity.hpp"
#include "messages/domain/vm_suspension.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/os/errno_text.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/guard/shared/console.hpp"
#include "runtime/vm/host/host.hpp"
#include "runtime/vm/host/last_run.hpp"

namespace blixard::vm {
namespace {

constexpr std::uint64_t load_retry_ms = 5000;

/// Returns false if the failure is the host's, and says nothing about the saved memory.
bool is_fault_of_file(const error& why) {
  return why.system_code == 0 || is_data_error(why.system_code);
}

/// The same for what the guard and QEMU have reported.
bool blames_host(std::string_view message) {
  return mentions_shortage(message) || mentions_errno(message, {EACCES, EPERM, ENOSPC});
}

}  // namespace

// ------------------------------------------------------------------ the memory file

/// Reads the file's header and removes an obsolete file. Call it only while the VM has no guard.
void suspension_hook::inspect_file() {
  inspected_at_ = vm_.wanted->generation();
  file_.reset();
  if (vm_.environment.store().is_taken(vm_.files)) return;
  (void)discard(std::string{name_of::memory} + partial_file_suffix);
  auto found = memory_file::open(vm_.path(name_of::memory));
  if (found)
    file_ = std::move(found->header);
  else if (found.error().code != errc::not_found)
    file_ = tl::unexpected(found.error());
  const bool is_expected = vm_.wanted->has_suspension();
  if (!file_ && is_expected && discard_reason_.code() == describe::reason::NOTHING)
    discard_reason_ =
        describe::make_reason(describe::reason::MEMORY_NOT_THERE, {vm_.wanted->node()});
  if (!file_ || is_expected || !host_failure().empty()) return;
  if (const auto why = why_unusable(); !why.empty() && discard(name_of::memory)) {
    vm_.log().info("removed its saved memory: " + why);
    file_.reset();
  }
}

/// Returns why the existing file cannot be used, or an empty string if it passes all checks that do
/// not need QEMU.
std::string suspension_hook::why_unusable() const {
  if (!*file_) return file_->error().message;
  const memory_header& saved = **file_;
  if (saved.machine.uuid != guest_uuid(vm_.wanted->spec(), vm_.files.uuid))
    return "its memory file belongs to another VM";
  if (!can_resume_from(*vm_.wanted, {saved.placed, saved.machine.run.restarts}))
    return "its memory file is from an earlier run";
  return is_refused() ? refusal_ : std::string{};
}

/// Returns why the file cannot be used at the moment, although it may be intact.
std::string suspension_hook::host_failure() const {
  if (!file_) return {};
  if (!*file_ && !is_fault_of_file(file_->error())) return file_->error().message;
  return vm_.now_ms < retry_ms_ ? load_failure_ : std::string{};
}

void suspension_hook::on_load_failure(std::string why, bool is_hosts_fault) {
  if (vm_.wanted->suspension().asked() || !(is_hosts_fault || blames_host(why)))
    return refuse(std::move(why));
  vm_.log().warn("its saved memory cannot be loaded at the moment: " + why);
  load_failure_ = std::move(why);
  retry_ms_ = vm_.now_ms + load_retry_ms;
}

bool suspension_hook::discard(const std::string& name) {
  const auto gone = vm_.environment.store().remove_file(vm_.path(name.c_str()));
  if (!gone) vm_.log().warn(gone.error().message);
  return gone.has_value();
}

void suspension_hook::refuse(std::string why) {
  if (!is_refused()) vm_.log().warn("its saved memory cannot be used: " + why);
  refused_at_ = vm_.wanted->generation();
  refusal_ = std::move(why);
}

bool suspension_hook::is_refused() const { return refused_at_ == vm_.wanted->generation(); }

// ------------------------------------------------------------------ starting

std::string suspension_hook::start_blocker() {
  has_current_run_ = false;
  inspect_file();
  if (const auto why = host_failure(); !why.empty() && !vm_.wanted->suspension().asked())
    return "waiting to load its saved memory: " + why;
  auto why = file_ ? why_unusable() : std::string{};
  if (why.empty()) return {};
  refuse(why);
  if (vm_.wanted->suspension().asked()) return why;
  if (!discard(name_of::memory)) return "its memory file cannot be removed";
  file_.reset();
  discard_reason_ = describe::verbatim_reason(clean_line(why));
  return {};
}

tl::expected<launch_plan, error> suspension_hook::plan_to_resume(launch_context context) {
  context.incoming = &(*file_)->machine;
  auto plan = make_plan(*vm_.wanted, context);
  if (!plan) {
    on_load_failure(plan.error().message,
                    !is_fault_of_file(plan.error()) || detect_qemu().binary.empty());
    return plan;
  }
  plan->resumes = true;
  discard_reason_.Clear();
  return plan;
}

void suspension_hook::on_start() {
  has_current_run_ = true;
  commanded_at_ = inspected_at_ = 0;
  vm_.plan.suspends_with_host = suspends_with_host();
}

// ------------------------------------------------------------------ running

/// Returns true if a host shutdown should suspend the VM. That excludes a VM that is stopping, is
/// still migrating here, has a backup attached, or is a clone that has not been renewed yet.
bool suspension_hook::suspends_with_host() const {
  if (!vm_.lifecycle_state.has_desired_state() || vm_.plan.warm.is_held || vm_.has_backup_disk())
    return false;
  const auto& desired = vm_.lifecycle_state.desired();
  return vm_.is_qemu() && vm_.wanted->spec().on_host_stop() == pb::HOST_STOP_SUSPEND &&
         (desired.state == want::running || desired.state == want::paused) &&
         vm_.lifecycle_state.now() != condition::stopping;
}

void suspension_hook::on_guard_state(const guard_state& before) {
  has_current_run_ = true;
  const auto& saver = vm_.state.saver;
  if (saver.status == saver_state::step::loading && saver.bytes != before.saver.bytes)
    vm_.lifecycle_state.preparing({}, vm_.now_ms);
}

void suspension_hook::reconcile() {
  if (!vm_.wanted || !vm_.lifecycle_state.has_desired_state()) return;
  const auto generation = vm_.wanted->generation();
  if (vm_.lifecycle_state.now() == condition::gone) {  // deleted, or assigned to another node
    if (!vm_.environment.store().is_taken(vm_.files)) (void)discard(name_of::memory);
    return file_.reset();
  }
  if (!vm_.is_alive() && inspected_at_ != generation) inspect_file();
  if (!has_guard() || vm_.plan.vm == 0) return;
  if (const bool with_host = suspends_with_host();
      std::exchange(vm_.plan.suspends_with_host, with_host) != with_host)
    vm_.save_plan();
  if (!vm_.wanted->has_suspension() || vm_.lifecycle_state.desired().suspends)
    discard_reason_.Clear();  // the reason is obsolete
  if (!vm_.lifecycle_state.desired().suspends || !vm_.has_backup_disk())
    release_deadline_ms_.reset();
  else if (!release_deadline_ms_)
    release_deadline_ms_ = vm_.now_ms + backup_release_timeout_ms;
  if (commanded_at_ == generation || !guard_.is_present()) return;
  const bool saves = vm_.state.saver.status == saver_state::step::saving;
  if (vm_.lifecycle_state.desired().suspends && !is_busy_() && (saves || has_guest())) {
    commanded_at_ = generation;
    guard_.send(guard_commands::suspend{generation});
  } else if (!vm_.lifecycle_state.desired().suspends && saves && !vm_.state.stopping) {
    commanded_at_ = generation;
    guard_.send(guard_commands::cancel_suspend{});
  }
}

void suspension_hook::on_exit() {
  has_current_run_ = false;
  commanded_at_ = inspected_at_ = 0;
  if (!vm_.wanted || !vm_.plan.resumes) return;
  const auto state = read_state(vm_.directory);
  if (!state || state->saver.status != saver_state::step::not_loaded) return;
  const auto output =
      state->exit_code > 0 ? read_exit_info(vm_.directory, vm_.plan.backend).tail : "";
  on_load_failure(state->saver.why + (output.empty() ? "" : ": " + output), false);
}

// ------------------------------------------------------------------ reporting

void suspension_hook::add_run_status(pb::MemoryReport& out) const {
  using step = saver_state::step;
  const auto& saver = vm_.state.saver;
  const bool is_requested = vm_.lifecycle_state.desired().suspends;
  const bool by_host = vm_.state.stopping && vm_.plan.suspends_with_host;
  const auto not_saved = [&](const std::string& why) {
    out.set_step(pb::MemoryReport::NOT_SAVED);
    *out.mutable_why() = describe::verbatim_reason(clean_line(why));
  };
  if (vm_.plan.resumes && (vm_.state.phase == guard_phase::starting ||
                           saver.status == step::loading || saver.status == step::not_loaded)) {
    const auto all = resumes() ? (*file_)->stream_bytes : vm_.wanted->suspension().bytes();
    out.set_step(pb::MemoryReport::LOADING);
    out.set_bytes(all);
    out.set_percent(
        static_cast<std::uint32_t>(all == 0 ? 0 : std::min(saver.bytes, all) * 100 / all));
  } else if (is_requested && release_deadline_ms_ && vm_.now_ms >= *release_deadline_ms_) {
    not_saved("the guest has not released its attached backup");
  } else if (saver.status == step::not_saved && (is_requested || by_host) &&
             saver.suspend_generation == (is_requested ? vm_.wanted->generation() : 0)) {
    not_saved(saver.why);
  } else if (is_requested || by_host || saver.status == step::saving ||
             saver.status == step::saved) {
    out.set_step(pb::MemoryReport::SAVING);
    if (saver.status == step::saving || saver.status == step::saved) out.set_bytes(saver.bytes);
  } else if (saver.status == step::resumed) {
    out.set_step(pb::MemoryReport::RESUMED);
  }
}

void suspension_hook::add_status(pb::VmReport_One& report) const {
  if (!vm_.wanted) return;
  pb::MemoryReport out;
  if (has_guard()) {
    // Skip a run that is about to be restarted.
    if (vm_.plan.restarts == vm_.wanted->restarts()) add_run_status(out);
  } else if (file_ && is_refused() && vm_.wanted->suspension().asked() &&
             !vm_.lifecycle_state.desired().suspends) {
    out.set_step(pb::MemoryReport::NOT_LOADED);
    *out.mutable_why() = describe::verbatim_reason(clean_line(refusal_));
  } else if (file_) {
    out.set_step(pb::MemoryReport::SAVED);
    out.set_bytes(resumes() ? (*file_)->stream_bytes : vm_.wanted->suspension().bytes());
  }
  if (out.step() == pb::MemoryReport::SAVING && vm_.lifecycle_state.now() != condition::starting)
    report.set_phase(pb::PHASE_STOPPING);
  if (out.step() == pb::MemoryReport::NONE && vm_.wanted->has_suspension())
    *out.mutable_why() = discard_reason_;
  if (out.ByteSizeLong() != 0) *report.mutable_memory() = std::move(out);
}

}  // namespace blixard::vm
