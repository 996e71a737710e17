// What the commands about rights share (INTERNAL to the nouns).
#pragma once

#include <cstdint>
#include <memory>
#include <string_view>

#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/procedure.hpp"

namespace blixard::cli {

/// The cluster's level from which on it knows names, and tenants of images and networks.
inline constexpr std::uint32_t permissions_level = 2;
/// As a name: whoever has no row. As a tenant: all of them.
inline constexpr std::string_view star = "*";

/// A name, or `star`. `what`: "--tenant: ", or nothing.
[[nodiscard]] build::checked check_name_or_star(std::string_view what, std::string_view text);

/// A new cluster knows rights a moment after its start. So what ends as `unsupported` begins again,
/// for a second. As it is, it sends the command's one request.
class permissions_procedure : public procedure {
 public:
  explicit permissions_procedure(const procedure_plan& plan)
      : inv_(plan.inv), op_(plan.op), timeout_ms_(plan.timeout_ms) {}

  task::step start(task_clock now) override;
  task::step on_reply(const reply& r, task_clock now, std::size_t which) final;
  task::step on_timer(task_clock now) final { return begin(now); }

 protected:
  [[nodiscard]] virtual task::step begin(task_clock now);
  [[nodiscard]] virtual task::step take(command_result got, task_clock now);
  [[nodiscard]] request_context context(task_clock now) const;
  [[nodiscard]] task::step ask_who(task_clock now) const;

  const invocation inv_;
  const operation_id op_;

 private:
  const std::uint32_t timeout_ms_;
  deadline until_;
  deadline timeout_;
};

/// `node invite` and `cluster rekey`, for the nouns that they stand with (token.cpp).
[[nodiscard]] command_spec node_invite_command();
[[nodiscard]] command_spec cluster_rekey_command();

}  // namespace blixard::cli
