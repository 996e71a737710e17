// The node-state actor's metric handles, resolved once at startup.
#pragma once

#include <cstddef>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "metrics/registry.hpp"
#include "runtime/state/core/condition.hpp"
#include "runtime/state/core/inventory.hpp"
#include "runtime/state/rules/data/policy_view.hpp"

namespace blixard::actors {

struct state_metrics {
  using metric = metrics::metric;

  explicit state_metrics(metrics::registry& r)
      : apply_duration(r.histogram<metric::state_apply_duration>()),
        applied(r.counter<metric::state_applied>()),
        stale_reads(r.counter<metric::raft_reads>(metrics::read_kind::stale)),
        command_encodes(r.counter<metric::raft_command_encodes>()),
        keys(r.gauge<metric::state_keys>()),
        bytes(r.gauge<metric::state_bytes>()),
        sessions(r.gauge<metric::state_sessions>()),
        events(r.gauge<metric::state_events>()),
        nodes_by_condition(
            each<metric::cluster_nodes, state::condition>(r, state::condition_count)),
        vms_by_phase(each<metric::cluster_vms, pb::Phase>(r, state::phase_count)),
        vcpus(r.gauge<metric::cluster_vcpus>()),
        memory(r.gauge<metric::cluster_memory>()),
        disk(r.gauge<metric::cluster_disk>()),
        vcpus_used(r.gauge<metric::cluster_vcpus_allocated>()),
        memory_used(r.gauge<metric::cluster_memory_allocated>()),
        disk_used(r.gauge<metric::cluster_disk_allocated>()),
        backups_by_status(
            each<metric::backup_vms, pb::Cover::Standing>(r, pb::Cover::Standing_ARRAYSIZE)),
        failed_tests(r.gauge<metric::backup_failed_tests>()),
        policies_with_problems(r.gauge<metric::policies_troubled>()) {}

  void set(const state::inventory& in) const {
    for (std::size_t i = 0; i < vms_by_phase.size(); ++i) vms_by_phase[i].set(in.sums.vms[i]);
  }
  void set(const state::node_counts& seen) const {
    for (std::size_t i = 0; i < nodes_by_condition.size(); ++i)
      nodes_by_condition[i].set(seen.nodes[i]);
    vcpus.set(seen.capacity.vcpus);
    memory.set(seen.capacity.memory_bytes);
    disk.set(seen.capacity.in_all_pools());
    vcpus_used.set(seen.allocated.vcpus);
    memory_used.set(seen.allocated.memory_bytes);
    disk_used.set(seen.allocated.in_all_pools());
  }
  void set(const state::backup_counts& seen) const {
    backups_by_status[pb::Cover::NEVER].set(seen.vms.never());
    backups_by_status[pb::Cover::GOOD].set(seen.vms.good());
    backups_by_status[pb::Cover::FAILING].set(seen.vms.failing());
    backups_by_status[pb::Cover::LATE].set(seen.vms.late());
    backups_by_status[pb::Cover::LOCAL].set(seen.vms.local());
    failed_tests.set(seen.vms.failed_tests());
    policies_with_problems.set(seen.policies_with_problems);
  }

  template <metric M, class Enum>
  static std::vector<metrics::gauge> each(metrics::registry& r, std::size_t count) {
    std::vector<metrics::gauge> out;
    out.reserve(count);
    for (std::size_t i = 0; i < count; ++i) out.push_back(r.gauge<M>(static_cast<Enum>(i)));
    return out;
  }

  metrics::histogram apply_duration;
  metrics::counter applied, stale_reads, command_encodes;
  metrics::gauge keys, bytes, sessions, events;
  std::vector<metrics::gauge> nodes_by_condition, vms_by_phase;
  metrics::gauge vcpus, memory, disk, vcpus_used, memory_used, disk_used;
  std::vector<metrics::gauge> backups_by_status;
  metrics::gauge failed_tests, policies_with_problems;
};

}  // namespace blixard::actors
