#include "runtime/cli/shell/password.hpp"

#include <crypt.h>
#include <unistd.h>

#include <array>
#include <memory>

#include "runtime/base/os/secret_prompt.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/cli/core/build_helpers.hpp"

namespace blixard::shell {
namespace {

/// Uses SHA-512 crypt with a random salt, which every Linux guest understands.
tl::expected<std::string, error> hash_password(const std::string& password) {
  std::array<char, CRYPT_GENSALT_OUTPUT_SIZE> salt{};
  const auto state = std::make_unique<crypt_data>();
  if (::crypt_gensalt_rn("$6$", 0, nullptr, 0, salt.data(), salt.size()) != nullptr)
    if (const char* hash = ::crypt_rn(password.c_str(), salt.data(), state.get(), sizeof *state))
      return hash;
  return cli::build::refuse("cannot hash the password: " + system_text());
}

}  // namespace

tl::expected<void, error> resolve_password(cli::invocation& inv) {
  using cli::build::refuse;
  if (!inv.has("--password") || inv.has("--password-hash") || ::isatty(STDIN_FILENO) != 1)
    return {};
  const auto password = prompt_for_secret("password (hidden): ");
  if (password && (password->empty() || password->size() >= CRYPT_MAX_PASSPHRASE_SIZE))
    return refuse("a password has 1 to " + std::to_string(CRYPT_MAX_PASSPHRASE_SIZE - 1) +
                  " bytes");
  const auto again = password ? prompt_for_secret("repeat the password: ") : std::nullopt;
  if (!again) return refuse("nothing was done", {}, errc::cancelled);
  if (again != password) return refuse("the passwords do not match");
  return hash_password(*again).map([&](const std::string& hash) {
    inv.flags.erase("--password");
    inv.flags["--password-hash"] = {hash};
  });
}

}  // namespace blixard::shell
