// The steps before a restore from a target, for one VM and for many (internal to the CLI): the
// chosen backup, and the dry run that finds the nodes for its disks.
#pragma once

#include <string>
#include <vector>

#include "runtime/backups/archive/manifest.hpp"
#include "runtime/cli/core/procedure.hpp"

namespace blixard::cli {

struct chosen_backup {
  pb::StoredBackup backup;
  archive::manifest manifest;
  std::string newer;  // says that another cluster has a newer backup of the VM; empty if none has

  /// Reads the result of a listing with pb::StoreErrand.Listing.newest.
  [[nodiscard]] static tl::expected<chosen_backup, error> of(const command_result& listed);
};

/// The restore of one VM or disk.
class restore_trial {
 public:
  restore_trial(pb::BackupFetch wanted, const chosen_backup& from);

  /// Returns the command for a dry run. Errors: those of archive::restore_command_of().
  [[nodiscard]] const pb::BackupFetch& fetch() const noexcept { return wanted_; }
  [[nodiscard]] tl::expected<pb::Command, error> command() const;
  /// Returns that command's result, whose warnings list the backup's time and the differences.
  [[nodiscard]] command_result result_of(const pb::TrialResults::One& tried) const;
  /// Returns the job that does what `planned`, a result of result_of(), says. Its first node runs
  /// it.
  [[nodiscard]] pb::BackupFetch fetch_for(const command_result& planned) const;

 private:
  pb::BackupFetch wanted_;
  archive::manifest manifest_;
  bool is_of_earlier_vm_;
  tl::expected<pb::BackupReturn, error> command_;
};

[[nodiscard]] request dry_run_request(const std::vector<pb::Command>& commands,
                                      const request_context& c);

}  // namespace blixard::cli
