#include "runtime/backups/targets/catalog.hpp"

#include <algorithm>
#include <charconv>
#include <map>
#include <optional>
#include <ranges>
#include <tuple>
#include <utility>

#include "messages/domain/disk_as_vm.hpp"
#include "messages/domain/identity.hpp"
#include "messages/domain/restores.hpp"
#include "runtime/backups/archive/manifest.hpp"
#include "runtime/base/os/unix_time.hpp"
#include "runtime/base/text/hex.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/units.hpp"

namespace blixard::backups {
namespace {

store catalog_of(const backup_target& target, const restic_options& options) {
  return {target, catalog_path, options};
}

/// Parses a catalog entry. Returns nullopt unless its path has the form TENANT/VM.ID or
/// clusters/ID, which also prevents path traversal.
std::optional<pb::BackupStore> store_in(const tagged& entry, const backup_target& target) {
  const auto path = entry.value("store");
  const auto slash = path.find('/');
  if (slash == std::string::npos) return std::nullopt;
  const auto dot = path.find('.', slash);
  pb::BackupStore out;
  if (dot != std::string::npos) {
    out.set_tenant(path.substr(0, slash));
    out.set_vm(path.substr(slash + 1, dot - slash - 1));
  }
  if (!is_dns_label(path.substr(0, slash)) ||
      (dot != std::string::npos && !is_dns_label(out.vm())) ||
      !is_dns_label(path.substr((dot == std::string::npos ? slash : dot) + 1)))
    return std::nullopt;
  const auto digits = entry.value("cluster");
  std::uint64_t cluster = 0;
  std::from_chars(digits.data(), digits.data() + digits.size(), cluster, 16);
  out.set_url(target.url);
  out.set_path(path);
  out.set_cluster(cluster);
  out.set_since_ms(static_cast<std::int64_t>(entry.number("since")));
  return out;
}

/// A run abandons a damaged repository, VM.ID or VM.ID-N, for one with a higher number.
bool is_abandoned(const pb::BackupStore& which, const std::vector<pb::BackupStore>& all) {
  const auto& path = which.path();
  const auto stem = stem_of(path) + "-";
  return std::ranges::any_of(all, [&](const pb::BackupStore& other) {
    return other.path().starts_with(stem) && other.path() > path;
  });
}

std::string key_of(std::uint64_t cluster, const std::string& tenant, const std::string& tag) {
  return hex_digits(cluster) + " " + tenant + " " + tag;
}

struct catalog_content {
  std::vector<pb::BackupStore> stores;
  std::map<std::string, std::string> identities;  // the identity_key() of each stem_of()
};

std::vector<pb::BackupStore> stores_in(catalog_content all) { return std::move(all.stores); }

/// `with_emptied` includes the repositories whose last backup was deleted.
tl::expected<catalog_content, failure> read_catalog(const backup_target& target, bool with_emptied,
                                                    const restic_options& options,
                                                    const current_names& renamed) {
  const auto catalog = catalog_of(target, options);
  auto entries = catalog.probe().and_then([&] { return catalog.snapshots(); });
  if (!entries) return tl::unexpected(as_target_failure(entries.error(), target));
  std::ranges::stable_sort(*entries, {}, [](const tagged& e) { return e.number("since"); });
  catalog_content out;
  std::map<std::string, pb::BackupStore> by_path;
  std::vector<std::pair<std::string, std::string>> names;  // with their stems, oldest first
  for (const auto& entry : *entries) {
    const auto one = store_in(entry, target);
    if (!one) continue;
    const auto stem = stem_of(one->path());
    if (const auto identity = entry.value("identity"); !identity.empty())
      out.identities[stem] = key_of(one->cluster(), one->tenant(), identity);
    // Deleting old backups must not rename the other repositories of their VM.
    const bool may_name = !entry.has("emptied") || !out.identities.contains(stem);
    if (const auto name = entry.value("name"); may_name && is_dns_label(name) && !one->vm().empty())
      names.emplace_back(stem, name);
    if (!entry.has("emptied"))
      by_path.emplace(one->path(), *one);
    else if (!with_emptied)
      by_path.erase(one->path());
  }
  const auto owner_of = [&out](const std::string& stem) {
    const auto known = out.identities.find(stem);
    return known != out.identities.end() ? known->second : stem;
  };
  current_names announced;
  for (const auto& [stem, name] : names) announced[owner_of(stem)] = name;
  for (auto& [path, one] : by_path) {
    const auto stem = stem_of(path);
    const auto key = renamed.contains(stem) ? stem : owner_of(stem);
    const auto& source = renamed.contains(key) ? renamed : announced;
    if (const auto now = source.find(key); now != source.end()) one.set_vm(now->second);
    out.stores.push_back(std::move(one));
  }
  return out;
}

}  // namespace

failure as_target_failure(failure f, const backup_target& target) {
  if (is_config_unreadable(f)) {
    f.message = "the key of the target " + target.url + " does not open its catalog";
    f.hint =
        std::string{
            "policies that were created at the same moment may have left several "
            "files in "} +
        catalog_path + "/keys: move them away, and put back one at a time until the target opens";
  }
  if (f.cause != problem::no_store) return f;
  const bool is_s3 = target.type == backup_target::kind::s3;
  f.message = "the target " + target.url + (is_s3 ? " is empty" : " is empty, or not mounted");
  f.hint = is_s3 ? "check its name" : "check its name, and mount it on every node";
  return f;
}

std::string identity_key(std::uint64_t cluster, const std::string& tenant,
                         std::string_view identity) {
  return key_of(cluster, tenant, hex_encode(identity));
}

store::done announce(const backup_target& target, const pb::BackupStore& which, bool has_backups,
                     const restic_options& options, std::string_view identity) {
  std::vector<std::string> tags{"store=" + which.path(), "cluster=" + hex_digits(which.cluster()),
                                "name=" + which.vm(), "since=" + std::to_string(unix_time_ms()),
                                has_backups ? "used" : "emptied"};
  if (!identity.empty()) tags.push_back("identity=" + hex_encode(identity));
  return catalog_of(target, options).note(tags).map_error([&](failure f) {
    return as_target_failure(std::move(f), target);
  });
}

store::done announce_if_outdated(const backup_target& target, const pb::BackupStore& which,
                                 const restic_options& options, std::string_view identity) {
  return read_catalog(target, false, options, {}).and_then([&](catalog_content all) {
    const auto listed = std::ranges::find(all.stores, which.path(), &pb::BackupStore::path);
    const bool is_current =
        listed != all.stores.end() && listed->vm() == which.vm() &&
        (identity.empty() || all.identities[stem_of(which.path())] ==
                                 identity_key(which.cluster(), listed->tenant(), identity));
    return is_current ? store::done{} : announce(target, which, true, options, identity);
  });
}

tl::expected<std::vector<pb::BackupStore>, failure> list_stores(const backup_target& target,
                                                                const restic_options& options,
                                                                const current_names& renamed) {
  return read_catalog(target, false, options, renamed).map(stores_in);
}

tl::expected<std::vector<pb::StoredBackup>, failure> backups_of(
    const backup_target& target, std::string_view tenant, std::string_view vm,
    const restic_options& options, const current_names& renamed, std::optional<error>* unread) {
  const auto stores = read_catalog(target, true, options, renamed).map(stores_in);
  if (!stores) return tl::unexpected(stores.error());
  std::vector<pb::StoredBackup> out;
  std::optional<failure> damage;
  for (const auto& one : *stores) {
    if (one.tenant() != tenant || one.vm() != vm) continue;
    bool has_omitted = false;
    auto found = store{target, one.path(), options}.list(&has_omitted);
    const bool is_damaged = is_abandoned(one, *stores);
    if (!found) {
      if (found.error().cause == problem::no_store) continue;  // listed, but never created
      if (found.error().cause != problem::damaged) return tl::unexpected(found.error());
      damage = found.error();
      if (unread != nullptr && !is_damaged) *unread = found.error();
      continue;
    }
    if (has_omitted) {
      damage = failure_of({problem::damaged, "a file in its directory snapshots cannot be read"},
                          target, one.path());
      if (unread != nullptr && !is_damaged) *unread = *damage;
    }
    for (auto& backup : *found) {
      if (is_damaged && !backup.cleared()) backup.set_damaged(true);
      *backup.mutable_store() = one;
      out.push_back(std::move(backup));
    }
  }
  if (out.empty() && damage) return tl::unexpected(*damage);
  sort_oldest_first(out, unix_time_ms());
  return out;
}

void mark_earlier_vms(const backup_target& target, std::uint64_t cluster, std::uint64_t vm_id,
                      const std::string& identity, const restic_options& options,
                      std::vector<pb::StoredBackup>& all) {
  if (vm_id == 0) return;
  std::map<std::string, bool> is_same;  // by stem_of(); missing if that is not known
  std::size_t reads = 0;
  for (const auto& one : all | std::views::reverse) {
    const auto& path = one.store().path();
    if (identity.empty() || !one.good() || is_store_of(one.store(), cluster, vm_id) ||
        is_same.contains(stem_of(path)) || ++reads > compared_stores_max)
      continue;
    const auto text = store{target, path, options}.read(one, manifest_file(one));
    if (const auto about = archive::parse_manifest(text.value_or(""), {}))
      is_same.emplace(stem_of(path), identity_of(about->had) == identity);
  }
  for (auto& one : all)
    one.set_is_of_earlier_vm(!is_store_of(one.store(), cluster, vm_id) &&
                             !is_same[stem_of(one.store().path())] &&
                             (!identity.empty() || one.store().cluster() == cluster));
}

void apply_verdict(const pb::BackupTest& test, std::uint64_t cluster, std::uint64_t vm_id,
                   std::vector<pb::StoredBackup>& all) {
  const auto newest = std::find_if(all.rbegin(), all.rend(), [&](const auto& b) {
    return b.good() && is_store_of(b.store(), cluster, vm_id);
  });
  const bool is_open = newest != all.rend() && has_damage_since(test, *newest);
  for (auto& one : all)
    if (has_found_damage_in(test, one) || (is_open && one.store().path() == newest->store().path()))
      one.set_damaged(true);
}

bool is_within(const pb::StoredBackup& backup, std::int64_t before_ms, std::string_view cluster) {
  return (before_ms == 0 || backup.taken_ms() < before_ms) &&
         hex_digits(backup.store().cluster()).starts_with(cluster);
}

tl::expected<pb::StoredBackup, error> find_backup(const std::vector<pb::StoredBackup>& all,
                                                  std::string_view time) {
  const auto it = std::find_if(all.rbegin(), all.rend(), [time](const pb::StoredBackup& b) {
    return b.good() && was_taken(b, time);
  });
  if (it != all.rend()) return *it;
  return tl::unexpected(
      make_error(errc::not_found,
                 time.empty() ? "there is no good backup" : "no good backup was taken at that time",
                 "see `backup list`"));
}

tl::expected<pb::StoredBackup, error> choose_backup(std::vector<pb::StoredBackup> all,
                                                    std::string_view time, std::uint64_t cluster,
                                                    std::uint64_t vm_id) {
  sort_oldest_first(all, unix_time_ms());
  std::ranges::stable_sort(all, {}, [&](const pb::StoredBackup& one) {
    return std::tuple{is_store_of(one.store(), cluster, vm_id),
                      !one.is_of_earlier_vm() && !stands_for_disk(vm_id),
                      one.store().cluster() == cluster};
  });
  return find_backup(all, time);
}

bool is_store_of(const pb::BackupStore& s, std::uint64_t cluster, std::uint64_t vm_id) {
  const auto& path = s.path();
  const auto begin = path.find('/') + 1;
  const auto first_name = path.substr(begin, path.find('.') - begin);
  return vm_id != 0 && path.starts_with(path_of_vm(cluster, s.tenant(), first_name, vm_id));
}

}  // namespace blixard::backups
