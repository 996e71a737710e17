#include "runtime/cli/commands/cluster/outside_services.hpp"

#include <algorithm>

#include "runtime/cli/commands/vm/first_boot.hpp"
#include "runtime/cli/core/build_helpers.hpp"

namespace blixard::cli {

tl::expected<void, error> check_removals(const invocation& i) {
  for (const auto& [flag, values] : i.flags)
    if (const auto removal = "--no" + flag.substr(1); i.has(removal))
      return build::refuse(flag + " and " + removal + " cannot be combined");
  return {};
}

void add_changeable_settings(json& object, const json& settings, const json& secrets) {
  object["settings"] = object["secret_settings"] = json::object();
  for (const auto& [name, value] : settings.items())
    if (!(value.is_string() ? value.get<std::string>().empty() : value.empty()))
      object["settings"][name] = value;
  for (const auto& [name, is_set] : secrets.items())
    if (is_set == true) object["secret_settings"][name] = json::array();
}

tl::expected<url_parts, error> url_flag(const invocation& i, std::string_view flag,
                                        std::initializer_list<std::string_view> schemes) {
  const auto parts = split_url(i.values(flag).back());
  if (parts && std::ranges::count(schemes, parts->scheme) != 0) return *parts;
  std::string expected;
  for (const auto scheme : schemes)
    expected += (expected.empty() ? "" : " or ") + std::string{scheme} + "://HOST";
  return build::refuse_flag(flag, "is not a valid URL",
                            "it starts with " + expected + ", and has no spaces");
}

tl::expected<std::string, error> ca_certificates_of(const invocation& i) {
  const auto file = i.value(ca_file_flag.name);
  if (!file) return {};
  auto text = text_of_file(i, ca_file_flag.name, *file);
  if (!text) return text;
  if (text->find("PRIVATE KEY") != std::string::npos)
    return build::refuse_flag("--ca-file", "contains a private key",
                              "give only the CA's certificate");
  if (text->find("-----BEGIN CERTIFICATE-----") == std::string::npos)
    return build::refuse_flag("--ca-file", "contains no certificate in PEM format");
  return text;
}

tl::expected<std::string, error> secret_of(const invocation& i, const std::string& flag) {
  const auto file = i.value(flag);
  if (!file) return {};
  auto text = text_of_file(i, flag, *file);
  // The error would show a secret that was typed in place of the file's name.
  if (!text)
    return build::refuse_value(flag, "cannot read that file as text",
                               "name a file that contains the secret");
  text->erase(text->find_last_not_of(" \t\n") + 1);
  if (text->empty() || std::ranges::any_of(*text, [](unsigned char c) { return c < ' '; }))
    return build::refuse_flag(flag, "must contain the secret as its only line");
  return text;
}

}  // namespace blixard::cli
