#include "runtime/backups/archive/manifest.hpp"

#include <google/protobuf/util/json_util.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <charconv>
#include <filesystem>
#include <nlohmann/json.hpp>

#include "messages/domain/disk_as_vm.hpp"
#include "messages/domain/firmware.hpp"
#include "messages/domain/identity.hpp"
#include "messages/domain/pci_layout.hpp"
#include "messages/domain/vm_pending.hpp"
#include "messages/uuid.hpp"
#include "runtime/backups/archive/qcow2_file.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/text/hex.hpp"
#include "runtime/base/text/json_depth.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/units.hpp"

namespace blixard::archive {
namespace {

namespace fs = std::filesystem;
using json = nlohmann::ordered_json;

std::string in_directory_of(const std::string& file, const std::string& name) {
  return (fs::path(file).parent_path() / name).string();
}

/// Returns the name that the first releases used, web-data.qcow2, which can collide with another
/// VM's backup.
std::string legacy_path(const std::string& file, const std::string& disk) {
  const fs::path own(file);
  return in_directory_of(file, own.stem().string() + "-" + disk + own.extension().string());
}

// ---------------------------------------------------------------- serialising

json manifest_json(const manifest::file& f) {
  return {{"disk", fs::path(f.path).filename().string()},
          {"disk_bytes", f.disk_bytes},
          {"id", hex_digits(f.id)},
          {"bytes", f.bytes},
          {"sha256", hex_encode(f.sha256)}};
}

json manifest_json(const pb::Nic& nic) {
  json out{
      {"network", nic.network()}, {"address", nic.address()}, {"mac", hex_encode(nic.mac(), ":")}};
  if (nic.has_lan()) out["address6"] = nic.address6();  // a routed one follows from `address`
  return out;
}

json message_json(const google::protobuf::Message& message) {
  std::string text;
  google::protobuf::util::JsonPrintOptions how;
  how.preserve_proto_field_names = true;
  (void)google::protobuf::util::MessageToJsonString(message, &text, how);
  return json::parse(text);
}

// ---------------------------------------------------------------- parsing

/// Parse with the unordered type, because ordered_json searches all keys for each insertion.
using unordered = nlohmann::json;

std::string text_at(const unordered& j, const char* key) {
  const auto it = j.is_object() ? j.find(key) : j.end();
  return it != j.end() && it->is_string() ? it->get<std::string>() : std::string{};
}

std::uint64_t number_at(const unordered& j, const char* key) {
  const auto it = j.is_object() ? j.find(key) : j.end();
  return it != j.end() && it->is_number_unsigned() ? it->get<std::uint64_t>() : 0;
}

std::uint64_t id_at(const unordered& j, const char* key) {
  const auto text = text_at(j, key);
  std::uint64_t id = 0;
  std::from_chars(text.data(), text.data() + text.size(), id, 16);
  return id;
}

unordered list_at(const unordered& j, const char* key) {
  const auto it = j.find(key);
  return it != j.end() && it->is_array() ? *it : unordered::array();
}

bool parse_message(const unordered& j, google::protobuf::Message& into) {
  google::protobuf::util::JsonParseOptions how;
  how.ignore_unknown_fields = true;  // a newer release may have added fields
  return google::protobuf::util::JsonStringToMessage(j.dump(), &into, how).ok();
}

template <class Message>
bool parse_messages(const unordered& j, const char* key, std::vector<Message>& into) {
  return std::ranges::all_of(list_at(j, key), [&](const unordered& one) {
    return parse_message(one, into.emplace_back());
  });
}

manifest::file parse_file(const unordered& j, std::string path, std::string disk) {
  return {.disk = std::move(disk),
          .path = std::move(path),
          .disk_bytes = number_at(j, "disk_bytes"),
          .id = id_at(j, "id"),
          .bytes = number_at(j, "bytes"),
          .sha256 = hex_decode(text_at(j, "sha256"))};
}

/// Locates an attached disk by FILE's current name, or else by the name recorded in the manifest.
manifest::file parse_attached_disk(const unordered& j, const std::string& own,
                                   const std::string& disk) {
  auto out = parse_file(j, legacy_path(own, disk), disk);
  if (out.id == 0) return out;
  out.path = path_beside(own, disk, out.id);
  const auto recorded_name = fs::path(text_at(j, "disk")).filename().string();
  if (!own.empty() && !recorded_name.empty() && ::access(out.path.c_str(), F_OK) != 0)
    out.path = in_directory_of(own, recorded_name);
  return out;
}

pb::Restored parse_identity(const unordered& j) {
  pb::Restored out;
  out.set_uuid(uuid_of(text_at(j, "uuid")));
  if (j.contains("identity")) out.mutable_origin()->set_identity(uuid_of(text_at(j, "identity")));
  for (const auto& one : list_at(j, "nics")) {
    auto& nic = *out.add_nics();
    nic.set_network(text_at(one, "network"));
    nic.set_address(text_at(one, "address"));
    nic.set_address6(text_at(one, "address6"));
    auto mac = text_at(one, "mac");
    std::erase(mac, ':');
    nic.set_mac(hex_decode(mac));
  }
  return out;
}

// ---------------------------------------------------------------- checking files

/// In a backup from the first releases, another VM's backup may have overwritten an attached disk.
tl::expected<void, error> check_file_name(const manifest::file& f) {
  if (f.id != 0 || f.disk.empty() || ::access(manifest_of(f.path).c_str(), F_OK) != 0) return {};
  return unusable_backup(
      f.path + " held disk '" + f.disk + "', but the backup of another VM has overwritten it",
      "`image add NAME FILE` imports only the VM's own disk", errc::conflict);
}

tl::expected<void, error> check_file(const manifest::file& f) {
  struct stat info {};
  if (::stat(f.path.c_str(), &info) != 0) return tl::unexpected(system_error(f.path));
  const auto first = S_ISREG(info.st_mode) ? read_file(f.path, qcow2_head::bytes)
                                           : tl::expected<std::string, error>{};
  if (!first) return tl::unexpected(first.error());
  const auto head = qcow2_head_of(*first);
  if (!head)
    return unusable_backup(f.path + " is not a disk backup",
                           "create a backup with `backup create VM FILE`; import other disks with "
                           "`image add NAME FILE`");
  if (f.id != head->id || (f.disk_bytes != 0 && f.disk_bytes != head->disk_bytes))
    return unusable_backup(
        f.path + " and its manifest belong to different backups",
        "they were created or copied at different times: use files from the same backup",
        errc::conflict);
  const auto size = static_cast<std::uint64_t>(info.st_size);
  if (f.bytes == 0 || f.bytes == size) return check_file_name(f);
  return unusable_backup(f.path + " has " + std::to_string(size) + " bytes, but had " +
                             std::to_string(f.bytes) + " when it was created",
                         "it is incomplete: copy it again", errc::conflict);
}

}  // namespace

void record_vm(pb::Vm vm, manifest& to) {
  apply_pending_settings(vm);
  to.spec = vm.spec();
  to.was_running = vm.desired() != pb::DESIRED_STOPPED || vm.has_after_power_on();
  to.restored_ms = vm.restored_ms();
  to.is_disk = stands_for_disk(vm.id());
  to.had.set_uuid(vm.uuid());
  if (identity_of(vm) != vm.uuid()) to.had.mutable_origin()->set_identity(identity_of(vm));
  *to.had.mutable_nics() = vm.nics();
  to.had.set_uses_4k_blocks(vm.has_4k_blocks());
  to.had.set_stack(vm.meta().stack());
  if (!to.is_disk) *to.had.mutable_layout() = pci_layout_of(vm);
  for (const auto& disk : vm.disks()) {
    auto& one = *to.had.add_disks();
    one.set_name(disk.name());
    one.set_pool(disk.pool());
    one.set_is_protected(disk.is_protected());
    one.set_skips_backup(disk.skips_backup());
    if (disk.has_io()) *one.mutable_io() = disk.io();
    if (!disk.meta().stack().empty()) one.mutable_meta()->set_stack(disk.meta().stack());
  }
}

std::string manifest_of(const std::string& path) { return path + ".json"; }

std::string path_beside(const std::string& file, const std::string& disk, std::uint64_t id) {
  const fs::path own(file);
  return in_directory_of(
      file, own.stem().string() + "." + disk + "." + hex_digits(id) + own.extension().string());
}

std::string text_of(const manifest& m) {
  json out{{"backup", m.has_layers ? 2 : 1},  {"vm", m.spec.name()},
           {"taken", format_utc(m.taken_ms)}, {"frozen", m.frozen},
           {"uuid", uuid_text(m.had.uuid())}, {"nics", json::array()}};
  if (m.had.has_origin()) out["identity"] = uuid_text(identity_of(m.had));
  out["stopped"] = m.stopped;
  out["blixard"] = m.provenance.blixard();
  out["qemu"] = m.provenance.qemu();
  if (m.provenance.replicas_differed()) out["unequal"] = true;
  if (m.cluster != 0) out["cluster"] = hex_digits(m.cluster);
  for (const auto& nic : m.had.nics()) out["nics"].push_back(manifest_json(nic));
  out.update(manifest_json(m.files.front()));
  out["attached"] = json::array();
  for (const auto& f : m.files) {
    if (f.disk.empty()) continue;
    json one{{"name", f.disk}};
    one.update(manifest_json(f));
    out["attached"].push_back(std::move(one));
  }
  if (!m.omitted_disks.empty()) out["omitted_disks"] = m.omitted_disks;
  out["spec"] = message_json(m.spec);
  if (m.had.has_uses_4k_blocks()) out["4k_blocks"] = m.had.uses_4k_blocks();
  for (const auto& disk : m.had.disks()) out["disk_settings"].push_back(message_json(disk));
  if (m.had.has_layout()) out["pci_layout"] = message_json(m.had.layout());
  if (!m.had.stack().empty()) out["stack"] = m.had.stack();
  if (!m.was_running) out["running"] = false;
  if (m.restored_ms != 0) out["restored_ms"] = m.restored_ms;
  if (m.is_disk) out["unattached"] = true;
  for (const auto& network : m.networks) out["networks"].push_back(message_json(network));
  for (const auto& rule : m.rules) out["rules"].push_back(message_json(rule));
  for (const auto& service : m.services) out["services"].push_back(message_json(service));
  return out.dump(2) + "\n";
}

tl::expected<manifest, error> read_manifest(const std::string& path) {
  if (::access(path.c_str(), F_OK) != 0 && errno == ENOENT &&
      ::access(manifest_of(path).c_str(), F_OK) != 0)
    return unusable_backup("there is no file " + path, {}, errc::not_found);
  return parse_manifest(read_file(manifest_of(path)).value_or(""), path);
}

tl::expected<manifest, error> parse_manifest(std::string_view text, const std::string& path) {
  const auto j = unordered::parse(nests_too_deeply(text) ? "" : text, nullptr, false);
  if (!j.is_object() || !j.contains("spec"))
    return unusable_backup(manifest_of(path) + " is missing, or does not contain the VM's settings",
                           "`image add NAME FILE` imports only the disk", errc::not_found);
  manifest out;
  std::vector<pb::Disk> disks;
  if (!parse_message(j["spec"], out.spec) || !parse_messages(j, "disk_settings", disks) ||
      !parse_messages(j, "networks", out.networks) || !parse_messages(j, "rules", out.rules) ||
      !parse_messages(j, "services", out.services))
    return unusable_backup(manifest_of(path) + " does not describe a VM");
  out.taken_ms = parse_utc(text_at(j, "taken")).value_or(0);
  out.has_layers = number_at(j, "backup") == 2;
  out.was_running = !j.contains("running") || j["running"] != false;
  out.restored_ms = static_cast<std::int64_t>(number_at(j, "restored_ms"));
  out.is_disk = j.contains("unattached") && j["unattached"] == true;
  out.stopped = j.contains("stopped") && j["stopped"] == true;
  out.provenance.set_blixard(text_at(j, "blixard"));
  out.provenance.set_qemu(text_at(j, "qemu"));
  out.provenance.set_replicas_differed(j.contains("unequal") && j["unequal"] == true);
  out.cluster = id_at(j, "cluster");
  out.had = parse_identity(j);
  out.had.mutable_disks()->Assign(disks.begin(), disks.end());
  if (j.contains("4k_blocks")) out.had.set_uses_4k_blocks(j["4k_blocks"] == true);
  out.had.set_stack(text_at(j, "stack"));
  if (j.contains("pci_layout") && !(parse_message(j["pci_layout"], *out.had.mutable_layout()) &&
                                    is_valid_layout(out.had.layout())))
    return unusable_backup(manifest_of(path) + " has invalid PCI addresses");
  for (const auto& one : list_at(j, "omitted_disks"))
    if (one.is_string() && is_dns_label(one.get<std::string>()))
      out.omitted_disks.push_back(one.get<std::string>());
  out.files.push_back(parse_file(j, path, {}));
  for (const auto& one : list_at(j, "attached")) {
    const auto disk = text_at(one, "name");
    const bool is_duplicate = std::ranges::count(out.files, disk, &manifest::file::disk) != 0;
    if ((!is_dns_label(disk) && disk != firmware_disk_name) || is_duplicate ||
        disk == out.spec.name())
      return unusable_backup(manifest_of(path) + " has an invalid name for an attached disk");
    out.files.push_back(parse_attached_disk(one, path, disk));
  }
  return out;
}

tl::expected<void, error> check_files(const manifest& m) {
  for (const auto& f : m.files)
    if (auto ok = check_file(f); !ok) return ok;
  return {};
}

void remove_files_of(const manifest& former, const manifest& now) {
  for (const auto& f : former.files) {
    const bool stays =
        std::ranges::find(now.files, f.path, &manifest::file::path) != now.files.end();
    if (f.id == 0 || f.disk.empty() || stays) continue;
    const auto head = qcow2_head_of(read_file(f.path, qcow2_head::bytes).value_or(""));
    if (head && head->id == f.id) ::unlink(f.path.c_str());
  }
}

tl::unexpected<error> unusable_backup(std::string message, std::string_view hint, errc code) {
  return tl::unexpected(make_error(code, std::move(message), std::string(hint)));
}

}  // namespace blixard::archive
