// Parses Proxmox's /etc/pve/qemu-server/ID.conf, or the output of `qm config ID`. Lines have the
// form `key: value,option=...`. Comments are the VM's notes, and snapshots start at the first
// [section].
#include <algorithm>
#include <cmath>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "runtime/base/text/ip_address.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/imports/description.hpp"
#include "runtime/imports/text.hpp"

namespace blixard::imports {
namespace {

constexpr std::string_view off_by_default =
    "numa template freeze tdf cpulimit autostart keephugepages";

/// Returns an option from a list such as "a,key=value". With `is_default_key`, a value without a
/// key also matches.
std::string_view option_of(std::string_view value, std::string_view key,
                           bool is_default_key = false) {
  for (const auto part : split(value, ',')) {
    const auto equals = part.find('=');
    if (equals == part.npos ? is_default_key : part.substr(0, equals) == key)
      return part.substr(equals + 1);
  }
  return {};
}

std::string_view volume_id_of(std::string_view value) {
  const auto id = option_of(value, "file", true);
  return id.empty() ? option_of(value, "volume") : id;
}

/// Describes a volume such as "local-lvm:vm-104-disk-0", "local:104/vm-104-disk-0.qcow2" or a path.
/// Treats the storage as a directory name, because two storages can both contain vm-104-disk-0. The
/// format follows from the name of the file that is found, which may be a copy of the volume.
described_file volume_of(const std::string& slot, std::string_view value) {
  const auto volume = volume_id_of(value);
  std::string name{volume};
  if (const auto colon = name.find(':'); colon != name.npos && !name.starts_with('/'))
    name[colon] = '/';
  const auto extracted = "disk-drive-" + slot;  // its name in an extracted backup
  return {.names = {name, name + ".raw", name + ".qcow2", extracted + ".raw",
                    extracted + "-backup.raw"},
          .format = std::string{by_suffix},
          .hint = "on the Proxmox host, `pvesm path " + as_utf8(volume) + "` shows its location"};
}

class proxmox_reader {
 public:
  explicit proxmox_reader(std::string_view text) {
    std::string snapshots;
    std::string pending;
    std::string section;
    for (const auto line : split(text, '\n')) {
      if (line.starts_with("#qmdump#")) continue;
      if (line.starts_with('[')) section = lower(line);
      const bool is_current_config = section.empty();
      const auto colon = line.find(':');
      if (line.starts_with('[') && section != "[pending]" && colon == line.npos)
        snapshots += std::string{line} + " ";
      else if (section == "[pending]" && colon != line.npos)
        pending += std::string{line.substr(0, colon)} + " ";
      else if (is_current_config && line.starts_with('#'))
        out_.notes += unescaped(line.substr(1), '%') + "\n";
      else if (is_current_config && colon != line.npos)
        keys_[std::string{trimmed(line.substr(0, colon))}] = trimmed(line.substr(colon + 1));
    }
    if (!pending.empty())
      out_.report_dropped("pending changes", pending, "the current settings are imported");
    if (!snapshots.empty())
      out_.report_dropped("snapshots", snapshots,
                          "only the current state of the disks is imported");
  }

  [[nodiscard]] bool is_container() const { return keys_.contains("rootfs"); }

  description read() {
    out_.kind = "proxmox";
    out_.name = extract_value("name");
    out_.notes += unescaped(extract_value("description"), '%');
    const auto os = extract_value("ostype");
    out_.identify_os(os.starts_with('w') ? "windows" : os);  // such as w2k8 or wvista
    const auto sockets = std::min<std::uint64_t>(
        out_.number("sockets", extract_value("sockets", extract_value("smp", "1"))), 1024);
    out_.vcpus =
        out_.number("cores", extract_value("cores", "1"), std::max<std::uint64_t>(sockets, 1));
    if (keys_.contains("vcpus")) out_.vcpus = out_.number("vcpus", extract_value("vcpus"));
    out_.memory_bytes =
        out_.number("memory", option_of(extract_value("memory", "512"), "current", true), 1 << 20);
    const auto smbios = extract_value("smbios1");
    out_.set_uuid(option_of(smbios, "uuid"));
    report_options("smbios1", smbios, "uuid base64");
    out_.need_x86(extract_value("arch"));
    read_firmware();
    const auto boot = extract_value("boot");  // "order=net0;scsi0", or "ncd" before version 6.3
    auto boot_order = split(option_of(boot, "order"), ';');
    if (boot_order.empty() ? option_of(boot, "legacy", true).starts_with('n')
                           : boot_order.front().starts_with("net"))
      out_.lose_network_boot();
    boot_order.push_back(extract_value("bootdisk"));
    for (const auto& key : ordered_keys()) read_key(key, keys_.at(key));
    out_.order_disks(std::move(boot_order));
    return std::move(out_);
  }

 private:
  std::string_view extract_value(const std::string& key, std::string_view unspecified = {}) {
    const auto found = keys_.extract(key);
    return found ? found.mapped() : unspecified;
  }

  void read_firmware() {
    const auto variables = extract_value("efidisk0");
    const bool has_keys = option_of(variables, "pre-enrolled-keys") == "1";
    out_.firmware_type = extract_value("bios") != "ovmf" ? firmware::bios
                         : has_keys                      ? firmware::secure
                                                         : firmware::uefi;
    if (out_.firmware_type == firmware::bios && !variables.empty())
      out_.report_dropped("efidisk0", volume_id_of(variables), "a VM with a BIOS does not use it");
    else if (option_of(variables, "efitype") == "4m")
      out_.variables = volume_of("efidisk0", variables);
    const auto tpm = extract_value("tpmstate0");
    out_.has_tpm = !tpm.empty();
    if (option_of(tpm, "version") == "v2.0") out_.tpm_state = volume_of("tpmstate0", tpm);
  }

  /// Returns the remaining keys in natural order.
  [[nodiscard]] std::vector<std::string> ordered_keys() const {
    std::vector<std::string> out;
    out.reserve(keys_.size());
    for (const auto& each : keys_) out.push_back(each.first);
    std::ranges::sort(out, natural_less);
    return out;
  }

  void read_key(const std::string& key, std::string_view value) {
    const auto kind = without_number(key);
    if (kind == "args") out_.check_qemu_options(value);
    if (kind == "watchdog") report_options(key, value, "model action=reset");
    if (is_one_of(kind, "scsi virtio sata ide"))
      read_drive(key, value);
    else if (kind == "net")
      read_nic(value, key.substr(kind.size()));
    else if (kind == "ipconfig" && !static_addresses(key.substr(kind.size())).empty())
      return;                 // read with its NIC
    else if (kind == "vlan")  // Proxmox 1 lists the NICs of each bridge
      for (const auto card : split(value, ','))
        read_nic(std::string{card} + ",bridge=vmbr" + key.substr(kind.size()));
    else if (is_one_of(kind, "hostpci hostusb") || (kind == "usb" && !contains(value, "spice")))
      out_.lose_host_device(key + " " + std::string{value});
    else if (kind == "watchdog")
      out_.has_watchdog = true;
    else if (kind == "protection")
      out_.is_protected = value != "0";
    else if (kind == "tags")
      read_tags(value);
    else if (kind == "startup" && parse_unsigned(option_of(value, "order", true)))
      read_startup(value);
    else if (kind == "lock" || kind == "vmstate")
      out_.warn(
          "the VM is locked or suspended in Proxmox (" + key + ": " + std::string{value} + ")",
          "wait for the operation or resume the VM, then shut it down");
    else if (kind == "unused")
      out_.report_dropped(key, value, "the disk was not attached to the VM");
    else if (is_one_of(kind, "ciuser cipassword sshkeys ipconfig nameserver searchdomain cicustom"))
      // Omit the value, which may be secret.
      out_.report_dropped(key, "", "cloud-init has already applied it to the disk");
    else if (is_one_of(kind,
                       "scsihw machine cpu balloon agent vga serial tablet onboot rng vmgenid"))
      out_.translate(key, value, "Blixard's default");
    else if (!is_one_of(kind, "digest meta parent") &&
             !(value == "0" && is_one_of(kind, off_by_default)))
      out_.report_dropped(key, value);
  }

  void read_startup(std::string_view value) {
    out_.start_order = parse_unsigned(option_of(value, "order", true)).value_or(0);
    report_options("startup", value, "order");
  }

  void read_tags(std::string_view value) {
    constexpr std::size_t tags_max = 16;
    std::string all{value};
    std::ranges::replace_if(
        all, [](char c) { return c == ',' || c == ' '; }, ';');
    for (const auto tag : split(all, ';'))
      if (is_dns_label(lower(tag)) && out_.tags.size() < tags_max)
        out_.tags.push_back(lower(tag));
      else if (!tag.empty())
        out_.report_dropped("tag", tag, "it cannot be a label");
  }

  void read_drive(const std::string& slot, std::string_view value) {
    if (option_of(value, "media") == "cdrom" || contains(volume_id_of(value), "cloudinit"))
      return out_.lose_cd(volume_id_of(value));
    described_disk disk{.slot = as_utf8(slot), .file = volume_of(slot, value), .address = slot};
    if (option_of(value, "ro") == "1")
      out_.report_dropped("read-only", slot, "the imported disk is writable");
    if (option_of(value, "backup") == "0")
      out_.report_dropped("backup=0", slot, "a backup has all disks of a VM");
    if (option_of(value, "snapshot") == "1") out_.lose_transient_disk(slot);
    disk.iops = static_cast<std::uint64_t>(limit_of(value, "iops"));
    disk.bandwidth = static_cast<std::uint64_t>(std::round(limit_of(value, "mbps") * (1 << 20)));
    out_.disks.push_back(std::move(disk));
    report_options(slot, value,
                   "file volume size format media ro backup snapshot iops iops_rd iops_wr mbps "
                   "mbps_rd mbps_wr");
  }

  /// Reports the options of a device that are not in `known`.
  void report_options(const std::string& device, std::string_view value, std::string_view known) {
    for (const auto part : split(value, ',')) {
      const auto key = part.substr(0, part.find('='));
      if (is_one_of(key,
                    "cache aio discard iothread ssd detect_zeroes queues replicate werror rerror"))
        out_.translate("option of " + device, part, "Blixard's default");
      else if (key != part && !is_one_of(key, known) && !is_one_of(part, known))
        out_.report_dropped("option of " + device, part);
    }
  }

  /// Returns the combined read and write limit, or 0 if either direction is unlimited.
  double limit_of(std::string_view value, const std::string& key) {
    const auto of = [&](const char* which) {
      return parse_fraction(option_of(value, key + which), {0, 1e9}).value_or(0);
    };
    if (of("") > 0) return of("");
    if ((of("_rd") > 0) == (of("_wr") > 0)) return of("_rd") + of("_wr");
    out_.report_dropped("limit", key + (of("_rd") > 0 ? "_rd" : "_wr"),
                        "only a combined read and write limit is supported");
    return 0;
  }

  /// Parses "ip=192.0.2.5/24,gw=192.0.2.1,ip6=auto" for the NIC with this number.
  [[nodiscard]] std::vector<std::string> static_addresses(const std::string& number) const {
    std::vector<std::string> out;
    const auto config = keys_.find("ipconfig" + number);
    if (config == keys_.end() || !keys_.contains("net" + number)) return out;
    for (const auto* key : {"ip", "ip6"})
      if (const auto text = option_of(config->second, key);
          parse_ip(text.substr(0, text.find('/'))))
        out.push_back(as_utf8(text));
    return out;
  }

  /// The first six NICs are in slots 18 to 23, which a q35 has behind a bridge.
  [[nodiscard]] std::string name_of_nic(const std::string& number) const {
    const auto place = parse_unsigned(number, 5);
    const bool is_q35 = keys_.contains("machine") && contains(keys_.at("machine"), "q35");
    return place ? (is_q35 ? "enp6s" : "ens") + std::to_string(18 + *place) : "";
  }

  /// Parses "virtio=MAC,bridge=vmbr0,tag=20" or "model=virtio,macaddr=MAC,...".
  void read_nic(std::string_view value, const std::string& number = {}) {
    auto model = option_of(value, "model", true);
    auto mac = option_of(value, "macaddr");
    for (const auto part : split(value, ','))
      if (const auto equals = part.find('='); model.empty() && std::ranges::count(part, ':') == 5) {
        model = part.substr(0, equals);
        mac = part.substr(equals + 1);
      }
    std::string network{option_of(value, "bridge")};
    if (const auto tag = option_of(value, "tag"); !tag.empty())
      network += ", VLAN " + std::string{tag};
    out_.add_nic(mac, model, network, !is_one_of(option_of(value, "link_down"), "1 on yes true"));
    out_.cards.back().addresses = static_addresses(number);
    out_.cards.back().name = name_of_nic(number);
    if (const auto rate = option_of(value, "rate"); !rate.empty())
      out_.report_dropped("NIC limit", std::string{rate} + " MB/s");
    if (option_of(value, "firewall") == "1")
      out_.report_dropped("firewall", network, "see `help rule`");
    report_options("NIC " + std::to_string(out_.cards.size()), value,
                   "model macaddr bridge tag link_down rate firewall " + std::string{model});
  }

  std::map<std::string, std::string_view> keys_;
  description out_;
};

}  // namespace

tl::expected<description, error> read_proxmox(std::string_view text) {
  proxmox_reader reader{text};
  if (!reader.is_container()) return reader.read();
  return tl::unexpected(make_error(errc::unsupported, "describes a container, not a VM"));
}

}  // namespace blixard::imports
