// Records what has failed while a plan is carried out, and decides which steps must then be left
// out. Pure.
#pragma once

#include <map>
#include <set>

#include "runtime/cli/commands/stacks/plan.hpp"

namespace blixard::cli {

class failed_steps {
 public:
  /// Both must outlive this object.
  failed_steps(const stack_definition& stack, const pb::Plan& plan) : stack_(stack), plan_(plan) {}

  /// `object` has not reached its declared state. Its remaining steps are left out.
  void add(const object_id& object);
  [[nodiscard]] bool blocks(const plan_step& step, plan_phase phase) const;

 private:
  [[nodiscard]] const settings& declared(const object_id& id) const;
  [[nodiscard]] bool needs_failed_object(const object_id& id, bool starts) const;
  [[nodiscard]] bool lacks_replacement(const object_id& id) const;

  const stack_definition& stack_;
  const pb::Plan& plan_;
  std::map<object_id, const settings*> declared_;  // filled at the first failure
  std::set<object_id> failed_;
  bool lacks_deny_rule_ = false;
  std::set<std::pair<std::string, std::string>> failed_groups_;  // tenant and anti-affinity group
  std::set<object_id> without_disk_;                             // VMs
  mutable std::map<object_kind, bool> lacks_replacements_;       // until the next failure
};

}  // namespace blixard::cli
