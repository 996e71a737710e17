#include "runtime/api/value_formats.hpp"

#include <array>
#include <string>

namespace blixard::api {
namespace {

// The settings of a VM may be empty, and several values have a word such as "never" or "off".
constexpr std::string_view label_pattern = "^[A-Za-z0-9-]{1,63}$";
constexpr std::string_view tenant_pattern = R"(^([A-Za-z0-9-]{1,63}|\*)$)";
constexpr std::string_view object_pattern = "^([A-Za-z0-9-]{1,63}/)?[A-Za-z0-9-]{1,63}$";
constexpr std::string_view objects_pattern = "^[A-Za-z0-9{},./-]+$";  // with braces
constexpr std::string_view image_pattern = "^[A-Za-z0-9@/-]*$";
constexpr std::string_view size_pattern =
    R"(^([0-9]*\.?[0-9]+ ?([KMGTPkmgtp][Ii]?)?[Bb]?(/s)?|[a-z]*)$)";
constexpr std::string_view duration_pattern = R"(^([0-9.][0-9.A-Za-z ]*|[a-z]*)$)";
constexpr std::string_view time_pattern = "^[0-9][0-9.:A-Za-z +-]*$";
constexpr std::string_view addresses_pattern = "^[0-9A-Za-z.:/, -]*$";

struct format_row {
  /// Separated by "|": PLACEHOLDER, GROUP:PLACEHOLDER or PARAMETER=PLACEHOLDER.
  std::string_view places;
  value_format format;
};

constexpr auto format_rows = std::to_array<format_row>({
    // Names
    {"vm:NAME|replace=VM", {"web", objects_pattern}},
    {"VM|NEW_NAME|vm=NAME|wait:NAME|service:NAME|trash:NAME|as=NAME", {"db", object_pattern}},
    {"network:NAME|rule:NAME|policy:NAME|notify:NAME|policy=NAME", {"web", label_pattern}},
    {"DISK|disk:NAME|disk=NAME", {"data", object_pattern}},
    {"save_as=NAME|SNAPSHOT", {"before-update", image_pattern}},
    {"snapshot:VM|snapshot:VM@NAME|VM@NAME", {"web@before-update", image_pattern}},
    {"IMAGE", {"debian13", image_pattern}},
    {"POOL", {"ssd", label_pattern}},
    {"T|TENANT", {"default", tenant_pattern}},
    {"NET|NETWORK", {"default"}},
    {"NODE", {"1", "^[A-Za-z0-9.,-]*$"}},
    {"STACK|stack=NAME", {"shop", object_pattern}},
    {"NAME|GROUP", {"web"}},
    {"USER|WHO|access:NAME|token:NAME|user=NAME", {"alice"}},
    {"hostname=NAME", {"web.example.org", "^[A-Za-z0-9.-]*$"}},
    {"nic_name=NAME", {"ens192", "^[a-z0-9]*$"}},
    {"device=NAME", {"dongle"}},
    {"ID", {"1431"}},
    {"sso:ID", {"blixard"}},
    {"UUID", {"6f1c2f0e-8f5b-4b0e-9d57-3a1f6c0b7e42", "^[0-9A-Za-z{}-]*$"}},
    // Quantities
    {"N|INDEX", {"2"}},
    {"SIZE", {"512M", size_pattern}},
    {"RATE", {"100M", size_pattern}},
    {"SIZES", {"16,64G,1T"}},
    {"POOL=SIZE", {"ssd=100G", "^[^=]+=.+$"}},
    {"OLD=NEW", {"fast=ssd", "^([^=]+=.+|none)?$"}},
    {"SHARE", {"10%"}},
    {"S", {"30", duration_pattern}},
    {"TIME", {"1h", duration_pattern}},
    {"DURATION", {"2s", duration_pattern}},
    {"DATE", {"2026-12-24"}},
    {"before=TIME|since=TIME|until=TIME", {"2026-12-24", time_pattern}},
    {"HH:MM", {"02:00"}},
    {"DAYS", {"mon-fri"}},
    {"ZONE", {"Europe/Berlin"}},
    {"RULES", {"7d,4w"}},
    // Networks
    {"ADDRESS", {"10.20.0.5", addresses_pattern}},
    {"mac=ADDRESS", {"02:00:00:00:00:01", addresses_pattern}},
    {"gateway6=ADDRESS", {"fd00:20::1", addresses_pattern}},
    {"notify:ADDRESS", {"ops@example.org"}},
    {"RANGE", {"10.20.0.0/24", addresses_pattern}},
    {"subnet6=RANGE", {"fd00:20::/64", addresses_pattern}},
    {"LINK", {"br0"}},
    {"HOST", {"8080"}},
    {"HOST:GUEST|PORT:GUEST", {"8080:80", "^[0-9]+(:[0-9]+)?(/[A-Za-z]+)?$"}},
    {"HOST:PORT", {"192.0.2.4:7001"}},
    {"VM:PORT", {"db:5432"}},
    {"URL|url=FILE|URL", {"https://example.org/path"}},
    {"smtp=URL", {"smtps://mail.example.org"}},
    {"to=URL|from=URL|TARGET|DIR", {"/mnt/storage"}},
    // Others
    {"K=V", {"app=shop"}},
    {"K|LABEL", {"zone"}},
    {"CHECK", {"http:80/healthz"}},
    {"MODEL", {"auto"}},
    {"sha256=HEX",
     {"e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855", "^[0-9A-Fa-f]{64}$"}},
    {"sha512=HEX",
     {"cf83e1357eefb8bdf1542850d66d8007d620e4050b5715dc83f4a921d36ce9ce"
      "47d0d13c5d85f2b0ff8318d2877eec2f63b931bd47417a81a538327af927da3e",
      "^[0-9A-Fa-f]{128}$"}},
    {"HASH", {"$6$salt$hash"}},
    {"KIND|PROBLEM", {"vm.failed"}},
    {"SCOPES", {"openid email groups"}},
    {"CLAIM", {"groups"}},
    {"KEY|PREFIX", {"color"}},
    {"VALUE|OLD|NEW", {"red"}},
    {"TEXT|COMMAND", {"uptime"}},
    {"TERM|FILTER", {"web"}},
    {"NEXT", {"web"}},
    {"FIELDS", {"name,tenant"}},
    {"FILE", {"/srv/vms/file"}},
    {"KIND/NAME", {"disk/data", "^[a-z]+/.+$"}},
    {"PATH", {"web.1/etc"}},
    {"FROM|TO", {"web:/etc/hosts"}},
});

}  // namespace

value_format format_of(const value_place& place) {
  const std::string placeholder{place.placeholder};
  for (const auto& key : {std::string{place.name} + "=" + placeholder,
                          std::string{place.group} + ":" + placeholder, placeholder})
    for (const auto& row : format_rows)
      if (("|" + std::string{row.places} + "|").find("|" + key + "|") != std::string::npos)
        return row.format;
  return {};
}

}  // namespace blixard::api
