#include "runtime/cli/commands/data/target_request.hpp"

#include <unistd.h>

#include <algorithm>
#include <utility>

#include "runtime/base/os/entropy.hpp"
#include "runtime/base/os/home.hpp"
#include "runtime/base/os/input_file.hpp"
#include "runtime/base/os/secret_prompt.hpp"
#include "runtime/base/text/backup_target.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/node_job.hpp"

namespace blixard::cli {
namespace {

constexpr std::uint32_t target_poll_ms = 100;
constexpr int target_lost_replies_max = 30;

/// Prompts for the secrets, and returns them in the format of a secrets file. If the target may be
/// new, the passphrase must be entered twice.
tl::expected<std::string, error> prompt_for_secrets(const backup_target& target, bool may_be_new) {
  if (target.type == backup_target::kind::sftp)
    return build::refuse("an SFTP private key cannot be entered at a prompt",
                         "specify a file, or pipe the secrets to standard input");
  std::string out;
  const auto add = [&](const std::string& name, std::string_view question) {
    auto line = prompt_for_secret(question);
    out += name + "='" + line.value_or("") + "'\n";
    return line;
  };
  const auto passphrase = add("RESTIC_PASSWORD", "passphrase (hidden): ");
  const auto again =
      passphrase && may_be_new ? prompt_for_secret("repeat the passphrase: ") : passphrase;
  if (again && again != passphrase) return build::refuse("the passphrases do not match");
  if (again &&
      (target.type != backup_target::kind::s3 ||
       (add("AWS_ACCESS_KEY_ID", "access key: ") && add("AWS_SECRET_ACCESS_KEY", "secret key: "))))
    return out;
  return build::refuse("nothing was done", {}, errc::cancelled);
}

tl::expected<std::string, error> secrets_in(const invocation& i, const std::string& name,
                                            const backup_target& target) {
  if (const auto inline_text = i.texts.find(name); inline_text != i.texts.end())
    return inline_text->second;
  if (name.starts_with("RESTIC_PASSWORD="))  // reject it here: a later error would print it
    return build::refuse("expected a file name, not the passphrase itself",
                         "`--secrets -` prompts for the passphrase");
  const bool is_input = name == "-";
  if (is_input && ::isatty(STDIN_FILENO) != 0) return prompt_for_secrets(target, i.has("--to"));
  const auto path = is_input ? "/dev/stdin" : expand_home(name, home_directory());
  return read_named_file(path, target_secrets_max_bytes).map_error([&](const error& e) {
    return make_error(errc::invalid_argument, path + ": " + e.message);
  });
}

}  // namespace

tl::expected<pb::BackupTarget, error> target_of(const invocation& i, std::string_view flag) {
  const auto url = i.value(flag);
  const auto file = i.value(secrets_flag.name);
  pb::BackupTarget out;
  if (!url && file) return build::refuse_flag("--secrets", "needs " + std::string{flag});
  if (!url) return out;
  const auto target = check_target_url(*url);
  if (!target) return build::at_flag(flag, target.error());
  out.set_url(target->url);
  if (!file) return out;
  const auto secrets = secrets_in(i, *file, *target);
  const auto parsed = secrets.and_then([&](const std::string& text) {
    return i.has("--merge-secrets") ? merge_secrets({}, text).map([](const auto&) {})
                                    : parse_target(*url, text).map([](const auto&) {});
  });
  if (!parsed) return build::at_flag(secrets_flag.name, parsed.error());
  out.set_secrets(*secrets);
  return out;
}

tl::expected<pb::StoreErrand::Listing, error> backup_choice_of(const invocation& i) {
  pb::StoreErrand::Listing out;
  out.set_newest(true);
  out.set_taken(i.value("--taken").value_or(""));
  out.set_cluster(i.value("--cluster").value_or(""));
  if (i.has("--cluster") && (out.cluster().empty() || out.cluster().find_first_not_of(
                                                          "0123456789abcdef") != std::string::npos))
    return build::refuse(
        "--cluster: " + build::quoted(out.cluster()) + " is not the id of a cluster",
        "see `backup list`");
  const auto before = i.value("--before");
  if (!before) return out;
  if (i.has("--taken")) return build::refuse("--before and --taken cannot be combined");
  constexpr std::string_view midnight = "YYYY-MM-DD 00:00:00Z";
  auto whole = before->substr(0, before->size() - (before->ends_with('Z') ? 1 : 0));
  std::ranges::replace(whole, 'T', ' ');
  const bool ends_with_a_field = whole.size() % 3 == 1;
  whole += midnight.substr(std::min(whole.size(), midnight.size()));
  out.set_before_ms(parse_utc(whole).value_or(0));
  if (ends_with_a_field && format_utc(out.before_ms()) == whole) return out;
  return build::refuse_value("--before", build::quoted(*before) + " is not a time in UTC",
                             "such as 2026-12-24 or '2026-12-24 18:00'");
}

std::string secrets_warning(const pb::BackupTarget& target) {
  return parse_target(target.url(), target.secrets()).value_or(backup_target{}).warning;
}

task::step target_request::start(pb::StoreErrand what) {
  what.set_id(random_bits());
  *query_.mutable_store_errand() = std::move(what);
  auto first = on_timer();
  first.note = secrets_warning(query_.store_errand().target());
  return first;
}

task::step target_request::on_timer() const {
  return send_one(node_query(query_, node_, timeout_ms_));
}

std::optional<task::step> target_request::on_reply(const reply& r) {
  auto got = result_of(r);
  const task::step wait{.what = task::step::kind::wait,
                        .wait_ms = target_poll_ms,
                        .progress = "waiting for the backup target"};
  if (got.failure.code == errc::overloaded && !node_ && ++refusals_ <= refusals_max)
    return task::step{.what = wait.what, .wait_ms = 1000, .progress = wait.progress};
  if (is_transient_failure(got) && node_ && ++lost_replies_ <= target_lost_replies_max) return wait;
  if (!got.ok() || got.answer->store_report().ended()) {
    end_ = std::move(got);
    return std::nullopt;
  }
  lost_replies_ = 0;
  node_ = got.node;
  query_.mutable_store_errand()->set_again(true);
  return wait;
}

}  // namespace blixard::cli
