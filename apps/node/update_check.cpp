#include "apps/node/update_check.hpp"

#include <fmt/ranges.h>

#include "apps/node/node_tls.hpp"
#include "messages/limits.hpp"
#include "runtime/vm/host/host_stop.hpp"

namespace blixard::apps {
namespace {

tl::unexpected<start_error> refuse_update(const std::string& why) {
  return tl::unexpected(start_error{static_cast<int>(exit_code::configuration), why});
}

}  // namespace

start_result<void> check_guards(const node_config& config) {
  const auto names = vm::vms_with_old_guards(config.data_dir);
  if (names.empty()) return {};
  return refuse_update(fmt::format(
      "these VMs have run since Blixard 0.9.0 or earlier, and this version cannot take them over: "
      "{}. Stop or suspend them with the installed version, or migrate or restart them with 0.10.0",
      fmt::join(names, ", ")));
}

start_result<void> check_running_cluster(const node_config& config) {
  const auto tls = read_certificate(config);
  const auto level = tls ? level_of_cluster(config, *tls) : std::nullopt;
  if (!level || *level >= limits::level_min) return {};
  return refuse_update(
      "the cluster has nodes that are older than Blixard 0.10.0, and this version cannot run "
      "beside them. Update all hosts to 0.10.0 first; or stop or suspend all VMs, stop all nodes, "
      "and update all hosts together");
}

}  // namespace blixard::apps
