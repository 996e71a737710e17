#include "runtime/vm/guest/guest_stats.hpp"

#include <algorithm>
#include <array>
#include <nlohmann/json.hpp>
#include <set>
#include <string>

#include "runtime/base/text/ip_address.hpp"

namespace blixard::vm {
namespace {

/// Larger values are invalid. QEMU reports an unknown value with all bits set.
constexpr std::uint64_t amount_max = std::uint64_t{1} << 62U;
constexpr std::size_t info_max_bytes = std::size_t{256} * 1024;
/// These file systems are read-only and always appear full.
constexpr std::array<std::string_view, 7> read_only_types{"squashfs", "iso9660", "udf", "erofs",
                                                          "cramfs",   "CDFS",    "UDF"};

std::optional<std::uint64_t> amount_in(const nlohmann::json& object, const char* key) {
  const auto found = object.find(key);
  if (found == object.end() || !found->is_number_unsigned()) return std::nullopt;
  const auto amount = found->get<std::uint64_t>();
  return amount <= amount_max ? std::optional{amount} : std::nullopt;
}

/// Returns the start of the string at `key`, with '?' for each byte that is not printable ASCII.
std::string plain_text_in(const nlohmann::json& object, const char* key) {
  const auto found = object.find(key);
  if (found == object.end() || !found->is_string()) return {};
  auto text = found->get_ref<const std::string&>().substr(0, mount_max_bytes);
  std::ranges::replace_if(
      text, [](char c) { return c < ' ' || c > '~'; }, '?');
  return text;
}

double share_used(const pb::GuestFileSystem& one) {
  return static_cast<double>(one.used_bytes()) / static_cast<double>(one.size_bytes());
}

}  // namespace

std::optional<guest_memory> guest_memory_in(std::string_view stats) {
  const auto parsed = nlohmann::json::parse(stats, nullptr, false);
  const auto numbers = parsed.find("stats");
  if (numbers == parsed.end()) return std::nullopt;
  const auto at = amount_in(parsed, "last-update");
  const auto total = amount_in(*numbers, "stat-total-memory");
  const auto available = amount_in(*numbers, "stat-available-memory");
  if (at.value_or(0) == 0 || !total || !available || *available >= *total) return std::nullopt;
  return guest_memory{*total - *available, *at};
}

std::vector<pb::GuestFileSystem> file_systems_in(std::string_view info) {
  std::vector<pb::GuestFileSystem> out;
  if (info.size() > info_max_bytes) return out;
  const auto all = nlohmann::json::parse(info, nullptr, false);
  if (!all.is_array()) return out;
  std::set<std::string> devices;
  std::set<std::string> mounts;
  for (const auto& one : all) {
    const auto used = amount_in(one, "used-bytes");
    const auto size = amount_in(one, "total-bytes").value_or(0);
    const auto mount = plain_text_in(one, "mountpoint");
    if (!used || size == 0 || *used > size || mount.empty() ||
        std::ranges::count(read_only_types, plain_text_in(one, "type")) != 0)
      continue;
    if (!devices.insert(plain_text_in(one, "name")).second || !mounts.insert(mount).second)
      continue;
    auto& kept = out.emplace_back();
    kept.set_mount(mount);
    kept.set_used_bytes(*used);
    kept.set_size_bytes(size);
  }
  std::ranges::stable_sort(out, std::ranges::greater{}, share_used);
  out.resize(std::min(out.size(), file_systems_max));
  return out;
}

std::vector<std::string> addresses_in(std::string_view interfaces,
                                      const std::vector<std::string>& macs) {
  if (interfaces.size() > info_max_bytes) return {};
  const auto all = nlohmann::json::parse(interfaces, nullptr, false);
  if (!all.is_array()) return {};
  const auto is_local = [](const ip_address& address) {
    return std::ranges::any_of(
        std::array{"0.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16", "::/8", "fe80::/10"},
        [&](const char* prefix) { return parse_prefix(prefix)->has(address); });
  };
  std::set<ip_address> on_nics, others;
  for (const auto& link : all) {
    const auto list = link.find("ip-addresses");
    if (list == link.end() || !list->is_array()) continue;
    const bool is_nic = std::ranges::count(macs, plain_text_in(link, "hardware-address")) != 0;
    for (const auto& one : *list)
      if (const auto address = parse_ip(plain_text_in(one, "ip-address"));
          address && !is_local(*address))
        (is_nic ? on_nics : others).insert(*address);
  }
  std::vector<std::string> out;
  for (const auto& address : on_nics.empty() ? others : on_nics)
    if (out.size() < reported_addresses_max) out.push_back(to_text(address));
  return out;
}

}  // namespace blixard::vm
