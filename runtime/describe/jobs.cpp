#include "runtime/describe/jobs.hpp"

#include "messages/domain/vm_job.hpp"

namespace blixard::describe {
namespace {

std::string job_end_text(const pb::Why& why, const std::string& cause) {
  const auto code = job_exit_code(why);
  const auto with_code = code ? "with exit code " + std::to_string(*code) : "without an exit code";
  switch (how_job_ended(why)) {
    case job_end::by_itself:
      return "ended " + with_code + (code || cause.empty() ? "" : ": " + cause);
    case job_end::with_command:
      return "its last command ended " + with_code;
    case job_end::time_up:
      return "had not ended when its time was up";
    case job_end::deleted:
      break;
  }
  return "had not ended when it was deleted";
}

}  // namespace

std::string of_jobs(const pb::Why& why, const std::string& cause) {
  switch (why.code()) {
    case pb::Why::JOB_ENDED:
      return job_end_text(why, cause);
    case pb::Why::TIME_IS_UP:
      return "to be deleted: its time is up";
    case pb::Why::GOES_ON_EXIT:
      return "to be deleted: it has ended";
    case pb::Why::JOB_LIFTED:
      return "no longer goes by itself: --ttl and --on-exit are lifted";
    default:
      return {};
  }
}

}  // namespace blixard::describe
