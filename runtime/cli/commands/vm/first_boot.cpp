#include "runtime/cli/commands/vm/first_boot.hpp"

#include <yaml.h>

#include <algorithm>
#include <array>
#include <cstdint>
#include <memory>
#include <optional>
#include <unordered_set>

#include "messages/domain/ssh_keys.hpp"
#include "runtime/base/os/home.hpp"
#include "runtime/base/os/input_file.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/text/base64.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/base/text/utf8.hpp"

namespace blixard::cli {
namespace {

using build::checked;
using build::refuse;

// ---------------------------------------------------------------- line endings

/// Converts Windows (\r\n) and classic Mac OS (\r) line endings to \n.
std::string with_unix_line_endings(std::string_view text) {
  std::string out;
  for (std::size_t i = 0; i < text.size(); ++i)
    if (text[i] != '\r')
      out += text[i];
    else if (text.substr(i + 1, 1) != "\n")
      out += '\n';
  return out;
}

// ---------------------------------------------------------------- keys

constexpr std::array key_types{"ssh-ed25519",
                               "ssh-rsa",
                               "ssh-dss",
                               "ecdsa-sha2-nistp256",
                               "ecdsa-sha2-nistp384",
                               "ecdsa-sha2-nistp521",
                               "sk-ssh-ed25519@openssh.com",
                               "sk-ecdsa-sha2-nistp256@openssh.com"};

/// Returns true if `text` is a complete key in Base64: a sequence of length-prefixed fields, the
/// first of which equals `type`.
bool is_complete_key(std::string_view type, std::string_view text) {
  const auto bytes = base64_decode(text);
  if (!bytes) return false;
  std::string_view rest{*bytes};
  for (bool first = true; !rest.empty(); first = false) {
    if (rest.size() < 4) return false;
    std::size_t length = 0;
    for (int i = 0; i < 4; ++i) length = length << 8 | static_cast<unsigned char>(rest[i]);
    if (length > rest.size() - 4 || (first && rest.substr(4, length) != type)) return false;
    rest.remove_prefix(4 + length);
  }
  return !bytes->empty();
}

/// Splits a line at spaces and tabs, except inside double quotes, which key options may contain.
std::vector<std::string_view> split_fields(std::string_view line) {
  std::vector<std::string_view> out;
  bool quoted = false;
  std::size_t begin = 0;
  for (std::size_t i = 0; i <= line.size(); ++i) {
    if (i < line.size() && line[i] == '"') quoted = !quoted;
    if (i < line.size() && (quoted || (line[i] != ' ' && line[i] != '\t'))) continue;
    if (i > begin) out.push_back(line.substr(begin, i - begin));
    begin = i + 1;
  }
  return out;
}

bool has_complete_key(std::string_view line) {
  const auto words = split_fields(line);
  for (std::size_t i = 0; i + 1 < words.size(); ++i)
    if (std::ranges::find(key_types, words[i]) != key_types.end())
      return is_complete_key(words[i], words[i + 1]);
  return false;
}

// ---------------------------------------------------------------- user data

bool begins_with_any(std::string_view text, std::initializer_list<std::string_view> all) {
  return std::ranges::any_of(all, [&](std::string_view begin) { return text.starts_with(begin); });
}

/// Validates YAML with libyaml. cloud-init's parser is modelled on libyaml, so the guest would
/// reject the same input.
checked check_yaml(std::string_view text, std::string_view where = " in its #cloud-config") {
  yaml_parser_t parser;
  if (yaml_parser_initialize(&parser) == 0) return {};
  const std::unique_ptr<yaml_parser_t, decltype(&yaml_parser_delete)> owner{&parser,
                                                                            &yaml_parser_delete};
  yaml_parser_set_input_string(&parser, reinterpret_cast<const unsigned char*>(text.data()),
                               text.size());
  bool expects_root = false;
  for (bool more = true; more;) {
    yaml_event_t event;
    if (yaml_parser_parse(&parser, &event) == 0)
      return refuse("is not valid YAML, so the guest would ignore all of it: line " +
                        std::to_string(parser.problem_mark.line + 1) + ", column " +
                        std::to_string(parser.problem_mark.column + 1) + ": " +
                        (parser.problem == nullptr ? "cannot be read" : parser.problem),
                    "indent with spaces, not tabs; close all brackets and quotes");
    const auto type = event.type;
    yaml_event_delete(&event);
    if (std::exchange(expects_root, false) && type != YAML_MAPPING_START_EVENT &&
        type != YAML_DOCUMENT_END_EVENT)
      return refuse("has no settings" + std::string{where},
                    "write each setting as a line KEY: VALUE");
    expects_root = type == YAML_DOCUMENT_START_EVENT;
    more = type != YAML_STREAM_END_EVENT;
  }
  return {};
}

}  // namespace

tl::expected<std::string, error> text_of_file(const invocation& i, std::string_view flag,
                                              const std::string& name) {
  const auto path = expand_home(name, home_directory());
  const auto inline_text = i.texts.find(name);
  const auto bytes = inline_text != i.texts.end() ? inline_text->second : read_named_file(path);
  if (!bytes)
    return build::at_flag(flag,
                          make_error(errc::invalid_argument, path + ": " + bytes.error().message));
  auto text = plain_text(*bytes);
  if (!text)
    return build::at_flag(
        flag, {text.error().code, path + " " + text.error().message, text.error().hint, 0});
  return text;
}

tl::expected<std::string, error> plain_text(std::string_view bytes) {
  const auto text = bytes.substr(bytes.starts_with("\xEF\xBB\xBF") ? 3 : 0);
  if (!is_utf8(text) || text.find('\0') != std::string::npos)
    return refuse("is not UTF-8", "save the file as UTF-8");
  return with_unix_line_endings(text);
}

tl::expected<std::vector<std::string>, error> public_keys(std::string_view text) {
  std::vector<std::string> out;
  for (std::size_t number = 1; !text.empty(); ++number) {
    const auto end = std::min(text.find('\n'), text.size());
    auto line = text.substr(0, end);
    text.remove_prefix(std::min(end + 1, text.size()));
    line.remove_prefix(std::min(line.find_first_not_of(" \t"), line.size()));
    while (line.ends_with(' ') || line.ends_with('\t')) line.remove_suffix(1);
    if (line.empty() || line.starts_with('#')) continue;
    if (line.starts_with("---- BEGIN SSH2"))
      return refuse("has a key that is not in OpenSSH format",
                    "convert the key with `ssh-keygen -i -f FILE`");
    if (begins_with_any(line, {"-----BEGIN", "PuTTY-User-Key-File"}))
      return refuse("is a private key", "use the public key, usually FILE.pub");
    if (!has_complete_key(line))
      return refuse("has no complete public key in line " + std::to_string(number),
                    "each line must be a key as in FILE.pub: ssh-ed25519 AAAA... COMMENT");
    out.emplace_back(line);
  }
  if (out.empty())
    return refuse("has no public key", "create a key with `ssh-keygen`, and use its .pub file");
  return out;
}

checked check_user_data(std::string_view text) {
  const auto first = text.substr(0, text.find('\n'));
  if (first.starts_with("#cloud-config") && first.find("archive") == std::string_view::npos)
    return check_yaml(text);
  if (begins_with_any(
          text, {"#!", "#cloud-config-archive", "#cloud-boothook", "#include", "#part-handler",
                 "## template: jinja", "Content-Type:", "MIME-Version:"}))
    return {};
  return refuse("does not start with a line that cloud-init recognizes",
                "start the file with #cloud-config, #! for a script, or a MIME header");
}

checked put_ssh_keys(const invocation& i, pb::FirstBoot& to) {
  to.clear_ssh_keys();
  std::unordered_set<std::string> seen;
  for (const auto& value : i.values("--ssh-key")) {
    // Users often paste the key itself instead of a file name, so accept both.
    const bool is_key = value.find(' ') != std::string::npos && has_complete_key(value);
    auto text = is_key ? value : text_of_file(i, "--ssh-key", value);
    if (!text && text.error().hint.empty())
      text.error().hint =
          "if you have no key, create one with `ssh-keygen -t ed25519`, or use --password";
    if (!text) return tl::unexpected(text.error());
    auto keys = public_keys(*text);
    if (!keys) {
      keys.error().message = value + " " + keys.error().message;
      return build::at_flag("--ssh-key", std::move(keys.error()));
    }
    for (auto& key : *keys)
      if (seen.insert(key).second) to.add_ssh_keys(std::move(key));
  }
  return {};
}

checked put_user_data(const invocation& i, pb::FirstBoot& to) {
  const auto name = i.value("--user-data");
  const auto sets = [&](const char* flag) { return !i.value(flag).value_or("").empty(); };
  if (sets("--user") || sets("--password-hash") || i.has("--ssh-password"))
    return refuse("--user-data cannot be combined with --user, --password-hash or --ssh-password",
                  "define the user under `users:` in the user data, or omit --user-data");
  const auto text = text_of_file(i, "--user-data", *name);
  if (!text) return tl::unexpected(text.error());
  if (auto ok = check_user_data(*text); !ok) {
    ok.error().message = *name + " " + ok.error().message;
    return build::at_flag("--user-data", std::move(ok.error()));
  }
  to.set_user_data(*text);
  return {};
}

checked put_network_config(const invocation& i, pb::FirstBoot& to) {
  const auto name = *i.value("--network-config");
  const auto text = text_of_file(i, "--network-config", name);
  if (!text) return tl::unexpected(text.error());
  auto ok = check_yaml(*text, {});
  if (ok && text->find("version") == std::string::npos &&
      text->find("disabled") == std::string::npos)
    ok = refuse("has no version, so cloud-init would ignore it", "begin it with `version: 2`");
  if (!ok) {
    ok.error().message = name + " " + ok.error().message;
    return build::at_flag("--network-config", std::move(ok.error()));
  }
  to.set_network_config(*text);
  return {};
}

std::string first_boot_text(const pb::VmSpec& spec) {
  const auto& f = spec.first_boot();
  std::string out;
  const auto add = [&](bool has, const std::string& what) {
    if (has) out += (out.empty() ? "" : ", ") + what;
  };
  add(!f.hostname().empty(), "host " + f.hostname());
  add(!f.user().empty(), "user " + f.user());
  name_list comments;
  for (const auto& key : f.ssh_keys())
    if (const auto comment = comment_of_ssh_key(key); !comment.empty())
      comments.add(printable(excerpt(comment)));
  add(!f.ssh_keys().empty(), std::to_string(f.ssh_keys_size()) +
                                 (f.ssh_keys_size() == 1 ? " key" : " keys") +
                                 (comments.empty() ? "" : " (" + comments.text() + ")"));
  add(!f.password_hash().empty(), f.ssh_password() ? "password (also for SSH)" : "password");
  add(!f.user_data().empty(), format_size(f.user_data().size()) + " of user data");
  add(!f.network_config().empty(), "own network configuration");
  return out;
}

json first_boot_json(const pb::VmSpec& spec) {
  if (!spec.has_first_boot()) return nullptr;
  const auto& f = spec.first_boot();
  return {{"hostname", f.hostname()},
          {"user", f.user()},
          {"ssh_keys", json(std::vector(f.ssh_keys().begin(), f.ssh_keys().end()))},
          {"has_password", !f.password_hash().empty()},
          {"ssh_password", f.ssh_password()},
          {"user_data_bytes", f.user_data().size()},
          {"network_config_bytes", f.network_config().size()}};
}

}  // namespace blixard::cli
