// `token revoke` and `access offboard`. The cluster decides which tokens end
// (runtime/state/rules/access/revocation.hpp); a person sees them first, from a dry run.
#include <array>
#include <utility>

#include "messages/domain/identities.hpp"
#include "messages/domain/levels.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/base/text/utf8.hpp"
#include "runtime/cli/commands/access/access.hpp"
#include "runtime/cli/core/flags.hpp"
#include "runtime/cli/core/format_helpers.hpp"

namespace blixard::cli {
namespace {

using namespace build;
using token_list = google::protobuf::RepeatedPtrField<pb::Token>;

constexpr std::array token_arg{
    arg_spec{.name = "ID", .kind = completes::listed, .choices = "token"}};
constexpr std::array leaver_arg{
    arg_spec{.name = "NAME", .kind = completes::listed, .choices = "access"}};
constexpr std::array revocation_flags{
    flag_spec{.name = "--keep",
              .value = "ID",
              .help = "do not revoke this token with its creator, but make it standalone",
              .kind = completes::listed,
              .repeated = true,
              .choices = "token",
              .level = token_lineage_level},
    yes};

// A full token that was pasted by mistake passes neither check: its secret must not reach the log.
bool is_token_id(std::string_view text) {
  return !text.empty() && text.find_first_not_of("0123456789abcdef") == std::string_view::npos;
}
bool is_user_name(std::string_view text) {
  return is_dns_label(text) || (is_sso_user(text) && is_utf8(text));
}

checked read_kept_tokens(const invocation& i, google::protobuf::RepeatedPtrField<std::string>& to) {
  for (const auto& id : i.values("--keep")) {
    if (!is_token_id(id))
      return refuse_value("--keep", "that is not a token ID",
                          "`token list` shows the IDs, such as 7f3a9c");
    *to.Add() = id;
  }
  return {};
}

result revoke_token(const invocation& i, const request_context& c) {
  if (!is_token_id(i.arg(0)) && (!is_user_name(i.arg(0)) || i.arg(0).starts_with("blx1")))
    return refuse("that is not a token ID or a user", "`token list` shows the IDs, such as 7f3a9c");
  pb::Command command;
  auto& wanted = *command.mutable_token_revoke_except();
  wanted.set_name(i.args[0]);
  if (auto ok = read_kept_tokens(i, *wanted.mutable_keep()); !ok) return tl::unexpected(ok.error());
  if (wanted.keep().empty()) command.set_token_revoke(i.args[0]);
  return propose(frame_kind::command, command, c);
}

result offboard_user(const invocation& i, const request_context& c) {
  if (!is_user_name(i.arg(0)))
    return refuse(build::quoted(i.arg(0)) + " is not the name of a user",
                  "see `access list` and `token list`");
  pb::Command command;
  auto& wanted = *command.mutable_access_set();
  wanted.set_name(i.args[0]);
  wanted.set_forget(true);
  wanted.set_offboards(true);
  if (auto ok = read_kept_tokens(i, *wanted.mutable_keep()); !ok) return tl::unexpected(ok.error());
  return propose(frame_kind::command, command, c);
}

/// Returns an empty string if there are no tokens.
std::string titled_tokens(const std::string& title, const token_list& tokens) {
  if (tokens.empty()) return {};
  text_table table({"ID", "FOR", "EXPIRES", "CREATED BY", "LAST USED"});
  for (const auto& t : tokens)
    table.add({t.id(), token_owner_text(t), format_utc(t.ends_ms()), token_origin_text(t),
               format_utc(t.used_ms())});
  return title + "\n" + table.str();
}

std::string spared_tokens_text(const pb::Offboarding& plan) {
  const auto holder = plan.name().empty() ? "the same person" : printable(plan.name());
  return titled_tokens("these tokens stay valid, although " + holder + " may have kept them:",
                       plan.for_others());
}

std::string revocation_preview(const command_result& tried) {
  const auto& plan = tried.answer->offboarding();
  auto out = titled_tokens("these tokens will be revoked:", plan.revoked());
  for (const auto& warning : tried.answer->warnings()) out += printable(warning) + "\n";
  out += spared_tokens_text(plan);
  if (plan.revoked_size() > 1) out += "an admin of '*' can exempt a token with --keep ID\n";
  return out;
}

}  // namespace

command_spec token_revoke_command() {
  return {"token",
          "revoke",
          token_arg,
          revocation_flags,
          "revoke a token, or all of a user, and those they created",
          "token revoke 7f3a9c",
          contract::log_entry(destroys("The token and those that were created with it stop "
                                       "working, and cannot be brought back.")
                                  .showing(revocation_preview),
                              "Offboarding|Done"),
          action::request,
          revoke_token};
}

command_spec access_offboard_command() {
  return {"access",
          "offboard",
          leaver_arg,
          revocation_flags,
          "remove a person, their tokens, and those they created",
          "access offboard eve",
          contract::log_entry(destroys("The person loses all roles, and their tokens and those "
                                       "that they created are revoked.")
                                  .showing(revocation_preview),
                              "Offboarding"),
          action::request,
          offboard_user};
}

std::string offboarding_text(const pb::Offboarding& done) {
  auto out = printable(done.name());
  if (is_sso_user(out))
    out += ": signed out; disable the account at the provider, or it can sign in again\n";
  else if (!out.empty())
    out += ": has no access any more\n";
  for (const auto& t : done.revoked())
    out += t.name().empty() ? "revoked invitation " + t.id() + "\n"
                            : (t.is_session() ? "revoked session " : "revoked token ") + t.id() +
                                  " of " + printable(t.name()) + "\n";
  return out + spared_tokens_text(done);
}

json offboarding_json(const pb::Offboarding& done) {
  json out{{"name", done.name()}};
  out.update(list_json("revoked", done.revoked(), token_json));
  out.update(list_json("for_others", done.for_others(), token_json));
  return out;
}

}  // namespace blixard::cli
