// See backup_view.hpp.
#include "runtime/state/rules/data/backup_view.hpp"

#include <array>
#include <cstdint>
#include <optional>
#include <string_view>

#include "runtime/state/tables/tables.hpp"

namespace blixard::state {
namespace {

using sample = std::optional<std::int64_t>;

sample last_success_seconds(const pb::Cover& row) {
  return row.good_ms() != 0 ? sample{row.good_ms() / 1000} : std::nullopt;
}

sample missing_since(const pb::Cover& row) {
  if (row.late_ms() == 0 && (!row.has_failure() || row.owed())) return std::nullopt;
  return last_success_seconds(row).value_or(row.since_ms() / 1000);
}

sample test_passed(const pb::Cover& row) {
  return row.has_test() ? sample{row.test().verdict() == pb::BackupTest::PASSED} : std::nullopt;
}

sample last_boot_seconds(const pb::Cover& row) {
  return test_passed(row) == 1 ? sample{row.test().time_ms() / 1000} : std::nullopt;
}

sample fits_here(const pb::Cover& row) { return row.followed().misfit().empty(); }

struct backup_family {
  std::string_view name;
  sample (*value)(const pb::Cover&);
  std::string_view help;
  pb::Policy::Action action = pb::Policy::BACKUP;
};
constexpr std::array backup_families{
    backup_family{"blixard_vm_backup_good_timestamp_seconds", last_success_seconds,
                  "Time of the VM's last successful backup."},
    backup_family{"blixard_vm_backup_missing_since_timestamp_seconds", missing_since,
                  "Time since which the VM has had no successful backup. Present only if the "
                  "backup is late, or its last attempt failed and will not be retried."},
    backup_family{"blixard_vm_backup_test_passed", test_passed,
                  "1 if the last restore test passed, 0 if it failed."},
    backup_family{"blixard_standby_copy_timestamp_seconds", last_success_seconds,
                  "Time of the backup that is the followed VM's newest copy.", pb::Policy::FOLLOW},
    backup_family{"blixard_standby_booted_timestamp_seconds", last_boot_seconds,
                  "Time of the last test of the followed VM's copy. Absent if that has failed.",
                  pb::Policy::FOLLOW},
    backup_family{"blixard_standby_fits", fits_here,
                  "1 if a failover could restore and start the followed VM, beside all others.",
                  pb::Policy::FOLLOW}};

}  // namespace

backup_view backup_view::of(const policy_view& now) {
  const auto& all = now.tables().all;
  return {std::get<policy_table>(all).frozen(), std::get<coverage_table>(all).frozen()};
}

std::string backup_view::exposition() const {
  std::string out;
  for (const auto& family : backup_families) {
    std::string lines;
    covers.items.for_each([&](const coverage_table::rows::item& i) {
      const pb::Cover& row = *i.message;
      const auto* policy = policies.items.find(std::string_view{policy_key_of(row)});
      const auto value = family.value(row);
      if (!value || row.vm_id() == 0 || policy->message->action() != family.action) return;
      // All label values consist of DNS labels, so nothing has to be escaped.
      lines.append(family.name).append("{tenant=\"").append(row.tenant());
      lines.append("\",vm=\"").append(row.vm()).append("\",policy=\"").append(row.policy());
      if (row.has_followed()) lines.append("\",store=\"").append(row.store());  // names can recur
      lines.append("\"} ").append(std::to_string(*value)).append("\n");
    });
    if (lines.empty()) continue;
    out.append("# HELP ").append(family.name).append(" ").append(family.help);
    out.append("\n# TYPE ").append(family.name).append(" gauge\n").append(lines);
  }
  return out;
}

std::string backup_metrics_help() {
  std::string out;
  for (const auto& family : backup_families)
    out.append("# HELP ").append(family.name).append(" ").append(family.help).append("\n");
  return out;
}

}  // namespace blixard::state
