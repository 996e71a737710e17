// The permissions that each command and query requires. These functions are the `needs` column of
// the rules (table.hpp). apps/manual/how-to/permissions.md describes them for users.
//
// Each function reads the tenant from the same field as the command does. If the command names an
// object only by name, id or hash, the object's tenant is used. The requirements are part of a
// feature level's rules (level.hpp), because members of different versions must reach the same
// result for an entry.
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/core/permissions.hpp"
#include "runtime/state/tables/machine.hpp"
#include "runtime/state/tables/table.hpp"

namespace blixard::state::needs {

using tables = machine::tables;

// ---------------------------------------------------------------- commands

/// Only nodes propose this command; the authenticator rejects it from clients (proposer::node).
void nodes_only(const tables& t, const pb::Command& c, permission_check& j);
/// For key commands, which the authenticator checks: keys belong to no tenant, and the commands
/// carry no caller.
void checked_by_authenticator(const tables& t, const pb::Command& c, permission_check& j);

/// Requires the operator role in the tenant that the command names.
void tenant_operator(const tables& t, const pb::Command& c, permission_check& j);
/// These require the operator or the admin role in all tenants.
void operator_of_all(const tables& t, const pb::Command& c, permission_check& j);
void admin_of_all(const tables& t, const pb::Command& c, permission_check& j);

/// These require the operator role in the object's tenant, and more if the command affects anything
/// outside it.
void vm_create(const tables& t, const pb::Command& c, permission_check& j);
void vm_set(const tables& t, const pb::Command& c, permission_check& j);
void image_add(const tables& t, const pb::Command& c, permission_check& j);
void image_delete(const tables& t, const pb::Command& c, permission_check& j);
void service_change(const tables& t, const pb::Command& c, permission_check& j);
void rule_create(const tables& t, const pb::Command& c, permission_check& j);
void rule_delete(const tables& t, const pb::Command& c, permission_check& j);
/// Restoring a VM that another user deleted also requires the permissions to create that VM.
void vm_undelete(const tables& t, const pb::Command& c, permission_check& j);

/// Requires the right to read the data that the command declares, in addition to its `needs`.
void right_to_read(const tables& t, data_flow flow, const pb::Command& c, permission_check& j);

// ---------------------------------------------------------------- queries

void checked_by_authenticator(const tables& t, const pb::Query& q, permission_check& j);
void nothing(const tables& t, const pb::Query& q, permission_check& j);
/// Requires a role in any tenant. The answer omits what the caller may not see.
void any_role(const tables& t, const pb::Query& q, permission_check& j);
/// Like any_role(), but a node that is not a member may also ask about itself.
void any_role_or_itself(const tables& t, const pb::Query& q, permission_check& j);
/// Requires a role in the tenant of each VM that the query names. Otherwise the VM is reported as
/// not found.
void vm_viewer(const tables& t, const pb::Query& q, permission_check& j);
void console_write(const tables& t, const pb::Query& q, permission_check& j);
void admin_of_all(const tables& t, const pb::Query& q, permission_check& j);

/// For uploads and jobs in progress, whose owner is checked by the node that runs them
/// (runtime/images/jobs.hpp).
void any_operator(const tables& t, const pb::Query& q, permission_check& j);
/// A dry run requires an operator, except that everybody can preview a revocation.
void dry_run(const tables& t, const pb::Query& q, permission_check& j);
void job_start(const tables& t, const pb::Query& q, permission_check& j);
void file_read(const tables& t, const pb::Query& q, permission_check& j);
/// Naming a backup target requires the admin role, because a node connects to that address.
void target_request(const tables& t, const pb::Query& q, permission_check& j);
/// Requires a join token, unless a member asks for its own key.
void host_certificate(const tables& t, const pb::Query& q, permission_check& j);

}  // namespace blixard::state::needs

namespace blixard::state {

/// Returns the image's tenant, or `everywhere` for an image that all tenants share.
[[nodiscard]] std::string_view tenant_of(const pb::Image& image) noexcept;
[[nodiscard]] bool sees(const permissions& caller, const pb::Image& image) noexcept;
/// Returns true if the caller may give the image's content to a VM. A viewer only sees its name.
[[nodiscard]] bool may_read(const permissions& caller, const pb::Image& image,
                            std::uint32_t level) noexcept;
/// Returns true if operators of that tenant may put VMs on the network.
[[nodiscard]] bool is_open_to(const pb::Network& network, std::string_view tenant) noexcept;
/// Removes the tenants in which the caller has no role from the network. Returns nullopt if the
/// network is open to none of the caller's tenants.
[[nodiscard]] std::optional<pb::Network> visible_network(const permissions& caller,
                                                         pb::Network network);

/// Returns true if the VM has data that only operators may see: environment variables, user data or
/// a password hash.
[[nodiscard]] bool has_secrets(const pb::Vm& vm) noexcept;
void redact_secrets(pb::Vm& vm);
/// Removes the files of VMs that the caller may not see from the node.
void redact_files(const permissions& caller, pb::Node& node);

}  // namespace blixard::state
