// Matches the labels of a node or a VM against constraints. Used by placement and by list filters.
#pragma once

#include <algorithm>
#include <string_view>

#include "messages/schema/cluster.pb.h"

namespace blixard {

/// A node label. Disk replicas and voters are spread across its values.
inline constexpr std::string_view zone_label = "zone";

/// Returns true if the VM has the label backup=none, by which a user says that it needs no backup
/// policy. The label does not keep a policy from selecting the VM.
[[nodiscard]] inline bool needs_no_backup(const pb::VmSpec& spec) {
  return std::ranges::any_of(spec.labels(), [](const pb::Label& label) {
    return label.key() == "backup" && label.value() == "none";
  });
}

[[nodiscard]] inline bool satisfies(const google::protobuf::RepeatedPtrField<pb::Label>& labels,
                                    const pb::Constraint& c) {
  const auto it = std::ranges::find(labels, c.key(), &pb::Label::key);
  const bool holds = it != labels.end() && (c.exists() || it->value() == c.value());
  return holds != c.negate();
}

[[nodiscard]] inline bool satisfies(const google::protobuf::RepeatedPtrField<pb::Label>& labels,
                                    const google::protobuf::RepeatedPtrField<pb::Constraint>& all) {
  return std::ranges::all_of(all, [&](const auto& c) { return satisfies(labels, c); });
}

/// Returns true if `labels` has all that a firewall rule asks for.
[[nodiscard]] inline bool satisfies(const google::protobuf::RepeatedPtrField<pb::Label>& labels,
                                    const google::protobuf::RepeatedPtrField<pb::LabelMatch>& all) {
  return std::ranges::all_of(all, [&](const pb::LabelMatch& wanted) {
    const auto it = std::ranges::find(labels, wanted.key(), &pb::Label::key);
    return it != labels.end() && it->value() == wanted.value();
  });
}

}  // namespace blixard
