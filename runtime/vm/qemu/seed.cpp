#include "runtime/vm/qemu/seed.hpp"

#include <algorithm>
#include <cstdint>
#include <nlohmann/json.hpp>

#include "messages/check.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/text/hex.hpp"
#include "runtime/base/text/names.hpp"

namespace blixard::vm {
namespace {

using nlohmann::json;

// ---------------------------------------------------------------- ISO 9660

constexpr std::size_t sector = 2048;
constexpr std::uint32_t descriptor_at = 16;  // followed by the terminator and the two path tables
constexpr std::uint32_t root_at = 20;

std::string iso_little_endian(std::uint32_t n, int bytes) {
  std::string out;
  for (int i = 0; i < bytes; ++i) out.push_back(static_cast<char>(n >> (8 * i)));
  return out;
}

std::string iso_big_endian(std::uint32_t n, int bytes) {
  auto out = iso_little_endian(n, bytes);
  std::ranges::reverse(out);
  return out;
}

/// ISO 9660 stores most numbers in both byte orders.
std::string iso_both_endian(std::uint32_t n, int bytes) {
  return iso_little_endian(n, bytes) + iso_big_endian(n, bytes);
}

std::string padded(std::string text, std::size_t bytes, char with = ' ') {
  text.resize(bytes, with);
  return text;
}

std::string whole_sectors(std::string text) {
  const auto sectors = std::max<std::size_t>(1, (text.size() + sector - 1) / sector);
  return padded(std::move(text), sectors * sector, '\0');
}

/// The first sector and the length of a file or directory.
struct extent {
  std::uint32_t at = 0;
  std::uint32_t bytes = 0;
  bool directory = false;
};

std::string record(std::string_view name, const extent& where) {
  static constexpr char date[] = {126, 1, 1, 0, 0, 0, 0};  // 2026-01-01, for reproducible output
  std::string out(1, '\0');
  out += iso_both_endian(where.at, 4) + iso_both_endian(where.bytes, 4) +
         std::string{date, sizeof date};
  out += std::string{where.directory ? '\2' : '\0', '\0', '\0'} + iso_both_endian(1, 2);
  out += static_cast<char>(name.size());
  out += name;
  if (name.size() % 2 == 0) out += '\0';
  return static_cast<char>(out.size() + 1) + out;
}

std::string table_of_directories(std::string (*number)(std::uint32_t, int)) {
  return std::string{'\1', '\0'} + number(root_at, 4) + number(1, 2) + std::string(2, '\0');
}

std::string volume_descriptor(std::string_view volume, std::uint32_t sectors) {
  const std::string no_date = std::string(16, '0') + '\0';
  const extent root{root_at, sector, true};
  return std::string{"\1CD001\1\0", 8} + std::string(32, ' ') + padded(std::string{volume}, 32) +
         std::string(8, '\0') + iso_both_endian(sectors, 4) + std::string(32, '\0') +
         iso_both_endian(1, 2) + iso_both_endian(1, 2) + iso_both_endian(sector, 2) +
         iso_both_endian(10, 4) + iso_little_endian(descriptor_at + 2, 4) +
         iso_little_endian(0, 4) + iso_big_endian(descriptor_at + 3, 4) + iso_big_endian(0, 4) +
         record({"\0", 1}, root) + std::string(4 * 128 + 3 * 37, ' ') + no_date + no_date +
         no_date + no_date + '\1';
}

// ------------------------------------------------------------------ cloud-init data

std::string json_text(const json& j) {
  return j.dump(1, ' ', false, json::error_handler_t::replace) + "\n";  // JSON is valid YAML
}

std::string user_data(const pb::FirstBoot& wanted) {
  if (!wanted.user_data().empty()) return wanted.user_data();
  json user = json::object();
  if (!wanted.user().empty()) user["name"] = wanted.user();
  if (!wanted.password_hash().empty()) {
    // `passwd` applies to a new user, `hashed_passwd` to one who exists in the image.
    user["passwd"] = user["hashed_passwd"] = wanted.password_hash();
    user["lock_passwd"] = false;
  }
  json config{{"manage_etc_hosts", "localhost"}};
  if (!user.empty()) config["user"] = std::move(user);
  // Without this, cloud-init would block root's SSH keys.
  if (wanted.user() == "root") config["disable_root"] = false;
  if (wanted.ssh_password()) config["ssh_pwauth"] = true;
  return "#cloud-config\n" + json_text(config);
}

json link_of(const pb::Nic& nic, bool is_first) {
  json link{{"match", {{"macaddress", hex_encode(nic.mac(), ":")}}}, {"dhcp4", true}};
  // Many images ignore the search domain from DHCP.
  if (!nic.address().empty())
    link["nameservers"] = {{"search", json::array({std::string{vm_domain}})}};
  // Keep the first NIC required: if all are optional, systemd waits two minutes for a required one.
  if (!is_first) link["optional"] = true;
  return link;
}

/// Sets interface names, because some of cloud-init's network back ends cannot match by MAC
/// address.
json named_links(const pb::Vm& vm) {
  json links = json::object();
  for (const auto& nic : vm.nics()) {
    const auto name = "eth" + std::to_string(links.size());
    auto link = link_of(nic, links.empty());
    link["set-name"] = name;
    links[name] = std::move(link);
  }
  return links;
}

/// Sets no interface names. A guest that an earlier release set up uses other names, and its NICs
/// would lose their addresses if cloud-init renamed them at boot.
json unnamed_links(const pb::Vm& vm) {
  json links = json::object();
  for (const auto& nic : vm.nics()) {
    auto link = link_of(nic, links.empty());
    links["net" + std::to_string(links.size())] = std::move(link);
  }
  return links;
}

/// Returns true for VMs that boot their own disk and were created by a release that names NICs.
bool has_named_links(const pb::Vm& vm) {
  const bool is_on_lan = vm.nics_size() == 1 && vm.nics(0).address().empty();  // LAN DHCP is enough
  return vm.spec().boots_own_disk() && !vm.nics().empty() && !is_on_lan;
}

/// Makes cloud-init configure the network at every boot instead of only the first. This is needed
/// because a NIC with a new MAC address is a different NIC to cloud-init.
constexpr std::string_view update_network_each_boot =
    "#cloud-config\n"
    "{\"updates\": {\"network\": {\"when\": [\"boot-new-instance\", \"boot\"]}}}\n";

void add_network_config(const pb::Vm& vm, std::vector<iso_file>& files) {
  const bool is_named = has_named_links(vm);
  if (!is_named && vm.nics_size() < 2) return;  // by default, cloud-init uses DHCP on one NIC
  files.push_back(
      {"network-config",
       json_text({{"version", 2}, {"ethernets", is_named ? named_links(vm) : unnamed_links(vm)}})});
  if (is_named) files.push_back({"vendor-data", std::string{update_network_each_boot}});
}

}  // namespace

std::string make_iso(std::string_view volume, std::vector<iso_file> files) {
  std::ranges::sort(files, {}, &iso_file::name);
  std::uint32_t next = root_at + 1;
  std::string content;
  std::string root = record({"\0", 1}, {root_at, sector, true});
  root += record({"\1", 1}, {root_at, sector, true});
  for (auto& file : files) {
    std::string name = file.name + ".;1";  // Linux drops the suffix and shows lower case
    std::ranges::transform(name, name.begin(),
                           [](char c) { return c >= 'a' && c <= 'z' ? char(c - 'a' + 'A') : c; });
    root += record(name, {next, static_cast<std::uint32_t>(file.text.size()), false});
    content += whole_sectors(std::move(file.text));
    next = root_at + 1 + static_cast<std::uint32_t>(content.size() / sector);
  }
  CHECK_LE(root.size(), sector);
  return std::string(descriptor_at * sector, '\0') +
         whole_sectors(volume_descriptor(volume, next)) +
         whole_sectors({"\xFF"
                        "CD001\1",
                        7}) +
         whole_sectors(table_of_directories(iso_little_endian)) +
         whole_sectors(table_of_directories(iso_big_endian)) + whole_sectors(std::move(root)) +
         content;
}

std::string make_seed(const pb::Vm& vm, const std::string& instance_id, bool has_links) {
  const auto& wanted = vm.spec().first_boot();
  json about{{"instance-id", instance_id},
             {"local-hostname", wanted.hostname().empty() ? vm.spec().name() : wanted.hostname()}};
  if (!wanted.ssh_keys().empty())
    about["public-keys"] = std::vector(wanted.ssh_keys().begin(), wanted.ssh_keys().end());
  std::vector<iso_file> files{{"meta-data", json_text(about)}, {"user-data", user_data(wanted)}};
  if (has_links) add_network_config(vm, files);
  return make_iso("cidata", std::move(files));
}

}  // namespace blixard::vm
