#include "runtime/backups/archive/restore_plan.hpp"

#include <algorithm>

#include "messages/domain/firmware.hpp"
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

// ---------------------------------------------------------------- settings that are not restored

template <class Wanted, class Given, class Same, class Name>
void add_missing(name_list& to, const Wanted& wanted, const Given& given, Same&& same,
                 Name&& name) {
  for (const auto& one : wanted)
    if (std::ranges::none_of(given, [&](const auto& other) { return same(one, other); }))
      to.add(name(one));
}

/// Returns a note on the resources that are no longer available, or an empty string. `planned` is
/// the VM as it will be created.
std::string describe_omissions(const pb::VmCreate& wanted, const pb::Vm& planned) {
  const auto& spec = wanted.spec();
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
  add_unavailable("CD ", spec.cdroms(), planned.spec().cdroms(), ": there is no such image");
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
    out += std::string{out.empty() ? "" : "; "} + "another VM now has its " + moved.text() +
           ": it gets a new one";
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

}  // namespace

tl::expected<pb::VmCreate, error> vm_of(const manifest& m, const pb::RestoreWishes& options) {
  pb::VmCreate out;
  auto& spec = *out.mutable_spec();
  spec = m.spec;
  *out.mutable_restored() = m.had;
  out.mutable_restored()->set_beside(m.spec.name());
  if (!options.name().empty()) spec.set_name(options.name());
  if (!is_dns_label(spec.name()))
    return unusable_backup("\"" + excerpt(spec.name()) + "\" is not a name",
                           label_hint(spec.name()));
  spec.set_desired(options.stopped() ? pb::DESIRED_STOPPED : pb::DESIRED_RUNNING);
  spec.mutable_placement()->clear_node();
  if (spec.placement().strategy() == pb::STRATEGY_MANUAL)
    spec.mutable_placement()->clear_strategy();
  spec.clear_attached_bytes();
  if (options.no_publish()) spec.clear_publish();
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

std::string describe_differences(const manifest& m, const pb::VmCreate& wanted,
                                 const pb::Image& image, const pb::Vm* planned) {
  std::string note;
  if (planned != nullptr) {
    note = describe_omissions(wanted, *planned);
    add_renamed(note, image, *planned);
    add_services(note, planned->spec());
  }
  add_unpinned(note, m.spec);
  if (is_job(m.spec))
    note += (note.empty() ? "" : "; ") +
            std::string{"the VM had --ttl or --on-exit, but is no longer deleted automatically"};
  return note;
}

}  // namespace blixard::archive
