// Groups VMs into nftables sets, one per selector that the rules use, such as "tenant shop,
// tier=web". Rules share these sets, so a rule adds at most a few lines to a table, and a VM adds
// one element to the sets that select it. Pure.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/network/plan/counted_set.hpp"
#include "runtime/state/tables/vm_indexes.hpp"

namespace blixard::network {

class vm_selectors {
 public:
  // These return the name of a set. It depends only on the selector, so adding a VM or a rule never
  // renames other sets.
  [[nodiscard]] std::string protected_by(const pb::Rule& rule);
  [[nodiscard]] std::string peers_of(const pb::Rule& rule);
  /// The VMs of the same tenant on the same network.
  [[nodiscard]] std::string neighbours_of(const pb::Vm& vm, const pb::Nic& nic);

  [[nodiscard]] const std::set<std::string>& names() const noexcept { return used_names_; }
  /// Returns the selectors that `old` lacks, or has under another name.
  [[nodiscard]] vm_selectors except(const vm_selectors& old) const;
  /// Returns at least the VMs in these sets, or nothing if a set does not depend on labels.
  [[nodiscard]] std::optional<std::set<vm_id>> candidates(const state::label_index& index) const;
  /// Calls `f` with the name of each set that contains the NIC.
  void each_set_of(const pb::Vm& vm, const pb::Nic& nic,
                   const std::function<void(const std::string&)>& f) const;

 private:
  using labels = google::protobuf::RepeatedPtrField<pb::LabelMatch>;
  struct selector {
    pb::Rule target;  // only the fields of the protected VMs are set
    std::string name;
    std::string text;
  };

  std::string name_for(const std::string& tenant, const std::string& network, const labels& wanted);

  std::map<std::string, std::string> names_;  // selector text -> set name
  std::set<std::string> used_names_;
  /// Keyed by tenant and the selector's first label.
  std::map<std::pair<std::string, std::string>, std::vector<selector>> selectors_;
};

/// The sets of one nftables table to which any VM of the cluster may belong. The table's text
/// declares them without elements.
struct vm_sets {
  enum class family : std::uint8_t { ip, ip6, bridge };
  family of = family::ip;
  vm_selectors selectors;
  std::map<std::string, counted_set> members;  // by the set's name
};

}  // namespace blixard::network
