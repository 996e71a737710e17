// `backup list`, `backup run`, `backup protect` and `backup delete`: the commands for backups that
// policies store on a target.
//
//   list, protect, delete:  a node accesses the target for the client (target_request.hpp)
//   run:                    send PolicyRun ─► poll `vm show` until each policy has finished its run
#include <algorithm>
#include <array>
#include <map>
#include <memory>
#include <ranges>
#include <utility>

#include "messages/domain/disk_as_vm.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/data/image.hpp"
#include "runtime/cli/commands/data/policy.hpp"
#include "runtime/cli/commands/data/vm_backup.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/flags.hpp"
#include "runtime/cli/core/format_helpers.hpp"
#include "runtime/cli/core/node_job.hpp"

namespace blixard::cli {
namespace {

using namespace build;

constexpr std::uint32_t backup_poll_ms = 200;
constexpr std::uint32_t cancel_timeout_ms = 10'000;
constexpr int unanswered_max = 30;
constexpr std::string_view sample_date = "2026-12-26";

constexpr std::array any_vm_arg{arg_spec{.name = "VM", .kind = completes::vm, .optional = true}};
constexpr std::array one_vm_arg{arg_spec{.name = "VM", .kind = completes::vm}};
constexpr std::array backup_list_flags{
    from_flag, secrets_flag,
    flag_spec{.name = "--cluster",
              .value = "ID",
              .help = "list the copies that a policy keeps of this cluster's backups"},
    flag_spec{.name = "--tenant",
              .value = "T",
              .help = "tenant whose backups to list",
              .kind = completes::name,
              .by_default = "`default` if VM is given, otherwise all"}};
constexpr std::array run_flags{flag_spec{.name = "--policy",
                                         .value = "NAME",
                                         .help = "run only this policy",
                                         .kind = completes::listed,
                                         .choices = "policy",
                                         .by_default = "every backup policy of the VM"},
                               full_flag, full_check_flag, tenant, time_limit};
constexpr std::array protect_flags{taken_flag, from_flag, secrets_flag, tenant};
constexpr std::array backup_delete_flags{
    flag_spec{.name = "--taken",
              .value = "DATE",
              .help = "delete the backups taken on this date or at this time (UTC), as shown by "
                      "`backup list`"},
    flag_spec{
        .name = "--all",
        .help =
            "delete all of the VM's backups; if the VM still exists, its newest and its newest "
            "trustworthy "
            "backup and those of earlier VMs with its name are kept; protected backups always are"},
    from_flag,
    secrets_flag,
    tenant,
    yes};

// ---------------------------------------------------------------- list, delete

/// Builds the request for a target. The target is added later, because its
/// secrets may come from a pipe and can be read only once.
tl::expected<pb::StoreErrand, error> store_request_of(const invocation& i) {
  if (!i.args.empty())
    if (auto ok = check_vm(i); !ok) return tl::unexpected(ok.error());
  pb::StoreErrand out;
  if (i.spec->verb == "list") {
    out.mutable_list()->set_tenant(i.value("--tenant").value_or(""));
    out.mutable_list()->set_vm(std::string{i.arg(0)});
    return backup_choice_of(i).map([&](const pb::StoreErrand::Listing& choice) {
      out.mutable_list()->set_cluster(choice.cluster());
      return out;
    });
  }
  const auto taken = i.value("--taken");
  if (i.spec->verb != "delete") {
    auto& protection = *out.mutable_protect();
    protection.set_tenant(tenant_of(i));
    protection.set_vm(i.args[0]);
    protection.set_taken(taken.value_or(""));
    protection.set_on(i.spec->verb == "protect");
    return out;
  }
  if (taken.has_value() == i.has("--all"))
    return refuse("specify the backups to delete with either --taken TIME or --all",
                  "see `" + command_about("backup list", tenant_of(i), i.args[0]) + "`");
  if (taken && taken->size() < sample_date.size())
    return refuse_value("--taken", build::quoted(*taken) + " is not a complete date",
                        "such as 2026-12-26 or 2026-12-26T02:00:07");
  auto& removal = *out.mutable_remove();
  removal.set_tenant(tenant_of(i));
  removal.set_vm(i.args[0]);
  removal.set_taken(taken.value_or(""));
  removal.set_all(!taken);
  return out;
}

result build_store_request(const invocation& i, const request_context& c) {
  return store_request_of(i).map([&](const pb::StoreErrand& store_request) {
    pb::Query q;
    *q.mutable_store_errand() = store_request;
    return make_request(frame_kind::local, q, c);
  });
}

class store_command final : public procedure {
 public:
  explicit store_command(const procedure_plan& plan)
      : inv_(plan.inv), target_request_(plan.timeout_ms) {}

  task::step start(task_clock /*now*/) override {
    auto what = store_request_of(inv_);
    if (!what) return finish_with(what.error());
    const auto target = target_of(inv_, from_flag.name);
    if (!target) return finish_with(target.error());
    request_ = std::move(*what);
    if (!target->url().empty()) *request_.mutable_target() = *target;
    return target_request_.start(request_);
  }

  task::step on_reply(const reply& r, task_clock /*now*/, std::size_t /*which*/) override {
    auto next = target_request_.on_reply(r);
    return next ? std::move(*next) : finish_with(target_request_.end());
  }

  task::step on_timer(task_clock /*now*/) override { return target_request_.on_timer(); }

 private:
  const invocation inv_;
  pb::StoreErrand request_;
  target_request target_request_;
};

std::unique_ptr<procedure> make_store_command(const procedure_plan& plan) {
  return std::make_unique<store_command>(plan);
}

// ---------------------------------------------------------------- run

result run_request(const invocation& i, const request_context& c) {
  if (auto ok = check_vm(i); !ok) return tl::unexpected(ok.error());
  pb::Command command;
  auto& run = *command.mutable_policy_run() = run_with_options(i);
  run.set_name(i.value("--policy").value_or(""));
  run.set_tenant(tenant_of(i));
  run.set_vm(i.args[0]);
  return propose(frame_kind::command, command, c);
}

bool is_selected_backup_policy(const pb::Cover& policy_status, const invocation* i) {
  return policy_status.action() == pb::Policy::BACKUP &&
         (i == nullptr ||
          i->value("--policy").value_or(policy_status.policy()) == policy_status.policy());
}

/// Names the backups that the last run deleted. Empty if there are none.
std::string expired_text(const pb::Cover& c) {
  std::string times;
  for (const auto taken_ms : c.expired().taken_ms())
    times += (times.empty() ? "" : ", ") + format_utc(taken_ms);
  if (times.empty()) return {};
  const auto older = std::int64_t{c.expired().count()} - c.expired().taken_ms_size();
  return "the --keep rules of " + c.policy() + " deleted the backup" +
         (c.expired().count() == 1 ? " of " : "s of ") + times +
         (older > 0 ? " and " + std::to_string(older) + " older" : "");
}

class backup_run_procedure final : public procedure {
 public:
  explicit backup_run_procedure(const procedure_plan& plan)
      : inv_(plan.inv), timeout_ms_(plan.timeout_ms), op_(plan.op) {}

  task::step start(task_clock now) override {
    return send_one(run_request(
        inv_,
        {.now_ms = now.wall_ms, .client = op_.client, .seq = op_.seq, .timeout_ms = timeout_ms_}));
  }

  task::step on_reply(const reply& r, task_clock now, std::size_t which) override {
    polled_ms_ = now.wall_ms;
    auto got = result_of(r);
    const bool is_transient = is_transient_failure(got) || got.failure.code == errc::no_leader ||
                              got.failure.code == errc::leadership_lost;
    if (which != 0 && is_transient && ++unanswered_ <= unanswered_max) return wait({});
    if (!got.ok()) return finish_with(std::move(got));
    unanswered_ = 0;
    if (which != 0) return check_progress(std::move(got));
    run_index_ = got.index.value();
    is_disk_ = got.answer->has_disks();
    return on_timer(now);
  }

  task::step on_timer(task_clock /*now*/) override {
    request_context c;
    c.timeout_ms = timeout_ms_;
    return send_one(show_vm_or_disk(tenant_of(inv_), inv_.args[0], is_disk_, c));
  }

  std::vector<request> cleanup_requests() override {
    if (run_index_ == 0) return {};
    pb::Command cancel;
    cancel.set_task_cancel(run_index_);
    request_context c;
    c.now_ms = polled_ms_;
    c.timeout_ms = cancel_timeout_ms;
    return {propose(frame_kind::command, cancel, c)};
  }

  [[nodiscard]] std::uint64_t background_task() const override { return run_index_; }
  [[nodiscard]] std::string background_hint() const override {
    return run_index_ == 0 ? std::string{} : "the backup continues: see `task list`";
  }

 private:
  static task::step wait(std::string progress) {
    return {
        .what = task::step::kind::wait, .wait_ms = backup_poll_ms, .progress = std::move(progress)};
  }

  task::step check_progress(command_result got) const {
    const auto subject = "backup of " + shown_name(tenant_of(inv_), inv_.args[0]);
    const auto show = is_disk_
                          ? std::string{"see `policy list`"}
                          : "see `" + command_about("vm show", tenant_of(inv_), inv_.args[0]) + "`";
    if (!got.answer->disks().items().empty()) {
      auto as_answer = std::make_shared<pb::Answer>();
      *as_answer->mutable_vm() = disk_as_vm(got.answer->disks().items(0));
      got.answer = std::move(as_answer);
    }
    const pb::Cover* failed = nullptr;
    bool has_any = false;
    for (const auto& policy_status : got.answer->vm().policies()) {
      if (!is_selected_backup_policy(policy_status, &inv_)) continue;
      has_any = true;
      if (policy_status.ended_id() <= run_index_ && policy_status.asked() == 0 &&
          !policy_status.has_running())
        return finish_with(make_error(errc::cancelled, "the " + subject + " was cancelled"));
      if (policy_status.ended_id() <= run_index_ ||
          policy_status.asked() == run_index_)  // A run is repeated if its node fails.
        return wait(subject + ": " +
                    (policy_status.has_running() ? "running"
                     : policy_status.has_waits() ? printable(policy_status.trouble())
                                                 : "queued"));
      if (policy_status.good_id() <= run_index_) failed = &policy_status;
    }
    if (!has_any)
      return finish_with(make_error(
          errc::invalid_state,
          std::string{is_disk_ ? "the disk" : "the VM"} + " is no longer in any backup policy",
          "see `policy list`"));
    if (failed == nullptr) return finish_with(std::move(got));
    auto end = finish_with(
        make_error(errc::invalid_state, "the " + subject + " failed: " + failed->trouble(), show));
    end.note = expired_text(*failed);
    return end;
  }

  const invocation inv_;
  const std::uint32_t timeout_ms_;
  const operation_id op_;
  std::uint64_t run_index_ = 0;  // log index of the PolicyRun command
  bool is_disk_ = false;
  std::int64_t polled_ms_ = 0;
  int unanswered_ = 0;
};

// ---------------------------------------------------------------- output

std::string store_location(const pb::BackupStore& s) { return s.url() + "/" + s.path(); }

std::string store_cluster_text(const pb::BackupStore& s) {
  return s.is_ours() ? "this" : hex_digits(s.cluster());
}

std::string stores_text(const pb::StoreReport& report) {
  text_table table({"VM", "CLUSTER", "SINCE", "STORE"});
  for (const auto& s : report.stores())
    table.add({s.vm().empty() ? "(cluster state)" : printable(shown_name(s.tenant(), s.vm())),
               store_cluster_text(s), format_utc(s.since_ms()), printable(store_location(s))});
  return table.str();
}

/// An earlier release did not record that the VM was stopped.
const char* consistency_of(const pb::StoredBackup& b) {
  return b.stopped() ? "stopped" : b.frozen() ? "application" : "crash";
}

std::string backup_state_of(const pb::StoredBackup& b) {
  if (!b.good()) return "unchecked";
  const std::string doubt = b.damaged()     ? "damaged"
                            : is_suspect(b) ? "suspect"
                            : b.is_local()  ? "local"
                                            : "";
  if (doubt.empty()) return b.is_protected() ? "protected" : "good";
  return doubt + (b.is_protected() ? ",protected" : "");
}

void add_omitted_disks(const pb::StoreReport& report, std::vector<std::string>& notes) {
  std::map<std::string, name_list> times_by_disk;
  for (const auto& one : report.backups() | std::views::reverse)
    for (const auto& disk : one.omitted_disks())
      times_by_disk[disk].add(format_utc(one.taken_ms()));
  for (const auto& [disk, times] : times_by_disk)
    notes.push_back("disk " + disk + " had --backup off, and is not in the backups of " +
                    times.text());
}

/// Returns the node's notes, and explains the states that need attention.
std::vector<std::string> notes_of(const pb::StoreReport& report, const invocation* inv) {
  std::vector<std::string> out(report.notes().begin(), report.notes().end());
  if (inv != nullptr && inv->spec->verb == "delete") return out;
  add_omitted_disks(report, out);
  const auto is_only_suspect = [](const auto& b) {
    return b.good() && !b.damaged() && is_suspect(b);
  };
  for (const auto& one : report.backups())
    if (auto text = suspect_warning(
            report.backups_size() == 1 ? "the backup" : "each marked backup", one.provenance());
        is_only_suspect(one) && std::ranges::count(out, text) == 0)
      out.push_back(std::move(text));
  if (std::ranges::any_of(report.backups(),
                          [](const auto& b) { return b.damaged() && !b.has_copy(); }))
    out.emplace_back(
        "a check, a test or a restore has found damage in the repository of the damaged backups, "
        "so they may "
        "not be restorable");
  if (std::ranges::any_of(report.backups(), &pb::StoredBackup::is_local))
    out.emplace_back(
        "local backups are on the same file system as the disks, so one failure would destroy "
        "both");
  return out;
}

std::string backups_text(const pb::StoreReport& report) {
  text_table table({"TAKEN", "STATE", ">SIZE", "CONSISTENCY", "POLICY", "CLUSTER", "STORE"});
  for (const auto& b : report.backups())
    table.add({format_utc(b.taken_ms()),
               backup_state_of(b) + (b.is_of_earlier_vm() ? ",earlier-vm" : ""),
               format_size(b.bytes()), consistency_of(b),
               dash_if(b.policy().empty(), printable(b.policy())), store_cluster_text(b.store()),
               printable(store_location(b.store()))});
  return table.str();
}

std::string standby_copies_text(const pb::StoreReport& report, const node_names& names) {
  text_table table({"TAKEN", "ARRIVED", "STATE", ">SIZE", "CONSISTENCY", "NODE"});
  for (const auto& b : report.backups())
    table.add({format_utc(b.taken_ms()), format_utc(b.copy().arrived_ms()), backup_state_of(b),
               format_size(b.bytes()), consistency_of(b), names.of(b.copy().node())});
  return table.str();
}

std::string store_report_text(const command_result& r, const invocation& inv,
                              std::size_t /*columns*/) {
  const auto& report = r.answer->store_report();
  std::string out;
  if (inv.spec->verb == "delete")
    for (const auto& b : report.backups())
      out += "deleted the backup of " + format_utc(b.taken_ms()) + "\n";
  else if (inv.spec->verb != "list" && !report.backups().empty())
    out = "the backup of " + format_utc(report.backups(0).taken_ms()) +
          (report.backups(0).is_protected() ? " is protected: it is kept until `backup unprotect`\n"
                                            : " is not protected\n");
  else if (!report.backups().empty())
    out = report.backups(0).has_copy() ? standby_copies_text(report, inv.names())
                                       : backups_text(report);
  else
    out = report.stores().empty() ? "no backups\n" : stores_text(report);
  for (const auto& note : notes_of(report, &inv)) out += printable(note) + "\n";
  return out;
}

json store_json(const pb::BackupStore& s) {
  return {{"vm", s.vm()},
          {"tenant", s.tenant()},
          {"target", s.url()},
          {"path", s.path()},
          {"cluster_id", hex_digits(s.cluster())},
          {"ours", s.is_ours()},
          {"since_ms", s.since_ms()}};
}

json stored_backup_json(const pb::StoredBackup& b) {
  return with_provenance(
      {{"taken_ms", b.taken_ms()},
       {"good", b.good() && !b.damaged()},
       {"bytes", b.bytes()},
       {"frozen", b.frozen()},
       {"policy", b.policy()},
       {"id", b.id()},
       {"store", store_json(b.store())},
       {"consistency", consistency_of(b)},
       {"protected", b.is_protected()},
       {"incremental", b.has_layers()},
       {"damaged", b.damaged()},
       {"local", b.is_local()},
       {"earlier_vm", b.is_of_earlier_vm()},
       {"omitted_disks", std::vector(b.omitted_disks().begin(), b.omitted_disks().end())},
       {"copy_node", b.copy().node()},
       {"copy_arrived_ms", b.copy().arrived_ms()}},
      b);
}

json store_report_json(const command_result& r, const invocation* inv) {
  const auto& report = r.answer->store_report();
  auto out = list_json("stores", report.stores(), store_json);
  out.update(list_json("backups", report.backups(), stored_backup_json));
  out["notes"] = notes_of(report, inv);
  out.update(list_json("unread_targets", report.unread(), [](const pb::StoreReport::Unread& one) {
    return json{{"target", one.url()}, {"message", one.message()}};
  }));
  return out;
}

std::string runs_text(const command_result& r, const invocation& inv, std::size_t /*columns*/) {
  std::string out;
  for (const auto& c : r.answer->vm().policies()) {
    if (!is_selected_backup_policy(c, &inv)) continue;
    out += "backup of " + format_utc(c.good_ms()) + (c.is_local() ? " is local: " : " is good: ") +
           format_size(c.bytes()) + ", " + format_size(c.added_bytes()) + " of it new, stored in " +
           printable(c.url() + "/" + c.store()) + "\n";
    if (!c.why_full().empty())
      out += "all data was read, because " + printable(c.why_full()) + "\n";
    else if (c.read_bytes() != 0)
      out += format_size(c.read_bytes()) + " had changed and was read\n";
    if (c.is_local())
      out += "the target is on the same file system as the disks: see `problem list`\n";
    if (c.has_expired()) out += expired_text(c) + "\n";
    if (!c.warning().empty()) out += printable(c.warning()) + "\n";
  }
  for (const auto& disk : r.answer->vm().disks())
    if (disk.skips_backup()) out += "disk " + disk.name() + " is left out: it has --backup off\n";
  return out;
}

json runs_json(const command_result& r, const invocation* inv) {
  json runs = json::array();
  for (const auto& c : r.answer->vm().policies())
    if (is_selected_backup_policy(c, inv))
      runs.push_back({{"policy", c.policy()},
                      {"taken_ms", c.good_ms()},
                      {"bytes", c.bytes()},
                      {"added_bytes", c.added_bytes()},
                      {"read_bytes", c.read_bytes()},
                      {"why_full", c.why_full()},
                      {"target", c.url()},
                      {"path", c.store()},
                      {"local", c.is_local()},
                      {"deleted", c.expired().count()},
                      {"warning", c.warning()}});
  return {{"runs", std::move(runs)}};
}

}  // namespace

const resource& backup_store_resource() {
  static const resource all{
      .commands =
          {{"backup", "list", any_vm_arg, backup_list_flags,
            "list the VMs that have backups, or the backups of one VM", "backup list web",
            contract::read("BackupList"), action::request, build_store_request, make_store_command},
           {"backup", "run", one_vm_arg, run_flags,
            "run the backup policies of a VM or a detached disk now", "backup run web",
            contract::log_entry(harmless, "BackupRuns").waits(), action::request, run_request,
            [](const procedure_plan& plan) -> std::unique_ptr<procedure> {
              return within_time_limit(plan, std::make_unique<backup_run_procedure>(plan));
            }},
           {"backup", "protect", one_vm_arg, protect_flags,
            "keep a backup, whatever its policy's --keep rules say",
            "backup protect web --taken 2026-12-26", contract::change(harmless, "BackupList"),
            action::request, build_store_request, make_store_command},
           {"backup", "unprotect", one_vm_arg, protect_flags, "let a protected backup expire again",
            "backup unprotect web --taken 2026-12-26", contract::change(harmless, "BackupList"),
            action::request, build_store_request, make_store_command},
           {"backup", "delete", one_vm_arg, backup_delete_flags,
            "delete a VM's backups from the backup target", "backup delete web --taken 2026-12-26",
            contract::change(destroys("The backups are deleted from their target permanently."),
                             "BackupList"),
            action::request, build_store_request, make_store_command}},
      .views = {{pb::Answer::kStoreReportFieldNumber, store_report_text, store_report_json},
                {pb::Answer::kVmFieldNumber, runs_text, runs_json}}};
  return all;
}

}  // namespace blixard::cli
