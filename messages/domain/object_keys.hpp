// The keys of images, policies and firewall rules. Each tenant has its own names for them, so a key
// can include the tenant. Keys sort by name first, like those of the releases in which a name was
// unique in the cluster, so both write the same snapshots.
#pragma once

#include <string>
#include <string_view>

#include "messages/schema/cluster.pb.h"

namespace blixard {

[[nodiscard]] inline std::string key_in_tenant(std::string_view tenant, std::string_view name) {
  return std::string{name} + "," + std::string{tenant};
}

[[nodiscard]] inline std::string key_of_rule(const pb::Rule& rule) {
  return key_in_tenant(rule.to_tenant(), rule.name());
}

/// The names of temporary images, and those that include their VM, are unique already.
[[nodiscard]] inline std::string key_of_image(const pb::Image& image) {
  const auto& tenant = image.has_source() ? image.source().tenant() : image.tenant();
  const bool is_shared = tenant.empty() && !image.has_source();
  if (is_shared || image.passing() || image.name().find('@') != std::string::npos)
    return image.name();
  return key_in_tenant(tenant.empty() ? "default" : tenant, image.name());
}

[[nodiscard]] inline const std::string& key_of_policy(const pb::Policy& policy) {
  return policy.key().empty() ? policy.name() : policy.key();
}
[[nodiscard]] inline const std::string& policy_key_of(const pb::Run& run) {
  return run.policy_key().empty() ? run.policy() : run.policy_key();
}
[[nodiscard]] inline std::string policy_key_of(const pb::Cover& row) {
  return row.key().substr(0, row.key().find('/'));
}

}  // namespace blixard
