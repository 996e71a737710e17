// What each command and each query takes: the column `needs` of the nouns' rules (table.hpp).
// README.md, "Who may do what", has the same as a table.
//
// Each reads the tenant where the command itself reads it; of what goes by a name alone, an id or a
// hash, the object's. What they say is part of the rules of a level (level.hpp): members of two
// versions have to judge an entry alike.
#pragma once

#include <optional>
#include <string_view>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/core/permissions.hpp"
#include "runtime/state/tables/machine.hpp"

namespace blixard::state::needs {

using tables = machine::tables;

// ---------------------------------------------------------------- commands

/// No door lets a client's through (proposer::node).
void a_node(const tables& t, const pb::Command& c, judge& j);
/// Of keys: they belong to no tenant, and come without a name.
void the_door(const tables& t, const pb::Command& c, judge& j);

/// An operator of the tenant that it names.
void its_operator(const tables& t, const pb::Command& c, judge& j);
/// An operator, or an admin, of all tenants.
void operator_of_all(const tables& t, const pb::Command& c, judge& j);
void admin_of_all(const tables& t, const pb::Command& c, judge& j);

/// Its operator; more where the VM would reach beyond its tenant.
void vm_create(const tables& t, const pb::Command& c, judge& j);
void vm_set(const tables& t, const pb::Command& c, judge& j);
void image_add(const tables& t, const pb::Command& c, judge& j);
void image_delete(const tables& t, const pb::Command& c, judge& j);
void rule_delete(const tables& t, const pb::Command& c, judge& j);
/// Who takes back what somebody else has deleted needs what `vm create` of it takes.
void vm_undelete(const tables& t, const pb::Command& c, judge& j);

// ---------------------------------------------------------------- queries

void the_door(const tables& t, const pb::Query& q, judge& j);
void nothing(const tables& t, const pb::Query& q, judge& j);
/// In whichever tenant; the answer leaves out what who asks may not see.
void any_role(const tables& t, const pb::Query& q, judge& j);
/// The same; a node that is no member hears what is known of itself.
void any_role_or_itself(const tables& t, const pb::Query& q, judge& j);
/// A role in the tenant of each VM that it names, which is not there otherwise.
void sees_vm(const tables& t, const pb::Query& q, judge& j);
void console_write(const tables& t, const pb::Query& q, judge& j);
void admin_of_all(const tables& t, const pb::Query& q, judge& j);

/// Uploads and jobs that have begun: their node knows whose they are (runtime/images/jobs.hpp).
void any_operator(const tables& t, const pb::Query& q, judge& j);
void job_start(const tables& t, const pb::Query& q, judge& j);
void file_read(const tables& t, const pb::Query& q, judge& j);
/// A target that the client names is the business of admins: a node goes where it is told.
void target_request(const tables& t, const pb::Query& q, judge& j);
/// An invitation; or a member, for its own key.
void host_certificate(const tables& t, const pb::Query& q, judge& j);

}  // namespace blixard::state::needs

namespace blixard::state {

/// Whose image it is; `everywhere`: everybody's.
[[nodiscard]] std::string_view tenant_of(const pb::Image& image) noexcept;
[[nodiscard]] bool sees(const permissions& caller, const pb::Image& image) noexcept;
/// Whether operators of that tenant may put VMs on the network.
[[nodiscard]] bool is_open_to(const pb::Network& network, std::string_view tenant) noexcept;
/// Without the tenants that who asks has no role in; nothing: it is open to none of the others.
[[nodiscard]] std::optional<pb::Network> as_seen(const permissions& caller, pb::Network network);

/// Whether it has what only operators see: variables, user data, the hash of a password.
[[nodiscard]] bool has_secrets(const pb::Vm& vm) noexcept;
void leave_out_secrets(pb::Vm& vm);
/// Files of VMs that are not for who asks to see.
void leave_out_files(const permissions& caller, pb::Node& node);

}  // namespace blixard::state
