#include "runtime/vm/hooks/job_hook.hpp"

#include "messages/domain/vm_job.hpp"
#include "runtime/guard/shared/console.hpp"
#include "runtime/vm/guest/job_end.hpp"
#include "runtime/vm/host/last_run.hpp"

namespace blixard::vm {
namespace {

/// Among them the line with a guest's exit code: a shutdown prints a few hundred behind it.
constexpr std::size_t job_console_lines = 1000;

bool is_over(condition c) {
  return c == condition::finished || c == condition::failed || c == condition::gave_up;
}

}  // namespace

bool job_hook::is_job() const { return vm_.wanted && vm_.wanted->has_lifetime(); }

void job_hook::is_started() {
  has_run_ = false;
  of_run_.reset();
  of_command_.reset();
}

void job_hook::ended() {
  has_run_ = true;
  of_run_.reset();
}

void job_hook::read_end() {
  if (of_run_ || !is_job()) return;
  of_run_.emplace();
  if (!has_run_) return;
  of_run_ = end_of_run(read_state(vm_.directory).value_or(guard_state{}), vm_.plan.backend,
                       read_own_lines(vm_.path(name_of::console), job_console_lines));
}

void job_hook::is_removed() {
  const bool was_over = of_run_.has_value();
  read_end();
  // It was stopped, or waited for its next try: that was not the end of the job.
  if (of_run_ && !was_over) of_run_->clear_exit_code();
}

void job_hook::settle() {
  if (is_over(vm_.lifecycle_state.now())) read_end();
  // Else it would delete the VM when somebody gives the flag again.
  if (vm_.wanted && !goes_on_exit(vm_.wanted->spec())) of_command_.reset();
}

void job_hook::tell(pb::VmReport_One& report) const {
  if (!is_job()) return;
  if (of_command_)
    *report.mutable_end() = *of_command_;
  else if (of_run_ &&
           (is_over(vm_.lifecycle_state.now()) || vm_.lifecycle_state.now() == condition::gone))
    *report.mutable_end() = *of_run_;
}

}  // namespace blixard::vm
