// The `notify` commands, which manage where the cluster reports what needs a person.
#include <algorithm>
#include <array>
#include <utility>

#include "messages/domain/alerts.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/cluster/drains.hpp"
#include "runtime/cli/commands/cluster/outside_services.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/flags.hpp"
#include "runtime/cli/core/format_helpers.hpp"

namespace blixard::cli {
namespace {

using namespace build;

constexpr std::array new_notifier_arg{arg_spec{.name = "NAME", .kind = completes::name}};
constexpr std::array notifier_arg{
    arg_spec{.name = "NAME", .kind = completes::listed, .choices = "notify"}};
constexpr std::array notifier_flags{
    flag_spec{.name = "--webhook", .value = "URL", .help = "POST each message to this URL"},
    flag_spec{.name = "--format",
              .value = "FORM",
              .help = "the webhook's body; slack also suits Mattermost and Discord",
              .kind = completes::choice,
              .choices = "json|slack|ntfy",
              .by_default = "json"},
    flag_spec{.name = "--smtp",
              .value = "URL",
              .help = "send mail through smtp://HOST:PORT (STARTTLS) or smtps://HOST"},
    flag_spec{
        .name = "--to", .value = "ADDRESS", .help = "recipient of the mail", .repeated = true},
    flag_spec{.name = "--from",
              .value = "ADDRESS",
              .help = "sender of the mail",
              .by_default = "the first recipient"},
    flag_spec{
        .name = "--user", .value = "USER", .help = "user name at the mail server; requires TLS"},
    flag_spec{
        .name = "--tls",
        .value = "MODE",
        .help =
            "STARTTLS for smtp://; auto verifies it if it is offered, and unverified accepts any "
            "certificate",
        .kind = completes::choice,
        .choices = "auto|required|unverified|off",
        .by_default = "auto"},
    flag_spec{.name = "--heartbeat",
              .value = "URL",
              .help = "instead of messages, GET this URL while the cluster has a leader"},
    flag_spec{.name = "--every",
              .value = "TIME",
              .help = "interval of the heartbeat",
              .by_default = "1m"},
    flag_spec{
        .name = "--secret-file",
        .value = "FILE",
        .help =
            "local file with the key that signs the JSON, the token for ntfy, or the mail password",
        .kind = completes::file},
    ca_file_flag,
    flag_spec{.name = "--severity",
              .value = "LEVEL",
              .help = "the lowest severity to send; info adds all events",
              .kind = completes::choice,
              .choices = "info|warning|critical",
              .by_default = "warning"},
    flag_spec{.name = "--kind",
              .value = "KIND",
              .help = "send only this kind, such as node.down, or a prefix such as backup",
              .repeated = true},
    flag_spec{.name = "--tenant",
              .value = "T",
              .help = "send only what concerns this tenant",
              .kind = completes::name,
              .repeated = true}};

constexpr std::array notifier_removal_flags{
    removal_flag("--no-from", "send from the first recipient"),
    removal_flag("--no-user", "do not log in at the mail server"),
    no_secret_file_flag,
    no_ca_file_flag,
    removal_flag("--no-kind", "send all kinds"),
    removal_flag("--no-tenant", "send what concerns any tenant")};
constexpr auto notifier_set_flags = [] {
  std::array<flag_spec, notifier_flags.size() + notifier_removal_flags.size()> out;
  std::ranges::copy(notifier_removal_flags,
                    std::ranges::transform(notifier_flags, out.begin(), without_default).out);
  return out;
}();

/// Indexed by pb::Notifier::Type and Format. These names are JSON values.
constexpr std::array<std::string_view, pb::Notifier::Type_ARRAYSIZE> notifier_types{
    "webhook", "smtp", "heartbeat"};
constexpr std::array<std::string_view, pb::Notifier::Format_ARRAYSIZE> webhook_formats{
    "json", "slack", "ntfy"};

constexpr std::array<std::string_view, pb::Notifier::Tls_ARRAYSIZE> tls_modes{"", "required",
                                                                              "unverified", "off"};

std::string notifier_type_name(const pb::Notifier& n) {
  return std::string{pb::Notifier::Type_IsValid(n.type()) ? notifier_types.at(n.type())
                                                          : "unknown"};
}
std::string webhook_format_name(const pb::Notifier& n) {
  if (n.type() != pb::Notifier::WEBHOOK) return {};
  return std::string{pb::Notifier::Format_IsValid(n.format()) ? webhook_formats.at(n.format())
                                                              : "unknown"};
}

checked fill_destination(const invocation& i, pb::Notifier& to) {
  const auto is_given = [&](std::string_view type) { return i.has("--" + std::string{type}); };
  if (std::ranges::count_if(notifier_types, is_given) != 1)
    return refuse("give one of --webhook, --smtp and --heartbeat", "see `help notify create`");
  to.set_type(static_cast<pb::Notifier::Type>(std::ranges::find_if(notifier_types, is_given) -
                                              notifier_types.begin()));
  const auto flag = "--" + std::string{notifier_types.at(to.type())};
  const bool is_mail = to.type() == pb::Notifier::SMTP;
  const auto url =
      is_mail ? url_flag(i, flag, {"smtp", "smtps"}) : url_flag(i, flag, {"https", "http"});
  if (!url) return tl::unexpected(url.error());
  if (is_mail && url->has_user)
    return refuse_flag("--smtp", "must not contain a user", "use --user and --secret-file");
  to.set_url(*i.value(flag));
  to.set_server(std::string{url->scheme} + "://" + std::string{url->host});
  for (const auto& [other, needed] : {std::pair{"--format", "--webhook"},
                                      {"--to", "--smtp"},
                                      {"--from", "--smtp"},
                                      {"--user", "--smtp"},
                                      {"--tls", "--smtp"},
                                      {"--every", "--heartbeat"}})
    if (i.has(other) && flag != needed) return refuse(std::string{other} + " needs " + needed);
  for (const auto* other : {"--severity", "--kind", "--tenant", "--secret-file"})
    if (i.has(other) && to.type() == pb::Notifier::HEARTBEAT)
      return refuse(std::string{other} + " does not apply to --heartbeat");
  const auto format = i.value("--format").value_or("json");
  to.set_format(static_cast<pb::Notifier::Format>(std::ranges::find(webhook_formats, format) -
                                                  webhook_formats.begin()));
  if (to.format() == pb::Notifier::SLACK && i.has("--secret-file"))
    return refuse_flag("--format", "slack takes no --secret-file: its URL is the secret");
  const auto every = seconds_flag(i, "--every", 86'400);
  if (!every) return tl::unexpected(every.error());
  if (to.type() == pb::Notifier::HEARTBEAT) to.set_every_seconds(*every != 0 ? *every : 60);
  return {};
}

/// Accepts only what can go into a header and an SMTP command as it is.
bool is_mail_address(std::string_view text) {
  const auto at = text.find('@');
  return at != 0 && at != std::string_view::npos && at + 1 != text.size() &&
         at == text.rfind('@') &&
         std::ranges::all_of(text, [](char c) { return c > ' ' && c <= '~'; }) &&
         text.find_first_of("<>(),;:\\\"[]") == std::string_view::npos;
}

checked fill_mail(const invocation& i, pb::Notifier& to) {
  if (to.type() != pb::Notifier::SMTP) return {};
  if (!i.has("--to")) return refuse_flag("--smtp", "needs --to", "such as --to ops@example.org");
  if (i.has("--user") != i.has("--secret-file"))
    return refuse("give --user and --secret-file together");
  const auto mode = i.value("--tls") == "auto" ? "" : i.value("--tls").value_or("");
  to.set_tls(
      static_cast<pb::Notifier::Tls>(std::ranges::find(tls_modes, mode) - tls_modes.begin()));
  if (to.tls() > pb::Notifier::REQUIRED && (i.has("--user") || i.has("--ca-file")))
    return refuse_flag("--tls", mode + " cannot be combined with --user or --ca-file",
                       "a password is sent only over a verified connection");
  if (to.tls() == pb::Notifier::OFF && to.url().starts_with("smtps"))
    return refuse("smtps:// always uses TLS", "use smtp:// with --tls off");
  for (const auto* flag : {"--to", "--from"})
    for (const auto& address : i.values(flag))
      if (!is_mail_address(address))
        return refuse_value(flag, build::quoted(address) + " is not a mail address",
                            "give one plain address for each flag, such as ops@example.org");
  for (const auto& address : i.values("--to")) to.add_to(address);
  to.set_from(i.value("--from").value_or(to.to(0)));
  to.set_user(i.value("--user").value_or(""));
  return {};
}

checked fill_alert_filters(const invocation& i, pb::Notifier& to) {
  const auto level = i.value("--severity").value_or("warning");
  to.set_severity(
      static_cast<pb::Severity>(std::ranges::find(severity_names, level) - severity_names.begin()));
  for (const auto& kind : i.values("--kind")) {
    const auto can_arrive = [&](const alert_kind& k) {
      return is_of_kind(k.name, kind) && k.severity >= to.severity();
    };
    if (to.severity() != pb::SEVERITY_INFO && std::ranges::none_of(alert_kinds::all, can_arrive)) {
      std::string known;
      for (const auto& k : alert_kinds::all)
        if (k.severity >= to.severity()) known += std::string{k.name} + ", ";
      return refuse(
          "--kind: no alert of severity " + level + " has the kind " + build::quoted(kind),
          "use " + known + "or --severity info for the kinds of events");
    }
    to.add_kinds(kind);
  }
  for (const auto& name : i.values("--tenant")) {
    if (!is_dns_label(name))
      return refuse_value("--tenant", build::quoted(name) + " is not a valid name",
                          label_hint(name));
    to.add_tenants(name);
  }
  return {};
}

checked check_notifier_name(const invocation& i) {
  if (is_dns_label(i.arg(0))) return {};
  return refuse(build::quoted(i.arg(0)) + " is not a valid name", label_hint(i.arg(0)));
}

/// `whole` has all the flags of the target, and `i` those that were given, whose files are read.
checked fill_notifier(const invocation& whole, const invocation& i, pb::Notifier& target) {
  return fill_destination(whole, target)
      .and_then([&] { return fill_mail(whole, target); })
      .and_then([&] { return fill_alert_filters(whole, target); })
      .and_then([&] {
        return secret_of(i).map([&](std::string text) { target.set_secret(std::move(text)); });
      })
      .and_then([&] {
        return ca_certificates_of(i).map([&](std::string text) { target.set_ca(std::move(text)); });
      });
}

result create_notifier(const invocation& i, const request_context& c) {
  pb::Command command;
  auto& target = *command.mutable_notify_create();
  target.set_name(i.args[0]);
  return check_notifier_name(i).and_then([&] { return fill_notifier(i, i, target); }).map([&] {
    return propose(frame_kind::command, command, c);
  });
}

result act_on_notifier(const invocation& i, const request_context& c) {
  pb::Command command;
  *(i.spec->verb == "test" ? command.mutable_notify_test() : command.mutable_notify_delete()) =
      i.args[0];
  return check_notifier_name(i).map([&] { return propose(frame_kind::command, command, c); });
}

result list_notifiers(const invocation& i, const request_context& c) {
  pb::Query query;
  query.mutable_notify_list();
  return read_request(query, i, c);
}

void add_notifier_settings(const pb::Notifier& n, json& to) {
  const auto list = [](const auto& items) { return std::vector(items.begin(), items.end()); };
  const bool is_mail = n.type() == pb::Notifier::SMTP;
  const bool is_heartbeat = n.type() == pb::Notifier::HEARTBEAT;
  add_changeable_settings(
      to,
      {{"format", webhook_format_name(n)},
       {"smtp", is_mail ? n.server() : ""},
       {"to", list(n.to())},
       {"from", n.from()},
       {"user", n.user()},
       {"tls", tls_modes.at(pb::Notifier::Tls_IsValid(n.tls()) ? n.tls() : 0)},
       {"every", is_heartbeat ? format_duration_ms(std::uint64_t{n.every_seconds()} * 1000) : ""},
       {"severity", is_heartbeat ? "" : severity_name(n.severity())},
       {"kind", list(n.kinds())},
       {"tenant", list(n.tenants())}},
      {{"webhook", n.type() == pb::Notifier::WEBHOOK},
       {"heartbeat", is_heartbeat},
       {"secret_file", n.has_secret()},
       {"ca_file", n.has_ca()}});
}

/// Returns `i` with the flags for the settings that stay. The server stands for each secret.
invocation with_kept_flags(invocation i, const pb::Notifier& old) {
  json shown;
  add_notifier_settings(old, shown);
  for (const auto& [name, keys] : shown["secret_settings"].items())
    shown["settings"][name] = old.server();
  for (const auto& [name, value] : shown["settings"].items()) {
    auto word = name;
    std::ranges::replace(word, '_', '-');
    const auto values = value.is_array() ? value : json::array({value});
    if (!i.has("--no-" + word))
      i.flags.try_emplace("--" + word, values.get<std::vector<std::string>>());
  }
  return i;
}

/// Checks the changed target like a new one, but sends only the given settings.
result change_notifier(const invocation& i, const pb::Notifier& old, const request_context& c) {
  using n = pb::Notifier;
  constexpr auto fields = std::to_array<std::pair<std::string_view, std::uint32_t>>(
      {{"format", n::kFormatFieldNumber},
       {"to", n::kToFieldNumber},
       {"from", n::kFromFieldNumber},
       {"user", n::kUserFieldNumber},
       {"tls", n::kTlsFieldNumber},
       {"every", n::kEverySecondsFieldNumber},
       {"secret-file", n::kSecretFieldNumber},
       {"ca-file", n::kCaFieldNumber},
       {"severity", n::kSeverityFieldNumber},
       {"kind", n::kKindsFieldNumber},
       {"tenant", n::kTenantsFieldNumber}});
  pb::Command command;
  auto& change = *command.mutable_notify_set();
  change.set_name(old.name());
  for (const auto& [word, field] : fields)
    if (i.has("--" + std::string{word}) || i.has("--no-" + std::string{word}))
      change.add_fields(field);
  for (const auto type : notifier_types) {
    if (!i.has("--" + std::string{type})) continue;
    if (type != notifier_type_name(old))
      return refuse("a target keeps its type", "delete it, and create it again");
    change.add_fields(n::kUrlFieldNumber);
    change.add_fields(n::kServerFieldNumber);
  }
  if (change.fields().empty()) return refuse("no setting given", "see `help notify set`");
  return check_removals(i)
      .and_then([&] { return fill_notifier(with_kept_flags(i, old), i, *change.mutable_target()); })
      .map([&] { return propose(frame_kind::command, command, c); });
}

/// Returns the entry without any setting, which shows callers that the command changes the state.
result empty_notifier_change(const invocation& i, const request_context& c) {
  pb::Command command;
  command.mutable_notify_set()->set_name(i.args[0]);
  return propose(frame_kind::command, command, c);
}

/// `notify set` first reads the target.
class notifier_change final : public procedure {
 public:
  explicit notifier_change(const procedure_plan& plan)
      : inv_(plan.inv), op_(plan.op), timeout_ms_(plan.timeout_ms) {}

  task::step start(task_clock /*now*/) override {
    return send_one(list_notifiers(inv_, {.timeout_ms = timeout_ms_}));
  }

  task::step on_reply(const reply& r, task_clock now, std::size_t which) override {
    auto got = result_of(r);
    if (which != 0 || !got.ok()) return finish_with(std::move(got));
    for (const auto& old : got.answer->notifiers().items())
      if (old.name() == inv_.arg(0))
        return send_one(
            change_notifier(inv_, old, {now.wall_ms, op_.client, op_.seq, timeout_ms_}));
    return finish_with(make_error(errc::not_found,
                                  "there is no notification target " + build::quoted(inv_.arg(0)),
                                  "see `notify list`"));
  }

 private:
  const invocation inv_;
  const operation_id op_;
  const std::uint32_t timeout_ms_;
};

std::unique_ptr<procedure> make_notifier_change(const procedure_plan& plan) {
  return std::make_unique<notifier_change>(plan);
}

/// Queues a test message, and waits for the outcome of its only attempt.
class notifier_test final : public procedure {
 public:
  explicit notifier_test(const procedure_plan& plan)
      : inv_(plan.inv), op_(plan.op), timeout_ms_(plan.timeout_ms) {}

  task::step start(task_clock now) override {
    // An attempt that is already in flight has to time out first.
    until_ = deadline{now, inv_.has("--timeout") ? timeout_ms_ : 60'000};
    return send_one(act_on_notifier(inv_, {now.wall_ms, op_.client, op_.seq, timeout_ms_}));
  }
  task::step on_timer(task_clock /*now*/) override { return send_one(list_notifiers(inv_, {})); }

  task::step on_reply(const reply& r, task_clock now, std::size_t /*which*/) override {
    auto got = result_of(r);
    if (!got.ok() && (id_ == 0 || !is_worth_polling_again(got))) return finish_with(std::move(got));
    if (id_ == 0) {
      id_ = got.index.value();
    } else if (got.ok()) {
      for (const auto& target : got.answer->notifiers().items())
        if (target.name() == inv_.arg(0) && parse_unsigned(target.tested_id()).value_or(0) >= id_)
          return finish_test(target, got);
    }
    if (until_.passed(now))
      return finish_with(
          make_error(errc::timeout, "the test message was not sent yet", "see `notify list`"));
    return {.what = task::step::kind::wait, .wait_ms = 200};
  }

 private:
  static std::string hint_for(const pb::Notifier& target) {
    if (target.test_fault() == pb::DELIVERY_FAULT_UNREACHABLE)
      return "the leader sends the messages, so every node must be able to reach the server";
    if (target.test_fault() != pb::DELIVERY_FAULT_CERTIFICATE) return {};
    return std::string{"give the target its CA with --ca-file"} +
           (target.type() == pb::Notifier::SMTP && target.user().empty()
                ? ", or use --tls unverified"
                : "");
  }

  static task::step finish_test(const pb::Notifier& target, command_result got) {
    if (!target.test_failure().empty())
      return finish_with(make_error(errc::invalid_state,
                                    "could not send to " + printable(target.server()) + ": " +
                                        printable(target.test_failure()),
                                    hint_for(target)));
    auto only = std::make_shared<pb::Answer>();
    *only->mutable_notifiers()->add_items() = target;
    got.answer = std::move(only);
    return finish_with(std::move(got));
  }

  const invocation inv_;
  const operation_id op_;
  const std::uint32_t timeout_ms_;
  deadline until_;
  std::uint64_t id_ = 0;
};

std::unique_ptr<procedure> make_notifier_test(const procedure_plan& plan) {
  return std::make_unique<notifier_test>(plan);
}

// ---------------------------------------------------------------- answers

std::string notifier_filters_text(const pb::Notifier& n) {
  if (n.type() == pb::Notifier::HEARTBEAT)
    return "every " + format_duration_ms(std::uint64_t{n.every_seconds()} * 1000);
  std::string out{severity_name(n.severity())};
  for (const auto& kind : n.kinds()) out += ", " + printable(kind);
  for (const auto& name : n.tenants()) out += ", tenant " + printable(name);
  return out;
}

std::string notifier_status_text(const pb::Notifier& n) {
  std::string out = !n.failure().empty()    ? "failing: " + printable(n.failure())
                    : n.delivered_ms() == 0 ? "nothing sent yet"
                                            : "ok";
  if (n.backlog() != 0) out += "; " + std::to_string(n.backlog()) + " waiting";
  return n.dropped() == 0 ? out : out + "; " + std::to_string(n.dropped()) + " dropped";
}

std::string notifiers_text(const command_result& r, const invocation& inv,
                           std::size_t /*columns*/) {
  const auto& targets = r.answer->notifiers().items();
  if (targets.empty()) return "no notification targets: see `help notify create`\n";
  if (inv.spec->verb == "test")
    return printable(targets[0].server()) + " has accepted the test message\n";
  text_table table({"NAME", "TYPE", "SERVER", "SENDS", "STATUS"});
  std::string notes;
  for (const auto& n : targets) {
    const auto format = webhook_format_name(n);
    table.add({n.name(), format.empty() ? notifier_type_name(n) : format, printable(n.server()),
               notifier_filters_text(n), notifier_status_text(n)});
    if (format == "json" && !n.has_secret())
      notes += "note: the messages to " + n.name() +
               " are not signed, because it has no --secret-file\n";
  }
  return table.str() + notes;
}

json notifier_json(const pb::Notifier& n) {
  const auto list = [](const auto& items) { return std::vector(items.begin(), items.end()); };
  json out{{"name", n.name()},
           {"type", notifier_type_name(n)},
           {"format", webhook_format_name(n)},
           {"server", n.server()},
           {"has_secret", n.has_secret()},
           {"user", n.user()},
           {"tls", tls_modes.at(pb::Notifier::Tls_IsValid(n.tls()) ? n.tls() : 0)},
           {"from", n.from()},
           {"to", list(n.to())},
           {"severity", severity_name(n.severity())},
           {"kinds", list(n.kinds())},
           {"tenants", list(n.tenants())},
           {"every_seconds", n.every_seconds()},
           {"delivered_ms", n.delivered_ms()},
           {"failure", n.failure()},
           {"failing_since_ms", n.failing_ms()},
           {"backlog", n.backlog()},
           {"dropped", n.dropped()},
           {"revision", n.revision()}};
  add_notifier_settings(n, out);
  return out;
}

json notifiers_json(const command_result& r, const invocation* inv) {
  const auto& targets = r.answer->notifiers().items();
  if (inv != nullptr && inv->spec->verb != "list" && targets.size() == 1)
    return notifier_json(targets[0]);
  return list_json("targets", targets, notifier_json);
}

}  // namespace

const resource& notify_resource() {
  static const resource all{
      .commands =
          {{"notify", "create", new_notifier_arg, notifier_flags,
            "send what needs a person to a webhook or by mail",
            "notify create ops --webhook https://chat.example.org/hooks/x --format slack",
            contract::log_entry(harmless, "NotificationTarget"), action::request, create_notifier},
           {"notify", "set", notifier_arg, notifier_set_flags,
            "change a notification target, or replace its secret",
            "notify set ops --severity critical",
            contract::log_entry(harmless, "NotificationTarget").needs(edited_settings_level),
            action::request, empty_notifier_change, make_notifier_change},
           {"notify", "test", notifier_arg, no_flags,
            "send a test message, and report whether it was accepted", "notify test ops",
            contract::log_entry(harmless, "NotificationTarget"), action::request, act_on_notifier,
            make_notifier_test},
           {"notify", "list", no_args, stale_flag, "list notification targets and their status",
            "notify list", contract::read("NotificationTargetList"), action::request,
            list_notifiers},
           {"notify", "delete", notifier_arg, no_flags, "delete a notification target",
            "notify delete ops",
            contract::log_entry(destroys(
                "The target is deleted with its secrets, and gets no more notifications.")),
            action::request, act_on_notifier}},
      .views = {{pb::Answer::kNotifiersFieldNumber, notifiers_text, notifiers_json}}};
  return all;
}

}  // namespace blixard::cli
