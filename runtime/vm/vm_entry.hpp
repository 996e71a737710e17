// One VM of this node as the supervisor holds it.
//
// Its lifecycle decides (pure), its parts carry out: each sees to one thing (hook.hpp). This class
// turns what happens into inputs of both, and gives the lifecycle's actions to who can do them. It
// never waits. Used by the supervisor's thread alone.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "runtime/vm/hooks/agent_hook.hpp"
#include "runtime/vm/hooks/devices_hook.hpp"
#include "runtime/vm/hooks/disks_hook.hpp"
#include "runtime/vm/hooks/guard_hook.hpp"
#include "runtime/vm/hooks/guest_hook.hpp"
#include "runtime/vm/hooks/health_hook.hpp"
#include "runtime/vm/hooks/job_hook.hpp"
#include "runtime/vm/hooks/nat_ports_hook.hpp"
#include "runtime/vm/hooks/qemu_hook.hpp"
#include "runtime/vm/hooks/resize_hook.hpp"
#include "runtime/vm/hooks/screen_hook.hpp"
#include "runtime/vm/hooks/snapshots_hook.hpp"
#include "runtime/vm/hooks/stats_hook.hpp"
#include "runtime/vm/hooks/suspension_hook.hpp"
#include "runtime/vm/hooks/windows_hook.hpp"
#include "runtime/vm/migration/migration_source_hook.hpp"
#include "runtime/vm/migration/migration_target_hook.hpp"
#include "runtime/vm/vm_clock.hpp"
#include "runtime/vm/vm_reports.hpp"
#include "runtime/vm/vm_start.hpp"

namespace blixard::vm {

class vm_entry {
 public:
  vm_entry(vm_environment& environment, screen_budget& screens, std::uint64_t id,
           std::string directory)
      : vm_(environment, id, std::move(directory)), screen_(vm_, qemu_, screens) {}
  ~vm_entry();
  vm_entry(const vm_entry&) = delete;
  vm_entry& operator=(const vm_entry&) = delete;

  /// Takes over what an earlier supervisor has left running.
  void adopt(std::uint64_t now_ms);
  void set_desired(std::shared_ptr<const pb::Vm> vm, replication::node_addresses where,
                   std::uint64_t now_ms);
  /// The VM is another node's, and is to come with its memory. Precondition: is_only_expected().
  void expect(std::shared_ptr<const pb::Vm> vm, replication::node_addresses where,
              std::uint64_t now_ms);
  /// What its node asks, after expect(). Ends in `answer`.
  void take_question(const migration_request& question, migration_target_hook::responder answer,
                     std::uint64_t now_ms);
  /// The cluster's state is another one, and may not expect it.
  void doubt(std::uint64_t now_ms);
  /// Nothing of it has run here: the entry is new, or its guest is on its way.
  [[nodiscard]] bool is_only_expected() const {
    return !vm_.lifecycle_state.has_desire() && !vm_.lives();
  }
  /// Its guest cannot run before the cluster gives the VM to this node.
  [[nodiscard]] bool is_on_its_way() const {
    return vm_.is_arriving && vm_.plan.generation == vm_.plan.arrives_as;
  }
  /// vm_environment::later.
  void run(const std::function<void()>& work, std::uint64_t now_ms);
  /// These disks of the VM that is being started, or gets them, are its own, or why not.
  void claimed(const std::vector<std::string>& disks, claimed_disks locks, std::uint64_t now_ms);
  /// Ends in order.done.
  void snapshot(snapshot_order order, std::uint64_t now_ms);
  /// Ends in request.done.
  void ask_guest(guest_request request, std::uint64_t now_ms);
  [[nodiscard]] bool is_called(const std::string& tenant, const std::string& name) const {
    return vm_.wanted && !is_gone() && !is_only_expected() && vm_.files.tenant == tenant &&
           vm_.files.name == name;
  }
  /// News of the disks that are made of images for this VM.
  void disks_are(const disks_made& updates, std::uint64_t now_ms);
  void forget(std::uint64_t now_ms);
  /// The node's lease had ended, and it has the VM by the entry `placed`: what lives of it from
  /// another stay ends, since the VM may have run elsewhere since.
  void judge(std::uint64_t placed, std::uint64_t now_ms);
  /// Something of it lives that is not this node's.
  [[nodiscard]] bool is_stranger() const noexcept { return stranger_; }
  /// The guard is about to be told so, and will see to it.
  void host_stops(std::uint64_t now_ms);
  void on_event(fd_role role, std::uint64_t now_ms);
  void on_time(std::uint64_t now_ms);

  /// When on_time() is needed at the latest.
  [[nodiscard]] std::optional<std::uint64_t> deadline() const;
  [[nodiscard]] bool waits_for_lease() const { return vm_.lifecycle_state.waits_for_lease(); }
  /// Nothing is left of it, and that is reported.
  [[nodiscard]] bool is_gone() const {
    return vm_.lifecycle_state.now() == condition::gone ||
           (is_only_expected() && arrival_.has_come_to_nothing());
  }

 private:
  void begin(std::uint64_t now_ms);
  [[nodiscard]] std::optional<exit_info> meet(const pb::Vm& vm);
  void learn(std::shared_ptr<const pb::Vm> vm, replication::node_addresses where);
  void learn_place();
  void ask_for_lease();
  void pump();
  void carry_out(action a);
  void power_down();
  void pause_or_resume(bool pause);
  void kill();
  void remove();
  [[nodiscard]] bool is_being_changed();
  [[nodiscard]] ask_agent asking();

  vm_common vm_;
  vm_clock clock_;  // of vm_.now_ms
  std::uint64_t real_ms_ = 0;
  bool stranger_ = false;
  // In this order they hear of each moment; a part may use those above it.
  guard_hook guard_{vm_};
  qemu_hook qemu_{vm_, guard_};
  agent_hook agent_{vm_, qemu_};
  migration_target_hook arrival_{vm_, guard_, qemu_};
  post_migration_hook aftermath_{vm_, guard_, qemu_, agent_};
  warm_hook warm_{vm_, guard_, qemu_, agent_};
  memory_snapshot_hook memory_{vm_, guard_, qemu_, agent_};
  snapshots_hook snapshots_{vm_, qemu_, agent_, memory_};
  stats_hook stats_{vm_, qemu_, agent_};
  suspension_hook suspension_{vm_, guard_, [this] { return is_being_changed(); }};
  devices_hook devices_{vm_, qemu_};
  vm_start start_{vm_, guard_, snapshots_, suspension_, devices_, warm_};
  disks_hook disks_{vm_, guard_, qemu_, snapshots_};
  resize_hook size_{vm_, qemu_, agent_};
  nat_ports_hook nat_ports_{vm_, qemu_};
  migration_source_hook departure_{vm_, guard_, qemu_, [this] {
                                     return snapshots_.is_under_way() ||
                                            agent_.channel().holds_guest() ||
                                            disks_.is_under_way() || size_.is_under_way();
                                   }};
  windows_hook windows_{vm_, qemu_, agent_};
  health_hook health_{vm_, asking(), agent_.channel()};
  job_hook job_{vm_};
  guest_hook errands_{vm_, asking(), job_};
  screen_hook screen_;
  vm_reports reports_{vm_, suspension_, job_};  // last: of what the others have done

  std::uint64_t crashes_seen_ = 0;
};

}  // namespace blixard::vm
