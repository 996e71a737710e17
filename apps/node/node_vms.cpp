#include "apps/node/node_vms.hpp"

#include <sys/stat.h>

#include <caf/send.hpp>
#include <filesystem>
#include <memory>
#include <string>

#include "apps/node/node_registration.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/os/unix_time.hpp"
#include "runtime/disks/io/damage_monitor.hpp"
#include "runtime/images/replica_filler.hpp"

namespace blixard::apps {

std::int64_t off_since_ms(const std::string& lease_path) {
  // The kernel updates the time of the mapped file only after each writeback, twice a minute.
  constexpr std::int64_t off_min_ms = 60'000;
  struct stat lease {};
  if (::stat(lease_path.c_str(), &lease) != 0) return 0;
  const auto renewed_ms = std::int64_t{lease.st_mtim.tv_sec} * 1000;
  return host_time_ms() - renewed_ms > off_min_ms ? renewed_ms : 0;
}

vm::supervisor_options vm_options(const node_config& config, const actors::links& links) {
  vm::supervisor_options options;
  options.data_dir = config.data_dir;
  options.backends = offered_backends(config);
  options.guest_kernel = config.guest_kernel;
  options.guest_initrd = config.guest_initrd;
  options.on_report = [&links](const pb::VmReport_One& r) {
    caf::anon_send(links.vm, actors::vm_observed{std::make_shared<const pb::VmReport_One>(r)});
  };
  const auto absolute = [](const std::string& path) {
    return path.empty() ? path : std::filesystem::absolute(path).string();
  };
  options.copied.node = config.id.value();
  options.copied.tls = {absolute(config.tls.ca), absolute(config.tls.cert),
                        absolute(config.tls.key)};
  options.on_proposal = [&links](vm_id vm, const replication::proposal& w) {
    caf::anon_send(links.vm, actors::replica_proposal{vm, w});
  };
  return options;
}

std::unique_ptr<disks::detached_replicator> make_detached_replicator(
    const node_config& config, std::shared_ptr<net::tls_credentials> tls,
    const actors::links& links) {
  return std::make_unique<disks::detached_replicator>(disks::detached_replicator::settings{
      .data_dir = config.data_dir,
      .self = config.id,
      .tls = std::move(tls),
      .done =
          [&links](const auto& what) { caf::anon_send(links.vm, actors::disk_replicated{what}); },
      .unfit =
          [&links](const auto& what) {
            caf::anon_send(links.vm, actors::disk_replicated{what, true});
          },
      .progress =
          [&links](const auto& what, const auto& progress) {
            caf::anon_send(links.vm, actors::disk_replicated{what, false, progress});
          }});
}

disks::mender_fn mender_of(const std::unique_ptr<disks::detached_replicator>& replicator) {
  return [&replicator](const std::string& disk) { return replicator->monitor().mender_for(disk); };
}

disks::pool_manager::settings pool_settings(const node_config& config, disks::mender_fn mender,
                                            std::function<void()> on_files_changed) {
  const auto capacity_of = [preset = config.overcommit](std::uint64_t free, std::uint64_t used) {
    return vm::offered({.disk_bytes = vm::disk_capacity(free, used)}, {}, preset).disk_bytes;
  };
  disks::pool_manager::settings out{.data_dir = config.data_dir,
                                    .self = config.id,
                                    .capacity_of = capacity_of,
                                    .on_files_changed = std::move(on_files_changed),
                                    .mender = std::move(mender)};
  if (config.disk_bytes != 0)
    out.default_capacity =
        vm::offered({.disk_bytes = config.disk_bytes}, {}, config.overcommit).disk_bytes;
  return out;
}

disks::receiver::settings receiver_settings(const node_config& config, disks::pool_manager& pools) {
  const auto filler =
      std::make_shared<images::replica_filler>(std::filesystem::absolute(config.data_dir).string());
  return {.data_dir = config.data_dir,
          .place = [&pools](const std::string& disk) { return pools.place_replica(disk); },
          .fill =
              [&pools, filler](const auto& disk, const auto& path, const auto& keep_going) {
                filler->fill(pools.record_of(disk), path, keep_going);
              }};
}

}  // namespace blixard::apps
