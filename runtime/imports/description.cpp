#include "runtime/imports/description.hpp"

#include <algorithm>
#include <array>
#include <set>
#include <utility>

#include "runtime/base/text/machine_ids.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/imports/text.hpp"

namespace blixard::imports {
namespace {

constexpr std::size_t sentence_max_bytes = 600;
/// In the order in which VMware fills its slots. The disk controller usually has the first.
constexpr std::array<std::string_view, cards_max + 1> vmware_nic_names{
    "ens160", "ens192", "ens224", "ens256", "ens161", "ens193", "ens225", "ens257", "ens162"};

enum class syntax : std::uint8_t { none, xml, vmx, proxmox };

syntax syntax_of(std::string_view text) {
  if (trimmed(text).starts_with('<'))
    return contains(text, "Envelope") || contains(text, "<domain") ? syntax::xml : syntax::none;
  for (const auto line : split(text, '\n')) {
    const auto end = line.find_first_of("=:");
    if (end == std::string_view::npos) continue;
    const auto key = lower(trimmed(line.substr(0, end)));
    if (line[end] == '=' && is_one_of(key, "config.version virtualhw.version encryption.keysafe"))
      return syntax::vmx;
    if (line[end] == ':' && is_one_of(without_number(key), "ostype smbios scsi virtio sata ide"))
      return syntax::proxmox;
  }
  return syntax::none;
}

void add_remark(description& to, remark one) {
  if (to.remarks.size() == remarks_max)
    to.remarks.back() = {true, "more", "", "too many to list"};
  else
    to.remarks.push_back(std::move(one));
}

/// When the list is full, the last entry stays blocking if any of the merged problems is.
void add_problem(description& to, std::string_view message, std::string_view hint,
                 bool is_acceptable) {
  if (to.problems.size() == remarks_max)
    to.problems.back() = {"there are more problems", "",
                          is_acceptable && to.problems.back().is_acceptable};
  else
    to.problems.push_back(
        {as_utf8(message, sentence_max_bytes), as_utf8(hint, sentence_max_bytes), is_acceptable});
}

tl::expected<description, error> within_limits(description d) {
  if (d.disks.size() > disks_max)
    return tl::unexpected(
        make_error(errc::unsupported, "has " + std::to_string(d.disks.size()) +
                                          " disks, but an import supports at most " +
                                          std::to_string(disks_max)));
  for (; d.cards.size() > cards_max; d.cards.pop_back())
    d.report_dropped("network card", d.cards.back().network, "a VM can have at most 8");
  if (d.disks.empty())
    d.stop("the VM has no disk", "`help vm create` explains how to boot a VM from a CD");
  constexpr std::size_t notes_max_bytes = 900;  // a label holds at most 1 KiB
  d.name = as_utf8(trimmed(d.name));
  d.notes = as_utf8(trimmed(d.notes), notes_max_bytes);
  return d;
}

}  // namespace

void description::translate(std::string_view what, std::string_view was, std::string_view becomes) {
  add_remark(*this, {false, as_utf8(what), as_utf8(trimmed(was)), as_utf8(becomes)});
}

void description::report_dropped(std::string_view what, std::string_view was,
                                 std::string_view why) {
  add_remark(*this, {true, as_utf8(what), as_utf8(trimmed(was)), as_utf8(why)});
}

void description::stop(std::string_view message, std::string_view hint) {
  add_problem(*this, message, hint, false);
}

void description::warn(std::string_view message, std::string_view hint) {
  add_problem(*this, message, hint, true);
}

void description::need_x86(std::string_view architecture) {
  if (!architecture.empty() && !is_one_of(architecture, "x86_64 i386 i486 i586 i686") &&
      std::exchange(is_x86, false))
    stop("the VM's architecture is " + as_utf8(architecture) + ", but only x86_64 is supported",
         "");
}

void description::identify_os(std::string_view name) {
  const auto text = lower(trimmed(name));
  auto spaced = text;
  std::ranges::replace_if(
      spaced, [](char c) { return (c < 'a' || c > 'z') && (c < '0' || c > '9'); }, ' ');
  const auto words = split(spaced, ' ');
  if (words.empty()) return;
  const auto first = words.front();
  const bool is_arm = std::ranges::any_of(
      words, [](std::string_view word) { return is_one_of(word, "arm arm32 arm64 aarch64"); });
  if (is_arm) need_x86("ARM (" + as_utf8(trimmed(name), 40) + ")");
  if (!is_os_known && (first.starts_with("darwin") || first.starts_with("macos"))) note_macos();
  is_windows = is_windows || (first.starts_with("win") && !is_one_of(first, "wind windriver")) ||
               is_one_of(first, "longhorn longhorn64guest longhornguest whistler nt4") ||
               contains(text, "microsoft windows") || contains(text, "familyname='windows");
  const bool is_vague = first.starts_with("other") || first == "unknown";
  is_os_known = is_os_known || is_windows || !is_vague || contains(text, "linux");
}

void description::note_macos() {
  if (!std::exchange(is_macos, true))
    warn("the guest is macOS, which does not boot without Apple's firmware", "");
}

void description::order_disks(std::vector<std::string_view> boot_order) {
  const auto bus = [](const described_disk& d) {
    return std::string_view{d.address}.substr(0, d.address.find_first_of("0123456789"));
  };
  const auto position = [&](const described_disk& d) { return d.address.substr(bus(d).size()); };
  if (disks.empty() || disks.size() > disks_max) return;
  std::ranges::stable_sort(disks, [&](const described_disk& a, const described_disk& b) {
    constexpr std::string_view buses = "ide scsi virtio sata nvme";  // as firmware tries them
    return bus(a) == bus(b) ? natural_less(position(a), position(b))
                            : buses.find(bus(a)) < buses.find(bus(b));
  });
  const bool has_several_buses = bus(disks.front()) != bus(disks.back());
  bool is_specified = false;
  std::ranges::reverse(boot_order);
  for (const auto address : boot_order) {
    const auto disk = std::ranges::find(disks, address, &described_disk::address);
    if (disk == disks.end()) continue;
    std::rotate(disks.begin(), disk, disk + 1);
    is_specified = true;
  }
  if (is_specified || !has_several_buses) return;
  const auto lowest = std::ranges::min_element(disks, natural_less, position);
  std::rotate(disks.begin(), lowest, lowest + 1);
  translate("boot order", "not specified",
            disks.front().slot + " is assumed, unless only another disk is bootable");
}

void description::lose_network_boot() {
  report_dropped("network boot", "tried first", "the imported VM boots from its disk");
}

void description::lose_transient_disk(std::string_view disk) {
  report_dropped("non-persistent", disk, "the imported disk keeps its changes");
}

void description::refuse_large_sectors(std::string_view disk) {
  stop(std::string{disk} + " has 4,096-byte sectors, but only 512-byte sectors are supported",
       "in the source, copy its files to a disk with 512-byte sectors");
}

void description::check_qemu_options(std::string_view options) {
  if (contains(options, "isa-applesmc")) note_macos();  // Apple's system management controller
  constexpr std::string_view key = "logical_block_size";
  for (auto at = options.find(key); at != options.npos; at = options.find(key, at + 1))
    if (const auto rest = options.substr(at + key.size());
        !rest.starts_with("=512") && !rest.starts_with(",value=512"))
      return refuse_large_sectors("according to the QEMU options, a disk");
}

void description::lose_vmware_settings(const std::vector<std::string>& keys) {
  constexpr std::size_t row_bytes = 36;  // what the report's column shows
  // VMware's own bookkeeping, which fills most of a file.
  constexpr std::string_view internal =
      "pcibridge vmci hpet usb ehci usb_xhci svga vmotion migrate monitor numa powertype "
      "poweropinfo toolscripts toolsinstallmanager tools vmware vm vc uuid virtualhw config";
  std::set<std::string> names;
  for (const std::string_view key : keys) {
    const auto group = without_number(key.substr(0, key.find_first_of(".:")));
    names.insert(key.ends_with(".pcislotnumber") ? "*.pcislotnumber"
                 : is_one_of(group, internal)    ? std::string{group} + "*"
                                                 : std::string{key});
  }
  std::vector<std::string> rows;
  for (const auto& name : names)
    if (rows.empty() || rows.back().size() + name.size() >= row_bytes)
      rows.push_back(name);
    else
      rows.back() += " " + name;
  for (const auto& row : rows) report_dropped("other settings", row, "specific to VMware");
}

void description::name_vmware_nic(std::string_view slot) {
  constexpr std::uint64_t per_function = 1024;  // of the bridge, which adds one to the name
  const auto is_express = [](const described_card& card) {
    return is_one_of(lower(card.model), "vmxnet3 e1000e");
  };
  auto& card = cards.back();
  const auto number = amount(slot).value_or(0);
  card.is_name_assumed = number == 0 && is_express(card) && cards.size() <= cards_max;
  if (card.is_name_assumed)
    card.name =
        vmware_nic_names.at(static_cast<std::size_t>(std::ranges::count_if(cards, is_express)));
  if (number != 0)
    card.name = "ens" + std::to_string(number % per_function + number / per_function);
}

void description::lose_cd(std::string_view was) {
  report_dropped("CD drive", was, "see --cdrom in `help vm set`");
}

void description::lose_host_device(std::string_view was) {
  report_dropped("host device", was, "see --device in `help vm set`");
  warn("a passed-through host device cannot be imported: " + as_utf8(trimmed(was)),
       "a licence or a program may depend on it");
}

std::uint64_t description::number(std::string_view key, std::string_view text, std::uint64_t unit) {
  const auto value = amount(text, unit);
  if (!value)
    stop(std::string{key} + " is '" + as_utf8(trimmed(text)) + "', which is not a valid number",
         "correct the descriptor");
  return value.value_or(0);
}

void description::add_nic(std::string_view mac, std::string_view model, std::string_view network,
                          bool is_connected) {
  mac = trimmed(mac);
  cards.push_back(
      {parse_mac_bytes(mac), as_utf8(trimmed(model)), as_utf8(trimmed(network)), is_connected});
  if (!mac.empty() && cards.back().mac.empty())
    stop("'" + as_utf8(mac) + "' is not a MAC address", "correct the descriptor");
}

void description::set_uuid(std::string_view text) {
  text = trimmed(text);
  uuid = parse_uuid_bytes(text);
  if (!text.empty() && uuid.empty())
    stop("'" + as_utf8(text) + "' is not a UUID", "correct the descriptor");
}

void description::set_vmware_uuid(std::string_view text, std::uint64_t hardware_version) {
  constexpr std::uint64_t reads_backwards_from = 13;
  set_uuid(text);
  if (uuid.empty() || hardware_version < reads_backwards_from) return;
  for (const auto& [first, end] : {std::pair{0, 4}, std::pair{4, 6}, std::pair{6, 8}})
    std::reverse(uuid.begin() + first, uuid.begin() + end);
}

std::string vmware_nic_after(std::string_view name) {
  for (std::size_t i = 1; i < vmware_nic_names.size(); ++i)
    if (vmware_nic_names.at(i - 1) == name) return std::string{vmware_nic_names.at(i)};
  return {};
}

bool is_descriptor(std::string_view bytes) { return syntax_of(ascii_part(bytes)) != syntax::none; }

tl::expected<description, error> describe(std::string_view bytes, std::string_view vm) {
  if (bytes.size() > descriptor_max_bytes)
    return tl::unexpected(make_error(errc::invalid_argument, "is too large for a descriptor"));
  const auto text = decoded(bytes);
  if (!text) return tl::unexpected(text.error());
  switch (syntax_of(*text)) {
    case syntax::xml:
      return read_xml(*text, vm).and_then(within_limits);
    case syntax::vmx:
      return within_limits(read_vmx(*text));
    case syntax::proxmox:
      return read_proxmox(*text).and_then(within_limits);
    case syntax::none:
      break;
  }
  return tl::unexpected(
      make_error(errc::invalid_argument, "does not describe a VM",
                 "use an .ova, .ovf or .vmx file, a Proxmox .conf, a libvirt XML file, or a disk"));
}

}  // namespace blixard::imports
