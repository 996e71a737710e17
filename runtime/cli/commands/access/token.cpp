// The `token` commands for access tokens, `node invite` for join tokens, and `cluster rekey`.
//
//  whoami ─► the cluster's CA and addresses ─► the client generates a secret ─► its hash is sent
//
// The full token (runtime/net/tls/token.hpp) therefore exists only on the client, and is shown
// once. A result holds the new tokens in its `text`, one per line, and their records in its
// `answer`.
#include <array>
#include <utility>

#include "messages/domain/identities.hpp"
#include "messages/domain/levels.hpp"
#include "runtime/base/text/endpoint.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/base/text/utf8.hpp"
#include "runtime/cli/commands/access/access.hpp"
#include "runtime/cli/core/flags.hpp"
#include "runtime/cli/core/format_helpers.hpp"
#include "runtime/net/tls/token.hpp"

namespace blixard::cli {
namespace {

using namespace build;

constexpr std::uint64_t hour_s = 3600;
constexpr std::uint64_t day_s = 24 * hour_s;
constexpr std::uint64_t token_lifetime_max_s = 3650 * day_s;
constexpr bounds join_token_count{1, 100};

constexpr std::array owner_arg{
    arg_spec{.name = "NAME", .kind = completes::listed, .choices = "access"}};
constexpr std::array token_flags{
    flag_spec{.name = "--days",
              .value = "N",
              .help = "days until the token expires, such as 7 or 0.5",
              .kind = completes::number,
              .by_default = "90"},
    flag_spec{.name = "--standalone",
              .help = "the token stays valid when you leave, or when your own token is revoked",
              .level = token_lineage_level}};
constexpr std::array token_list_flags{limit, after, stale};
constexpr std::array invite_flags{
    flag_spec{.name = "--count",
              .value = "N",
              .help = "number of join tokens to create, one per host",
              .kind = completes::number,
              .by_default = "1"},
    flag_spec{.name = "--hours",
              .value = "N",
              .help = "hours until the join tokens expire",
              .kind = completes::number,
              .by_default = "1"},
    flag_spec{.name = "--id",
              .value = "NODE",
              .help = "reuse the ID of a node that lost its disk or was removed",
              .kind = completes::node,
              .by_default = "a new ID",
              .was_number = true}};

bool is_node_invite(const invocation& i) { return i.spec->verb == "invite"; }

/// Builds the TokenCreate command from the flags, except for the hash.
tl::expected<pb::TokenCreate, error> token_command_of(const invocation& i) {
  const std::string flag = is_node_invite(i) ? "--hours" : "--days";
  const auto unit_s = static_cast<double>(is_node_invite(i) ? hour_s : day_s);
  const auto text = i.value(flag).value_or(is_node_invite(i) ? "1" : "90");
  const bool has_unit = !text.empty() && text.back() > '9';
  const auto seconds =
      has_unit ? parse_duration_ms(text).map([](std::uint64_t ms) { return ms / 1000; })
               : parse_fraction(text, {0, static_cast<double>(token_lifetime_max_s) / unit_s})
                     .map([&](double units) { return static_cast<std::uint64_t>(units * unit_s); });
  if (!seconds) return at_flag(flag, seconds.error());
  pb::TokenCreate out;
  out.set_lasts_seconds(*seconds);
  if (out.lasts_seconds() == 0) return refuse_flag(flag, "must be at least a second");
  if (!is_node_invite(i)) {
    if (!is_dns_label(i.arg(0)) && (!is_sso_user(i.arg(0)) || !is_utf8(i.arg(0))))
      return refuse(build::quoted(i.arg(0)) + " is not a valid name", label_hint(i.arg(0)));
    out.set_name(i.args[0]);
    out.set_is_standalone(i.has("--standalone"));
    return out;
  }
  const auto id = number_flag(i, "--id", {.min = 1}, 0);
  if (!id) return tl::unexpected(id.error());
  const auto count = number_flag(i, "--count", join_token_count, 1);
  if (!count) return tl::unexpected(count.error());
  if (*id != 0 && *count > 1)
    return refuse_flag("--id", "allows only one join token", "omit --count or --id");
  out.set_host(*id);
  return out;
}

result propose_token(const pb::TokenCreate& wanted, const request_context& c) {
  pb::Command command;
  *command.mutable_token_create() = wanted;
  return propose(frame_kind::command, command, c);
}

/// Only validates the command line. The procedure sends the actual request.
result create_token(const invocation& i, const request_context& c) {
  return token_command_of(i).and_then([&](const auto& wanted) { return propose_token(wanted, c); });
}

result list_tokens(const invocation& i, const request_context& c) {
  const auto most = limit_flag(i);
  if (!most) return tl::unexpected(most.error());
  pb::Query query;
  query.mutable_token_list()->set_limit(*most);
  query.mutable_token_list()->set_after(i.value("--after").value_or(""));
  return read_request(query, i, c);
}

class token_creation final : public permissions_procedure {
 public:
  using permissions_procedure::permissions_procedure;

  task::step start(task_clock now) override {
    const auto wanted = token_command_of(inv_);
    if (!wanted) return finish_with(wanted.error());
    if (!op_.client.empty())
      return finish_with(
          make_error(errc::unsupported,
                     inv_.spec->name() +
                         " does not accept client and seq: a retry could not show the token again",
                     "omit both; `token list` shows which tokens were created"));
    create_command_ = *wanted;
    count_ = static_cast<int>(number_flag(inv_, "--count", join_token_count, 1).value_or(1));
    return permissions_procedure::start(now);
  }

 private:
  task::step begin(task_clock now) override { return send_whoami(now); }

  task::step handle_result(command_result got, task_clock now) override {
    if (!got.ok()) return finish_with(std::move(got));
    if (got.answer->has_caller()) return on_cluster_info(got.answer->caller(), now);
    if (token_.authority.size() != net::token::part_bytes || got.answer->tokens().items().empty())
      return finish_with(make_error(errc::conflict,
                                    "your roles changed while the command was running",
                                    "run the command again"));
    *created_.add_items() = got.answer->tokens().items(0);
    if (prints_token_) token_lines_ += token_.text() + "\n";
    if (created_.items_size() < count_) return create_next(now);
    auto all = std::make_shared<pb::Answer>(*got.answer);
    *all->mutable_tokens() = created_;
    got.answer = std::move(all);
    got.text = token_lines_;
    auto end = finish_with(std::move(got));
    end.note = note();
    return end;
  }

  /// An answer without a CA means that the cluster has no TLS or the caller has no role. The
  /// command is sent anyway, because the cluster's error explains which applies.
  task::step on_cluster_info(const pb::Caller& caller, task_clock now) {
    prints_token_ = !is_node_invite(inv_) || caller.own_authority();
    if (!prints_token_ && create_command_.host() == 0 && !caller.authority().empty())
      return finish_with(make_error(
          errc::unsupported,
          "this cluster uses certificates from your own CA, so it does not issue join tokens",
          "give the host a certificate and start its node with --join; `node invite --id N` lets "
          "a removed node join again"));
    token_.is = is_node_invite(inv_) ? net::token::kind::invitation : net::token::kind::token;
    token_.authority = caller.authority();
    token_.addresses.clear();
    for (const auto& address : caller.addresses())
      if (const auto where = parse_endpoint(address)) token_.addresses.push_back(*where);
    return create_next(now);
  }

  task::step create_next(task_clock now) {
    token_.secret = net::generate_secret();
    create_command_.set_hash(net::hash_of_secret(token_.secret));
    return send_one(propose_token(create_command_, context(now)));
  }

  [[nodiscard]] std::string note() const {
    const auto& first = created_.items(0);
    const auto ends = format_utc(first.ends_ms());
    if (!prints_token_) return {};
    if (is_node_invite(inv_))
      return std::string{count_ == 1 ? "run this on the new host"
                                     : "run one line on each new host"} +
             " before " + ends + "; each join token works once";
    return "token " + first.id() + " for " + first.name() + " expires " + ends +
           "; it is shown only once, so save it with `blixard login` or in BLIXARD_TOKEN";
  }

  pb::TokenCreate create_command_;
  int count_ = 1;
  // If false, no token is printed: the record alone admits a node that has a certificate from the
  // user's CA.
  bool prints_token_ = true;
  net::token token_;
  pb::TokenItems created_;
  std::string token_lines_;
};

class rekeying final : public permissions_procedure {
 public:
  using permissions_procedure::permissions_procedure;

 private:
  task::step handle_result(command_result got, task_clock /*now*/) override {
    auto end = finish_with(std::move(got));
    if (end.result->ok())
      end.note =
          "existing tokens remain valid; a saved login switches to the new CA at its next use, but "
          "a token in BLIXARD_TOKEN also trusts the old CA until you replace it with a new token";
    return end;
  }
};

result rekey(const invocation& /*i*/, const request_context& c) {
  pb::Query query;
  query.mutable_rekey();
  return make_request(frame_kind::local, query, c);
}

template <class Procedure>
std::unique_ptr<procedure> make_steps(const procedure_plan& plan) {
  return std::make_unique<Procedure>(plan);
}

// ---------------------------------------------------------------- answers

std::vector<std::string> printed_tokens(const command_result& r) {
  return split_words(r.text).value_or(std::vector<std::string>{});
}

std::string tokens_text(const command_result& r, const invocation& inv, std::size_t /*columns*/) {
  const auto& tokens = r.answer->tokens();
  if (tokens.items().empty()) return "no tokens\n";
  if (inv.spec->verb != "list") {
    std::string out;
    for (const auto& token : printed_tokens(r))
      out += (is_node_invite(inv) ? "sudo blixard join " : "") + token + "\n";
    if (!out.empty()) return out;
    return "node " + std::to_string(tokens.items(0).host()) + " may join again before " +
           format_utc(tokens.items(0).ends_ms()) +
           ": start it with --join and a certificate from your own CA\n";
  }
  text_table table({"ID", "FOR", "EXPIRES", "CREATED BY", "LAST USED", "USED FROM"});
  for (const auto& t : tokens.items())
    table.add({t.id(), token_owner_text(t), format_utc(t.ends_ms()), token_origin_text(t),
               format_utc(t.used_ms()), dash_if(t.used_from().empty(), t.used_from())});
  return table.str() + truncation_note(tokens.truncated(), tokens.next());
}

json tokens_json(const command_result& r, const invocation* inv) {
  const auto& tokens = r.answer->tokens();
  if (inv == nullptr || inv->spec->verb == "list" || tokens.items().empty())
    return page_json("tokens", tokens.items(), token_json, tokens.truncated(), tokens.next());
  auto out = list_json("invitations", tokens.items(), token_json);
  auto& created = out.front();
  auto printed = printed_tokens(r);
  printed.resize(created.size());
  for (std::size_t i = 0; i < printed.size(); ++i) created[i]["token"] = printed[i];
  return is_node_invite(*inv) ? out : created.front();
}

}  // namespace

command_spec node_invite_command() {
  return {"node",
          "invite",
          no_args,
          invite_flags,
          "create a join token for adding a host to the cluster",
          "node invite --count 2",
          contract::change(harmless, "Invitations"),
          action::request,
          create_token,
          make_steps<token_creation>};
}

command_spec cluster_rekey_command() {
  return {"cluster",
          "rekey",
          no_args,
          no_flags,
          "replace the cluster's CA, for example after a disk theft",
          "cluster rekey",
          contract::change(harmless),
          action::request,
          rekey,
          make_steps<rekeying>};
}

std::string token_owner_text(const pb::Token& t) {
  if (!t.name().empty()) return printable(t.name());
  return t.host() == 0 ? "(a new host)" : "(node " + std::to_string(t.host()) + ")";
}

std::string token_origin_text(const pb::Token& t) {
  if (t.is_session()) return "(a sign-in)";
  if (t.is_standalone()) return printable(t.by()) + " (standalone)";
  return printable(t.by()) + (t.parent().empty() ? "" : " with token " + t.parent());
}

json token_json(const pb::Token& t) {
  return {{"id", t.id()},
          {"name", t.name()},
          {"node", t.host()},
          {"by", t.by()},
          {"parent", t.parent()},
          {"standalone", t.is_standalone()},
          {"created_ms", t.created_ms()},
          {"ends_ms", t.ends_ms()},
          {"used_ms", t.used_ms()},
          {"used_from", t.used_from()},
          {"session", t.is_session()},
          {"issuer", t.identity().issuer()},
          {"subject", t.identity().subject()},
          {"groups", std::vector(t.identity().groups().begin(), t.identity().groups().end())}};
}

const resource& token_resource() {
  static const resource all{
      .commands = {{"token", "create", owner_arg, token_flags, "create an access token for a user",
                    "token create alice --days 30", contract::change(harmless, "NewToken"),
                    action::request, create_token, make_steps<token_creation>},
                   {"token", "list", no_args, token_list_flags,
                    "list access tokens, sessions and join tokens", "token list",
                    contract::read("TokenList"), action::request, list_tokens},
                   token_revoke_command()},
      .views = {{pb::Answer::kTokensFieldNumber, tokens_text, tokens_json}}};
  return all;
}

}  // namespace blixard::cli
