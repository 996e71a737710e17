// The `sso` commands, which set up single sign-on with an OpenID Connect provider.
#include <array>
#include <utility>

#include "messages/check.hpp"
#include "messages/domain/identities.hpp"
#include "messages/proto.hpp"
#include "runtime/base/text/endpoint.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/cluster/outside_services.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/flags.hpp"
#include "runtime/cli/core/format_helpers.hpp"
#include "runtime/cli/core/node_job.hpp"
#include "runtime/cli/core/procedure.hpp"
#include "runtime/net/tls/token.hpp"

namespace blixard::cli {
namespace {

using namespace build;

constexpr std::array sso_flags{
    flag_spec{
        .name = "--issuer",
        .value = "URL",
        .help = "the provider's issuer; a new one resets the other settings and ends all sessions"},
    flag_spec{
        .name = "--client-id", .value = "ID", .help = "the cluster's client ID at the provider"},
    flag_spec{.name = "--secret-file",
              .value = "FILE",
              .help = "local file with the client's secret, if it has one",
              .kind = completes::file},
    flag_spec{.name = "--cli-client-id",
              .value = "ID",
              .help = "another client for the command line's device flow, as Google requires",
              .by_default = "that of --client-id"},
    flag_spec{.name = "--cli-secret-file",
              .value = "FILE",
              .help = "with --cli-client-id: local file with that client's secret, if it has one",
              .kind = completes::file},
    ca_file_flag,
    flag_spec{.name = "--groups-claim",
              .value = "CLAIM",
              .help = "the claim that lists a user's groups",
              .by_default = "groups"},
    flag_spec{.name = "--scope",
              .value = "SCOPES",
              .help = "the scopes to request, separated by spaces",
              .by_default = "openid profile email"},
    flag_spec{.name = "--session",
              .value = "TIME",
              .help = "how long a sign-in lasts; at most 7d",
              .by_default = "8h"},
    flag_spec{.name = "--allow-tokens",
              .value = "ON|OFF",
              .help = "let signed-in users create tokens, which outlast their sessions",
              .kind = completes::choice,
              .choices = "on|off",
              .by_default = "off"},
    no_secret_file_flag,
    removal_flag("--no-cli-client-id", "use --client-id for the command line too"),
    no_ca_file_flag,
    flag_spec{.name = "--no-check", .help = "accept a new issuer without asking the provider"}};

checked check_issuer(const invocation& i) {
  if (!i.has("--issuer")) return {};
  const auto url = url_flag(i, "--issuer", {"https", "http"});
  if (!url) return tl::unexpected(url.error());
  if (url->scheme != "https" && !url->is_loopback())
    return refuse_flag("--issuer", "must use https", "--ca-file trusts your own CA");
  if (url->has_user || i.value("--issuer")->find_first_of("?#") != std::string::npos ||
      i.value("--issuer")->find("/.well-known/") != std::string::npos)
    return refuse_flag("--issuer", "must be only the issuer",
                       "that is the URL in front of /.well-known/openid-configuration");
  return {};
}

result set_sso(const invocation& i, const request_context& c) {
  pb::Command command;
  auto& sso = *command.mutable_sso_set();
  sso.set_issuer(i.value("--issuer").value_or(""));
  sso.set_client_id(i.value("--client-id").value_or(""));
  sso.set_cli_client_id(i.value("--cli-client-id").value_or(""));
  if (i.has("--cli-secret-file") && !i.has("--cli-client-id"))
    return refuse_flag("--cli-secret-file", "needs --cli-client-id");
  sso.set_groups_claim(i.value("--groups-claim").value_or(""));
  if (const auto scope = i.value("--scope"))
    sso.set_scope((" " + *scope + " ").find(" openid ") == std::string::npos ? "openid " + *scope
                                                                             : *scope);
  if (const auto allows = i.value("--allow-tokens")) sso.set_allows_tokens(allows == "on");
  if (i.has("--no-secret-file")) sso.add_cleared(pb::Sso::kClientSecretFieldNumber);
  if (i.has("--no-cli-client-id")) sso.add_cleared(pb::Sso::kCliClientIdFieldNumber);
  if (i.has("--no-ca-file")) sso.add_cleared(pb::Sso::kCaFieldNumber);
  return check_issuer(i)
      .and_then([&] { return check_removals(i); })
      .and_then([&] {
        return seconds_flag(i, "--session", session_max_seconds).map([&](std::uint32_t s) {
          sso.set_session_seconds(s);
        });
      })
      .and_then([&] {
        return secret_of(i).map([&](std::string text) { sso.set_client_secret(std::move(text)); });
      })
      .and_then([&] {
        return secret_of(i, "--cli-secret-file").map([&](std::string text) {
          sso.set_cli_client_secret(std::move(text));
        });
      })
      .and_then([&] {
        return ca_certificates_of(i).map([&](std::string text) { sso.set_ca(std::move(text)); });
      })
      .and_then([&]() -> result {
        if (sso.ByteSizeLong() == 0) return refuse("no setting given", "see `help sso set`");
        return propose(frame_kind::command, command, c);
      });
}

result show_sso(const invocation& i, const request_context& c) {
  pb::Query query;
  query.mutable_sso_show();
  return read_request(query, i, c);
}

result delete_sso(const invocation& /*i*/, const request_context& c) {
  pb::Command command;
  command.mutable_sso_delete();
  return propose(frame_kind::command, command, c);
}

/// Runs the command, and then asks for the cluster's CA and addresses, which users need to log in.
/// They go into the result's `text`, as a token without a secret.
class with_login_code final : public procedure {
 public:
  explicit with_login_code(const procedure_plan& plan)
      : inv_(plan.inv), op_(plan.op), timeout_ms_(plan.timeout_ms) {}

  task::step start(task_clock now) override {
    return send_one(inv_.spec->build(inv_, {now.wall_ms, op_.client, op_.seq, timeout_ms_}));
  }
  task::step on_reply(const reply& r, task_clock /*now*/, std::size_t which) override {
    auto got = result_of(r);
    if (which == 0) {
      if (!got.ok()) return finish_with(std::move(got));
      result_ = std::move(got);
      pb::Query query;
      query.set_stale(true);
      query.mutable_whoami();
      return send_one(make_request(frame_kind::local, query, {.timeout_ms = timeout_ms_}));
    }
    if (got.ok() && got.answer->caller().authority().size() == net::token::part_bytes) {
      net::token code{.authority = got.answer->caller().authority(),
                      .secret = std::string(net::token::part_bytes, '\0'),
                      .addresses = {}};
      for (const auto& address : got.answer->caller().addresses())
        if (const auto where = parse_endpoint(address)) code.addresses.push_back(*where);
      result_.text = code.text();
    }
    return finish_with(result_);
  }

 private:
  const invocation inv_;
  const operation_id op_;
  const std::uint32_t timeout_ms_;
  command_result result_;
};

/// Lets the node ask a new provider first. A failure keeps the present provider and its sessions.
/// If there is none, nothing is at stake, and the failure is only a warning.
class with_provider_check final : public procedure {
 public:
  explicit with_provider_check(const procedure_plan& plan) : inv_(plan.inv), work_(plan) {}

  task::step start(task_clock /*now*/) override {
    const auto built = inv_.spec->build(inv_, {});
    if (!built) return finish_with(built.error());
    CHECK(parse(command_, built->body));
    pb::Query query;
    query.mutable_sso_show();
    return send_one(make_request(frame_kind::query, query, {}));
  }

  task::step on_reply(const reply& r, task_clock now, std::size_t which) override {
    if (work_offset_ != 0) {
      auto next = work_.on_reply(r, now, which - work_offset_);
      if (next.result && next.result->ok() && !warning_.empty())
        next.note = next.result->warnings.emplace_back(warning_);
      return next;
    }
    auto got = result_of(r);
    if (which == 0) has_provider_ = got.ok();
    if (which == 0 && !got.ok() && got.failure.code != errc::not_found)
      return finish_with(std::move(got));
    if (which == 0 && (!got.ok() || got.answer->sso().issuer() != command_.sso_set().issuer())) {
      pb::Query query;
      query.mutable_sso_check()->set_issuer(command_.sso_set().issuer());
      query.mutable_sso_check()->set_ca(command_.sso_set().ca());
      return send_one(make_request(frame_kind::local, query, {}));
    }
    const auto code = got.failure.code;
    const bool has_failed = code == errc::invalid_state || is_transient_failure(got);
    if (has_failed && has_provider_)
      return finish_with(make_error(
          errc::invalid_state, got.failure.message + "; nothing was changed",
          "--issuer must be exactly the provider's issuer; --no-check skips this check"));
    if (has_failed) warning_ = "warning: nobody can sign in yet: " + got.failure.message;
    work_offset_ = which + 1;
    return work_.start(now);
  }

 private:
  const invocation inv_;
  with_login_code work_;
  pb::Command command_;
  std::size_t work_offset_ = 0;  // the number of the first request of `work_`
  bool has_provider_ = false;
  std::string warning_;
};

std::unique_ptr<procedure> make_sso_command(const procedure_plan& plan) {
  if (plan.inv.has("--issuer") && !plan.inv.has("--no-check"))
    return std::make_unique<with_provider_check>(plan);
  return std::make_unique<with_login_code>(plan);
}

std::string sso_text(const command_result& r, const invocation& /*inv*/, std::size_t /*columns*/) {
  const auto& sso = r.answer->sso();
  text_fields out;
  out.add("issuer", printable(sso.issuer()));
  const auto client_text = [](const std::string& id, bool has_secret) {
    return printable(id) + (has_secret ? ", with a secret" : ", without a secret");
  };
  out.add("client", client_text(sso.client_id(), sso.has_client_secret()));
  if (!sso.cli_client_id().empty())
    out.add("command line", client_text(sso.cli_client_id(), sso.has_cli_client_secret()));
  out.add("scope", printable(sso.scope()));
  out.add("groups claim", printable(sso.groups_claim()));
  out.add("session", format_duration_ms(std::uint64_t{sso.session_seconds()} * 1000));
  out.add("tokens", sso.allows_tokens() ? "users can create them" : "users cannot create any");
  return out.str() +
         (r.text.empty()
              ? ""
              : "\nUsers log in with this command, which contains no secret:\nblixard login " +
                    r.text + "\n");
}

json sso_json(const command_result& r, const invocation* /*inv*/) {
  const auto& sso = r.answer->sso();
  json out{{"issuer", sso.issuer()},
           {"client_id", sso.client_id()},
           {"has_secret", sso.has_client_secret()},
           {"scope", sso.scope()},
           {"groups_claim", sso.groups_claim()},
           {"session_seconds", sso.session_seconds()},
           {"allow_tokens", sso.allows_tokens()},
           {"login_code", r.text},
           {"cli_client_id", sso.cli_client_id()},
           {"has_cli_secret", sso.has_cli_client_secret()},
           {"revision", sso.revision()}};
  add_changeable_settings(
      out,
      {{"issuer", sso.issuer()},
       {"client_id", sso.client_id()},
       {"cli_client_id", sso.cli_client_id()},
       {"groups_claim", sso.groups_claim()},
       {"scope", sso.scope()},
       {"session", format_duration_ms(std::uint64_t{sso.session_seconds()} * 1000)},
       {"allow_tokens", sso.allows_tokens() ? "on" : "off"}},
      {{"secret_file", sso.has_client_secret()},
       {"cli_secret_file", sso.has_cli_client_secret()},
       {"ca_file", sso.has_ca()}});
  return out;
}

}  // namespace

const resource& sso_resource() {
  static const resource all{
      .commands = {{"sso", "set", no_args, sso_flags,
                    "let users sign in through an OpenID Connect provider",
                    "sso set --issuer https://id.example.org --client-id blixard",
                    contract::log_entry(harmless, "Sso"), action::request, set_sso,
                    make_sso_command},
                   {"sso", "show", no_args, stale_flag,
                    "show the provider, and the command to log in", "sso show",
                    contract::read("Sso"), action::request, show_sso, make_sso_command},
                   {"sso", "delete", no_args, no_flags,
                    "turn single sign-on off, and end all sessions", "sso delete",
                    contract::log_entry(destroys("The settings are deleted, and everybody who came "
                                                 "through the provider is signed out.")),
                    action::request, delete_sso}},
      .views = {{pb::Answer::kSsoFieldNumber, sso_text, sso_json}}};
  return all;
}

}  // namespace blixard::cli
