#include "runtime/backups/archive/restore_plan.hpp"

#include <algorithm>
#include <vector>

#include "messages/domain/error_details.hpp"
#include "messages/domain/firmware.hpp"
#include "messages/domain/pools.hpp"
#include "messages/domain/restores.hpp"
#include "messages/domain/vm_defaults.hpp"
#include "messages/domain/vm_job.hpp"
#include "runtime/base/text/derived_name.hpp"
#include "runtime/base/text/hex.hpp"
#include "runtime/base/text/ipv4.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/sha256.hpp"
#include "runtime/base/text/text_table.hpp"

namespace blixard::archive {
namespace {

/// Replaces the VM's original addresses with those that the user has specified.
tl::expected<void, error> apply_address_overrides(const pb::RestoreWishes& options,
                                                  pb::VmCreate& create) {
  if (options.addresses().empty()) return {};
  auto& spec = *create.mutable_spec();
  if (spec.nics().empty()) spec.add_nics();
  if (options.addresses_size() > spec.nics_size())
    return unusable_backup("--ip is given more often than the VM has networks");
  for (auto& nic : *spec.mutable_nics()) nic.clear_address();
  for (int n = 0; n < options.addresses_size(); ++n)
    spec.mutable_nics(n)->set_address(options.addresses(n));
  create.mutable_restored()->add_insists(pb::VmSpec::kNicsFieldNumber);
  return {};
}

void apply_port_overrides(const pb::RestoreWishes& options, pb::VmCreate& create) {
  if (options.ports().empty()) return;
  create.mutable_spec()->clear_ports();
  for (const auto& wanted : options.ports()) {
    auto& port = *create.mutable_spec()->add_ports();
    port.set_host(wanted.host());
    port.set_guest(wanted.guest());
  }
  create.mutable_restored()->add_insists(pb::VmSpec::kPortsFieldNumber);
}

/// Gives a VM that is restored alone the checks of a site's restore. The state looks for the deny
/// rules. A VM that only goes back to its own cluster's backup keeps the rules that it has today.
void add_start_conditions(const manifest& m, const pb::RestoreWishes& options,
                          pb::VmCreate& create) {
  for (const auto& rule : m.rules)
    if (rule.deny() && (!options.replace() || m.cluster != 0))
      *create.mutable_restored()->add_denials() = rule;
  const bool is_copy = create.spec().name() != m.spec.name();
  if (m.cluster == 0 || m.is_disk || options.others_are_off() || is_copy) return;
  create.mutable_spec()->set_desired(pb::DESIRED_STOPPED);
  create.mutable_restored()->set_may_run_in(m.cluster);
}

/// Earlier releases recorded only how much of the disks was in each pool. Disks of equal size can
/// therefore change places.
void infer_pools(const manifest& m, pb::Restored& to) {
  constexpr std::size_t candidates_max = 15;
  for (int part = 0; part < std::min(m.spec.pool_bytes_size(), node_pools_max); ++part) {
    const auto& pool = m.spec.pool_bytes(part);
    const auto wanted = pool.bytes() - (pool.name() == m.spec.pool() ? m.spec.disk_bytes() : 0);
    std::vector<std::size_t> open;
    for (std::size_t i = 1; i < m.files.size() && open.size() < candidates_max; ++i)
      if (m.files[i].disk != firmware_disk_name && to.disks(static_cast<int>(i)).pool().empty())
        open.push_back(i);
    for (unsigned subset = 0; subset < 1U << open.size(); ++subset) {
      const auto has = [subset](std::size_t n) { return (subset >> n & 1U) != 0; };
      std::uint64_t bytes = 0;
      for (std::size_t n = 0; n < open.size(); ++n)
        bytes += has(n) ? m.files[open[n]].disk_bytes : 0;
      if (bytes != wanted) continue;
      for (std::size_t n = 0; n < open.size(); ++n)
        if (has(n)) to.mutable_disks(static_cast<int>(open[n]))->set_pool(pool.name());
      break;
    }
  }
}

/// Returns the VM's identity, with the settings of one disk for each file.
pb::Restored restored_of(const manifest& m) {
  pb::Restored out = m.had;
  out.clear_disks();
  for (const auto& file : m.files) {
    const auto had = std::ranges::find(m.had.disks(), file.disk, &pb::Disk::name);
    auto& disk = *out.add_disks() = had != m.had.disks().end() ? *had : pb::Disk{};
    disk.set_name(file.disk);
    if (file.disk.empty()) disk.set_pool(m.spec.pool());
  }
  if (m.had.disks().empty()) infer_pools(m, out);
  return out;
}

void apply_pool_override(const pb::RestoreWishes& options, pb::VmCreate& create) {
  if (options.pool().empty()) return;
  create.mutable_spec()->set_pool(stored_pool(options.pool()));
  for (auto& disk : *create.mutable_restored()->mutable_disks())
    disk.set_pool(create.spec().pool());
  create.mutable_restored()->add_insists(pb::VmSpec::kPoolFieldNumber);
}

/// Makes the manifest that of one disk, which has the VM's name if it is the VM's own.
tl::expected<void, error> select_disk(const std::string& name, manifest& m) {
  const auto file =
      std::ranges::find(m.files, name == m.spec.name() ? "" : name, &manifest::file::disk);
  if (file == m.files.end() || !is_dns_label(name)) {
    name_list known;
    known.add(m.spec.name());
    for (const auto& one : m.files)
      if (is_dns_label(one.disk)) known.add(one.disk);
    return unusable_backup(std::ranges::contains(m.omitted_disks, name)
                               ? "that disk had --backup off, so the backup lacks it"
                               : "the backup has no such disk",
                           "its disks are: " + known.text(), errc::not_found);
  }
  pb::Restored had;
  *had.add_disks() = restored_of(m).disks(static_cast<int>(file - m.files.begin()));
  pb::VmSpec spec;
  spec.set_name(name);
  spec.set_tenant(m.spec.tenant());
  spec.set_copies(m.spec.copies());
  spec.set_pool(had.disks(0).pool());
  m.spec = std::move(spec);
  m.had = std::move(had);
  m.files = {*file};
  m.omitted_disks.clear();
  m.is_disk = true;
  return {};
}

// ---------------------------------------------------------------- settings that are not restored

void add_to_note(std::string& note, const std::string& more) {
  if (!more.empty()) note += (note.empty() ? "" : "; ") + more;
}

void add_missing_pools(std::string& note, const pb::VmCreate& wanted,
                       const google::protobuf::RepeatedPtrField<pb::Disk>& planned) {
  const auto& had = wanted.restored().disks();
  for (int i = 0; i < std::min(had.size(), planned.size()); ++i)
    if (had[i].pool() != planned[i].pool() && !is_firmware(planned[i]))
      add_to_note(note, "disk " +
                            (planned[i].name().empty() ? wanted.spec().name() : planned[i].name()) +
                            " was in pool " + shown_pool(excerpt(had[i].pool())) +
                            ", and is now in " + shown_pool(planned[i].pool()));
}

/// Names the disks of a backup that the VM does not have.
void add_unattached(std::string& note, const manifest& backup, const pb::Vm& vm) {
  name_list names;
  for (const auto& file : backup.files)
    if (is_dns_label(file.disk) && std::ranges::count(vm.disks(), file.disk, &pb::Disk::name) == 0)
      names.add(file.disk);
  if (!names.empty())
    add_to_note(note, "not restored, because the VM no longer has them: " + names.text() +
                          "; --disk restores one by itself");
}

template <class Wanted, class Given, class Same, class Name>
void add_missing(name_list& to, const Wanted& wanted, const Given& given, Same&& same,
                 Name&& name) {
  for (const auto& one : wanted)
    if (std::ranges::none_of(given, [&](const auto& other) { return same(one, other); }))
      to.add(name(one));
}

/// Returns a note on the resources that are no longer available, or an empty string.
std::string describe_omissions(const pb::VmCreate& wanted, const pb::Answer& answer) {
  const auto& planned = answer.vm();
  auto spec = wanted.spec();
  // The answer explains why a copy without its deny rules has no ports.
  if (!wanted.restored().denials().empty() && !answer.warnings().empty() &&
      spec.name() != wanted.restored().beside()) {
    spec.clear_publish();
    spec.clear_ports();
  }
  name_list lost;
  const auto same_port = [](const auto& a, const auto& b) { return a.host() == b.host(); };
  add_missing(lost, spec.publish(), planned.spec().publish(), same_port,
              [](const auto& p) { return "published port " + std::to_string(p.host()); });
  add_missing(lost, spec.ports(), planned.spec().ports(), same_port,
              [](const auto& p) { return "forwarded port " + std::to_string(p.host()); });
  const bool insists =
      std::ranges::find(wanted.restored().insists(), pb::VmSpec::kNicsFieldNumber) !=
      wanted.restored().insists().end();
  for (int n = 0; n < std::min(spec.nics_size(), planned.spec().nics_size()); ++n)
    if (const auto& mac = spec.nics(n).mac(); mac != planned.spec().nics(n).mac())
      lost.add("MAC address " + hex_encode(mac, ":"));
  if (spec.uuid() != planned.spec().uuid()) lost.add("UUID");
  std::string out;
  if (!lost.empty()) out = "restored without its " + lost.text() + ": now in use elsewhere";
  const auto add_unavailable = [&out](const char* what, const auto& had, const auto& has,
                                      const char* why) {
    name_list names;
    add_missing(
        names, had, has, [](const auto& a, const auto& b) { return a.empty() || a == b; },
        [what](const std::string& name) { return what + name; });
    if (!names.empty())
      out += (out.empty() ? "restored without its " : "; without its ") + names.text() + why;
  };
  add_unavailable("CD ", spec.cdroms(), planned.spec().cdroms(), ": no node has that image");
  add_unavailable("device ", spec.devices(), planned.spec().devices(), ": not free on any node");
  name_list moved;
  const auto add_moved = [&](const auto& nics) {
    add_missing(
        moved, nics, planned.nics(),
        [](const auto& a, const auto& b) {
          return !parse_ipv4(a.address()) || a.address() == b.address();
        },
        [](const auto& nic) { return "address " + nic.address(); });
  };
  if (!insists) add_moved(wanted.restored().nics());
  // Backups from older releases have the addresses only in the spec.
  if (!insists && wanted.restored().nics().empty()) add_moved(spec.nics());
  if (!moved.empty())
    out += std::string{out.empty() ? "" : "; "} + "it cannot keep its " + moved.text() +
           ", and gets a new one";
  if (!spec.first_boot().user_data().empty() && planned.spec().first_boot().user_data().empty())
    out += std::string{out.empty() ? "" : "; "} +
           "the restored VM is a new machine, separate from the original, " +
           "and its user data is not run again";
  return out;
}

/// Adds a note for each disk whose name is already taken.
void add_renamed(std::string& note, const pb::Image& image, const pb::Vm& planned) {
  for (int i = 1; i < image.files_size() && i < planned.disks_size(); ++i)
    if (const auto& wanted = image.files(i).disk(); planned.disks(i).name() != wanted)
      note += (note.empty() ? "" : "; ") + std::string{"the disk name "} + wanted +
              " is taken: the restored disk is called " + planned.disks(i).name();
}

void add_services(std::string& note, const pb::VmSpec& planned) {
  if (!planned.out_of_services()) return;
  const auto tenant = planned.tenant() == default_tenant ? "" : " --tenant " + planned.tenant();
  note += (note.empty() ? "" : "; ") +
          std::string{"the copy keeps its labels, but no service sends it traffic until `vm set "} +
          planned.name() + tenant + " --services on`";
}

/// Pinning is dropped, because the node id may mean another node, or none, in this cluster.
void add_unpinned(std::string& note, const pb::VmSpec& had) {
  if (had.placement().node() == 0) return;
  note += (note.empty() ? "" : "; ") + std::string{"the VM was pinned to node "} +
          std::to_string(had.placement().node()) + ", but can now run on any node";
}

std::string describe_differences(const manifest& m, const pb::VmCreate& wanted,
                                 const pb::Image& image, const pb::Answer& answer) {
  const auto& planned = answer.vm();
  auto note = describe_omissions(wanted, answer);
  add_renamed(note, image, planned);
  add_missing_pools(note, wanted, planned.disks());
  if (!m.had.stack().empty() && planned.meta().stack() != m.had.stack())
    add_to_note(note, "it is not part of stack " + excerpt(m.had.stack()));
  if (!m.spec.out_of_services()) add_services(note, planned.spec());
  add_unpinned(note, m.spec);
  if (is_job(m.spec))
    add_to_note(note, "the VM had --ttl or --on-exit, but is no longer deleted automatically");
  return note;
}

}  // namespace

tl::expected<pb::VmCreate, error> vm_of(const manifest& m, const pb::RestoreWishes& options) {
  pb::VmCreate out;
  auto& spec = *out.mutable_spec();
  spec = m.spec;
  *out.mutable_restored() = restored_of(m);
  out.mutable_restored()->set_beside(m.spec.name());
  if (!options.name().empty()) spec.set_name(options.name());
  if (!is_dns_label(spec.name()))
    return unusable_backup("\"" + excerpt(spec.name()) + "\" is not a name",
                           label_hint(spec.name()));
  spec.set_desired(options.stopped() ? pb::DESIRED_STOPPED : pb::DESIRED_RUNNING);
  if (options.is_single()) add_start_conditions(m, options, out);
  spec.mutable_placement()->clear_node();
  if (spec.placement().strategy() == pb::STRATEGY_MANUAL)
    spec.mutable_placement()->clear_strategy();
  spec.clear_attached_bytes();
  if (options.no_publish()) spec.clear_publish();
  apply_pool_override(options, out);
  apply_port_overrides(options, out);
  return apply_address_overrides(options, out).map([&] { return out; });
}

pb::Image image_of(const manifest& m, const std::string& name, const std::string& vm) {
  pb::Image out;
  out.set_name(name);
  out.set_passing(true);
  const bool has_new_name = vm != m.spec.name();
  for (const auto& f : m.files) {
    auto& file = *out.add_files();
    file.set_hash(f.sha256.size() == sha256::bytes ? f.sha256 : std::string(sha256::bytes, '?'));
    file.set_disk_bytes(f.disk_bytes);
    file.set_format(m.has_layers ? "raw" : "qcow2");
    // A copy under a new name gets new disk names, because the original VM may still exist.
    const bool is_nameless = f.disk.empty() || f.disk == firmware_disk_name;
    file.set_disk(is_nameless || !has_new_name ? f.disk : derived_name(f.disk, vm));
  }
  return out;
}

tl::expected<pb::BackupReturn, error> restore_command_of(manifest& m,
                                                         const pb::BackupFetch& wanted) {
  auto options = wanted.restore();
  if (wanted.store().empty()) options.set_is_single(true);
  m.spec.set_name(wanted.vm());
  m.spec.set_tenant(std::string{tenant_or_default(wanted.tenant())});
  if (!options.disk().empty())
    if (auto found = select_disk(options.disk(), m); !found) return tl::unexpected(found.error());
  if (m.is_disk && options.replace())
    return unusable_backup("the backup is of a detached disk, and not of a VM",
                           "restore it under another name with --as NAME, and attach it");
  return vm_of(m, options).map([&](pb::VmCreate create) {
    pb::BackupReturn out;
    auto& restored = *create.mutable_restored();
    if (!options.is_single()) restored.clear_beside();
    if (m.is_disk && !options.name().empty()) {
      restored.mutable_disks(0)->clear_is_protected();
      restored.mutable_disks(0)->clear_meta();
    }
    *out.mutable_image() = image_of(m, {}, create.spec().name());
    *out.mutable_create() = std::move(create);
    *out.mutable_nodes() = options.nodes();
    out.set_as_disk(m.is_disk);
    out.set_of(wanted.vm());
    out.set_taken_ms(m.taken_ms);
    if (options.has_former()) *out.mutable_former() = options.former();
    if (options.replace()) out.mutable_replace()->set_accept_loss(options.accept_loss());
    if (options.replace() && options.redefines()) out.mutable_replace()->set_redefines(true);
    if (wanted.copy().is_selected()) *out.mutable_copy() = wanted.copy();
    out.set_accepts_host(options.accepts_host());
    return out;
  });
}

void apply_mapping(const pb::NameMapping& names, manifest& m) {
  const auto mapped = [](const auto& pairs, const std::string& name, const std::string& otherwise) {
    const auto found = std::ranges::find(pairs, name, &pb::NameMapping::Pair::from);
    return found == pairs.end() ? otherwise : found->to();
  };
  const auto pool_for = [&](const std::string& pool) {
    return stored_pool(
        mapped(names.pools(), shown_pool(pool), names.pool().empty() ? pool : names.pool()));
  };
  m.had = restored_of(m);
  for (auto& disk : *m.had.mutable_disks()) disk.set_pool(pool_for(disk.pool()));
  m.spec.set_pool(pool_for(m.spec.pool()));
  m.spec.clear_pool_bytes();
  for (auto& disk : *m.had.mutable_disks())
    if (disk.name() == firmware_disk_name) disk.set_pool(m.spec.pool());

  const auto rename = [&](auto& user) {
    const auto name = user.network().empty() ? std::string{default_network} : user.network();
    user.set_network(mapped(names.networks(), name, user.network()));
  };
  if (m.spec.nics().empty() && !m.is_disk) m.spec.add_nics();
  std::ranges::for_each(*m.spec.mutable_nics(), rename);
  std::ranges::for_each(*m.had.mutable_nics(), rename);
  std::ranges::for_each(m.services, rename);
  for (auto& name : *m.spec.mutable_disconnected()) name = mapped(names.networks(), name, name);
  for (auto& rule : m.rules)
    if (!rule.network().empty()) rename(rule);
  std::erase_if(m.networks, [&](const pb::Network& network) {
    return !mapped(names.networks(), network.name(), {}).empty();
  });
}

pb::Command network_command_of(pb::Network network) {
  pb::Command out;
  if (network.name() == default_network) {
    using N = pb::Network;
    for (const std::uint32_t field : {N::kSubnetFieldNumber, N::kDnsFieldNumber, N::kNatFieldNumber,
                                      N::kReservedFieldNumber, N::kTenantsFieldNumber})
      out.mutable_network_set()->add_fields(field);
    if (network.inbound() != pb::TRAFFIC_DEFAULT || network.outbound() != pb::TRAFFIC_DEFAULT)
      for (const auto field : {N::kInboundFieldNumber, N::kOutboundFieldNumber})
        out.mutable_network_set()->add_fields(field);
    *out.mutable_network_set()->mutable_network() = std::move(network);
    return out;
  }
  if (network.vlan() != 0)
    network.set_bridge(network.bridge() + "/" + std::to_string(network.vlan()));
  *out.mutable_network_create() = std::move(network);
  return out;
}

google::protobuf::RepeatedPtrField<pb::Disk> disks_in(const pb::Answer& answer) {
  auto out = answer.vm().disks();
  for (const auto& detached : answer.disks().items()) *out.Add() = detached.disk();
  return out;
}

std::string describe_restore(const manifest& m, const pb::BackupReturn& command,
                             const pb::Answer& answer) {
  std::string note;
  // If the settings of a saved state apply, the answer says what they lose.
  const bool uses_manifest = !command.has_former() || command.former().redefines();
  if (uses_manifest && command.as_disk())
    add_missing_pools(note, command.create(), disks_in(answer));
  else if (command.has_replace() && !command.replace().redefines())
    add_unattached(note, m, answer.vm());
  else if (uses_manifest)
    note = describe_differences(m, command.create(), command.image(), answer);
  for (const auto& disk : m.omitted_disks)
    add_to_note(note, "disk " + disk + " is not restored, because it had --backup off");
  for (const auto& warning : answer.warnings()) add_to_note(note, warning);
  return note;
}

error explain_refusal(const pb::BackupReturn& command, error why) {
  if (why.code == errc::already_exists && !command.has_former())
    why.hint = std::string{"choose another name with --as NAME"} +
               (command.as_disk() ? "" : ", or give the existing VM these disks with --replace");
  if (why.details.cause == error_cause::no_such_pool)
    why.hint = "add it (`help pool add`), or choose another one with --pool";
  return why;
}

}  // namespace blixard::archive
