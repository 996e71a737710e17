#include "runtime/vm/host/host_stop.hpp"

#include <poll.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <csignal>
#include <filesystem>

#include "messages/limits.hpp"
#include "runtime/base/os/process.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/guard/shared/files.hpp"
#include "runtime/guard/shared/record.hpp"

namespace blixard::vm {
namespace {

using namespace std::chrono_literals;
using clock = std::chrono::steady_clock;

std::chrono::milliseconds time_to_stop(const std::filesystem::path& directory) {
  const auto plan = decode_plan(read_file(directory / name_of::spec).value_or(""));
  return plan && plan->stop_timeout_ms != 0 ? std::chrono::milliseconds(plan->stop_timeout_ms)
                                            : limits::vm_stop_timeout;
}

/// Returns true if any VM's lock is held, which includes VMs that were just about to start.
bool has_live_vms(const std::string& directory) {
  std::error_code failed;
  for (std::filesystem::directory_iterator vm{directory, failed}, end; !failed && vm != end;
       vm.increment(failed))
    if (!take_lock(vm->path() / name_of::lock)) return true;
  return static_cast<bool>(failed);
}

}  // namespace

std::vector<std::filesystem::path> live_vm_directories(const std::string& data_dir) {
  std::vector<std::filesystem::path> out;
  std::error_code failed;
  for (std::filesystem::directory_iterator vm{data_dir + "/vms", failed}, end; !failed && vm != end;
       vm.increment(failed))
    if (const auto state = decode_state(read_file(vm->path() / name_of::state).value_or(""));
        state && state->phase != guard_phase::exited)
      out.push_back(vm->path());
  return out;
}

std::chrono::milliseconds longest_stop_timeout(const std::string& data_dir) {
  std::chrono::milliseconds longest{0};
  for (const auto& vm : live_vm_directories(data_dir))
    longest = std::max(longest, time_to_stop(vm));
  return longest;
}

bool has_migrating_vms(const std::string& data_dir) {
  std::error_code failed;
  for (std::filesystem::directory_iterator vm{data_dir + "/vms", failed}, end; !failed && vm != end;
       vm.increment(failed))
    if (const auto state = decode_state(read_file(vm->path() / name_of::state).value_or(""));
        state && state->phase != guard_phase::exited &&
        (state->is_migrating_in || state->is_migrating_out))
      return true;
  return false;
}

std::vector<std::string> vms_with_old_guards(const std::string& data_dir) {
  std::vector<std::string> out;
  std::error_code failed;
  for (std::filesystem::directory_iterator vm{data_dir + "/vms", failed}, end; !failed && vm != end;
       vm.increment(failed)) {
    const auto state = decode_state(read_file(vm->path() / name_of::state).value_or(""));
    if (!state || state->has_fence || state->boot != boot_id_hash()) continue;
    const auto plan = decode_plan(read_file(vm->path() / name_of::spec).value_or(""));
    if (open_process(static_cast<pid_t>(state->guard_pid), state->guard_start))
      out.push_back(plan ? plan->name : vm->path().string());
  }
  std::ranges::sort(out);
  return out;
}

stopping_vms::stopping_vms(const std::string& data_dir) : directory_(data_dir + "/vms") {
  std::error_code failed;
  for (std::filesystem::directory_iterator vm{directory_, failed}, end; !failed && vm != end;
       vm.increment(failed)) {
    const auto state = decode_state(read_file(vm->path() / name_of::state).value_or(""));
    if (!state || state->phase == guard_phase::exited || state->guard_pid == 0) continue;
    auto guard = open_process(static_cast<pid_t>(state->guard_pid), state->guard_start);
    if (!guard || ::syscall(SYS_pidfd_send_signal, guard.get(), SIGTERM, nullptr, 0) != 0) continue;
    longest_ = std::max(longest_, time_to_stop(vm->path()));
    guards_.push_back(std::move(guard));
  }
}

bool stopping_vms::wait() const {
  // Allow extra time, because a guard still cleans up after killing its VM.
  const auto until = clock::now() + longest_ + 5s;
  for (const auto& guard : guards_) {
    const auto left = std::chrono::ceil<std::chrono::milliseconds>(until - clock::now()).count();
    pollfd fd{guard.get(), POLLIN, 0};
    if (left > 0) ::poll(&fd, 1, static_cast<int>(left));
  }
  return !has_live_vms(directory_);
}

}  // namespace blixard::vm
