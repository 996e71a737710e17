// Disks on this node that no VM has: the supervisor keeps their files, and where another node is to
// have a copy of one, and this one makes it (pb::NamedDisk.node), it is made
// (runtime/disks/io/detached_replicator.hpp).
#pragma once

#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "actors/links.hpp"
#include "runtime/consensus/member/envelopes.hpp"
#include "runtime/disks/io/detached_replicator.hpp"
#include "runtime/vm/supervisor.hpp"

namespace blixard::actors {

class detached_disks {
 public:
  static constexpr std::size_t copies_max = 64;  // looks and copies that are due; the rest follows

  detached_disks(const shared_info& info, vm::supervisor& supervisor)
      : info_(info), supervisor_(supervisor) {}

  void clear();
  void update(const consensus::vm_update& u);
  /// The copy has everything, or the disk here is `unfit` to make one of it: that is the cluster's
  /// to know.
  void tried(const disks::detached_replicator::task& what, bool unfit);
  /// With each turn of the node: there may be thousands that change at a time. Returns what is to
  /// be proposed, again and again while it is not so.
  [[nodiscard]] std::vector<pb::Command> tick();

 private:
  [[nodiscard]] std::vector<disks::detached_replicator::task> due() const;
  void look_at_registration();
  void add_unseen(std::vector<disks::detached_replicator::task>& to) const;
  [[nodiscard]] bool is_current(const disks::detached_replicator::task& t) const;
  /// Another node has a good copy, too.
  [[nodiscard]] bool is_elsewhere(const std::string& key) const;

  const shared_info& info_;
  vm::supervisor& supervisor_;
  std::shared_ptr<const state::inventory> nodes_;
  std::map<std::string, std::shared_ptr<const pb::NamedDisk>> here_;  // by key
  std::vector<disks::detached_replicator::task> made_;
  std::vector<disks::detached_replicator::task> unfit_;  // once for each disk
  std::set<std::string> seen_;     // of here_: their files are what they are taken for
  std::uint64_t incarnation_ = 0;  // of this process; 0: the cluster does not know it yet
  bool is_known_ = false;          // what is here
  bool changed_ = false;
};

}  // namespace blixard::actors
