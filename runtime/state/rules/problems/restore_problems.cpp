// Finds what is left to do after the loss of a site (problems.hpp): the disks that are not back,
// and the images and settings that no backup contains.
#include <algorithm>
#include <map>
#include <string>

#include "messages/domain/image_holders.hpp"
#include "messages/domain/saved_state.hpp"
#include "runtime/state/rules/cluster/problem_search.hpp"
#include "runtime/state/rules/cluster/saved_state.hpp"

namespace blixard::state {
namespace {

bool has_been_recreated(const problem_input& in, const std::string& tenant,
                        const std::string& name) {
  return in.vms.find(vm_name{tenant, name}) != nullptr ||
         in.disks.find(disk_key(tenant, name)) != nullptr;
}

}  // namespace

/// `vm` may only wrap a detached disk.
bool problem_search::check_unrestored(const pb::Vm& vm, const subject& about) {
  if (!is_left_behind(vm) || vm.disks(0).copies().empty() ||
      !saved_state_of(in_.settings).are_hosts_gone())
    return false;
  const bool is_disk = vm.id() == 0;
  advice_steps deletion;
  if (is_disk ? vm.disks(0).is_protected() : vm.spec().is_protected())
    deletion.push_back(
        run_step({is_disk ? "disk" : "vm", "set", about.text(), "--protection", "off"}));
  deletion.push_back(run_step({is_disk ? "disk" : "vm", "delete", about.text()}));
  add(alert_kinds::restore_unfinished, "restore/disks/" + about.tenant + "/" + about.name, about,
      (is_disk ? "disk " : "VM ") + about.text() +
          " has its data only on hosts of the former cluster",
      {lossy_advice_of({run_step({"backup", "restore", "--all", "--replace", "--accept-loss",
                                  "--others-are-off"})},
                       "unless such a host can join again"),
       lossy_advice_of(deletion, "if it has no backup")});
  return true;
}

void problem_search::check_omitted_settings() {
  for (const auto& item : saved_state_of(in_.settings).omitted()) {
    const bool is_sso = item == omitted_sso;
    const auto name = item.substr(item.find('/') + 1);
    const auto key = "restore/" + item;
    if (item.starts_with(omitted_backup_prefix)) {
      const subject about{name.substr(0, name.find('/')), name.substr(name.find('/') + 1)};
      if (has_been_recreated(in_, about.tenant, about.name)) continue;
      add(alert_kinds::restore_unfinished, key, about,
          {about.text() + " has a backup, but has not been restored",
           "repeat `backup restore --all` with the same flags, or run `problem silence " + key +
               "` if it is not needed"});
      continue;
    }
    add(alert_kinds::restore_unfinished, key, {.name = name},
        {(is_sso ? "single sign-on" : "notification target " + name) +
             " was not restored, because backups omit secrets",
         std::string{is_sso ? "set it up again (`help sso set`)"
                            : "create it again (`help notify create`)"} +
             ", or run `problem silence " + key + "`"});
  }
}

void problem_search::check_lost_images() {
  std::map<std::string, std::pair<std::string, std::size_t>>
      snapshots;  // one, and how many, by tenant
  in_.images.items().for_each([&](const image_table::item& i) {
    const pb::Image& image = *i.message;
    if (!is_lost(image) || image.passing()) return;
    if (image.has_source())
      ++snapshots.try_emplace(image.source().tenant(), image.name(), 0).first->second.second;
    else
      add(alert_kinds::image_lost, "image/" + key_of_image(image) + "/lost",
          {image.tenant(), image.name()},
          {"image " + image.name() + " is on no node",
           "add the same file again with `image add " + image.name() +
               " FILE`, or run `image delete " + image.name() + "`"});
  });
  for (const auto& [tenant, lost] : snapshots) {
    const auto& [name, count] = lost;
    add(alert_kinds::image_lost, "snapshots/" + tenant + "/lost", {tenant},
        {"snapshot " + name +
             (count == 1 ? " is" : " and " + std::to_string(count - 1) + " more are") +
             " on no node",
         "run `snapshot delete " + name + "`" +
             (count == 1 ? "" : "; `snapshot list` shows the others")});
  }
}

}  // namespace blixard::state
