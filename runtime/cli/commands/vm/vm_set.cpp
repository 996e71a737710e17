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
constexpr std::uint32_t looks_max = 15;
// The feature level from which `vm set` supports all of its flags.
constexpr std::uint32_t changes_all = 2;
/// The flags that every feature level supports.
constexpr std::array<std::string_view, 15> of_every_level{
    "--vcpus",   "--memory",       "--disk",     "--port",    "--no-ports",
    "--label",   "--no-labels",    "--priority", "--restart", "--restarts",
    "--backoff", "--stop-timeout", "--tenant",   "--timeout", "-o"};

/// A flag, and the number of a Protobuf field that the flag replaces.
struct given {
  std::string_view flag;
  int field;
};
constexpr std::array spec_fields{given{"--no-ports", pb::VmSpec::kPortsFieldNumber},
                                 given{"--no-labels", pb::VmSpec::kLabelsFieldNumber},
                                 given{"--restart", pb::VmSpec::kRestartFieldNumber},
                                 given{"--no-health", pb::VmSpec::kHealthFieldNumber},
                                 given{"--cpu", pb::VmSpec::kCpuFieldNumber},
                                 given{"--firmware", pb::VmSpec::kFirmwareFieldNumber},
                                 given{"--tpm", pb::VmSpec::kTpmFieldNumber},
                                 given{"--no-tpm", pb::VmSpec::kTpmFieldNumber},
                                 given{"--os", pb::VmSpec::kOsFieldNumber},
                                 given{"--hardware", pb::VmSpec::kHardwareFieldNumber},
                                 given{"--replicas", pb::VmSpec::kCopiesFieldNumber},
                                 given{"--replica-lag", pb::VmSpec::kCopyLagSecondsFieldNumber},
                                 given{"--network", pb::VmSpec::kNicsFieldNumber},
                                 given{"--after", pb::VmSpec::kAfterFieldNumber},
                                 given{"--on-host-stop", pb::VmSpec::kOnHostStopFieldNumber},
                                 given{"--ttl", pb::VmSpec::kTtlSecondsFieldNumber},
                                 given{"--on-exit", pb::VmSpec::kOnExitFieldNumber},
                                 given{"--no-after", pb::VmSpec::kAfterFieldNumber},
                                 given{"--preempt", pb::VmSpec::kNotPreemptibleFieldNumber}};
constexpr std::array placement_fields{
    given{"--strategy", pb::Placement::kStrategyFieldNumber},
    given{"--node", pb::Placement::kNodeFieldNumber},
    given{"--anti-affinity", pb::Placement::kAntiAffinityGroupFieldNumber},
    given{"--anti-affinity", pb::Placement::kMaxPerNodeFieldNumber},
    given{"--anti-affinity", pb::Placement::kSoftFieldNumber},
    given{"--no-anti-affinity", pb::Placement::kAntiAffinityGroupFieldNumber},
    given{"--no-anti-affinity", pb::Placement::kMaxPerNodeFieldNumber},
    given{"--no-anti-affinity", pb::Placement::kSoftFieldNumber},
    given{"--anti-affinity", pb::Placement::kSpreadFieldNumber},
    given{"--no-anti-affinity", pb::Placement::kSpreadFieldNumber},
    given{"--spread", pb::Placement::kSpreadFieldNumber},
    given{"--no-spread", pb::Placement::kSpreadFieldNumber},
    given{"--max-per-node", pb::Placement::kMaxPerNodeFieldNumber},
    given{"--soft", pb::Placement::kSoftFieldNumber}};
// --user-data clears the user and password settings, and --user and --password-hash clear the user
// data.
constexpr std::array first_boot_fields{
    given{"--hostname", pb::FirstBoot::kHostnameFieldNumber},
    given{"--ssh-key", pb::FirstBoot::kSshKeysFieldNumber},
    given{"--user", pb::FirstBoot::kUserFieldNumber},
    given{"--user", pb::FirstBoot::kUserDataFieldNumber},
    given{"--password-hash", pb::FirstBoot::kPasswordHashFieldNumber},
    given{"--password-hash", pb::FirstBoot::kUserDataFieldNumber},
    given{"--ssh-password", pb::FirstBoot::kSshPasswordFieldNumber},
    given{"--user-data", pb::FirstBoot::kUserDataFieldNumber},
    given{"--user-data", pb::FirstBoot::kUserFieldNumber},
    given{"--user-data", pb::FirstBoot::kPasswordHashFieldNumber},
    given{"--user-data", pb::FirstBoot::kSshPasswordFieldNumber}};

template <class Rows>
void name_fields(const invocation& i, const Rows& rows,
                 google::protobuf::RepeatedField<std::uint32_t>& to) {
  for (const auto& [flag, field] : rows) {
    const auto number = static_cast<std::uint32_t>(field);
    if (i.has(flag) && std::find(to.begin(), to.end(), number) == to.end()) to.Add(number);
  }
}

/// Collects the entries to remove, identified by their keys.
checked fill_without(const invocation& i, pb::VmSpec& gone) {
  for (const auto& key : i.values("--no-label")) gone.add_labels()->set_key(key);
  for (const auto& key : i.values("--no-env")) gone.mutable_process()->add_env()->set_key(key);
  for (const auto& key : i.values("--no-require"))
    gone.mutable_placement()->add_constraints()->set_key(key);
  // An empty value removes the setting. The placeholder "any" removes whatever value the VM has.
  if (i.value("--kernel") == "") gone.mutable_qemu()->set_kernel("any");
  if (i.value("--append") == "") gone.mutable_qemu()->set_append("any");
  for (const auto& text : i.values("--no-port")) {
    const auto host = parse_unsigned(text, 65535);
    if (!host) return at_flag("--no-port", host.error());
    gone.add_ports()->set_host(static_cast<std::uint32_t>(*host));
  }
  return fill_unpublished(i, gone);
}

/// Builds the change request. It holds the given values, and the numbers of the fields that are
/// replaced rather than merged (runtime/state/rules/vm/vm_changes.cpp).
tl::expected<pb::VmSet, error> set_of(const invocation& i) {
  pb::VmSet set;
  auto& spec = *set.mutable_spec();
  const auto ok = check_vm(i)
                      .and_then([&] { return fill_spec(i, spec, spec_kind::change); })
                      .and_then([&] { return fill_first_boot(i, spec); })
                      .and_then([&] { return name_devices(i, set); })
                      .and_then([&] { return fill_without(i, *set.mutable_without()); });
  if (!ok) return tl::unexpected(ok.error());
  // Remove the previous constraints on the labels that --require names.
  for (const auto& c : spec.placement().constraints())
    set.mutable_without()->mutable_placement()->add_constraints()->set_key(c.key());
  if (set.without().ByteSizeLong() == 0) set.clear_without();
  name_fields(i, spec_fields, *set.mutable_fields());
  name_fields(i, placement_fields, *set.mutable_placement());
  name_fields(i, first_boot_fields, *set.mutable_first_boot());
  set.set_renew_keys(i.has("--renew-keys"));
  set.set_reset_variables(i.has("--reset-variables"));
  spec.clear_backend();
  spec.clear_disk_bytes();  // the disk is enlarged by a separate `disk set` command
  set.set_name(i.args[0]);
  set.set_tenant(tenant_of(i));
  return set;
}

bool says_something(const pb::VmSet& set) {
  return set.spec().ByteSizeLong() != 0 || !set.fields().empty() || set.has_without() ||
         set.renew_keys() || set.reset_variables() || !set.placement().empty() ||
         !set.first_boot().empty();
}

/// Returns true if the node has not yet reported which changes it could apply to the running VM.
bool is_being_taken(const pb::Vm& vm) {
  const bool runs = vm.phase() == pb::PHASE_RUNNING || vm.phase() == pb::PHASE_PAUSED;
  return runs && vm.has_runs_as() && !vm.outgrown() && vm.taken_index() < vm.set_index();
}

class vm_setting final : public procedure {
 public:
  explicit vm_setting(const procedure_plan& plan)
      : inv_(plan.inv), timeout_ms_(plan.timeout_ms), op_(plan.op) {}

  task::step start(task_clock now) override {
    const auto whole = inv_.spec->build(inv_, context(now));
    if (!whole) return finish_with(whole.error());
    if (!inv_.has("--disk")) return begin(now);
    doing_ = work::find_disk;
    return show();
  }

  task::step on_reply(const reply& r, task_clock now, std::size_t /*which*/) override {
    auto got = result_of(r);
    switch (doing_) {
      case work::find_disk:
        if (!got.ok()) return finish_with(std::move(got));
        return got.answer->vm().spec().disk_bytes() != 0 ? begin(now) : finish_with(no_disk());
      case work::ask_level:
        if (!got.ok()) return finish_with(std::move(got));
        if (got.answer->status().level() < changes_all) return finish_with(members_are_older());
        return set(now);
      case work::set:
        if (!got.ok()) return finish_with(std::move(got));
        return look(std::move(got), now);
      case work::look:
        if (!got.ok()) return end(now);  // only the poll failed; the change was made
        return look(std::move(got), now);
      case work::grow:
        if (!got.ok()) return finish_with(std::move(got));
        doing_ = work::show;
        return show();
      case work::show:
        return finish_with(std::move(got));
    }
    return finish_with(std::move(got));
  }

  task::step on_timer(task_clock /*now*/) override { return show(); }

 private:
  enum class work : std::uint8_t { find_disk, ask_level, set, look, grow, show };

  [[nodiscard]] request_context context(task_clock now) const {
    request_context c;
    c.now_ms = now.wall_ms;
    c.client = op_.client;
    c.seq = op_.seq;
    c.timeout_ms = timeout_ms_;
    return c;
  }

  [[nodiscard]] error no_disk() const {
    return make_error(errc::invalid_state,
                      "VM '" + inv_.args[0] + "' has no system disk to enlarge",
                      "you can attach a disk instead: see `help disk attach`");
  }

  task::step begin(task_clock now) {
    const bool is_known_to_all = std::ranges::all_of(inv_.flags, [](const auto& flag) {
      return std::ranges::find(of_every_level, flag.first) != of_every_level.end();
    });
    if (is_known_to_all) return set(now);
    doing_ = work::ask_level;
    return send_one(local_status(timeout_ms_));
  }

  task::step set(task_clock now) {
    const auto wanted = set_of(inv_);
    if (!wanted) return finish_with(wanted.error());
    if (!says_something(*wanted)) return end(now);
    doing_ = work::set;
    return send_one(inv_.spec->build(inv_, context(now)));
  }

  /// Polls until the node has reported which changes it could apply to the running VM, or the poll
  /// limit is reached.
  task::step look(command_result got, task_clock now) {
    set_ = std::move(got);
    if (!is_being_taken(set_.answer->vm()) || ++looks_ > looks_max) return end(now);
    doing_ = work::look;
    return {.what = task::step::kind::wait, .wait_ms = change_poll_ms};
  }

  task::step end(task_clock now) {
    if (!inv_.has("--disk")) return finish_with(std::move(set_));
    const auto bytes = size_flag(inv_, "--disk");
    pb::Command command;
    auto& disk = *command.mutable_disk_set();
    disk.set_tenant(tenant_of(inv_));
    disk.set_name(inv_.args[0]);  // a VM's system disk has the VM's name
    disk.set_bytes(bytes.value_or(0));
    doing_ = work::grow;
    auto c = context(now);
    if (set_.answer) c.client.clear();  // the change to the VM has already used the operation id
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
  work doing_ = work::set;
  command_result set_;
  std::uint32_t looks_ = 0;
};

}  // namespace

result build::vm_set(const invocation& i, const request_context& c) {
  const auto set = set_of(i);
  if (!set) return tl::unexpected(set.error());
  if (!says_something(*set) && !i.has("--disk"))
    return refuse("vm set needs at least one setting to change",
                  "such as --memory 2G; see `help vm set`");
  pb::Command command;
  *command.mutable_vm_set() = *set;
  return propose(frame_kind::command, command, c);
}

std::unique_ptr<procedure> make_vm_setting(const procedure_plan& plan) {
  return std::make_unique<vm_setting>(plan);
}

}  // namespace blixard::cli
