// See permissions.hpp.
#include "runtime/state/core/permissions.hpp"

#include <algorithm>
#include <utility>

#include "messages/domain/identities.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/state/core/text.hpp"

namespace blixard::state {
namespace {

/// Quotes the name if a shell would need that.
std::string shell_quoted(std::string_view name) {
  return is_dns_label(name) ? std::string{name} : quote(name);
}

std::string requires_text(pb::Role role) {
  return " requires the " + std::string{role_name(role)} + " role";
}

std::string current_role_text(pb::Role role) {
  return role == pb::ROLE_NONE ? " has no role" : " is " + std::string{role_name(role)};
}

std::string grant_hint(const pb::Who& who, pb::Role role, const std::string& tenant) {
  if (who.node() != 0) return "use a member node's certificate, a client certificate or a token";
  if (who.name().empty()) return "use a client certificate or a token";
  return "an admin of " + tenant + " can run: access grant " +
         (is_sso_user(who.name()) ? "group:GROUP" : shell_quoted(who.name())) + " " +
         std::string{role_name(role)} + " --tenant " + tenant;
}

}  // namespace

std::string_view role_name(pb::Role role) noexcept {
  if (role == pb::ROLE_ADMIN) return "admin";
  if (role == pb::ROLE_OPERATOR) return "operator";
  return role == pb::ROLE_VIEWER ? "viewer" : "none";
}

std::string name_of(const pb::Who& who) {
  if (who.node() != 0) return "node " + std::to_string(who.node());
  return who.name().empty() ? "anybody" : who.name();
}

permissions permissions::none() {
  static const auto nothing = std::make_shared<const pb::Access>();
  return permissions{nothing};
}

pb::Role permissions::in(std::string_view tenant) const noexcept {
  if (!row_) return pb::ROLE_ADMIN;
  pb::Role most = pb::ROLE_NONE;
  for (const auto& grant : row_->grants())
    if (grant.tenant() == everywhere || grant.tenant() == tenant)
      most = std::max(most, grant.role());
  return most;
}

pb::Role permissions::highest_role() const noexcept {
  if (!row_) return pb::ROLE_ADMIN;
  pb::Role most = pb::ROLE_NONE;
  for (const auto& grant : row_->grants()) most = std::max(most, grant.role());
  return most;
}

bool permissions::audits() const noexcept {
  return in(everywhere) == pb::ROLE_ADMIN ||
         std::ranges::any_of(row_->grants(), &pb::Access::Grant::audits);
}

pb::Access permissions::grants() const {
  if (row_) return *row_;
  pb::Access all;
  auto& grant = *all.add_grants();
  grant.set_tenant(std::string{everywhere});
  grant.set_role(pb::ROLE_ADMIN);
  return all;
}

void permission_check::require(pb::Role role, std::string_view tenant, std::string_view what) {
  const auto has = has_.in(tenant);
  if (has >= role || refusal_) return;
  lacks_ = {has, role, std::string{tenant}};
  const bool is_all = tenant == everywhere;
  refuse(make_error(errc::permission_denied,
                    name_of(who_) + current_role_text(has) + " in " + shell_quoted(tenant) +
                        (is_all ? " (all tenants)" : "") + ", and " + std::string{what} +
                        requires_text(role) + (is_all ? " there" : ""),
                    is_all && who_.node() == 0 && has_.highest_role() >= pb::ROLE_OPERATOR
                        ? "ask an " + std::string{role_name(std::max(role, pb::ROLE_OPERATOR))} +
                              " of all tenants to do this for you"
                        : grant_hint(who_, role, shell_quoted(tenant))));
}

void permission_check::require_in_any_tenant(pb::Role role, std::string_view what) {
  const auto has = has_.highest_role();
  if (has >= role || refusal_) return;
  lacks_ = {has, role, {}};
  refuse(make_error(errc::permission_denied,
                    name_of(who_) + current_role_text(has) +
                        (has == pb::ROLE_NONE ? "" : " at most") + ", and " + std::string{what} +
                        requires_text(role),
                    grant_hint(who_, role, "TENANT")));
}

void permission_check::refuse(error why) {
  if (!refusal_) refusal_ = std::move(why);
}

}  // namespace blixard::state
