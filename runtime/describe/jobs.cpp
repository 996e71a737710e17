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
      return "was still running when its TTL expired";
    case job_end::deleted:
      break;
  }
  return "was still running when it was deleted";
}

}  // namespace

std::string job_sentence(const pb::Why& why, const std::string& cause) {
  switch (why.code()) {
    case pb::Why::JOB_ENDED:
      return job_end_text(why, cause);
    case pb::Why::TIME_IS_UP:
      return "being deleted: its TTL has expired";
    case pb::Why::GOES_ON_EXIT:
      return "being deleted: it has exited";
    case pb::Why::JOB_LIFTED:
      return "will no longer be deleted automatically: --ttl and --on-exit were cleared";
    default:
      return {};
  }
}

}  // namespace blixard::describe
