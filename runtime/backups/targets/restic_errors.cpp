#include "runtime/backups/targets/restic_errors.hpp"

#include <algorithm>
#include <array>
#include <span>
#include <utility>

#include "messages/domain/error_details.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/text/units.hpp"

namespace blixard::backups {
namespace {

constexpr std::size_t quoted_max_bytes = 200;
/// restic doubles the delay between its attempts, so it reaches this one after about a minute.
constexpr std::uint64_t long_delay_seconds = 30;

struct error_pattern {
  std::string_view words;
  problem cause;
};

// The first match wins. The patterns for a missing or damaged repository come last, because restic
// also prints those messages when it merely cannot fetch `config` or another file.
constexpr auto error_patterns = std::to_array<error_pattern>({
    {"restic-temp-pack", problem::other},  // /tmp is full, not the target
    {"Host key verification failed", problem::unknown_server},
    {"x509: ", problem::unknown_server},
    {"server gave HTTP response to HTTPS client", problem::wrong_protocol},
    {"sent an HTTP request to an HTTPS server", problem::wrong_protocol},
    {"Permission denied (publickey", problem::keys_refused},
    {"Access Key Id you provided does not exist", problem::keys_refused},
    {"access key ID you provided does not exist", problem::keys_refused},
    {"signature we calculated does not match", problem::keys_refused},
    {"Access Denied", problem::keys_refused},
    {"no space left on device", problem::full},
    {"disk quota exceeded", problem::full},
    {"minimum free", problem::full},
    {"read-only file system", problem::read_only},
    {"permission denied", problem::denied},
    {"ssh: connect to host", problem::unreachable},
    {"ssh: Could not resolve", problem::unreachable},
    {"dial tcp", problem::unreachable},
    {"connection reset", problem::unreachable},
    {"connection lost", problem::unreachable},
    {"i/o timeout", problem::unreachable},
    {"ssh command exited", problem::unreachable},
    {"unable to start the sftp session", problem::unreachable},
    {"stale NFS file handle", problem::unreachable},
    {"stale file handle", problem::unreachable},
    {"wrong password or no key found", problem::wrong_passphrase},
    {"repository is already locked", problem::locked},
    {"repository contains errors", problem::damaged},
    {"ciphertext verification failed", problem::damaged},
    {"invalid data returned", problem::damaged},
    {"not found in repository", problem::damaged},
    {"not found in index", problem::damaged},
    {"config: no such file or directory", problem::no_store},
    {"unable to open config file: Lstat: file does not exist", problem::no_store},
    {"unable to open config file: Stat: The specified key does not exist", problem::no_store},
    {"unable to open config file: Stat: The specified bucket does not exist", problem::no_store},
    {"repository does not exist", problem::no_store},
});

std::string_view line_around(std::string_view text, std::size_t at) {
  const auto begin = text.rfind('\n', at) + 1;  // 0 if there is no earlier newline
  return text.substr(begin, text.find('\n', at) - begin);
}

/// What a failed read says if the file is missing, too short or wrong.
constexpr auto signs_of_damage = std::to_array<std::string_view>(
    {"no such file", "not exist", "not found", "EOF", "too short", "not satisfiable",
     "verification failed", "invalid data", "does not match", "decompress"});

/// What a server says if it is busy or restarting.
constexpr auto signs_of_overload =
    std::to_array<std::string_view>({"try again", "request rate", "Too Many Requests",
                                     "Service Unavailable", "Gateway", "timeout"});
/// Go's HTTP client quotes the URL if there was no answer: `Get "https://...": EOF`.
constexpr std::string_view sign_of_no_answer = " \"http";

bool has(std::string_view text, std::string_view words) {
  return text.find(words) != std::string_view::npos;
}

bool has_any(std::string_view text, std::span<const std::string_view> signs) {
  return std::ranges::any_of(signs, [text](std::string_view words) { return has(text, words); });
}

/// Takes "... retrying after 1m2.5s". Other forms of the delay are "552.3ms" and "31.2s".
bool announces_long_delay(std::string_view attempt) {
  const auto delay = attempt.substr(attempt.rfind(' ') + 1);
  if (!has(attempt, "retrying after ") || delay.ends_with("ms")) return false;
  return has(delay, "m") ||
         parse_unsigned(delay.substr(0, delay.find_first_of(".s"))).value_or(0) >=
             long_delay_seconds;
}

struct refusal {
  std::string_view reason = {};  // empty if there is none
  bool is_lasting = false;
};

/// Finds a request that has failed for good or is still being retried, unless its reason is damage.
/// restic prints "Load(<data/ID>, ...) returned error, retrying after 1s: REASON".
refusal refusal_in(std::string_view output) {
  refusal first;
  for (const std::string_view request : {"Load(<", "List(", "Save(<", "Remove(<"})
    for (auto at = output.find(request); at != std::string_view::npos;
         at = output.find(request, at + 1)) {
      const auto line = output.substr(at, output.find('\n', at) - at);
      const auto colon = line.find(": ");
      if (colon == std::string_view::npos) continue;
      const auto reason = line.substr(colon + 2);
      const bool is_answer = !has(reason, sign_of_no_answer);
      if (has(reason, "context canceled") || (is_answer && has_any(reason, signs_of_damage)))
        continue;
      const bool is_lasting = is_answer && announces_long_delay(line.substr(0, colon)) &&
                              !has_any(reason, signs_of_overload);
      if (!is_lasting && !first.reason.empty()) continue;
      const auto success = std::string{line.substr(0, line.find(')'))} + ") operation successful";
      if (has(output.substr(at), success)) continue;
      if (is_lasting) return {reason, true};
      first.reason = reason;
    }
  return first;
}

std::string sanitize(std::string_view output, const backup_target& target) {
  std::string line{output.starts_with("Fatal: ") ? output.substr(output.find(' ') + 1) : output};
  for (const auto* secret : {&target.passphrase, &target.secret_key, &target.access_key})
    for (auto at = line.find(*secret); !secret->empty() && at != std::string::npos;
         at = line.find(*secret, at + 3))
      line.replace(at, secret->size(), "***");
  std::erase_if(line, [](char c) { return c < ' ' || c > '~'; });
  // Keep the end of the line, which names the cause.
  return line.size() > quoted_max_bytes ? "..." + line.substr(line.size() - quoted_max_bytes)
                                        : line;
}

error error_of(problem cause, const backup_target& target, const std::string& store,
               const std::string& output) {
  const auto subject = "the target " + target.url;
  const char* const check_server =
      target.type == backup_target::kind::directory
          ? "check that its file server is running"
          : "check the host and port in the URL, and that the server is running";
  switch (cause) {
    case problem::not_installed:
      return make_error(errc::unsupported, output + " is not installed on this host",
                        "apt-get install restic openssh-client");
    case problem::stopped:
      return make_error(errc::cancelled, "the operation on " + store + " was stopped");
    case problem::stalled:
      return make_error(errc::unavailable, subject + " cannot be reached: it does not respond",
                        check_server);
    case problem::unreachable:
      return make_error(errc::unavailable, subject + " cannot be reached: " + output, check_server);
    case problem::wrong_protocol:
      return make_error(errc::invalid_argument,
                        subject + (target.tls ? " does not use TLS" : " requires TLS"),
                        target.tls ? "begin the URL with s3+http://" : "begin the URL with s3://");
    case problem::unknown_server:
      return make_error(
          errc::invalid_state,
          "the server of " + target.url + " is not the expected one: " + output,
          target.type == backup_target::kind::sftp
              ? "if its host key has changed, put the output of `ssh-keyscan` into the secrets file"
              : "append the server's CA certificate to the secrets file");
    case problem::keys_refused:
      return make_error(errc::invalid_argument, subject + " rejects the keys in the secrets file" +
                                                    (output.empty() ? "" : ": " + output));
    case problem::full:
      return make_error(errc::disk_full, subject + " is full", "free space on the target");
    case problem::read_only:
      return make_error(errc::invalid_state, subject + " is read-only");
    case problem::denied:
      return make_error(errc::invalid_state, subject + " denies access: " + output,
                        "the user that accesses the target must own its directory");
    case problem::refused:
      return make_error(
          errc::invalid_state,
          subject + " answers with an error: " + output.substr(0, output.find_last_not_of('.') + 1),
          target.type == backup_target::kind::s3
              ? "check the key's permissions, and the bucket's storage classes and limits"
              : "check its drives and its file server");
    case problem::wrong_passphrase:
      return make_error(errc::invalid_argument,
                        "wrong passphrase for " + target.url + ", which already has backups",
                        "use the passphrase of the existing backups, or choose another directory");
    case problem::locked:
      return make_error(errc::conflict, "another restic is working on " + store,
                        "try again when it has finished; a stale lock expires after 30 minutes");
    case problem::no_store:
      return make_error(errc::not_found, "there is no repository " + store);
    case problem::damaged:
      return make_error(errc::invalid_state, "the repository " + store + " is damaged: " + output);
    case problem::other:
      break;
  }
  return make_error(errc::invalid_state, "restic failed on " + store + ": " + output, {},
                    {.cause = error_cause::unknown_restic_failure});
}

}  // namespace

diagnosis diagnose(std::string_view output, int exit_code) {
  if (exit_code == 10) return {problem::no_store};
  if (exit_code == 11) return {problem::locked};
  if (exit_code == 12) return {problem::wrong_passphrase};
  const auto refused = refusal_in(output);
  for (const auto& one : error_patterns) {
    if (one.cause == problem::damaged && mentions_shortage(output)) continue;
    const bool is_explained = one.cause == problem::damaged || one.words == "Access Denied";
    if (const auto at = output.find(one.words);
        at != std::string_view::npos && !(is_explained && !refused.reason.empty()))
      return {one.cause, line_around(output, at)};
  }
  if (!refused.reason.empty()) return {problem::refused, refused.reason, refused.is_lasting};
  const auto fatal = output.rfind("Fatal: ");
  const auto at = fatal != std::string_view::npos ? fatal : output.find_last_not_of(" \r\n");
  return {problem::other, at == std::string_view::npos ? "" : line_around(output, at)};
}

bool omits_snapshot(std::string_view output) {
  return has(output, "Ignoring ") || has(output, "could not load snapshot");
}

std::optional<diagnosis> diagnose_success(std::string_view output) {
  if (has(output, "unable to remove ") ||
      (omits_snapshot(output) && !refusal_in(output).reason.empty()))
    return diagnose(output);
  return std::nullopt;
}

failure failure_of(const diagnosis& found, const backup_target& target, const std::string& path) {
  return {error_of(found.cause, target, target.url + "/" + path, sanitize(found.line, target)),
          found.cause};
}

bool is_config_unreadable(const failure& f) {
  return f.cause == problem::damaged &&
         (has(f.message, "config cannot be loaded") || has(f.message, "config or key "));
}

bool blames_backup(const failure& f) {
  // These messages indicate data loss only when reading a backup, so they are not in
  // `error_patterns`.
  constexpr auto losses = std::to_array<std::string_view>(
      {"not found in snapshot", "no such file or directory", "does not exist", "packs failed",
       "file is too short", "output is larger than expected"});
  const auto is_mentioned = [&](std::string_view words) {
    return f.message.find(words) != std::string::npos;
  };
  return f.cause == problem::damaged ||
         (f.cause == problem::other && f.details.cause == error_cause::unknown_restic_failure &&
          std::ranges::any_of(losses, is_mentioned));
}

}  // namespace blixard::backups
