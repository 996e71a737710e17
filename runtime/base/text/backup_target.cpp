#include "runtime/base/text/backup_target.hpp"

#include <algorithm>
#include <array>
#include <utility>

#include "runtime/base/text/units.hpp"

namespace blixard {
namespace {

using checked = tl::expected<void, error>;

constexpr const char* url_forms =
    "a target is s3://HOST/BUCKET/DIR, sftp://USER@HOST/DIR, or a /DIR that all nodes share";

tl::unexpected<error> invalid_target(std::string message, std::string hint) {
  return tl::unexpected(make_error(errc::invalid_argument, std::move(message), std::move(hint)));
}

/// Returns true if `text` contains only letters, digits and characters from `others`.
bool contains_only(std::string_view text, std::string_view others) {
  return std::ranges::all_of(text, [others](char c) {
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') ||
           others.find(c) != std::string_view::npos;
  });
}

/// User and host names are passed to `ssh` as arguments, so they must not look like options.
bool is_safe_argument(std::string_view text, std::string_view others) {
  return !text.empty() && text.front() != '-' && contains_only(text, others);
}

bool consume_prefix(std::string_view& text, std::string_view prefix) {
  const bool has = text.starts_with(prefix);
  if (has) text.remove_prefix(prefix.size());
  return has;
}

/// Parses [USER@]HOST[:PORT]. Rejects a password, because it would be shown wherever the URL is.
checked parse_server(std::string_view server, backup_target& to) {
  if (const auto at = server.rfind('@'); at != std::string_view::npos) {
    to.user = server.substr(0, at);
    server.remove_prefix(at + 1);
    if (to.type == backup_target::kind::s3 || !is_safe_argument(to.user, "._-"))
      return invalid_target("the target URL has a password or an invalid user name before the '@'",
                            "put credentials in the --secrets file");
  }
  if (const auto colon = server.rfind(':');
      colon != std::string_view::npos && !server.ends_with(']')) {
    to.port = server.substr(colon + 1);
    server = server.substr(0, colon);
    if (parse_unsigned(to.port, UINT16_MAX).value_or(0) == 0)
      return invalid_target("the target's port is not a number from 1 to 65535", url_forms);
  }
  to.host = server;
  const bool is_ipv6 = server.size() > 2 && server.starts_with('[') && server.ends_with(']') &&
                       is_safe_argument(server.substr(1, server.size() - 2), ":.");
  if (!is_ipv6 && !is_safe_argument(server, "._-"))
    return invalid_target("the target URL has no valid host", url_forms);
  if (to.type == backup_target::kind::sftp && to.user.empty())
    return invalid_target("the target URL has no user name", url_forms);
  return {};
}

std::string_view next_line(std::string_view& text) {
  const auto line = text.substr(0, text.find_first_of("\r\n"));
  text.remove_prefix(line.size());
  text.remove_prefix(text.starts_with("\r\n") ? 2 : std::min<std::size_t>(text.size(), 1));
  return line;
}

std::string_view trimmed(std::string_view text) {
  text.remove_prefix(std::min(text.find_first_not_of(" \t"), text.size()));
  return text.substr(0, text.find_last_not_of(" \t") + 1);
}

/// Removes the quotes around a value, as a shell does with NAME='VALUE'.
std::string_view unquoted(std::string_view value) {
  const bool has_quotes = value.size() >= 2 && value.front() == value.back() &&
                          (value.front() == '"' || value.front() == '\'');
  return has_quotes ? value.substr(1, value.size() - 2) : value;
}

/// Detects NAME=VALUE # TEXT, which is ambiguous: a shell drops the text, but systemd keeps it.
bool may_have_comment(std::string_view line) {
  const auto value = trimmed(line.substr(line.find('=') + 1));
  return unquoted(value) == value && (value.find(" #") != std::string_view::npos ||
                                      value.find("\t#") != std::string_view::npos);
}

/// Reports a NAME=VALUE line whose value a shell would read differently. A `$`, `\` or `;` may well
/// be part of a generated passphrase.
void detect_expansion(std::string_view line, int number, backup_target& to) {
  const auto written = trimmed(line.substr(line.find('=') + 1));
  const auto value = unquoted(written);
  if (to.is_meant_for_shell || (value != written && written.front() == '\'')) return;
  const auto encloses = [value](std::string_view open, char close) {
    const auto at = value.find(open);
    return at != std::string_view::npos &&
           value.find(close, at + open.size()) != std::string_view::npos;
  };
  const auto dollar = value.find('$');
  const bool is_variable =
      dollar == 0 && value.size() > 1 &&
      value.find_first_not_of("ABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_", 1) == std::string_view::npos;
  to.is_meant_for_shell =
      is_variable || encloses("$(", ')') || encloses("${", '}') || encloses("`", '`');
  const bool has_punctuation = value.find('\\') != std::string_view::npos || written.ends_with(';');
  if (to.is_meant_for_shell || has_punctuation ||
      (dollar != std::string_view::npos && dollar + 1 < value.size()))
    to.warning =
        "line " + std::to_string(number) +
        " of the secrets has shell syntax, which is not expanded but used literally: write "
        "the value itself, in single quotes";
}

constexpr std::array<std::pair<std::string_view, std::string backup_target::*>, 4> secret_variables{
    {{"RESTIC_PASSWORD=", &backup_target::passphrase},
     {"AWS_ACCESS_KEY_ID=", &backup_target::access_key},
     {"AWS_SECRET_ACCESS_KEY=", &backup_target::secret_key},
     {"AWS_DEFAULT_REGION=", &backup_target::region}}};

/// Parses a NAME=VALUE line. Returns false if the line does not set a known variable.
bool parse_variable(std::string_view line, backup_target& to) {
  consume_prefix(line, "export ");
  for (const auto& [name, member] : secret_variables)
    if (consume_prefix(line, name)) {
      const auto value = trimmed(unquoted(trimmed(line)));  // restic also trims passphrases
      if (!(to.*member).empty() && to.*member != value && !to.is_meant_for_shell)
        to.warning = "the secrets set " + std::string{name.substr(0, name.size() - 1)} +
                     " twice; the last value is used";
      to.*member = value;
      return true;
    }
  return false;
}

/// Parses a HOST TYPE KEY line. The key is accepted for the target's host, regardless of the name
/// under which it was scanned.
bool parse_host_key(std::string_view line, backup_target& to) {
  for (const std::string_view type : {" ssh-", " ecdsa-"})
    if (const auto at = line.find(type); at != std::string_view::npos && at == line.find(' ')) {
      to.known_hosts += "*" + std::string{line.substr(at)} + "\n";
      return true;
    }
  return false;
}

checked parse_secrets(std::string_view text, backup_target& to) {
  std::string* block = nullptr;  // the PEM block being read, if any
  for (int number = 1; !text.empty(); ++number) {
    const auto line = trimmed(next_line(text));
    if (line.starts_with("-----BEGIN "))
      block = line.ends_with("PRIVATE KEY-----") ? &to.ssh_key : &to.authority;
    if (block != nullptr) {
      *block += std::string{line} + "\n";
      if (line.starts_with("-----END ")) block = nullptr;
    } else if (line.empty() || line.starts_with('#')) {
      continue;
    } else if (const bool is_setting = parse_variable(line, to);
               is_setting && may_have_comment(line)) {
      return invalid_target(
          "line " + std::to_string(number) + " of the secrets has a # after its value",
          "put the comment on a separate line, or quote the whole value");
    } else if (is_setting) {
      detect_expansion(line, number, to);
    } else if (!parse_host_key(line, to)) {
      return invalid_target("line " + std::to_string(number) + " of the secrets is not understood",
                            "lines are RESTIC_PASSWORD=..., AWS_ACCESS_KEY_ID=..., "
                            "AWS_SECRET_ACCESS_KEY=..., AWS_DEFAULT_REGION=..., a private key, a "
                            "certificate, or the output of `ssh-keyscan`");
    }
  }
  if (block != nullptr)
    return invalid_target("a key or certificate in the secrets has no END line", {});
  return {};
}

/// Without usable keys, restic would request credentials from a cloud's metadata service.
checked check_s3_keys(const backup_target& t) {
  if (t.access_key.empty() || t.secret_key.empty())
    return invalid_target("the secrets have no keys for S3",
                          "add the lines AWS_ACCESS_KEY_ID=... and AWS_SECRET_ACCESS_KEY=...");
  if (!contains_only(t.access_key + t.secret_key, "+/=_-.,:@!*^~$&?") ||
      !contains_only(t.region, "-_"))
    return invalid_target(
        "an S3 key or the region contains an unsupported character",
        t.is_meant_for_shell ? t.warning : "keys may contain letters, digits and +/=_-.,:@!*^~$&?");
  return {};
}

checked check_ssh_keys(const backup_target& t) {
  if (t.ssh_key.empty())
    return invalid_target("the secrets have no private key for SFTP",
                          "append a key that has no passphrase: cat KEY >> FILE");
  if (t.known_hosts.empty())
    return invalid_target("the secrets have no host key for " + t.host,
                          "append it: ssh-keyscan " + (t.port.empty() ? "" : "-p " + t.port + " ") +
                              t.host + " >> FILE");
  return {};
}

}  // namespace

tl::expected<backup_target, error> check_target_url(std::string_view url) {
  while (url.ends_with('/')) url.remove_suffix(1);
  if (url.size() > target_url_max_bytes)
    return invalid_target("the target URL is too long", url_forms);
  backup_target out;
  out.url = url;
  out.tls = !consume_prefix(url, "s3+http://");
  if (!out.tls || consume_prefix(url, "s3://"))
    out.type = backup_target::kind::s3;
  else if (consume_prefix(url, "sftp://"))
    out.type = backup_target::kind::sftp;
  else if (!url.starts_with('/'))
    return invalid_target("the target is neither a known URL nor an absolute path", url_forms);
  const auto slash = std::min(url.find('/'), url.size());
  if (out.type != backup_target::kind::directory)
    if (auto ok = parse_server(url.substr(0, slash), out); !ok) return tl::unexpected(ok.error());
  out.path = url.substr(slash);
  if (out.path.empty())
    return invalid_target(out.type == backup_target::kind::s3 ? "the target URL has no bucket"
                                                              : "the target URL has no directory",
                          url_forms);
  const auto has = [&](const char* part) {
    return (out.path + "/").find(part) != std::string::npos;
  };
  if (!contains_only(out.path, "/._-+=,@") || has("//") || has("/./") || has("/../"))
    return invalid_target(
        "the target's directory is not a valid path",
        "use only letters, digits and /._-+=,@; no component may be empty, '.' or '..'");
  return out;
}

tl::expected<backup_target, error> parse_target(std::string_view url, std::string_view secrets) {
  auto out = check_target_url(url);
  if (!out) return out;
  if (secrets.size() > target_secrets_max_bytes)
    return invalid_target("the secrets are larger than " + format_size(target_secrets_max_bytes),
                          {});
  auto ok = parse_secrets(secrets, *out);
  if (ok && out->passphrase.empty())
    ok = invalid_target("the secrets have no passphrase", "add the line RESTIC_PASSWORD=...");
  if (ok && out->type == backup_target::kind::s3) ok = check_s3_keys(*out);
  if (ok && out->type == backup_target::kind::sftp) ok = check_ssh_keys(*out);
  if (!ok) return tl::unexpected(ok.error());
  return out;
}

tl::expected<std::string, error> merge_secrets(std::string_view stored, std::string_view given) {
  backup_target old;
  backup_target now;
  return parse_secrets(stored, old).and_then([&] { return parse_secrets(given, now); }).map([&] {
    const auto newest = [&](auto member) {
      return (now.*member).empty() ? old.*member : now.*member;
    };
    std::string out;
    for (const auto& [name, member] : secret_variables)
      if (const auto value = newest(member); !value.empty())
        out += std::string{name} + "'" + value + "'\n";
    return out + newest(&backup_target::ssh_key) + newest(&backup_target::authority) +
           newest(&backup_target::known_hosts);
  });
}

}  // namespace blixard
