#include "runtime/vm/hooks/job_hook.hpp"

#include "messages/domain/vm_job.hpp"
#include "runtime/guard/shared/console.hpp"
#include "runtime/vm/guest/job_end.hpp"
#include "runtime/vm/host/last_run.hpp"

namespace blixard::vm {
namespace {

/// Enough to include the exit code line, after which a shutdown prints a few hundred more lines.
constexpr std::size_t job_console_lines = 1000;

bool has_finished_for_good(condition c) {
  return c == condition::finished || c == condition::failed || c == condition::gave_up;
}

}  // namespace

bool job_hook::is_job() const { return vm_.wanted && vm_.wanted->has_lifetime(); }

void job_hook::on_start_attempt() {
  has_run_ = false;
  run_result_.reset();
  command_result_.reset();
}

void job_hook::on_exit() {
  has_run_ = true;
  run_result_.reset();
}

void job_hook::read_result() {
  if (run_result_ || !is_job()) return;
  run_result_.emplace();
  if (!has_run_) return;
  run_result_ = end_of_run(read_state(vm_.directory).value_or(guard_state{}), vm_.plan.backend,
                           read_own_lines(vm_.path(name_of::console), job_console_lines));
}

void job_hook::on_remove() {
  const bool was_over = run_result_.has_value();
  read_result();
  // The VM was stopped or was waiting for a restart, so the last exit code is not the job's result.
  if (run_result_ && !was_over) run_result_->clear_exit_code();
}

void job_hook::reconcile() {
  if (has_finished_for_good(vm_.lifecycle_state.now())) read_result();
  // Forget the result, or setting `--on-exit delete` again would delete the VM immediately.
  if (vm_.wanted && !is_deleted_on_exit(vm_.wanted->spec())) command_result_.reset();
}

void job_hook::add_status(pb::VmReport_One& report) const {
  if (!is_job()) return;
  if (command_result_)
    *report.mutable_end() = *command_result_;
  else if (run_result_ && (has_finished_for_good(vm_.lifecycle_state.now()) ||
                           vm_.lifecycle_state.now() == condition::gone))
    *report.mutable_end() = *run_result_;
}

}  // namespace blixard::vm
