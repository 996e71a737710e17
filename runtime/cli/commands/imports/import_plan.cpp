#include "runtime/cli/commands/imports/import_plan.hpp"

#include <algorithm>
#include <cstdint>
#include <set>
#include <string_view>
#include <utility>

#include "messages/disk_serial.hpp"
#include "messages/domain/firmware.hpp"
#include "messages/domain/identity.hpp"
#include "messages/domain/networks.hpp"
#include "messages/domain/pci_layout.hpp"
#include "messages/domain/vm_defaults.hpp"
#include "messages/limits.hpp"
#include "runtime/backups/archive/manifest.hpp"
#include "runtime/base/text/derived_name.hpp"
#include "runtime/base/text/hex.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/vm/first_boot.hpp"
#include "runtime/cli/commands/vm/vm_flags.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/imports/text.hpp"

namespace blixard::cli {
namespace {

using report_row = pb::ImportReport::Row;

// Defaults for a source that is only a disk, without a description of its VM.
constexpr std::uint64_t default_import_vcpus = 2;
constexpr std::uint64_t default_import_memory_bytes = 2 * limits::GiB;

/// Converts a name to a DNS label: "Web Server (old)" becomes "web-server-old".
std::string to_dns_label(std::string_view text) {
  constexpr std::size_t longest = 55;  // leaves space for the "-diskN" suffix
  std::string out;
  for (const char c : imports::lower(text)) {
    const bool fits = (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9');
    if (fits || (!out.empty() && out.back() != '-')) out.push_back(fits ? c : '-');
  }
  out.resize(std::min(out.size(), longest));
  return out.substr(0, out.find_last_not_of('-') + 1);
}

pb::Firmware firmware_for(imports::firmware was) {
  switch (was) {
    case imports::firmware::bios:
      return pb::FIRMWARE_BIOS;
    case imports::firmware::uefi:
      return pb::FIRMWARE_UEFI;
    case imports::firmware::secure:
      return pb::FIRMWARE_SECURE;
    case imports::firmware::unspecified:
      break;
  }
  return pb::FIRMWARE_UNKNOWN;
}

class import_planner {
 public:
  import_planner(const invocation& i, const imports::source& from)
      : inv_(i), from_(from), source_vm_(from.vm), spec_(out_.spec) {}

  tl::expected<import_plan, error> plan() {
    import_description();
    import_seed();
    const auto described = spec_;
    auto flags = inv_;
    // In fill_spec(), --os applies the defaults for a new Windows installation.
    flags.flags.erase("--os");
    const auto ok = build::fill_spec(flags, spec_, spec_kind::new_vm).and_then([&] {
      return check_cloud_init_files(flags, spec_);
    });
    if (!ok) return tl::unexpected(ok.error());
    out_.report.set_name(spec_.name());
    out_.report.set_source(std::string{source_vm_.kind});
    if (!is_dns_label(spec_.name()))
      problem({"'" + source_vm_.name + "' cannot be converted to a valid VM name",
               "specify a NAME after the file"});
    report_machine(described);
    import_identity();
    import_nics();
    import_disks();
    import_limits();
    // The cluster refuses more NICs, and placing them would take cubic time.
    if (spec_.os() != pb::OS_WINDOWS && spec_.nics_size() <= nics_max)
      report_device_names(keep_nic_names());
    for (const auto& r : source_vm_.remarks)
      add_row(r.is_lost ? report_row::LOST : report_row::TRANSLATED, r.what, r.was, r.becomes);
    for (const auto& p : source_vm_.problems) problem(p);
    auto& rows = *out_.report.mutable_rows();
    std::stable_sort(rows.pointer_begin(), rows.pointer_end(),
                     [](const auto* a, const auto* b) { return a->fate() < b->fate(); });
    return std::move(out_);
  }

 private:
  void add_row(report_row::Fate outcome, const std::string& what, const std::string& was,
               const std::string& becomes) {
    auto& r = *out_.report.add_rows();
    r.set_fate(outcome);
    r.set_what(what);
    r.set_was(was);
    r.set_becomes(becomes);
  }
  /// Adds a report row: TAKEN if the value is unchanged, otherwise TRANSLATED. `was` is empty if
  /// the source does not specify the value.
  void add_comparison_row(const std::string& what, const std::string& was,
                          const std::string& becomes) {
    add_row(was == becomes ? report_row::TAKEN : report_row::TRANSLATED, what,
            was.empty() ? "not specified" : was, becomes);
  }
  void problem(const imports::problem& p) {
    if (p.is_acceptable && inv_.has("--accept-loss"))
      return add_row(report_row::LOST, "accepted", p.message, "");
    auto& added = *out_.report.add_problems();
    added.set_message(p.message);
    added.set_hint(p.hint);
    added.set_acceptable(p.is_acceptable);
  }

  void import_description() {
    spec_.set_name(inv_.arg(1).empty() ? to_dns_label(source_vm_.name) : std::string{inv_.arg(1)});
    spec_.set_tenant(build::tenant_of(inv_));
    spec_.set_backend(pb::BACKEND_QEMU);
    spec_.set_desired(pb::DESIRED_STOPPED);
    spec_.set_boots_own_disk(true);
    spec_.set_vcpus(static_cast<std::uint32_t>(
        source_vm_.vcpus == 0 ? default_import_vcpus
                              : std::min<std::uint64_t>(source_vm_.vcpus, UINT32_MAX)));
    spec_.set_memory_bytes(source_vm_.memory_bytes == 0 ? default_import_memory_bytes
                                                        : source_vm_.memory_bytes);
    spec_.set_firmware(firmware_for(source_vm_.firmware_type));
    spec_.set_tpm(source_vm_.has_tpm);
    spec_.set_watchdog(source_vm_.has_watchdog);
    spec_.set_is_protected(source_vm_.is_protected);
    const auto os = inv_.value("--os");
    if (os ? *os == "windows" : source_vm_.is_windows) spec_.set_os(pb::OS_WINDOWS);
    if (const auto order = source_vm_.start_order; order != 0) {
      // VMs without an order start last, and keep the default priority.
      spec_.set_priority(static_cast<std::uint32_t>(std::max<std::uint64_t>(
          default_priority + 1, 1000 - std::min<std::uint64_t>(order, 1000))));
      add_row(report_row::TRANSLATED, "startup", "order=" + std::to_string(order),
              "--priority " + std::to_string(spec_.priority()));
    }
    for (const auto& tag : std::set(source_vm_.tags.begin(), source_vm_.tags.end())) {
      if (tag == "notes") continue;
      auto& label = *spec_.add_labels();
      label.set_key(tag);
      label.set_value("yes");
      add_row(report_row::TRANSLATED, "tag", tag, "label " + tag + "=yes");
    }
    if (source_vm_.notes.empty()) return;
    auto& notes = *spec_.add_labels();
    notes.set_key("notes");
    notes.set_value(source_vm_.notes);
    std::ranges::replace(*notes.mutable_value(), '\n', ' ');
    add_row(report_row::TAKEN, "notes", notes.value(), "label `notes`");
  }

  /// Takes cloud-init's settings from an export. The guest would run its user data again.
  void import_seed() {
    if (source_vm_.seed_manifest.empty()) return;
    const auto exported = archive::parse_manifest(from_.seed_manifest, {});
    if (!exported)
      return add_row(report_row::LOST, "cloud-init seed", "", "the export's .json file is missing");
    auto& wanted = *spec_.mutable_first_boot() = exported->spec.first_boot();
    add_row(report_row::TRANSLATED, "cloud-init seed", "",
            "a new instance, with new SSH host keys");
    if (!std::exchange(*wanted.mutable_user_data(), {}).empty())
      add_row(report_row::LOST, "user data", "", "to run it again, add --user-data");
    if (!wanted.network_config().empty()) return;
    const auto& was = exported->had;
    const auto& layout = exported->had.layout();
    for (auto& card : source_vm_.cards)
      for (int n = 0; n < std::min(was.nics_size(), layout.nics_size()); ++n)
        if (was.nics(n).mac() == card.mac) card.name = interface_name_of(layout.nics(n));
  }

  void report_machine(const pb::VmSpec& described) {
    add_comparison_row("name", source_vm_.name, spec_.name());
    add_comparison_row("processors", source_vm_.vcpus == 0 ? "" : std::to_string(source_vm_.vcpus),
                       std::to_string(spec_.vcpus()));
    add_comparison_row("memory",
                       source_vm_.memory_bytes == 0 ? "" : format_size(source_vm_.memory_bytes),
                       format_size(spec_.memory_bytes()));
    const auto name = [](const pb::VmSpec& s, const char* unspecified) {
      return std::string{s.firmware() == pb::FIRMWARE_UNKNOWN ? unspecified : firmware_name(s)};
    };
    add_comparison_row("firmware", name(described, ""), name(spec_, "detected from the disk"));
    if (source_vm_.is_protected)
      add_comparison_row("protection", "on", spec_.is_protected() ? "on" : "off");
    if (spec_.watchdog()) add_row(report_row::TAKEN, "watchdog", "", "resets a hung guest");
    if (spec_.os() == pb::OS_WINDOWS)
      add_row(report_row::TRANSLATED, "system", "Windows", "--os windows");
    else
      add_row(report_row::TRANSLATED, "drivers", "",
              source_vm_.is_os_known || inv_.has("--os")
                  ? "virtio, for disks and NICs"
                  : "virtio, for disks and NICs; if the guest is Windows, add --os windows");
  }

  void import_identity() {
    const bool is_known = is_machine_uuid(source_vm_.uuid);
    if (spec_.uuid().empty() && is_known && !inv_.has("--new-identity"))
      spec_.set_uuid(source_vm_.uuid);
    add_comparison_row("UUID", is_known ? uuid_text(source_vm_.uuid) : "",
                       spec_.uuid().empty() ? "generated" : uuid_text(spec_.uuid()));
  }

  void import_nics() {
    if (!source_vm_.cards.empty() && !inv_.has("--network"))
      problem({"no network is specified for the VM's NICs",
               "add one --network for each NIC: bridge:NAME for a LAN of the hosts, where static "
               "addresses keep working, or default for the cluster's network"});
    if (source_vm_.cards.empty() && !inv_.has("--network")) {
      // Every VM has a NIC. One that was described without any must not gain access to a network.
      const bool had_none = source_vm_.kind != "disk";
      if (had_none && spec_.disconnected().empty()) spec_.add_disconnected("default");
      add_row(report_row::TRANSLATED, "network", had_none ? "none" : "not specified",
              had_none ? "a disconnected NIC" : "default");
    }
    for (int n = 0; const auto& card : source_vm_.cards) {
      const auto what = "NIC " + std::to_string(++n);
      const auto was = card.network.empty()
                           ? card.model
                           : card.model + (card.model.empty() ? "on " : " on ") + card.network;
      if (inv_.has("--network") && n > spec_.nics_size()) {
        add_row(report_row::LOST, what, was, "no --network for this NIC");
        continue;
      }
      pb::NicSpec unplaced;
      auto& nic = n <= spec_.nics_size() ? *spec_.mutable_nics(n - 1) : unplaced;
      if (nic.mac().empty() && mac_problem(card.mac).empty() && !inv_.has("--new-identity"))
        nic.set_mac(card.mac);
      add_row(report_row::TRANSLATED, what, was,
              nic.network().empty() ? "?" : "on " + nic.network());
      if (!card.is_connected) {
        add_row(report_row::TAKEN, "link of " + what, "disconnected", "disconnected");
        if (n <= spec_.nics_size()) spec_.add_disconnected(nic.network());
      }
      const auto* generated = card.mac.empty() && !inv_.has("--new-identity")
                                  ? "generated: if the guest's settings have the old one, add --mac"
                                  : "generated";
      add_comparison_row("MAC of " + what, hex_encode(card.mac, ":"),
                         nic.mac().empty() ? generated : hex_encode(nic.mac(), ":"));
      for (const auto& text : card.addresses) import_address(text, n - 1, nic);
    }
  }

  /// A --nic-name also corrects the names that are assumed for the NICs after it.
  void shift_assumed_names() {
    const auto given = inv_.values("--nic-name");
    std::string next;
    for (std::size_t n = 0; n < source_vm_.cards.size(); ++n) {
      auto& card = source_vm_.cards[n];
      if (!card.is_name_assumed) continue;
      if (!next.empty()) card.name = next;
      next = imports::vmware_nic_after(n < given.size() ? given[n] : card.name);
    }
  }

  /// Returns the NICs as the guest will see them. `--check` may have no --network yet.
  pb::PciLayout keep_nic_names() {
    shift_assumed_names();
    pb::Vm vm;
    *vm.mutable_spec() = spec_;
    vm.mutable_spec()->set_disk_bytes(1);
    const auto& cards = source_vm_.cards;
    const int count = inv_.has("--network") ? spec_.nics_size() : static_cast<int>(cards.size());
    for (int n = 0; n < std::max(count, 1); ++n) {
      auto name = n < spec_.nics_size() ? spec_.nics(n).name() : "";
      const auto was = card_at(n).name;
      if (name.empty() && is_nic_name(was) &&
          std::ranges::count(spec_.nics(), was, &pb::NicSpec::name) == 0)
        name = was;
      if (n < spec_.nics_size()) spec_.mutable_nics(n)->set_name(name);
      auto& nic = *vm.add_nics();
      nic.set_name(is_nic_name(name) ? name : "");
      if (n >= spec_.nics_size() || !spec_.nics(n).network().starts_with(bridge_prefix))
        nic.set_address(std::string{from_range});  // the cluster assigns one
    }
    return pci_layout_of(vm);
  }

  [[nodiscard]] imports::described_card card_at(int n) const {
    return n < std::ssize(source_vm_.cards) ? source_vm_.cards[static_cast<std::size_t>(n)]
                                            : imports::described_card{};
  }

  void report_nic_name(int n, const std::string& name) {
    const auto what = "name of NIC " + std::to_string(n + 1);
    const auto card = card_at(n);
    const auto was = card.name.empty() || card.is_name_assumed ? "not specified" : card.name;
    if (name == was || n < std::ssize(inv_.values("--nic-name")))
      add_comparison_row(what, was, name);
    else if (name == card.name)
      add_row(report_row::TRANSLATED, what, was,
              name + " is assumed; if the guest has another, " +
                  (inv_.has("--nic-name") || name != "ens192" ? "" : "such as ens160, ") +
                  "add --nic-name");
    else if (card.name.empty())
      add_row(report_row::TRANSLATED, what, was,
              name + ": if the guest's settings have another name, add --nic-name");
    else
      add_row(report_row::LOST, what, was,
              name + ": before the export, match the NIC by MAC address in the guest");
  }

  /// Linux names its devices after the hardware, which changes.
  void report_device_names(const pb::PciLayout& layout) {
    const bool is_named_by_seed = spec_.first_boot().network_config().empty();
    for (int n = 0; const auto& nic : layout.nics())
      report_nic_name(n++, is_named_by_seed ? interface_name_of(nic) : predictable_name_of(nic));
    add_row(report_row::TRANSLATED, "/dev/disk/by-id", "",
            "other names: mount by UUID in the guest");
  }

  void import_address(const std::string& text, int place, const pb::NicSpec& nic) {
    const auto address = parse_ip(text.substr(0, text.find('/'))).value_or(ip_address{});
    const auto what =
        std::string{address.is_6 ? "IPv6" : "IPv4"} + " of NIC " + std::to_string(place + 1);
    if (const auto& given = address.is_6 ? nic.address6() : nic.address(); !given.empty())
      return add_row(report_row::TRANSLATED, what, text, given + ": set it in the guest");
    if (inv_.has("--new-identity"))
      return add_row(report_row::LOST, what, text, "still set in the guest: change it there");
    add_row(report_row::LOST, what, text, "stays in the guest, but its network has no such subnet");
    if (place < spec_.nics_size()) out_.addresses.push_back({place, address, what});
  }

  void add_files(const imports::source_disk& disk, pb::ForeignDisk& to) {
    for (const auto& extent : disk.extents) {
      auto& planned_extent = *to.add_extents();
      planned_extent.set_bytes(extent.bytes);
      for (const auto& layer : extent.layers) {
        // Several disks may share a backing file, which is uploaded only once.
        const auto same = std::ranges::find_if(out_.files, [&](const imports::layer& other) {
          return other.file.path == layer.file.path && other.file.offset == layer.file.offset;
        });
        auto& file = *planned_extent.add_layers();
        file.set_place(static_cast<std::uint32_t>(same - out_.files.begin()));
        file.set_format(layer.format);
        if (same != out_.files.end()) continue;
        out_.files.push_back(layer);
        out_.report.set_upload_bytes(out_.report.upload_bytes() + layer.file.bytes);
      }
    }
  }

  /// The guest finds an attached disk by its name, in /dev/disk/by-id. Disks count from 1.
  [[nodiscard]] std::string name_of_disk(int n) const {
    const auto& had = source_vm_.disks.at(static_cast<std::size_t>(n - 1)).exported_name;
    if (is_dns_label(had) && !inv_.has("--new-identity")) return had;
    const auto word = [](auto number) { return "disk" + std::to_string(number); };
    const auto count = source_vm_.disks.size();
    // Serial numbers are cut at the end, where the disks' numbers would be lost.
    return count > 2 && derived_name(spec_.name(), word(count)).size() > serial_max_bytes
               ? derived_name(word(n), spec_.name())
               : derived_name(spec_.name(), word(n));
  }

  void import_disks() {
    for (int n = 0; const auto& disk : from_.disks) {
      auto& to = *out_.disks.add_disks();
      if (++n > 1) to.set_name(name_of_disk(n));
      const auto before = out_.files.size();
      add_files(disk, to);
      const auto files = out_.files.size() - before;
      if (disk.extents.empty()) continue;
      add_row(report_row::TAKEN, "disk " + std::to_string(n),
              (files == 0 ? "empty" : disk.name) +
                  (files > 1 ? " in " + std::to_string(files) + " files" : ""),
              format_size(disk.bytes()) + (n == 1 ? ", system disk" : ", " + to.name()));
      const auto& layers = disk.extents.front().layers;
      for (std::size_t below = 1; below < layers.size(); ++below)
        add_row(report_row::TRANSLATED, "base of disk " + std::to_string(n),
                layers[below].file.name, "merged into that disk");
    }
    if (out_.files.empty() && source_vm_.problems.empty())
      problem({"all of the VM's disks are empty", "see `help vm create`"});
    if (from_.variables && is_uefi(spec_)) {
      add_files(*from_.variables, *out_.disks.mutable_variables());
      add_row(report_row::TAKEN, "UEFI variables", from_.variables->name, "including boot entries");
    }
    if (from_.tpm && spec_.tpm()) {
      add_files(*from_.tpm, *out_.disks.mutable_tpm());
      add_row(report_row::TAKEN, "TPM", from_.tpm->name,
              "including keys; BitLocker may still ask for its recovery key");
    } else if (source_vm_.has_tpm) {
      add_row(report_row::LOST, "TPM", "stored keys", spec_.tpm() ? "an empty TPM" : "none");
    }
  }

  /// Converts I/O limits. The source has a limit for each disk; the imported disks share the sum of
  /// these limits.
  void import_limits() {
    const auto sum = [&](std::uint64_t imports::described_disk::*limit, const char* what) {
      std::uint64_t all = 0;
      bool each = true;
      for (const auto& disk : source_vm_.disks) {
        all += std::min<std::uint64_t>(disk.*limit, limits::GiB << 10U);
        each = each && disk.*limit != 0;
      }
      if (all != 0 && !each)
        add_row(report_row::LOST, what, "limit on some disks", "see `help disk set`");
      return each ? all : 0;
    };
    const auto outcome = source_vm_.disks.size() == 1 ? report_row::TAKEN : report_row::TRANSLATED;
    if (const auto all = sum(&imports::described_disk::iops, "IOPS");
        all != 0 && !spec_.io().has_iops()) {
      spec_.mutable_io()->set_iops(all);
      add_row(outcome, "IOPS", std::to_string(all), "shared by all disks");
    }
    if (const auto all = sum(&imports::described_disk::bandwidth, "bandwidth");
        all != 0 && !spec_.io().has_bandwidth()) {
      spec_.mutable_io()->set_bandwidth(all);
      add_row(outcome, "bandwidth", format_size(all) + "/s", "shared by all disks");
    }
  }

  const invocation& inv_;
  const imports::source& from_;
  imports::description source_vm_;
  import_plan out_;
  pb::VmSpec& spec_;
};

}  // namespace

tl::expected<import_plan, error> plan_import(const invocation& i, const imports::source& from) {
  return import_planner{i, from}.plan();
}

void keep_addresses(import_plan& plan, const pb::NetworkItems& networks) {
  for (const auto& [place, address, what] : plan.addresses) {
    auto& nic = *plan.spec.mutable_nics(place);
    const auto lan = std::ranges::find(networks.items(), nic.network(), &pb::Network::name);
    if (lan == networks.items().end() || !is_lan(*lan)) continue;
    const auto subnet = parse_prefix(subnet_of(*lan, address.is_6));
    if (!subnet || !subnet->has(address)) continue;
    *(address.is_6 ? nic.mutable_address6() : nic.mutable_address()) = to_text(address);
    for (auto& row : *plan.report.mutable_rows())
      if (row.what() == what) {
        row.set_fate(report_row::TAKEN);
        row.set_becomes(row.was());
      }
  }
}

}  // namespace blixard::cli
