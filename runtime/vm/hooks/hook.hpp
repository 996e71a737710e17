// What is done for one VM beside its lifecycle, cut into parts: each sees to one thing, and has the
// state that this takes for itself.
//
//   vm_entry ── moments: starts, heard, connected, settle, ended ──► every part, in order
//                  vm_common: what all of them know of the VM
//
// A part is entered by being made. From then on it is told of each moment, and nobody sleeps beyond
// its deadline. A new one is a class in a file of its own, and a member of vm_entry.
#pragma once

#include <cstdint>
#include <initializer_list>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "runtime/disks/replication/entries.hpp"
#include "runtime/guard/shared/record.hpp"
#include "runtime/vm/guest/guest_identity.hpp"
#include "runtime/vm/hooks/vm_environment.hpp"
#include "runtime/vm/host/disks.hpp"
#include "runtime/vm/host/launch.hpp"
#include "runtime/vm/host/lifecycle.hpp"

namespace blixard::vm {

class vm_hook;

/// Of deadlines; nothing: none of them is running.
[[nodiscard]] std::optional<std::uint64_t> soonest(
    std::initializer_list<std::optional<std::uint64_t>> all) noexcept;

struct vm_common {
  vm_common(vm_environment& around, std::uint64_t vm, std::string path);

  [[nodiscard]] std::string path(const char* name) const { return directory + "/" + name; }
  [[nodiscard]] std::string directory_of_disk(const std::string& disk) const {
    return environment.options().data_dir + "/disks/" + disk;
  }
  [[nodiscard]] bool is_qemu() const { return plan.backend == backend_kind::qemu; }
  /// Whether the guest has the network cards of pb::Vm.nics.
  [[nodiscard]] bool has_links() const { return !plan.taps.empty() || plan.has_user_links; }
  /// Writes to its disks go to other nodes, too; then its guard may let the guest stand still.
  [[nodiscard]] bool is_copying() const { return !plan.copied.directories.empty(); }
  [[nodiscard]] bool is_up() const {
    return lifecycle_state.now() == condition::running ||
           lifecycle_state.now() == condition::paused;
  }
  /// There is a process of it, or will be soon.
  [[nodiscard]] bool lives() const;
  /// For a person: "vm 7 (web)".
  [[nodiscard]] std::string label() const;
  /// What this node adds to the VM's spec.
  [[nodiscard]] launch_context context() const;
  /// The name and the addresses that its guest is to have.
  [[nodiscard]] guest_identity identity() const;
  /// For who adopts this VM: what `plan` says now.
  void keep_plan() const;
  void log(const char* level, const std::string& text) const {
    environment.log(level, label() + ": " + text);
  }

  vm_environment& environment;
  const std::uint64_t id;
  const std::string directory;
  std::uint64_t now_ms = 0;  // of the input that is being handled

  lifecycle lifecycle_state;  // every part tells it what it has seen

  // What is wanted, written by the entry.
  std::shared_ptr<const pb::Vm> wanted;  // the last wish; null: none yet
  replication::node_addresses where;     // of nodes that have copies of its disks
  vm_files files;                        // of that VM
  vm_info info;                          // about it, as kept on the disk

  // What there is.
  launch_plan plan;   // of the running or last attempt; who changes what runs writes it there
  guard_state state;  // what the guard last said
  std::uint64_t watchdog_ms = 0;  // when that last fired; 0: never
  bool adopting = false;          // what was found has not said yet that it lives
  bool holds_programs = false;    // of its guest, for a snapshot with its memory
  bool is_leaving = false;   // with its memory: nothing else is done with its machine meanwhile
  bool is_arriving = false;  // the same, from another node; the lifecycle does not know of it yet

  std::vector<vm_hook*> parts;
};

class vm_hook {
 public:
  explicit vm_hook(vm_common& vm) : vm_(vm) { vm.parts.push_back(this); }
  virtual ~vm_hook() = default;
  vm_hook(const vm_hook&) = delete;
  vm_hook& operator=(const vm_hook&) = delete;

  /// Its guard is about to be started: what was known of the last run counts no more.
  virtual void starts() {}
  /// The guard has spoken; `before` is what it said last.
  virtual void heard(const guard_state& /*before*/) {}
  /// There is a new line to its QEMU.
  virtual void connected() {}
  /// Its guest has reset the machine, and boots again in the same QEMU.
  virtual void reboots() {}
  /// Something has happened, and what the lifecycle made of it is under way. Called often.
  virtual void settle() {}
  /// Nothing of the VM lives.
  virtual void ended() {}

  virtual void on_event(fd_role /*role*/) {}
  /// Called at its deadline at the latest, and often before.
  virtual void on_time() {}
  [[nodiscard]] virtual std::optional<std::uint64_t> deadline() const { return std::nullopt; }
  /// What the cluster hears of a VM that lives.
  virtual void describe(pb::VmReport_One& /*report*/) const {}

 protected:
  vm_common& vm_;
};

}  // namespace blixard::vm
