// Validates a VM's first-boot settings: the host name, user, SSH keys, password hash and user data
// must be acceptable to cloud-init and the guest. Clients check the content of the user data
// (runtime/cli/commands/vm/user_data.hpp).
#include <algorithm>
#include <string_view>

#include "messages/domain/levels.hpp"
#include "messages/limits.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/text/names.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/rules/vm/spec.hpp"

namespace blixard::state {
namespace {

constexpr std::size_t hostname_max = 253;
constexpr std::size_t user_max = 32;
constexpr int keys_max = 64;
constexpr std::size_t key_max_bytes = 16 * limits::KiB;
constexpr std::size_t hash_max_bytes = 512;

tl::unexpected<error> invalid_first_boot(std::string message, std::string hint = {}) {
  return tl::unexpected(make_error(errc::invalid_argument, std::move(message), std::move(hint)));
}

bool is_hostname(std::string_view name) {
  if (name.size() > hostname_max) return false;
  for (;;) {
    const auto dot = name.find('.');
    if (!is_dns_label(name.substr(0, dot))) return false;
    if (dot == std::string_view::npos) return true;
    name.remove_prefix(dot + 1);
  }
}

bool is_user(std::string_view name) {
  const auto is_letter = [](char c) { return (c >= 'a' && c <= 'z') || c == '_'; };
  return name.size() <= user_max && is_letter(name[0]) && std::ranges::all_of(name, [&](char c) {
           return is_letter(c) || (c >= '0' && c <= '9') || c == '-';
         });
}

bool has_control(std::string_view text) {
  return std::ranges::any_of(text, [](char c) { return (c >= 0 && c < ' ') || c == 0x7F; });
}

}  // namespace

tl::expected<void, error> check_first_boot(const pb::VmSpec& s, std::uint32_t level) {
  if (!s.has_first_boot()) return {};
  const auto& f = s.first_boot();
  if (s.backend() == pb::BACKEND_PROCESS)
    return invalid_first_boot("a process does not boot",
                              spec_wording(level, "omit the first-boot settings",
                                           "leave out what is for its first boot"));
  if (!f.hostname().empty() && !is_hostname(f.hostname()))
    return invalid_first_boot(
        "host name " + quote(f.hostname()) + spec_wording(level, " is not valid", " is none"),
        "DNS labels (a-z, 0-9 and '-'), with dots in between");
  if (!f.user().empty() && !is_user(f.user()))
    return invalid_first_boot(
        "user " + quote(f.user()) +
            spec_wording(level, " is not a valid Linux user name", " is no name that Linux takes"),
        "1 to 32 of a-z, 0-9, '-' and '_', beginning with a letter or '_'");
  if (f.ssh_keys_size() > keys_max)
    return invalid_first_boot("too many keys, at most " + std::to_string(keys_max));
  for (const auto& key : f.ssh_keys())
    if (key.empty() || key.size() > key_max_bytes || has_control(key))
      return invalid_first_boot("key " + quote(key) + " is not one line of at most 16 KiB");
  const auto& hash = f.password_hash();
  const bool is_hash = hash.starts_with('$') && hash.size() <= hash_max_bytes &&
                       hash.find_first_of(": \"\\") == std::string::npos && !has_control(hash);
  if (!hash.empty() && !is_hash)
    return invalid_first_boot(
        spec_wording(level, "the password hash is not valid", "the password's hash is none"));
  if (level >= lans_level && f.network_config().size() > spec_limits::user_data_bytes)
    return tl::unexpected(
        make_error(errc::too_large, "the network configuration has more than " +
                                        std::to_string(spec_limits::user_data_bytes) + " bytes"));
  if (f.user_data().size() > spec_limits::user_data_bytes)
    return tl::unexpected(
        make_error(errc::too_large,
                   "the user data has " + std::to_string(f.user_data().size()) +
                       " bytes, at most " + std::to_string(spec_limits::user_data_bytes),
                   spec_wording(level, "have the guest download large content with #include",
                                "let it fetch what is large (#include)")));
  return {};
}

}  // namespace blixard::state
