// Reads all objects that the caller can see, for `diff`, `apply` and `export`. Pure.
//
// The lists are read page by page and in parallel, so they are not from one log index. That is safe
// for a plan, because each of its commands names the revision that the plan has seen.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <vector>

#include "runtime/cli/commands/stacks/sections.hpp"
#include "runtime/cli/commands/stacks/stack_file.hpp"
#include "runtime/cli/core/node_names.hpp"
#include "runtime/cli/core/procedure.hpp"

namespace blixard::cli {

/// The pointers are valid as long as the cluster_objects exist.
struct existing_object {
  pb::ObjectMeta meta;
  std::function<settings()> values;
  const pb::Vm* vm = nullptr;  // the VM itself, or the VM that has the disk
  bool lacks_secrets = false;  // for a policy
  std::string owner = {};      // the tenant of an image or a policy, or "*"
  const pb::Image* image = nullptr;
};

/// How well an image or a policy suits the name by which a stack knows it.
enum class namesake_rank : std::uint8_t { unrelated, possible, meant };

class cluster_objects {
 public:
  /// These return the next step, or nothing once all objects have been read. `which` counts from
  /// the first request of start().
  /// With `only_for`, VMs that the stack neither owns nor names may be left out.
  [[nodiscard]] task::step start(std::uint32_t timeout_ms,
                                 const stack_definition* only_for = nullptr);
  [[nodiscard]] std::optional<task::step> on_reply(const reply& r, std::size_t which);

  /// A stack knows images and policies by their names alone. Keeps the best one for each name, and
  /// returns the others, except the unrelated ones.
  std::vector<object_id> choose_namesakes(
      const std::function<namesake_rank(const object_id&, const existing_object&)>& rank_of);

  /// Omits snapshots, and the temporary VMs and images of restores.
  [[nodiscard]] const std::map<object_id, existing_object>& all() const noexcept { return all_; }
  /// Returns null if there is no such object.
  [[nodiscard]] const existing_object* find(const object_id& id) const;
  /// Finds images and snapshots.
  [[nodiscard]] const pb::Image* image(const std::string& name) const;
  [[nodiscard]] const pb::Caller& caller() const noexcept { return caller_; }
  /// Returns the caller's role in a tenant, or in "*".
  [[nodiscard]] pb::Role role_in(std::string_view tenant) const;
  [[nodiscard]] const node_names& nodes() const noexcept { return nodes_; }

 private:
  void ask(const pb::Query& query, task::step& out);
  void add_vm(const pb::Vm& vm);
  void add_page(const pb::Answer& page);
  template <class Object>
  existing_object& add(object_id id, const Object& object);

  std::uint32_t timeout_ms_ = 0;
  std::vector<pb::Query> queries_;  // by request
  std::size_t answered_ = 0;
  std::vector<std::shared_ptr<const pb::Answer>> pages_;
  std::map<object_id, existing_object> all_;
  std::multimap<object_id, existing_object> namesakes_;  // all images and policies
  std::map<std::string, const pb::Image*> images_;
  node_names nodes_;
  pb::Caller caller_;
};

}  // namespace blixard::cli
