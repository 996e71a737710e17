// Code shared by the commands that manage permissions (INTERNAL to the resources).
#pragma once

#include <cstdint>
#include <memory>
#include <string_view>

#include "messages/schema/access.pb.h"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/procedure.hpp"
#include "runtime/cli/core/resource.hpp"

namespace blixard::cli {

/// As a user, means every user without an entry. As a tenant, means all tenants.
inline constexpr std::string_view star = "*";

/// Checks that `text` is a valid name or `star`. `what` is the error's prefix: "--tenant: " or
/// empty.
[[nodiscard]] build::checked check_name_or_star(std::string_view what, std::string_view text);

/// Base class for commands that may also ask who the caller is. By default, the procedure sends the
/// command's single request.
class permissions_procedure : public procedure {
 public:
  explicit permissions_procedure(const procedure_plan& plan)
      : inv_(plan.inv), op_(plan.op), timeout_ms_(plan.timeout_ms) {}

  task::step start(task_clock now) override;
  task::step on_reply(const reply& r, task_clock now, std::size_t /*which*/) final {
    return handle_result(result_of(r), now);
  }

 protected:
  [[nodiscard]] virtual task::step begin(task_clock now);
  [[nodiscard]] virtual task::step handle_result(command_result got, task_clock now) = 0;
  [[nodiscard]] request_context context(task_clock now) const;
  [[nodiscard]] task::step send_whoami(task_clock now) const;

  const invocation inv_;
  const operation_id op_;

 private:
  const std::uint32_t timeout_ms_;
  deadline deadline_;
};

/// `node invite` and `cluster rekey` are implemented in token.cpp but listed under their own
/// resources.
[[nodiscard]] command_spec node_invite_command();
[[nodiscard]] command_spec cluster_rekey_command();

[[nodiscard]] std::string token_owner_text(const pb::Token& t);
/// Returns who has created the token, and with which other token.
[[nodiscard]] std::string token_origin_text(const pb::Token& t);
[[nodiscard]] json token_json(const pb::Token& t);

/// The commands that revoke tokens, and their common result (revocation.cpp).
[[nodiscard]] command_spec token_revoke_command();
[[nodiscard]] command_spec access_offboard_command();
[[nodiscard]] std::string offboarding_text(const pb::Offboarding& done);
[[nodiscard]] json offboarding_json(const pb::Offboarding& done);

/// Returns the role as `access grant` takes it.
[[nodiscard]] std::string role_name(const pb::Access::Grant& grant);

}  // namespace blixard::cli
