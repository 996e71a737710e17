#include "runtime/cli/commands/vm/first_boot.hpp"

#include <algorithm>
#include <array>
#include <cstdint>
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
#include "runtime/cli/commands/vm/user_data.hpp"

namespace blixard::cli {
namespace {

using build::checked;
using build::refuse;
using build::refuse_flag;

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

// ---------------------------------------------------------------- files

tl::expected<std::string, error> bytes_of_file(const invocation& i, std::string_view flag,
                                               const std::string& name) {
  const auto path = expand_home(name, home_directory());
  const auto inline_text = i.texts.find(name);
  const auto bytes = inline_text != i.texts.end() ? inline_text->second : read_named_file(path);
  if (bytes) return *bytes;
  return build::at_flag(flag,
                        make_error(errc::invalid_argument, path + ": " + bytes.error().message));
}

}  // namespace

tl::expected<std::string, error> text_of_file(const invocation& i, std::string_view flag,
                                              const std::string& name) {
  const auto bytes = bytes_of_file(i, flag, name);
  auto text = bytes.and_then(plain_text);
  if (!bytes || text) return text;
  text.error().message = expand_home(name, home_directory()) + " " + text.error().message;
  return build::at_flag(flag, std::move(text.error()));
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
    if (line.starts_with("-----BEGIN") || line.starts_with("PuTTY-User-Key-File"))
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
    return refuse_flag("--user-data",
                       "cannot be combined with --user, --password-hash or --ssh-password",
                       "define the user under `users:` in the user data, or omit --user-data");
  return bytes_of_file(i, "--user-data", *name).map([&](const std::string& bytes) {
    to.set_user_data(stored_user_data(bytes));
  });
}

checked put_network_config(const invocation& i, pb::FirstBoot& to) {
  return text_of_file(i, "--network-config", *i.value("--network-config"))
      .map([&](const std::string& text) { to.set_network_config(text); });
}

bool has_cloud_init_file(const invocation& i) {
  return i.has("--user-data") || i.has("--network-config");
}

checked check_cloud_init_files(const invocation& i, const pb::VmSpec& given,
                               const pb::VmSpec& before) {
  if (i.has(skip_cloud_init_check.name)) return {};
  const auto os = i.has("--os") || given.os() == pb::OS_WINDOWS ? given.os() : before.os();
  const auto reader =
      seed_reader_of(os == pb::OS_WINDOWS, given.image().empty() ? before.image() : given.image());
  const auto judge = [&](const char* flag, const std::string& data, const std::string& old,
                         decltype(&check_user_data) check) -> checked {
    auto ok = i.has(flag) && (data != old || data.empty()) ? check(data, reader) : checked{};
    if (ok) return ok;
    ok.error().message = *i.value(flag) + " " + ok.error().message;
    ok.error().hint += "; for a guest with another reader, add --skip-cloud-init-check";
    return build::at_flag(flag, std::move(ok.error()));
  };
  const auto& next = given.first_boot();
  const auto& old = before.first_boot();
  return judge("--user-data", next.user_data(), old.user_data(), check_user_data).and_then([&] {
    return judge("--network-config", next.network_config(), old.network_config(),
                 check_network_config);
  });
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
