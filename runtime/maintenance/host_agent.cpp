#include "runtime/maintenance/host_agent.hpp"

#include <sys/stat.h>
#include <unistd.h>

#include <chrono>
#include <cstdio>
#include <fstream>
#include <utility>

#include "messages/domain/drains.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/describe/reasons.hpp"

namespace blixard::maintenance {
namespace {

constexpr const char* hook_path = "/etc/blixard/maintenance-hook";
constexpr const char* status_path = "/var/lib/blixard-maintenance/status";
constexpr const char* hook_request_path = "/var/lib/blixard-maintenance/requests/hook";
constexpr const char* reboot_request_path = "/var/lib/blixard-maintenance/requests/reboot";
constexpr const char* boot_id_path = "/proc/sys/kernel/random/boot_id";
constexpr std::uint64_t search_interval_ns = 1'000'000'000;

struct hook_status {
  std::string id;
  std::string state;
  bool is_from_this_boot = false;
};

hook_status read_status(const std::string& root) {
  hook_status out;
  std::string then;
  std::string now;
  std::ifstream{root + status_path} >> out.id >> out.state >> then;
  std::ifstream{root + boot_id_path} >> now;
  out.is_from_this_boot = then == now;
  return out;
}

/// Writes the file atomically, because the path unit reacts as soon as it exists.
bool write_request(const std::string& path, const std::string& id) {
  const auto temporary = path + ".new";
  std::ofstream out{temporary};
  out << id << '\n';
  out.close();
  return out && std::rename(temporary.c_str(), path.c_str()) == 0;
}

bool has_hook_in(const std::string& root) {
  struct stat file {};  // only root needs to be allowed to run it
  return ::stat((root + hook_path).c_str(), &file) == 0 && S_ISREG(file.st_mode) &&
         (file.st_mode & S_IXUSR) != 0;
}

}  // namespace

host_agent::host_agent(node_id self, cluster_id cluster, std::string root)
    : self_(self), cluster_(cluster), root_(std::move(root)), has_hook_(has_hook_in(root_)) {}

std::optional<pb::MaintenanceUpdate> host_agent::tick(const pb::Maintenance* running,
                                                      std::uint64_t now_ns) {
  if (now_ns >= next_search_ns_) {
    (void)search_.post([this] { has_hook_ = has_hook_in(root_); });
    next_search_ns_ = now_ns + search_interval_ns;
  }
  if (polling_.valid())
    return polling_.wait_for(std::chrono::seconds{0}) == std::future_status::ready ? polling_.get()
                                                                                   : std::nullopt;
  request wanted;
  if (running != nullptr && current_node_of(*running) == self_.value() &&
      running->host() == pb::Maintenance::NO_REPORT) {
    wanted.is_reboot = running->step() == pb::Maintenance::REBOOTING;
    if (wanted.is_reboot || running->step() == pb::Maintenance::RUNNING_HOOK)
      wanted.step_index = running->step_index();
  }
  if (std::exchange(step_index_, wanted.step_index) != step_index_)
    step_began_ns_ = now_ns;
  else if (step_index_ == 0 || now_ns < next_ns_)
    return std::nullopt;
  next_ns_ = now_ns + poll_interval_ns;
  wanted.is_overdue = now_ns - step_began_ns_ >= start_timeout_ns;
  polling_ = poller_.ask(
      [this, wanted] { return poll(wanted); },
      [this](const error&) {
        step_index_ = UINT64_MAX;  // so that the next tick tries again, even to withdraw a request
        return std::nullopt;
      });
  return std::nullopt;
}

std::optional<pb::MaintenanceUpdate> host_agent::poll(const request& wanted) const {
  if (wanted.step_index == 0) {
    ::unlink((root_ + hook_request_path).c_str());
    ::unlink((root_ + reboot_request_path).c_str());
    return std::nullopt;
  }
  pb::MaintenanceUpdate out;
  out.set_step_index(wanted.step_index);
  const auto report = [&](pb::Maintenance::HostReport what) {
    out.set_host(what);
    return out;
  };
  const auto fail = [&](pb::Why::Code code, const std::string& text = {}) {
    *out.mutable_failure() = describe::make_reason(code, {self_.value()});
    out.mutable_failure()->set_said(text);
    return out;
  };
  const auto id = std::to_string(cluster_.value()) + "-" + std::to_string(wanted.step_index);
  const auto status = read_status(root_);
  const bool is_running = status.state == "running";
  if (wanted.is_reboot && !status.is_from_this_boot) return report(pb::Maintenance::REBOOTED);
  if (wanted.is_reboot || status.id != id) {
    // The hook of a maintenance that was cancelled may still be running.
    if (!wanted.is_reboot && wanted.is_overdue && !(is_running && status.is_from_this_boot))
      return fail(pb::Why::HOOK_NOT_STARTED);
    const auto path = root_ + (wanted.is_reboot ? reboot_request_path : hook_request_path);
    if (write_request(path, id)) return std::nullopt;
    return fail(pb::Why::HOOK_NOT_STARTED, "cannot write " + path + ": " + system_text());
  }
  if (is_running)
    return status.is_from_this_boot ? std::nullopt : std::optional{fail(pb::Why::HOOK_INTERRUPTED)};
  if (status.state == "done") return report(pb::Maintenance::HOOK_SUCCEEDED);
  if (status.state == "reboot") return report(pb::Maintenance::NEEDS_REBOOT);
  fail(pb::Why::HOOK_FAILED);
  out.mutable_failure()->add_n(parse_unsigned(status.state).value_or(1));
  return out;
}

}  // namespace blixard::maintenance
