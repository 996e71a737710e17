// See restore_trial.hpp.
#include "runtime/cli/commands/data/restore_trial.hpp"

#include <algorithm>
#include <memory>
#include <utility>

#include "messages/domain/error_details.hpp"
#include "runtime/backups/archive/restore_plan.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/describe/backup_choice.hpp"

namespace blixard::cli {

tl::expected<chosen_backup, error> chosen_backup::of(const command_result& listed) {
  if (!listed.ok()) return tl::unexpected(listed.failure);
  const auto& report = listed.answer->store_report();
  auto parsed = archive::parse_manifest(report.manifest(), {});
  if (!parsed || report.backups().empty())
    return tl::unexpected(make_error(errc::invalid_state, "the manifest of its backup is damaged"));
  chosen_backup out{report.backups(0), std::move(*parsed), {}};
  out.manifest.taken_ms = out.backup.taken_ms();
  out.manifest.cluster = out.backup.store().is_ours() ? 0 : out.backup.store().cluster();
  const auto id = hex_digits(report.newer().store().cluster());
  if (out.backup.copy().is_selected()) {
    archive::apply_mapping(out.backup.copy().mapping(), out.manifest);
    if (report.has_newer())
      out.newer = "there is a newer backup than its copy, from " +
                  format_utc(report.newer().taken_ms()) +
                  ": `policy run NAME` fetches it, if the target can be reached";
  } else if (report.has_newer()) {
    out.newer = "cluster " + id + " has a newer backup of this VM, from " +
                format_utc(report.newer().taken_ms()) + ": --cluster " + id + " selects it";
  }
  return out;
}

restore_trial::restore_trial(pb::BackupFetch wanted, const chosen_backup& from)
    : wanted_(std::move(wanted)),
      manifest_(from.manifest),
      is_of_earlier_vm_(from.backup.is_of_earlier_vm()) {
  wanted_.set_store(from.backup.store().path());
  wanted_.set_taken(format_utc(from.backup.taken_ms()));
  if (from.backup.has_copy()) {
    *wanted_.mutable_copy() = from.backup.copy();
    wanted_.mutable_restore()->clear_nodes();
    wanted_.mutable_restore()->add_nodes(from.backup.copy().node());
  }
  command_ = archive::restore_command_of(manifest_, wanted_);
}

tl::expected<pb::Command, error> restore_trial::command() const {
  return command_.map([this](const pb::BackupReturn& restore) {
    pb::Command out;
    (*out.mutable_backup_return() = restore).set_adopts(true);
    auto& files = *out.mutable_backup_return()->mutable_image()->mutable_files();
    for (int i = 0; const auto& file : manifest_.files)
      files[i++].set_used_bytes(wanted_.has_copy() ? 0 : std::min(file.bytes, file.disk_bytes));
    return out;
  });
}

command_result restore_trial::result_of(const pb::TrialResults::One& tried) const {
  auto answer = std::make_shared<pb::Answer>();
  command_result out{.answer = answer};
  if (!answer->ParseFromString(tried.answer()))
    answer->set_error(static_cast<std::uint32_t>(errc::internal));
  if (answer->error() != 0) {
    out.failure = archive::explain_refusal(*command_, error_in(*answer));
    return out;
  }
  const auto differences = archive::describe_restore(manifest_, *command_, *answer);
  answer->clear_warnings();
  answer->add_warnings("the backup was taken " + format_utc(manifest_.taken_ms));
  if (is_of_earlier_vm_ && !command_->has_former())
    answer->add_warnings(describe::earlier_vm_warning);
  if (!differences.empty()) answer->add_warnings(differences);
  return out;
}

pb::BackupFetch restore_trial::fetch_for(const command_result& planned) const {
  auto out = wanted_;
  auto& nodes = *out.mutable_restore()->mutable_nodes();
  nodes.Clear();
  const auto disks = archive::disks_in(*planned.answer);
  for (const auto& replica : disks.at(0).copies()) nodes.Add(replica.node());
  return out;
}

request dry_run_request(const std::vector<pb::Command>& commands, const request_context& c) {
  pb::Query q;
  auto& all = *q.mutable_trials();
  for (const auto& one : commands) all.add_commands(one.SerializeAsString());
  return build::make_request(frame_kind::query, q, c);
}

}  // namespace blixard::cli
