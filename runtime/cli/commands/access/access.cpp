// The `access` commands, which manage users and their roles, and `whoami`.
#include "runtime/cli/commands/access/access.hpp"

#include <algorithm>
#include <array>
#include <optional>
#include <utility>

#include "messages/domain/identities.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/base/text/utf8.hpp"
#include "runtime/cli/core/flags.hpp"
#include "runtime/cli/core/format_helpers.hpp"

namespace blixard::cli {
namespace {

using namespace build;
using grant_list = google::protobuf::RepeatedPtrField<pb::Access::Grant>;

constexpr std::array<std::string_view, 4> role_names{"none", "viewer", "operator", "admin"};

constexpr arg_spec user_arg_spec{.name = "NAME", .kind = completes::listed, .choices = "access"};
constexpr std::array user_arg{user_arg_spec};
constexpr std::array grant_args{
    user_arg_spec,
    arg_spec{
        .name = "ROLE", .kind = completes::choice, .choices = "viewer|operator|admin|auditor"}};
constexpr std::array grant_flags{
    flag_spec{
        .name = "--tenant",
        .value = "T",
        .help =
            "tenant in which the role applies; '*' means all tenants and cluster-wide resources",
        .kind = completes::name},
    flag_spec{.name = "--existing-user",
              .help = "for a tenant's admin: NAME is a user whom somebody else has added"}};
constexpr std::array revoke_flags{flag_spec{.name = "--tenant",
                                            .value = "T",
                                            .help = "revoke only the role in this tenant",
                                            .kind = completes::name,
                                            .by_default = "all roles"}};
constexpr std::array access_list_flags{limit, after, stale};

result set_access(const invocation& i, const request_context& c) {
  if (is_sso_user(i.arg(0)))
    return refuse("users of the provider get their roles from groups",
                  "such as `access grant group:ops viewer --tenant shop`");
  if (!is_valid_group(i.arg(0)) || !is_utf8(i.arg(0)))
    if (auto ok = check_name_or_star("", i.arg(0)); !ok) return tl::unexpected(ok.error());
  pb::Command command;
  auto& wanted = *command.mutable_access_set();
  wanted.set_name(i.args[0]);
  wanted.set_forget(i.spec->verb == "delete");
  if (const auto where = i.value("--tenant")) {
    if (auto ok = check_name_or_star("--tenant: ", *where); !ok) return tl::unexpected(ok.error());
    wanted.set_tenant(*where);
  }
  if (i.spec->verb != "grant") return propose(frame_kind::command, command, c);
  wanted.set_existing_user(i.has("--existing-user"));
  if (i.arg(1) == "auditor") {
    if (i.value("--tenant").value_or(std::string{star}) != star)
      return refuse("the auditor role applies to all tenants", "omit --tenant");
    wanted.set_tenant(std::string{star});
    wanted.set_role(pb::ROLE_VIEWER);
    wanted.set_audits(true);
    return propose(frame_kind::command, command, c);
  }
  if (wanted.tenant().empty())
    return refuse("a role needs a tenant", "such as --tenant default, or --tenant '*' for all");
  wanted.set_role(
      static_cast<pb::Role>(std::ranges::find(role_names, i.arg(1)) - role_names.begin()));
  return propose(frame_kind::command, command, c);
}

result list_access(const invocation& i, const request_context& c) {
  const auto most = limit_flag(i);
  if (!most) return tl::unexpected(most.error());
  pb::Query query;
  query.mutable_access_list()->set_limit(*most);
  query.mutable_access_list()->set_after(i.value("--after").value_or(""));
  return read_request(query, i, c);
}

result whoami(const invocation& i, const request_context& c) {
  pb::Query query;
  query.mutable_whoami();
  return read_request(query, i, c);
}

/// Runs `access list`. If the user "*" has no entry, it is an admin. Only an admin of all tenants
/// or an auditor can distinguish a missing entry from a hidden one, so only that caller's list gets
/// a synthetic row for "*".
class access_listing final : public permissions_procedure {
 public:
  using permissions_procedure::permissions_procedure;

 private:
  task::step handle_result(command_result got, task_clock now) override {
    if (!got.ok()) return finish_with(std::move(got));
    if (!got.answer->has_caller()) {
      const auto& rows = got.answer->access().items();
      if (inv_.value("--after").value_or("") >= star || (!rows.empty() && rows[0].name() == star))
        return finish_with(std::move(got));
      listed_ = std::move(got);
      return send_whoami(now);
    }
    const auto& caller_grants = got.answer->caller().grants();
    const auto all = std::ranges::find_if(caller_grants, [](const auto& g) {
      return g.tenant() == star && (g.role() == pb::ROLE_ADMIN || g.audits());
    });
    if (all == caller_grants.end()) return finish_with(std::move(listed_));
    auto extended = std::make_shared<pb::Answer>(*listed_.answer);
    auto& rows = *extended->mutable_access()->mutable_items();
    auto& default_user = *rows.Add();
    default_user.set_name(std::string{star});
    auto& grant = *default_user.add_grants();
    grant.set_tenant(std::string{star});
    grant.set_role(pb::ROLE_ADMIN);
    std::rotate(rows.pointer_begin(), rows.pointer_end() - 1, rows.pointer_end());
    listed_.answer = std::move(extended);
    return finish_with(std::move(listed_));
  }

  command_result listed_;
};

std::unique_ptr<procedure> make_access_list(const procedure_plan& plan) {
  return std::make_unique<access_listing>(plan);
}

// ---------------------------------------------------------------- answers

/// Returns, for example, "operator in shop, viewer in crm".
std::string grants_text(const grant_list& grants) {
  std::string out;
  for (const auto& g : grants)
    out += (out.empty() ? "" : ", ") + role_name(g) + " in " +
           (g.tenant() == star ? "all tenants" : g.tenant());
  return out.empty() ? "no role" : out;
}

json grants_json(const grant_list& grants) {
  json out = json::array();
  for (const auto& g : grants) out.push_back({{"tenant", g.tenant()}, {"role", role_name(g)}});
  return out;
}

json access_json(const pb::Access& row) {
  auto roles = grants_json(row.grants());
  for (int i = 0; auto& role : roles) role = with_meta(std::move(role), row.grants(i++).meta());
  return {{"name", row.name()}, {"roles", std::move(roles)}};
}

bool is_single_user(const pb::AccessItems& rows, const invocation* inv) {
  return inv != nullptr && inv->spec->verb != "list" && rows.items_size() == 1;
}

std::string access_text(const command_result& r, const invocation& inv, std::size_t /*columns*/) {
  const auto& rows = r.answer->access();
  if (is_single_user(rows, &inv))
    return printable(rows.items(0).name()) + ": " + grants_text(rows.items(0).grants()) + "\n";
  if (rows.items().empty()) return "no users\n";
  text_table table({"NAME", "ROLES"});
  for (const auto& row : rows.items())
    table.add({printable(row.name()), grants_text(row.grants())});
  auto out = table.str();
  if (const auto& first = rows.items(0); first.name() == star)
    out += std::string{"* stands for all users who are not listed"} +
           (first.grants().empty() ? "\n" : "; `access revoke '*'` denies them access\n");
  return out + truncation_note(rows.truncated(), rows.next());
}

std::string caller_text(const pb::Caller& caller) {
  const auto& who = caller.who();
  if (who.name() == owner_name && caller.as_anybody() && who.token().empty() &&
      !caller.own_authority())
    return who.name() + ": " + grants_text(caller.grants()) + "\n";
  std::string out = who.node() != 0      ? "node " + std::to_string(who.node())
                    : who.name().empty() ? "anonymous"
                                         : who.name();
  if (!who.token().empty())
    out += (caller.is_session() ? " (session " : " (token ") + who.token() + ", expires " +
           format_utc(caller.ends_ms()) + ")";
  else if (!who.name().empty())
    out += " (certificate)";
  const bool has_default_roles =
      caller.as_anybody() && !who.name().empty() && !caller.grants().empty();
  return out + ": " + grants_text(caller.grants()) +
         (has_default_roles ? " (default roles of unlisted users)\n" : "\n");
}

json caller_json(const pb::Caller& caller) {
  return {{"name", caller.who().name()},       {"node", caller.who().node()},
          {"token", caller.who().token()},     {"ends_ms", caller.ends_ms()},
          {"as_anybody", caller.as_anybody()}, {"roles", grants_json(caller.grants())},
          {"session", caller.is_session()}};
}

}  // namespace

std::string role_name(const pb::Access::Grant& grant) {
  if (grant.audits() && grant.role() == pb::ROLE_VIEWER) return "auditor";
  const auto number = static_cast<std::size_t>(grant.role());
  return number < role_names.size() ? std::string{role_names[number]} : std::to_string(number);
}

checked check_name_or_star(std::string_view what, std::string_view text) {
  if (text == star || is_dns_label(text)) return {};
  return refuse(std::string{what} + build::quoted(text) + " is not a valid name", label_hint(text));
}

task::step permissions_procedure::start(task_clock now) {
  deadline_ = deadline{now, timeout_ms_};
  return begin(now);
}

task::step permissions_procedure::begin(task_clock now) {
  return send_one(inv_.spec->build(inv_, context(now)));
}

request_context permissions_procedure::context(task_clock now) const {
  return {now.wall_ms, op_.client, op_.seq, deadline_.left_ms(now)};
}

task::step permissions_procedure::send_whoami(task_clock now) const {
  return send_one(whoami(inv_, context(now)));
}

const resource& access_resource() {
  static const resource all{
      .commands = {{"access", "grant", grant_args, grant_flags,
                    "grant a user, or group:NAME, a role in a tenant",
                    "access grant alice operator --tenant shop",
                    contract::log_entry(harmless, "Access"), action::request, set_access},
                   {"access", "revoke", user_arg, revoke_flags,
                    "revoke a user's roles; '*' means all unlisted users",
                    "access revoke alice --tenant shop",
                    contract::log_entry(destroys("The user loses the roles at once."), "Access"),
                    action::request, set_access},
                   {"access", "list", no_args, access_list_flags, "list users and their roles",
                    "access list", contract::read("AccessList"), action::request, list_access,
                    make_access_list},
                   {"access", "delete", user_arg, no_flags,
                    "remove a user's own roles, so the default roles apply", "access delete alice",
                    contract::log_entry(
                        destroys("The user loses their own roles, and gets the default ones.")),
                    action::request, set_access},
                   access_offboard_command(),
                   {"", "whoami", no_args, stale_flag, "show your identity and roles", "whoami",
                    contract::read("Caller"), action::request, whoami}},
      .views = {{pb::Answer::kAccessFieldNumber, access_text,
                 [](const command_result& r, const invocation* inv) {
                   const auto& rows = r.answer->access();
                   if (is_single_user(rows, inv)) return access_json(rows.items(0));
                   return page_json("names", rows.items(), access_json, rows.truncated(),
                                    rows.next());
                 }},
                plain_view<&pb::Answer::offboarding, offboarding_text, offboarding_json>(
                    pb::Answer::kOffboardingFieldNumber),
                plain_view<&pb::Answer::caller, caller_text, caller_json>(
                    pb::Answer::kCallerFieldNumber)}};
  return all;
}

}  // namespace blixard::cli
