// See images.hpp.
#include "runtime/state/rules/data/images.hpp"

#include <algorithm>
#include <array>
#include <cstdlib>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <utility>

#include "messages/domain/error_details.hpp"
#include "messages/domain/file_ids.hpp"
#include "messages/domain/firmware.hpp"
#include "messages/domain/image_holders.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/provenance.hpp"
#include "runtime/base/text/derived_name.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/rules/access/quotas.hpp"
#include "runtime/state/rules/cluster/command_events.hpp"
#include "runtime/state/rules/cluster/tasks.hpp"
#include "runtime/state/rules/data/disks.hpp"
#include "runtime/state/rules/data/image_damage.hpp"
#include "runtime/state/rules/data/restores.hpp"
#include "runtime/state/rules/data/rollback.hpp"
#include "runtime/state/rules/data/snapshot_identity.hpp"
#include "runtime/state/rules/data/trash.hpp"
#include "runtime/state/rules/vm/devices.hpp"
#include "runtime/state/rules/vm/spec.hpp"
#include "runtime/state/rules/vm/tpm_and_windows.hpp"
#include "runtime/state/rules/vm/warm.hpp"
#include "runtime/state/tables/namesakes.hpp"
#include "runtime/state/tables/required_permissions.hpp"

namespace blixard::state {
namespace {

constexpr std::size_t images_max = 10'000;
constexpr std::size_t hash_bytes = 32;
constexpr int users_shown_max = 100;
// After this time, the unused temporary image of a restore counts as abandoned.
constexpr std::int64_t abandoned_after_ms = 24 * 3'600'000;
constexpr double image_locality_margin = 0.1;  // score margin, as a node's free share

const image_table& images(const machine::tables& t) { return std::get<image_table>(t.all); }

constexpr std::array<std::string_view, 2> formats{"raw", "qcow2"};

bool node_has_file(const pb::ImageFile& file, std::uint64_t node) {
  return std::ranges::find(file.nodes(), node) != file.nodes().end();
}

/// Indexes the image's disk files first, then its memory files.
const pb::ImageFile& file_at(const pb::Image& image, int index) {
  return index < image.files_size() ? image.files(index)
                                    : image.memory_files(index - image.files_size());
}
pb::ImageFile& file_at(pb::Image& image, int index) {
  return index < image.files_size() ? *image.mutable_files(index)
                                    : *image.mutable_memory_files(index - image.files_size());
}

void add_all(std::set<vm_id>& to, const vm_ids& ids) { to.insert(ids.begin(), ids.end()); }

/// Returns the VMs that have a disk that has yet to be created from one of the image's files.
std::set<vm_id> waiting_for(const fleet& all, const pb::Image& image) {
  std::set<vm_id> out;
  for (const auto& file : image.files())
    add_all(out, all.by<image_index>().unwritten_from_base(file.hash()));
  return out;
}

/// Returns the VMs that wait for the image's files, and those whose spec names the image.
std::set<vm_id> users_of(const fleet& all, const pb::Image& image) {
  auto out = waiting_for(all, image);
  if (!image.passing()) add_all(out, all.by<image_index>().named(image.name()));
  return out;
}

/// Returns the VMs that were or will be created from the image, or have it in a CD drive. Disks are
/// matched by hash, because the name in a spec may refer to a deleted image with the same name.
std::set<vm_id> vms_using_image(const fleet& all, const pb::Image& image) {
  auto out = waiting_for(all, image);
  for (const auto& file : image.files())
    add_all(out, all.by<image_index>().written_from_base(file.hash()));
  add_all(out, all.by<image_index>().in_drive(image));
  return out;
}

pb::Image shown(const machine::tables& t, const pb::Image& image, const permissions& caller) {
  pb::Image out = snapshot_owners{t.vms_and_nodes}.with_status(image);
  for (const auto id : vms_using_image(t.vms_and_nodes, image))
    if (const auto vm = t.vms_and_nodes.vm(id);
        vm && caller.sees(vm->spec().tenant()) && out.used_by_size() < users_shown_max)
      out.add_used_by(vm->spec().tenant() + "/" + vm->spec().name());
  return out;
}

/// Returns the image without the files that another image keeps on some node. Disks refer to files
/// by hash, so those files stay available when this image is deleted.
pb::Image without_shared_files(const machine::tables& t, const pb::Image& image) {
  pb::Image out = image;
  auto& files = *out.mutable_files();
  const auto key = key_of_image(image);
  images(t).items().for_each([&](const image_table::item& i) {
    const pb::Image& other = *i.message;
    if (other.passing() || (other.name() == image.name() && key_of_image(other) == key)) return;
    const auto is_shared = [&](const pb::ImageFile& file) {
      return std::ranges::any_of(other.files(), [&](const pb::ImageFile& f) {
        return f.hash() == file.hash() && !f.nodes().empty();
      });
    };
    files.erase(std::remove_if(files.begin(), files.end(), is_shared), files.end());
  });
  return out;
}

/// Returns the name of a detached disk that has yet to be created from the image, or an empty
/// string.
std::string detached_disk_waiting_for(const machine::tables& t, const pb::Image& image) {
  std::string found;
  t.vms_and_nodes.detached_disks().items().for_each([&](const auto& i) {
    const auto& disk = i.message->disk();
    for (const auto& file : image.files())
      if (disk.format().empty() && disk.base() == file.hash())
        found = t.caller_permissions.sees(i.message->key().substr(0, i.message->key().find('/')))
                    ? disk.name()
                    : "(of another tenant)";
  });
  return found;
}

bool has_waiting_disk(const machine::tables& t, const pb::Image& image) {
  return !waiting_for(t.vms_and_nodes, image).empty() ||
         !detached_disk_waiting_for(t, image).empty() || is_needed_by_trash(t, image);
}

class image_commands : command_context {
 public:
  explicit image_commands(const command_context& w) : command_context(w) {}

  void add(const pb::ImageAdd& request, pb::Answer& answer);
  void files(const pb::ImageFiles& report, pb::Answer& answer);
  void remove(const std::string& name, pb::Answer& answer);

 private:
  [[nodiscard]] image_table& table() const { return std::get<image_table>(tables.all); }
  [[nodiscard]] int count_files(const pb::Image& image) const {
    return image.files_size() + (level() >= warm_level ? image.memory_files_size() : 0);
  }
  [[nodiscard]] bool is_valid_image(const pb::Image& image, pb::Answer& answer) const;
  [[nodiscard]] bool is_obsolete_temporary(const pb::Image& image) const;
};

bool image_commands::is_valid_image(const pb::Image& image, pb::Answer& answer) const {
  const auto with_vm =
      level() >= named_with_vm_level ? snapshot_name::parse(image.name()) : std::nullopt;
  const bool matches_source_vm = with_vm && with_vm->vm == image.source().vm() &&
                                 with_vm->tenant == tenant_or_default(image.source().tenant());
  if (!is_dns_label(image.name()) && !matches_source_vm) {
    refuse(answer, errc::invalid_argument, "image " + quote(image.name()) + name_rule);
    return false;
  }
  if (level() >= permissions_level && !image.tenant().empty() && !is_dns_label(image.tenant())) {
    refuse(answer, errc::invalid_argument, "tenant " + quote(image.tenant()) + name_rule);
    return false;
  }
  const bool is_valid = image.files_size() > 0 && image.files_size() <= vm_disks_max &&
                        std::ranges::all_of(image.files(), [](const pb::ImageFile& f) {
                          return f.hash().size() == hash_bytes && f.disk_bytes() != 0 &&
                                 f.disk_bytes() <= spec_limits::disk_max &&
                                 std::ranges::find(formats, f.format()) != formats.end();
                        });
  if (!is_valid)
    refuse(answer, errc::invalid_argument, image_label(image) + " has no files, or unusable ones");
  return is_valid;
}

void image_commands::add(const pb::ImageAdd& request, pb::Answer& answer) {
  pb::Image image = request.image();
  image.clear_used_by();
  if (!is_valid_image(image, answer)) return;
  const auto* old = image_in_the_way(*this, image);
  const auto same = [](const pb::ImageFile& a, const pb::ImageFile& b) {
    return a.hash() == b.hash() && a.disk() == b.disk();
  };
  const bool has_other_tenant =
      old != nullptr && level() >= permissions_level && tenant_of(*old) != tenant_of(image);
  const bool has_other_memory =
      old != nullptr && level() >= warm_level &&
      !std::ranges::equal(old->memory_files(), image.memory_files(), same);
  if (has_other_tenant || has_other_memory ||
      (old != nullptr && !std::ranges::equal(old->files(), image.files(), same)))
    return refuse(answer, errc::already_exists,
                  worded(image_label(*old) + " already exists", "there is an " + image_label(*old)),
                  "choose another name, or `image delete " + image.name() + "` first",
                  {.names = {image.name()}});
  if (old != nullptr) {  // a repeated command, or another one for the same files
    auto& now = *answer.mutable_images()->add_items() = *old;
    for (auto& file : *now.mutable_files())
      if (file.nodes().empty() && level() >= adoption_level) file.add_nodes(request.node());
    if (is_lost(*old)) table().put(now);
    return finish_task(*this, request.task());
  }
  if (!check_task_may_finish(*this, request.task(), answer) ||
      !record_memory_config(*this, image, answer) || !prepare_kept_state(*this, image, answer))
    return;
  if (table().items().size() >= images_max)
    return refuse(answer, errc::quota_exceeded,
                  "there are " + std::to_string(images_max) +
                      worded(" images, the maximum", " images, the most"));
  if (!tables.has_capacity(image.ByteSizeLong(), answer) ||
      !check_image_quota(*this, image, answer))
    return;
  drop_unused_kept_states(*this, image);
  record_lineage(*this, image);
  image.set_created_ms(time_ms);
  image.set_created_index(applied.value());
  if (level() >= boot_own_image_level && image.has_source())
    record_source(*this, *image.mutable_source());
  for (int f = 0; f < count_files(image); ++f) {
    auto& file = file_at(image, f);
    file.clear_nodes();
    file.add_nodes(request.node());
  }
  *answer.mutable_images()->add_items() = image;
  table().put(std::move(image));
  finish_task(*this, request.task());
}

/// Applies a node's report of the files that it has and has lost to every image that uses them.
void image_commands::files(const pb::ImageFiles& report, pb::Answer& answer) {
  const auto node = vms_and_nodes.node(node_id{report.node()});
  if (!node || node->incarnation() != report.incarnation())
    return refuse(answer, errc::conflict,
                  "node " + std::to_string(report.node()) +
                      worded(" is not registered with that incarnation",
                             " is not there as that incarnation"));
  const std::set<std::string_view> here(report.here().begin(), report.here().end());
  const std::set<std::string_view> gone(report.gone().begin(), report.gone().end());
  std::map<std::string_view, std::uint64_t> measured;
  if (level() >= rollback_level)
    for (const auto& one : report.space()) measured.emplace(one.hash(), one.own_bytes());
  std::map<std::string_view, std::string> checksums;
  if (level() >= damage_level) {
    for (const auto& one : report.checksums())
      if (one.checksum().size() == hash_bytes) checksums.emplace(one.hash(), one.checksum());
    record_image_damage(*this, report);
  }
  std::vector<pb::Image> changed;
  table().items().for_each([&](const image_table::item& i) {
    pb::Image now;
    for (int f = 0; f < count_files(*i.message); ++f) {
      const auto& file = file_at(*i.message, f);
      const bool is_new = here.contains(file.hash()) && !node_has_file(file, report.node());
      const bool is_lost = gone.contains(file.hash()) && node_has_file(file, report.node());
      const auto space = measured.find(file.hash());
      const auto checksum = file.checksum().empty() ? checksums.find(file.hash()) : checksums.end();
      if (!is_new && !is_lost && space == measured.end() && checksum == checksums.end()) continue;
      if (now.name().empty()) now = *i.message;
      if (checksum != checksums.end()) file_at(now, f).set_checksum(checksum->second);
      if (space != measured.end()) file_at(now, f).set_own_bytes(space->second);
      auto& nodes = *file_at(now, f).mutable_nodes();
      if (is_new)
        nodes.Add(report.node());
      else if (is_lost)
        nodes.erase(std::remove(nodes.begin(), nodes.end(), report.node()), nodes.end());
    }
    if (!now.name().empty()) changed.push_back(std::move(now));
  });
  for (auto& image : changed) table().put(std::move(image));
  for (const auto& name : report.passing())
    if (const auto* image = table().find(name); image != nullptr && is_obsolete_temporary(*image))
      table().erase(name);
  answer.mutable_done();
}

/// Returns true if the temporary image of a restore can be deleted: its disks have been written to,
/// or no VM was created from it in time.
bool image_commands::is_obsolete_temporary(const pb::Image& image) const {
  if (!image.passing() || has_waiting_disk(tables, image)) return false;
  // Ignore VMs that an earlier restore of the same backup created.
  const auto is_newer = [&](vm_id id) {
    return vms_and_nodes.vm(id)->created_index() > image.created_index();
  };
  const auto age_ms = time_ms - image.created_ms();
  return (level() >= clock_steps_level ? std::abs(age_ms) : age_ms) > abandoned_after_ms ||
         std::ranges::all_of(image.files(), [&](const pb::ImageFile& f) {
           return std::ranges::any_of(vms_and_nodes.by<image_index>().written_from_base(f.hash()),
                                      is_newer);
         });
}

void image_commands::remove(const std::string& name, pb::Answer& answer) {
  const auto& owner = tables.scratch.tenant();
  const auto found = find_image(tables, name, owner, tables.caller_permissions);
  if (!found) return set_error(answer, found.error());
  const auto* old = *found;
  if (level() >= tenant_names_level && !owner.empty() && tenant_of(*old) != owner)
    return refuse(answer, errc::not_found,
                  image_label(*old) + " is shared, and does not belong to tenant " + quote(owner),
                  "omit --tenant to delete it");
  if (!check_not_in_drive(*this, *old, answer)) return;
  if (is_damaged(*old))  // nothing else would let these VMs use their disks again
    for (const auto id : waiting_for(vms_and_nodes, *old))
      if (const auto vm = vms_and_nodes.vm(id);
          can_cancel_rollback(*vm) && tables.caller_permissions.changes(vm->spec().tenant()))
        cancel_rollback(*this, *vm);
  if (is_damaged(*old) && level() >= rescue_level) cancel_detached_rollbacks(*this, *old);
  const bool own_copies = level() >= independent_disks_level;
  const auto exclusive = own_copies ? without_shared_files(tables, *old) : *old;
  const auto users =
      own_copies ? waiting_for(vms_and_nodes, exclusive) : users_of(vms_and_nodes, exclusive);
  if (!users.empty()) {
    const auto user = vms_and_nodes.vm(*users.begin());
    if (!tables.caller_permissions.sees(user->spec().tenant()))
      return refuse(
          answer, errc::invalid_state,
          image_label(*old) + " is in use: a VM of another tenant has yet to start from it");
    const auto& first = user->spec().name();
    const auto& tenant = user->spec().tenant();
    const auto tenant_flag = tenant == default_tenant ? std::string{} : " --tenant " + tenant;
    const auto more = users.size() == 1 ? "" : " and " + std::to_string(users.size() - 1) + " more";
    if (!own_copies)
      return refuse(answer, errc::invalid_state,
                    image_label(*old) + " is in use: VM " + quote(first) + more + " began as it",
                    "delete the VM first; see `image show " + name + "`");
    const auto start = "`vm start " + first + tenant_flag + "` creates its disk";
    const auto wait = "`wait vm " + first + tenant_flag + "` waits until it has its disk";
    return refuse(answer, errc::invalid_state,
                  image_label(*old) + " is in use: VM " + quote(first) + more +
                      (users.size() == 1 ? " has" : " have") + " yet to start from it",
                  user->desired() == pb::DESIRED_RUNNING ? wait : start);
  }
  if (const auto disk = detached_disk_waiting_for(tables, exclusive); !disk.empty())
    return refuse(answer, errc::invalid_state,
                  image_label(*old) + " is in use: disk " + quote(disk) +
                      worded(" has yet to be created from it", " is still to be made of it"),
                  level() >= rescue_level
                      ? "attach it to a stopped VM and start that VM, or delete the disk"
                      : "delete the disk first");
  emit_deletion_event(*this);
  table().erase(key_of_image(*old));
  answer.mutable_done();
}

void show_image(const machine::tables& t, const pb::Query& query, pb::Answer& out) {
  const auto caller = t.permissions_of(query.who());
  const auto image = find_image(t, query.image_show(), query.tenant(), caller);
  if (!image) return set_error(out, image.error());
  *out.mutable_images()->add_items() = shown(t, **image, caller);
}

}  // namespace

void warn_of_suspect_base(const machine::tables& t, const permissions& caller, pb::Answer& answer) {
  if (answer.vm().disks().empty()) return;
  const auto& disk = answer.vm().disks(0);
  if (disk.base().empty() || !disk.format().empty()) return;
  const auto is_base = [&](const pb::Image& image) {
    return image.files(0).hash() == disk.base() && sees(caller, image);
  };
  const auto& spec = answer.vm().spec();
  const auto* base = image_named(images(t), spec.image(), spec.tenant());
  if (base == nullptr || !is_base(*base)) {  // a rollback does not change the spec
    base = nullptr;
    images(t).items().for_each([&](const image_table::item& i) {
      if (is_base(*i.message) && (base == nullptr || is_suspect(base->source())))
        base = i.message.get();
    });
  }
  if (base != nullptr && base->has_source() && is_suspect(base->source()))
    answer.add_warnings(suspect_warning(image_label(*base), base->source().provenance()));
}

std::string image_label(const pb::Image& image) {
  return (image.has_source() ? "snapshot " : "image ") + quote(image.name());
}

std::vector<std::string> snapshots_awaited_by_drain(const inventory& in,
                                                    const image_table::tree& all, node_id node) {
  std::vector<std::string> out;
  if (in.level < drained_snapshots_level || all.empty() || !can_hold_files(*in.find(node)->info))
    return out;
  const auto can_take_over = [&](std::uint64_t id) {
    const auto* n = in.find(node_id{id});
    return n != nullptr && can_hold_files(*n->info) && !n->info->draining() &&
           n->info->incarnation() != 0;
  };
  std::size_t wanted = 0;
  in.nodes.for_each_from(node_id{}, [&](const node_usage& n) {
    return (wanted += can_take_over(n.id.value()) ? 1 : 0) < holders_wanted;
  });
  const auto is_awaited = [&](const pb::ImageFile& file) {
    return node_has_file(file, node.value()) &&
           std::cmp_less(std::ranges::count_if(file.nodes(), can_take_over), wanted);
  };
  all.for_each([&](const image_table::item& i) {
    const pb::Image& image = *i.message;
    if (image.has_source() && (std::ranges::any_of(image.files(), is_awaited) ||
                               std::ranges::any_of(image.memory_files(), is_awaited)))
      out.push_back(image.name());
  });
  return out;
}

void forget_image_files_on(const command_context& w, node_id node) {
  auto& table = std::get<image_table>(w.tables.all);
  std::vector<pb::Image> changed;
  table.items().for_each([&](const image_table::item& i) {
    pb::Image now = *i.message;
    bool had_file = false;
    for (int f = 0; f < now.files_size() + now.memory_files_size(); ++f) {
      if (!node_has_file(file_at(now, f), node.value())) continue;
      auto& nodes = *file_at(now, f).mutable_nodes();
      nodes.erase(std::remove(nodes.begin(), nodes.end(), node.value()), nodes.end());
      had_file = true;
    }
    if (had_file) changed.push_back(std::move(now));
  });
  for (auto& image : changed) {
    const auto name = image.name();
    const bool is_lost = image.files(0).nodes().empty();  // so no node would report it as unused
    table.put(std::move(image));
    if (is_lost) delete_temporary_image(w, name);
  }
}

void delete_temporary_image(const command_context& w, const std::string& name, log_index until) {
  auto& table = std::get<image_table>(w.tables.all);
  const auto* image = table.find(name);
  if (w.level() < replica_repair_level || image == nullptr || !image->passing() ||
      (until && image->created_index() > until.value()))
    return;
  if (!is_image_needed(w, *image)) {
    table.erase(name);
    return;
  }
  // Another disk has yet to be created from the same contents. Backdate the image, so that it
  // counts as abandoned as soon as that has happened or the disk is gone.
  pb::Image backdated = *image;
  backdated.set_created_ms(w.time_ms - abandoned_after_ms - 1);
  table.put(std::move(backdated));
}

bool check_not_taken(const command_context& w, const pb::Image& image, pb::Answer& answer) {
  const auto& users = w.vms_and_nodes.by<image_index>();
  const auto is_taken = [&users](const pb::ImageFile& file) {
    return kind_of_file(file.hash()) == file_kind::restored &&
           !(users.unwritten_from_base(file.hash()).empty() &&
             users.written_from_base(file.hash()).empty());
  };
  if (w.level() < layers_level || std::ranges::none_of(image.files(), is_taken)) return true;
  refuse(answer, errc::invalid_state, image_label(image) + " becomes the disk of a restored VM",
         "restore the backup again, or take a snapshot of that VM");
  return false;
}

bool check_not_lost(const command_context& w, const pb::Image& image, pb::Answer& answer) {
  if (w.level() < adoption_level || !is_lost(image)) return true;
  refuse(answer, errc::invalid_state, image_label(image) + " is lost: no node has its file",
         image.has_source() ? "see `snapshot list`" : "add it again: see `help image add`");
  return false;
}

bool resolve_image(const command_context& w, pb::VmSpec& spec, const pb::Image* pending_image,
                   pb::Image& found, pb::Answer& answer) {
  if (spec.image().empty()) return true;
  const auto* image = pending_image != nullptr
                          ? pending_image
                          : find_readable_image(w, spec.image(), spec.tenant());
  const auto reject = [&](errc code, std::string why, std::string hint) {
    refuse(answer, code, std::move(why), std::move(hint));
    return false;
  };
  if (image == nullptr) {
    refuse_image_for_vm(w, spec.image(), answer);
    return false;
  }
  if (!check_not_taken(w, *image, answer) ||
      (pending_image == nullptr && !check_not_lost(w, *image, answer)))
    return false;
  if (pending_image != nullptr &&
      (pending_image->files().empty() || pending_image->files_size() > vm_disks_max))
    return reject(errc::invalid_argument,
                  image_label(*pending_image) + " has no files, or too many", {});
  if (spec.backend() == pb::BACKEND_PROCESS || !spec.process().argv().empty())
    return reject(errc::invalid_argument,
                  w.worded("a process has no disk, so it cannot use an image",
                           "a process has no disk that could begin as an image"),
                  {});
  if (!spec.qemu().disk_image().empty())
    return reject(errc::invalid_argument,
                  w.worded("--image and --disk-image cannot be used together",
                           "its disk is either an image of the cluster or a file of yours"),
                  w.worded("omit one of them", "leave one of the two out"));
  if (w.level() >= devices_level && image->has_cd() && !image->cd().is_disk_too())
    return reject(errc::invalid_argument, image_label(*image) + " is a CD, not a disk",
                  "use it in a CD drive: --cdrom " + image->name() + " --disk SIZE");
  const auto& own = image->files(0);
  if (spec.disk_bytes() == 0) spec.set_disk_bytes(own.disk_bytes());
  if (spec.disk_bytes() < own.disk_bytes())
    return reject(
        errc::invalid_argument,
        image_label(*image) + " needs a disk of " + size_text(own.disk_bytes(), w.level()) +
            ", and this one has " + size_text(spec.disk_bytes(), w.level()),
        w.worded("omit --disk, or give a larger size", "leave --disk out, or give it more"));
  found = *image;
  const auto names = disk_names_for(w, found, spec);
  for (std::size_t i = 0; const auto& file : found.files()) {
    const auto& name = names[i++];
    if (file.disk().empty() || (w.level() >= firmware_level && is_firmware(file))) continue;
    if (w.level() >= derived_names_level && std::ranges::count(names, name) > 1)
      return reject(errc::already_exists, "two of its disks would be called " + quote(name),
                    "choose another name for the VM");
    if (!is_dns_label(name))
      return reject(errc::invalid_argument, "its disk would be called " + quote(name) + name_rule,
                    "choose a shorter name for the VM");
    if (!is_disk_name_free(w.vms_and_nodes, tenant_or_default(spec.tenant()), name, answer))
      return false;
    spec.set_attached_bytes(spec.attached_bytes() + file.disk_bytes());
  }
  return true;
}

void decide_boot(const command_context& w, pb::VmSpec& spec, const pb::Image& image) {
  // A VM restored from a backup keeps its boot settings.
  if (w.level() < boot_own_image_level || image.passing()) return;
  inherit_tpm_and_windows(spec, image.source());
  // A user-supplied kernel or disk image also counts as the VM's own operating system.
  spec.set_boots_own_disk(!spec.qemu().kernel().empty() || !spec.qemu().disk_image().empty());
  if (spec.image().empty() || spec.boots_own_disk()) return;
  if (image.has_source()) {
    const auto& source = image.source();
    const bool has_append = !spec.qemu().append().empty();
    if (!source.kernel().empty()) spec.mutable_qemu()->set_kernel(source.kernel());
    if (!source.initrd().empty()) spec.mutable_qemu()->set_initrd(source.initrd());
    if (!source.append().empty() && !has_append) spec.mutable_qemu()->set_append(source.append());
    spec.set_boots_own_disk(!source.kernel().empty() || image.firmware() == pb::FIRMWARE_BIOS ||
                            image.firmware() == pb::FIRMWARE_BOTH);
    return;
  }
  // An image without an operating system is only a data disk.
  spec.set_boots_own_disk(image.firmware() != pb::FIRMWARE_NONE);
}

void set_base_image(const command_context& w, pb::Vm& vm, const pb::Image& image) {
  set_base_image(*vm.mutable_disks(0), image.files(0));
  const auto names = disk_names_for(w, image, vm.spec());
  for (std::size_t i = 0; const auto& file : image.files()) {
    const auto& name = names[i++];
    if (file.disk().empty()) continue;
    if (is_firmware(file) && firmware_disk_of(vm) != nullptr) continue;
    auto& disk = *vm.add_disks();
    disk.set_name(is_firmware(file) ? file.disk() : name);
    disk.set_bytes(is_firmware(file) ? firmware_disk_bytes : file.disk_bytes());
    disk.set_id(derive_disk_id(w.applied, w.time_ms, disk.name()));
    if (w.level() >= snapshot_identity_level) disk.set_lineage(file.lineage());
    set_base_image(disk, file);
  }
}

bool is_image_needed(const command_context& w, const pb::Image& image) {
  return has_waiting_disk(w.tables, image);
}

bool is_only_source_of_a_disk(const machine::tables& t, const pb::Image& image) {
  return has_waiting_disk(t, without_shared_files(t, image));
}

void set_base_image(pb::Disk& disk, const pb::ImageFile& file) {
  disk.set_base(file.hash());
  disk.set_base_format(file.format());
}

void replace_missing_bases(const command_context& w, pb::Vm& vm) {
  const auto* own = image_named(images(w.tables), vm.spec().image(), vm.spec().tenant());
  // Nobody is asked here, and a restored VM's spec can name any image.
  if (own != nullptr && w.level() >= data_flows_level && !is_for_tenant(*own, vm.spec().tenant()))
    own = nullptr;
  // An image that is newer than the VM only has the name of the VM's image.
  if (own != nullptr && w.level() >= snapshot_identity_level &&
      own->created_index() > vm.created_index())
    own = nullptr;
  // Unlike an image, a damaged snapshot cannot be added again.
  const auto is_unusable = [&w](const pb::Image& image) {
    return w.level() >= rescue_level && image.has_source() && is_damaged(image);
  };
  if (own != nullptr && is_unusable(*own)) own = nullptr;
  for (auto& disk : *vm.mutable_disks()) {
    if (disk.base().empty() || !disk.format().empty()) continue;
    bool base_exists = false;
    images(w.tables).items().for_each([&](const image_table::item& i) {
      if (is_unusable(*i.message) && !disk.has_rollback() && !disk.has_former()) return;
      base_exists =
          base_exists || std::ranges::any_of(i.message->files(), [&](const pb::ImageFile& f) {
            return f.hash() == disk.base();
          });
    });
    if (base_exists) continue;
    set_base_image(disk, own != nullptr && disk.name().empty() ? own->files(0) : pb::ImageFile{});
  }
}

node_id node_preferring_image(const command_context& w, const pb::Vm& vm,
                              const pb::Decision& decision, const plan_options& options) {
  if (const auto warm = node_for_warm_start(w, vm, decision, options)) return warm;
  const node_id best{decision.node()};
  const auto strategy = vm.spec().placement().strategy();
  const auto* image = image_named(images(w.tables), vm.spec().image(), vm.spec().tenant());
  // A restored backup becomes the disk where it was fetched, and would have to be copied elsewhere.
  if (image != nullptr && kind_of_file(image->files(0).hash()) == file_kind::restored &&
      options.locations.empty())
    for (const auto holder : image->files(0).nodes())
      if (fits(w.vms_and_nodes.inventory(), vm.spec(), node_id{holder}, options))
        return node_id{holder};
  const bool is_new = std::ranges::any_of(
      vm.disks(), [](const pb::Disk& d) { return !d.base().empty() && d.format().empty(); });
  if (image == nullptr || !is_new || !options.locations.empty() || decision.candidates().empty() ||
      strategy == pb::STRATEGY_ROUND_ROBIN || strategy == pb::STRATEGY_MANUAL)
    return best;
  const auto enough = decision.candidates(0).score() - image_locality_margin;
  for (const auto& c : decision.candidates())
    if (c.score() >= enough && node_has_file(image->files(0), c.node()) &&
        (c.node() == best.value() ||
         fits(w.vms_and_nodes.inventory(), vm.spec(), node_id{c.node()}, options)))
      return node_id{c.node()};
  return best;
}

const rule_set& image_rules() {
  using c = pb::Command;
  using q = pb::Query;
  static const rule_set all{
      .commands = {{c::kImageAddFieldNumber, 1, proposer::node, size_check::asked,
                    replica_effect::none, data_flow::within_tenant, needs::image_add,
                    run<&c::image_add, &image_commands::add>},
                   {c::kImageFilesFieldNumber, 1, proposer::node, size_check::not_needed,
                    replica_effect::none, data_flow::none, needs::nodes_only,
                    run<&c::image_files, &image_commands::files>},
                   {c::kImageDeleteFieldNumber, 1, proposer::client, size_check::not_needed,
                    replica_effect::rollback, data_flow::none, needs::image_delete,
                    run<&c::image_delete, &image_commands::remove>},
                   {c::kBackupReturnFieldNumber, restores_level, proposer::node, size_check::asked,
                    replica_effect::rollback, data_flow::within_tenant, authorize_backup_restore,
                    run<&c::backup_return, restore_backup_as_vm>},
                   {c::kBackupTestedFieldNumber, restores_level, proposer::node,
                    size_check::not_needed, replica_effect::run, data_flow::none, needs::nodes_only,
                    run<&c::backup_tested, apply_test_report>},
                   {c::kSnapshotRestoreFieldNumber, 1, proposer::client, size_check::not_needed,
                    replica_effect::rollback, data_flow::from_images, needs::tenant_operator,
                    run<&c::snapshot_restore, restore_snapshot>}},
      .queries = {
          {.field = q::kImageShowFieldNumber, .needs = needs::any_role, .answer = show_image},
          {.field = q::kImageListFieldNumber,
           .needs = needs::any_role,
           .list = [](const machine::tables& t, const q& query,
                      const list_options& options) -> std::unique_ptr<listing> {
             return std::make_unique<named_listing<image_table, pb::ImageItems>>(
                 pb::Answer::kImagesFieldNumber, images(t), query.image_list().limit(),
                 after_all_namesakes(query.image_list().after()),
                 [owners = snapshot_owners{t.vms_and_nodes},
                  caller = options.caller_permissions](const auto& i) {
                   if (!sees(caller, *i.message)) return std::string{};
                   return owners.with_status(*i.message).SerializeAsString();
                 });
           }}}};
  return all;
}

}  // namespace blixard::state
