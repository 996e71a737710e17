// `vm set`: changes the given settings. The client then waits briefly for the node to apply the
// changes to the running VM, so that the output can list those that remain for the next start.
//
//   [vm show] ─► [cluster status] ─► vm set ─► [poll until the node has applied it] ─► [disk set]
//
// Nodes of earlier releases would silently ignore settings that they do not support, so the client
// first checks the cluster's feature level if any such flag is given.
#include <algorithm>
#include <array>

#include "runtime/base/text/names.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/vm/first_boot.hpp"
#include "runtime/cli/commands/vm/vm.hpp"
#include "runtime/cli/commands/vm/vm_devices.hpp"
#include "runtime/cli/commands/vm/vm_flags.hpp"
#include "runtime/cli/commands/vm/vm_network.hpp"
#include "runtime/cli/core/procedure.hpp"

namespace blixard::cli {
namespace {

using namespace build;

constexpr std::uint32_t change_poll_ms = 200;
constexpr std::uint32_t change_polls_max = 15;
// The feature level from which `vm set` supports all of its flags.
constexpr std::uint32_t all_changes_level = 2;
/// The flags that every feature level supports.
constexpr std::array<std::string_view, 15> flags_of_all_levels{
    "--vcpus",   "--memory",       "--disk",     "--port",    "--no-ports",
    "--label",   "--no-labels",    "--priority", "--restart", "--restarts",
    "--backoff", "--stop-timeout", "--tenant",   "--timeout", "-o"};

/// A flag, and the number of a Protobuf field that the flag replaces.
struct replaced_field {
  std::string_view flag;
  int field;
};
constexpr std::array spec_fields{
    replaced_field{"--no-ports", pb::VmSpec::kPortsFieldNumber},
    replaced_field{"--no-labels", pb::VmSpec::kLabelsFieldNumber},
    replaced_field{"--restart", pb::VmSpec::kRestartFieldNumber},
    replaced_field{"--no-health", pb::VmSpec::kHealthFieldNumber},
    replaced_field{"--cpu", pb::VmSpec::kCpuFieldNumber},
    replaced_field{"--firmware", pb::VmSpec::kFirmwareFieldNumber},
    replaced_field{"--tpm", pb::VmSpec::kTpmFieldNumber},
    replaced_field{"--no-tpm", pb::VmSpec::kTpmFieldNumber},
    replaced_field{"--os", pb::VmSpec::kOsFieldNumber},
    replaced_field{"--hardware", pb::VmSpec::kHardwareFieldNumber},
    replaced_field{"--replicas", pb::VmSpec::kCopiesFieldNumber},
    replaced_field{"--replica-lag", pb::VmSpec::kCopyLagSecondsFieldNumber},
    replaced_field{"--network", pb::VmSpec::kNicsFieldNumber},
    replaced_field{"--after", pb::VmSpec::kAfterFieldNumber},
    replaced_field{"--on-host-stop", pb::VmSpec::kOnHostStopFieldNumber},
    replaced_field{"--ttl", pb::VmSpec::kTtlSecondsFieldNumber},
    replaced_field{"--on-exit", pb::VmSpec::kOnExitFieldNumber},
    replaced_field{"--no-after", pb::VmSpec::kAfterFieldNumber},
    replaced_field{"--preempt", pb::VmSpec::kNotPreemptibleFieldNumber}};
constexpr std::array placement_fields{
    replaced_field{"--strategy", pb::Placement::kStrategyFieldNumber},
    replaced_field{"--node", pb::Placement::kNodeFieldNumber},
    replaced_field{"--anti-affinity", pb::Placement::kAntiAffinityGroupFieldNumber},
    replaced_field{"--anti-affinity", pb::Placement::kMaxPerNodeFieldNumber},
    replaced_field{"--anti-affinity", pb::Placement::kSoftFieldNumber},
    replaced_field{"--no-anti-affinity", pb::Placement::kAntiAffinityGroupFieldNumber},
    replaced_field{"--no-anti-affinity", pb::Placement::kMaxPerNodeFieldNumber},
    replaced_field{"--no-anti-affinity", pb::Placement::kSoftFieldNumber},
    replaced_field{"--anti-affinity", pb::Placement::kSpreadFieldNumber},
    replaced_field{"--no-anti-affinity", pb::Placement::kSpreadFieldNumber},
    replaced_field{"--spread", pb::Placement::kSpreadFieldNumber},
    replaced_field{"--no-spread", pb::Placement::kSpreadFieldNumber},
    replaced_field{"--max-per-node", pb::Placement::kMaxPerNodeFieldNumber},
    replaced_field{"--soft", pb::Placement::kSoftFieldNumber}};
// --user-data clears the user and password settings, and --user and --password-hash clear the user
// data.
constexpr std::array first_boot_fields{
    replaced_field{"--hostname", pb::FirstBoot::kHostnameFieldNumber},
    replaced_field{"--ssh-key", pb::FirstBoot::kSshKeysFieldNumber},
    replaced_field{"--user", pb::FirstBoot::kUserFieldNumber},
    replaced_field{"--user", pb::FirstBoot::kUserDataFieldNumber},
    replaced_field{"--password-hash", pb::FirstBoot::kPasswordHashFieldNumber},
    replaced_field{"--password-hash", pb::FirstBoot::kUserDataFieldNumber},
    replaced_field{"--ssh-password", pb::FirstBoot::kSshPasswordFieldNumber},
    replaced_field{"--user-data", pb::FirstBoot::kUserDataFieldNumber},
    replaced_field{"--user-data", pb::FirstBoot::kUserFieldNumber},
    replaced_field{"--user-data", pb::FirstBoot::kPasswordHashFieldNumber},
    replaced_field{"--user-data", pb::FirstBoot::kSshPasswordFieldNumber}};

template <class Rows>
void mark_fields(const invocation& i, const Rows& rows,
                 google::protobuf::RepeatedField<std::uint32_t>& to) {
  for (const auto& [flag, field] : rows) {
    const auto number = static_cast<std::uint32_t>(field);
    if (i.has(flag) && std::find(to.begin(), to.end(), number) == to.end()) to.Add(number);
  }
}

/// Collects the entries to remove, identified by their keys.
checked fill_removals(const invocation& i, pb::VmSpec& removed) {
  for (const auto& key : i.values("--no-label")) removed.add_labels()->set_key(key);
  for (const auto& key : i.values("--no-env")) removed.mutable_process()->add_env()->set_key(key);
  for (const auto& key : i.values("--no-require"))
    removed.mutable_placement()->add_constraints()->set_key(key);
  // An empty value removes the setting. The placeholder "any" removes whatever value the VM has.
  if (i.value("--kernel") == "") removed.mutable_qemu()->set_kernel("any");
  if (i.value("--append") == "") removed.mutable_qemu()->set_append("any");
  for (const auto& text : i.values("--no-port")) {
    const auto host = parse_unsigned(text, 65535);
    if (!host) return at_flag("--no-port", host.error());
    removed.add_ports()->set_host(static_cast<std::uint32_t>(*host));
  }
  return fill_unpublished(i, removed);
}

/// Builds the change request. It holds the given values, and the numbers of the fields that are
/// replaced rather than merged (runtime/state/rules/vm/vm_changes.cpp).
tl::expected<pb::VmSet, error> build_vm_set(const invocation& i) {
  pb::VmSet set;
  auto& spec = *set.mutable_spec();
  const auto ok = check_vm(i)
                      .and_then([&] { return fill_spec(i, spec, spec_kind::change); })
                      .and_then([&] { return fill_first_boot(i, spec); })
                      .and_then([&] { return mark_device_fields(i, set); })
                      .and_then([&] { return fill_removals(i, *set.mutable_without()); });
  if (!ok) return tl::unexpected(ok.error());
  // Remove the previous constraints on the labels that --require names.
  for (const auto& c : spec.placement().constraints())
    set.mutable_without()->mutable_placement()->add_constraints()->set_key(c.key());
  if (set.without().ByteSizeLong() == 0) set.clear_without();
  mark_fields(i, spec_fields, *set.mutable_fields());
  mark_fields(i, placement_fields, *set.mutable_placement());
  mark_fields(i, first_boot_fields, *set.mutable_first_boot());
  set.set_renew_keys(i.has("--renew-keys"));
  set.set_reset_variables(i.has("--reset-variables"));
  spec.clear_backend();
  spec.clear_disk_bytes();  // the disk is enlarged by a separate `disk set` command
  set.set_name(i.args[0]);
  set.set_tenant(tenant_of(i));
  return set;
}

bool has_changes(const pb::VmSet& set) {
  return set.spec().ByteSizeLong() != 0 || !set.fields().empty() || set.has_without() ||
         set.renew_keys() || set.reset_variables() || !set.placement().empty() ||
         !set.first_boot().empty();
}

/// Returns true if the node has not yet reported which changes it could apply to the running VM.
bool is_being_applied(const pb::Vm& vm) {
  const bool runs = vm.phase() == pb::PHASE_RUNNING || vm.phase() == pb::PHASE_PAUSED;
  return runs && vm.has_runs_as() && !vm.outgrown() && vm.taken_index() < vm.set_index();
}

class vm_update final : public procedure {
 public:
  explicit vm_update(const procedure_plan& plan)
      : inv_(plan.inv), timeout_ms_(plan.timeout_ms), op_(plan.op) {}

  task::step start(task_clock now) override {
    const auto validated = inv_.spec->build(inv_, context(now));
    if (!validated) return finish_with(validated.error());
    if (!inv_.has("--disk")) return begin(now);
    stage_ = stage::find_disk;
    return show();
  }

  task::step on_reply(const reply& r, task_clock now, std::size_t /*which*/) override {
    auto got = result_of(r);
    switch (stage_) {
      case stage::find_disk:
        if (!got.ok()) return finish_with(std::move(got));
        return got.answer->vm().spec().disk_bytes() != 0 ? begin(now)
                                                         : finish_with(no_disk_error());
      case stage::check_level:
        if (!got.ok()) return finish_with(std::move(got));
        if (got.answer->status().level() < all_changes_level)
          return finish_with(feature_level_error());
        return set(now);
      case stage::set:
        if (!got.ok()) return finish_with(std::move(got));
        return poll(std::move(got), now);
      case stage::poll:
        if (!got.ok()) return end(now);  // only the poll failed; the change was made
        return poll(std::move(got), now);
      case stage::grow:
        if (!got.ok()) return finish_with(std::move(got));
        stage_ = stage::show;
        return show();
      case stage::show:
        return finish_with(std::move(got));
    }
    return finish_with(std::move(got));
  }

  task::step on_timer(task_clock /*now*/) override { return show(); }

 private:
  enum class stage : std::uint8_t { find_disk, check_level, set, poll, grow, show };

  [[nodiscard]] request_context context(task_clock now) const {
    request_context c;
    c.now_ms = now.wall_ms;
    c.client = op_.client;
    c.seq = op_.seq;
    c.timeout_ms = timeout_ms_;
    return c;
  }

  [[nodiscard]] error no_disk_error() const {
    return make_error(errc::invalid_state,
                      "VM '" + inv_.args[0] + "' has no system disk to enlarge",
                      "you can attach a disk instead: see `help disk attach`");
  }

  task::step begin(task_clock now) {
    const bool works_at_all_levels = std::ranges::all_of(inv_.flags, [](const auto& flag) {
      return std::ranges::find(flags_of_all_levels, flag.first) != flags_of_all_levels.end();
    });
    if (works_at_all_levels) return set(now);
    stage_ = stage::check_level;
    return send_one(local_status(timeout_ms_));
  }

  task::step set(task_clock now) {
    const auto wanted = build_vm_set(inv_);
    if (!wanted) return finish_with(wanted.error());
    if (!has_changes(*wanted)) return end(now);
    stage_ = stage::set;
    return send_one(inv_.spec->build(inv_, context(now)));
  }

  /// Polls until the node has reported which changes it could apply to the running VM, or the poll
  /// limit is reached.
  task::step poll(command_result got, task_clock now) {
    update_result_ = std::move(got);
    if (!is_being_applied(update_result_.answer->vm()) || ++polls_ > change_polls_max)
      return end(now);
    stage_ = stage::poll;
    return {.what = task::step::kind::wait, .wait_ms = change_poll_ms};
  }

  task::step end(task_clock now) {
    if (!inv_.has("--disk")) return finish_with(std::move(update_result_));
    const auto bytes = size_flag(inv_, "--disk");
    pb::Command command;
    auto& disk = *command.mutable_disk_set();
    disk.set_tenant(tenant_of(inv_));
    disk.set_name(inv_.args[0]);  // a VM's system disk has the VM's name
    disk.set_bytes(bytes.value_or(0));
    stage_ = stage::grow;
    auto c = context(now);
    if (update_result_.answer)
      c.client.clear();  // the change to the VM has already used the operation id
    return send_one(propose(frame_kind::command, command, c));
  }

  [[nodiscard]] task::step show() const {
    pb::Query q;
    q.mutable_vm_show()->set_tenant(tenant_of(inv_));
    q.mutable_vm_show()->set_name(inv_.args[0]);
    request_context c;
    c.timeout_ms = timeout_ms_;
    return send_one(make_request(frame_kind::query, q, c));
  }

  const invocation inv_;
  const std::uint32_t timeout_ms_;
  const operation_id op_;
  stage stage_ = stage::set;
  command_result update_result_;
  std::uint32_t polls_ = 0;
};

}  // namespace

result build::vm_set(const invocation& i, const request_context& c) {
  const auto set = build_vm_set(i);
  if (!set) return tl::unexpected(set.error());
  if (!has_changes(*set) && !i.has("--disk"))
    return refuse("vm set needs at least one setting to change",
                  "such as --memory 2G; see `help vm set`");
  pb::Command command;
  *command.mutable_vm_set() = *set;
  return propose(frame_kind::command, command, c);
}

std::unique_ptr<procedure> make_vm_update(const procedure_plan& plan) {
  return std::make_unique<vm_update>(plan);
}

}  // namespace blixard::cli
