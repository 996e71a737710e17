// See events.hpp.
#include "runtime/describe/events.hpp"

#include <algorithm>
#include <array>
#include <set>
#include <string_view>
#include <utility>

#include "messages/errc.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/describe/text.hpp"
#include "runtime/model/vm_settings.hpp"

namespace blixard::describe {
namespace {

/// The kind and the sentences of one event. `done` and `asked` may contain these placeholders for
/// values of the reason:
///   $ first name    # size    % role    & settings
struct wording {
  std::string_view kind;
  std::string_view done = {};   // for success; empty if another file has the sentence
  std::string_view asked = {};  // for failure; follows "refused to" or "could not"
};

struct command_row {
  int field;
  std::uint64_t variant;  // as set in runtime/state/rules/cluster/command_events.cpp
  wording phrases;
};
struct code_row {
  reason::Code code;
  wording phrases;
};

using cmd = pb::Command;
constexpr auto command_rows = std::to_array<command_row>({
    {cmd::kVmCreate, 0, {"vm.create", "created", "create it"}},
    {cmd::kVmAction, pb::VM_START, {"vm.start", "told to start", "start it"}},
    {cmd::kVmAction, pb::VM_STOP, {"vm.stop", "told to stop", "stop it"}},
    {cmd::kVmAction, pb::VM_RESTART, {"vm.restart", "told to restart", "restart it"}},
    {cmd::kVmAction, pb::VM_PAUSE, {"vm.pause", "told to pause", "pause it"}},
    {cmd::kVmAction, pb::VM_RESUME, {"vm.resume", "told to resume", "resume it"}},
    {cmd::kVmAction, pb::VM_SUSPEND, {"vm.suspend", "told to suspend", "suspend it"}},
    {cmd::kVmAction, pb::VM_DELETE, {"vm.delete", "deletion requested", "delete it"}},
    {cmd::kVmMove, 0, {"vm.move", "told to migrate", "migrate it"}},
    {cmd::kVmMove, 1, {"vm.move", "told to abort its migration", "abort its migration"}},
    {cmd::kReplicaMove, 0, {"vm.move_replica", "told to move a replica", "move its replica"}},
    {cmd::kVmSet, 0, {"vm.set", "changed", "change it"}},
    {cmd::kVmRename, 0, {"vm.rename", "renamed", "rename it"}},
    {cmd::kStackAdopt, 0, {"stack.adopt", "adopted by a stack", "adopt it"}},
    {cmd::kVmUndelete, 0, {"vm.undelete", "restored from the trash", "restore it from the trash"}},
    {cmd::kTrashDelete, 0, {"trash.delete", "deleted from the trash", "delete it from the trash"}},
    {cmd::kSnapshotRestore, 0, {"snapshot.restore", "reverted to $", "revert it to $"}},
    {cmd::kNodeCordon, 0, {"node.cordon", "cordoned", "cordon it"}},
    {cmd::kNodeCordon, 1, {"node.uncordon", "uncordoned", "uncordon it"}},
    {cmd::kNodeDrain, 0, {"node.drain", "told to drain", "drain it"}},
    {cmd::kCheckedDrain, 0, {"node.drain", "told to drain", "drain it"}},
    {cmd::kNodeDrain, 1, {"node.undrain", "told to stop draining", "end its drain"}},
    {cmd::kMaintenanceStart,
     0,
     {"cluster.maintain", "told to maintain its hosts", "maintain its hosts"}},
    {cmd::kPowerOff,
     0,
     {"cluster.power_off", "told to prepare a power-off", "prepare a power-off"}},
    {cmd::kPowerOff,
     1,
     {"cluster.power_off", "its power-off was cancelled", "cancel its power-off"}},
    {cmd::kClockConfirm,
     0,
     {"cluster.confirm_clock", "its clock was confirmed", "confirm its clock"}},
    {cmd::kPowerOn, 0, {"cluster.power_on", "starts its VMs after a power-off", "start its VMs"}},
    {cmd::kDiskCreate, 0, {"disk.create", "created with #", "create it"}},
    {cmd::kDiskAttach, 0, {"disk.attach", "attached to VM $", "attach it to VM $"}},
    {cmd::kDiskDetach, 0, {"disk.detach", "detached", "detach it"}},
    {cmd::kDiskSet, 0, {"disk.set", "resized to #", "resize it to #"}},
    {cmd::kDiskSet, 1, {"disk.set", "I/O limits changed", "change its I/O limits"}},
    {cmd::kDiskSet, 2, {"disk.set", "protected", "protect it"}},
    {cmd::kDiskSet, 3, {"disk.set", "no longer protected", "lift its protection"}},
    {cmd::kDiskSet, 4, {"disk.set", "left out of backups", "leave it out of backups"}},
    {cmd::kDiskSet, 5, {"disk.set", "included in backups", "include it in backups"}},
    {cmd::kDiskSet, 6, {"disk.set", "enlarged by #", "enlarge it by #"}},
    {cmd::kDiskUndo, 0, {"disk.undo", "copied to $ with its saved blocks", "copy it to $"}},
    {cmd::kDiskMove, 0, {"disk.move", "told to move to pool $", "move it to pool $"}},
    {cmd::kPoolAdd, 0, {"pool.add", "added in $", "add it in $"}},
    {cmd::kPoolRemove, 0, {"pool.remove", "removed", "remove it"}},
    {cmd::kDiskDelete, 0, {"disk.delete", "deleted", "delete it"}},
    {cmd::kDiskRecover, 0, {"disk.recover", "recovered", "recover it"}},
    {cmd::kDiskRemove, 0, {"disk.delete", "deleted", "delete it"}},
    {cmd::kDiskVerify, 0, {"disk.verify", "told to verify its replicas", "verify its replicas"}},
    {cmd::kDiskVerify, 1, {"disk.verify", "verification aborted", "abort its verification"}},
    {cmd::kImageAdd, 0, {"image.add", "added", "add it"}},
    {cmd::kImageAdd, 1, {"snapshot.create", "created from VM $", "create it from VM $"}},
    {cmd::kImageDelete, 0, {"image.delete", "deleted", "delete it"}},
    {cmd::kImageDelete, 1, {"snapshot.delete", "deleted", "delete it"}},
    {cmd::kNetworkCreate, 0, {"network.create", "created", "create it"}},
    {cmd::kNetworkSet, 0, {"network.set", "changed&", "change&"}},
    {cmd::kNetworkDelete, 0, {"network.delete", "deleted", "delete it"}},
    {cmd::kRuleCreate, 0, {"rule.create", "created", "create it"}},
    {cmd::kRuleDelete, 0, {"rule.delete", "deleted", "delete it"}},
    {cmd::kServiceCreate, 0, {"service.create", "created", "create it"}},
    {cmd::kServiceSet, 0, {"service.set", "changed", "change it"}},
    {cmd::kServiceDelete, 0, {"service.delete", "deleted", "delete it"}},
    {cmd::kPolicyCreate, 0, {"policy.create", "created", "create it"}},
    {cmd::kPolicySet, 0, {"policy.set", "changed", "change it"}},
    {cmd::kPolicySet, 1, {"policy.set", "changed, with new secrets", "set its secrets"}},
    {cmd::kPolicyDelete, 0, {"policy.delete", "deleted", "delete it"}},
    {cmd::kPolicyRun, 0, {"policy.run", "told to run now", "run it"}},
    {cmd::kPolicyRun, 1, {"backup.run", "backup requested", "back it up"}},
    {cmd::kPolicyClear, 0, {"policy.clear", "deleted its copies", "delete its copies"}},
    {cmd::kPolicyClear, 1, {"policy.clear", "deleted its copies of $", "delete its copies of $"}},
    {cmd::kPolicyForget, 0, {"policy.forget", "forgot the secrets of $", "forget a target"}},
    {cmd::kNotifyCreate, 0, {"notify.create", "created", "create it"}},
    {cmd::kNotifySet, 0, {"notify.set", "changed", "change it"}},
    {cmd::kNotifyDelete, 0, {"notify.delete", "deleted", "delete it"}},
    {cmd::kNotifyTest, 0, {"notify.test", "sent a test message", "test it"}},
    {cmd::kProblemSilence, 0, {"problem.silence", "silenced", "silence it"}},
    {cmd::kProblemUnsilence, 0, {"problem.unsilence", "no longer silenced", "end its silence"}},
    {cmd::kQuotaSet, 0, {"quota.set", "set&", "set&"}},
    {cmd::kQuotaDelete, 0, {"quota.delete", "deleted", "delete it"}},
    {cmd::kClusterSet, 0, {"cluster.set", "set&", "set&"}},
    {cmd::kAccessSet, 0, {"access.grant", "granted the % role in $", "grant the % role in $"}},
    {cmd::kAccessSet, 1, {"access.revoke", "lost its role in $", "revoke its role in $"}},
    {cmd::kAccessSet, 2, {"access.revoke", "lost all its roles", "revoke all its roles"}},
    {cmd::kAccessSet, 3, {"access.delete", "deleted", "delete it"}},
    {cmd::kAccessSet, 4, {"access.grant", "granted the auditor role", "grant the auditor role"}},
    {cmd::kAccessSet, 5, {"access.offboard", "lost all its roles and tokens", "offboard it"}},
    {cmd::kSsoSet, 0, {"sso.set", "set up", "set it up"}},
    {cmd::kSsoDelete, 0, {"sso.delete", "turned off", "turn it off"}},
    {cmd::kTokenCreate, 0, {"token.create", "created for $", "create it for $"}},
    {cmd::kTokenCreate, 1, {"node.invite", "created to invite a host", "invite a host"}},
    {cmd::kTokenRevoke, 0, {"token.revoke", "revoked", "revoke it"}},
    {cmd::kTokenRevokeExcept, 0, {"token.revoke", "revoked", "revoke it"}},
    {cmd::kWebSessionOpen, 0, {"token.sign_in", "used to sign in to the web UI", "sign in"}},
    {cmd::kWebSessionEnd, 0, {"token.sign_out", "signed out of the web UI", "sign out"}},
    {cmd::kHostClaim, 0, {"token.used", "used by the host at $", "admit the host at $"}},
    {cmd::kAuthoritySet,
     0,
     {"cluster.rekey", "has a new certificate authority", "replace its certificate authority"}},
    {cmd::kWorkflowStart, 0, {"task.request", "told to run a task", "run a task"}},
    {cmd::kWorkflowStart, 1, {"task.request", "told to roll back", "roll it back"}},
    {cmd::kWorkflowStart, 2, {"task.request", "told to replace its disks", "replace its disks"}},
    {cmd::kWorkflowStart, 3, {"task.request", "told to restore a site", "restore a site"}},
    {cmd::kWorkflowStart, 4, {"task.request", "told to rebalance", "rebalance it"}},
    {cmd::kWorkflowStart, 5, {"node.remove", "told to leave the cluster", "remove it"}},
    {cmd::kWorkflowStart, 6, {"task.request", "told to stop its VMs", "prepare a power-off"}},
    {cmd::kTaskCancel, 0, {"task.cancel", "cancelled", "cancel it"}},
});

constexpr auto code_rows = std::to_array<code_row>({
    // Events that are also in a VM's history.
    {reason::CREATED, {"vm.create"}},
    {reason::TOLD_TO_START, {"vm.start"}},
    {reason::TOLD_TO_STOP, {"vm.stop"}},
    {reason::TOLD_TO_STOP_NOW, {"vm.stop"}},
    {reason::TOLD_TO_RESTART, {"vm.restart"}},
    {reason::TOLD_TO_PAUSE, {"vm.pause"}},
    {reason::TOLD_TO_RESUME, {"vm.resume"}},
    {reason::TOLD_TO_SUSPEND, {"vm.suspend"}},
    {reason::RESUMED_FROM_MEMORY, {"vm.resumed"}},
    {reason::BEGAN_WARM, {"vm.warm"}},
    {reason::BEGINS_COLD, {"vm.cold"}},
    {reason::WAITS_WITH_MEMORY, {"vm.lost_node"}},
    {reason::TOLD_TO_GO, {"vm.delete"}},
    {reason::TIME_IS_UP, {"vm.expired"}},
    {reason::GOES_ON_EXIT, {"vm.delete"}},
    {reason::JOB_LIFTED, {"vm.set"}},
    {reason::TOLD_TO_MOVE, {"vm.move"}},
    {reason::TOLD_TO_MOVE_LIVE, {"vm.move"}},
    {reason::TOLD_TO_MOVE_REPLICA, {"vm.move_replica"}},
    {reason::POOL_MOVE_DONE, {"vm.disk_moved"}},
    {reason::POOL_MOVE_REBUILDS, {"vm.disk_move_rebuilds"}},
    {reason::POOL_MOVE_STOPPED, {"vm.disk_move_stopped"}},
    {reason::MOVED_LIVE, {"vm.moved"}},
    {reason::MOVED_WITHOUT, {"vm.moved"}},
    {reason::TRY_FAILED, {"vm.move_retried"}},
    {reason::CHANGED, {"vm.set"}},
    {reason::GOES_BACK, {"snapshot.restore"}},
    {reason::STATE_KEPT, {"snapshot.kept"}},
    {reason::CAME_FROM_BACKUP, {"vm.restored"}},
    {reason::FILE_DAMAGED, {"image.damaged"}},
    {reason::MADE_FROM_DAMAGE, {"vm.disk_damaged"}},
    {reason::DRIVE_FAILED, {"vm.drive_failed"}},
    {reason::REPLICA_DAMAGED, {"disk.damaged"}},
    {reason::REPLICA_REPAIRED, {"disk.repaired"}},
    {reason::DISK_RESCUED, {"vm.disk_given_up"}},
    {reason::REPLICA_FILE_LOST, {"disk.file_lost"}},
    {reason::BLOCKS_SAVED, {"disk.blocks_saved"}},
    {reason::BLOCKS_NOT_SAVED, {"disk.blocks_not_saved"}},
    {reason::UNDONE, {"disk.undone"}},
    {reason::FILE_DIVERGED, {"disk.diverged"}},
    {reason::UNDELETED, {"vm.undelete"}},
    {reason::RENAMED, {"vm.rename"}},
    {reason::TRASH_DELETED, {"trash.delete"}},
    {reason::TRASH_EXPIRED, {"trash.expired"}},
    {reason::TRASH_MADE_ROOM, {"trash.expired"}},
    {reason::CLOCK_STEPPED, {"cluster.clock"}},
    {reason::RUNS, {"vm.running"}},
    {reason::NODE_DOWN, {"vm.lost_node"}},
    {reason::NODE_REMOVED, {"vm.lost_node"}},
    {reason::WAITS_FOR_OTHER, {"vm.lost_node"}},
    {reason::WAITS_FOR_ITS, {"vm.lost_node"}},
    {reason::DISK_AWAY, {"vm.lost_node"}},
    {reason::NODE_GAVE_UP, {"vm.given_up"}},
    {reason::NEVER_WELL, {"vm.unwell"}},
    {reason::WATCHDOG_FIRED, {"vm.watchdog"}},
    {reason::DISK_LIMITED, {"disk.set"}},
    {reason::TOLD_TO_VERIFY, {"vm.verify_begun"}},
    {reason::VERIFY_DUE, {"vm.verify_begun"}},
    {reason::TASK_TO_STOP, {"task.cancel"}},
    // Events that are only in the cluster's event stream.
    {reason::POLICY_DUE, {"policy.due"}},
    {reason::POLICY_ACTED, {"policy.done"}},
    {reason::POLICY_SKIPPED, {"policy.skipped"}},
    {reason::CLOCK_PUT_BACK, {"policy.clock"}},
    {reason::BACKED_UP, {"backup.done"}},
    {reason::BACKUP_FAILED, {"backup.failed"}},
    {reason::BACKUP_LATE, {"backup.late"}},
    {reason::BACKUP_WAS_DELETED, {"backup.delete"}},
    {reason::SNAPSHOT_FAILED, {"snapshot.failed"}},
    {reason::SNAPSHOT_LATE, {"snapshot.late"}},
    {reason::SNAPSHOT_EXPIRED, {"snapshot.expired"}},
    {reason::KEPT_STATE_DELETED, {"snapshot.expired"}},
    {reason::VM_IS_GONE, {"vm.deleted", "deleted"}},
    {reason::NODE_WAS_ADDED, {"node.join", "added to the cluster, at $"}},
    {reason::NODE_HAS_ADDRESS, {"node.address", "has a new address: $"}},
    {reason::NODE_CAME_UP, {"node.up", "is up, running version $"}},
    {reason::NODE_RESTARTED, {"node.restarted", "restarted, running version $"}},
    {reason::NODE_WENT_DOWN, {"node.down", "is down"}},
    {reason::NODE_IS_TO_LEAVE, {"node.remove", "removed from the cluster"}},
    {reason::NODE_HAS_LEFT, {"node.left", "has left the cluster"}},
    {reason::NODE_RAN_FULL, {"node.disk_full", "its disk is full"}},
    {reason::NODE_HAS_SPACE, {"node.disk_ok", "its disk is writable again"}},
    {reason::ADDRESS_MOVED, {"service.address_moved"}},
    {reason::ADDRESS_HAS_NO_NODE, {"service.address_down"}},
    {reason::POOL_FILLING, {"pool.filling"}},
    {reason::POOL_HAS_SPACE, {"pool.has_space"}},
    {reason::POOL_UNAVAILABLE, {"pool.unavailable"}},
    {reason::POOL_AVAILABLE, {"pool.available"}},
    {reason::DISK_MOVED, {"disk.moved"}},
    {reason::DISK_NOT_MOVED, {"disk.move_failed"}},
    {reason::MAINTENANCE_STEP, {"node.maintenance"}},
    {reason::NODE_EVACUATES, {"node.evacuate"}},
    {reason::NODE_GOT_VOTE, {"node.voter", "is now a voter"}},
    {reason::NODE_LOST_VOTE, {"node.learner", "is no longer a voter"}},
    {reason::CLUSTER_RECOVERED, {"cluster.recover", "recovered"}},
    {reason::CLUSTER_RESTORED, {"cluster.restore", "restored from a backup"}},
    {reason::CLUSTER_HAS_LEVEL, {"cluster.level"}},
    {reason::MORE_EVENTS, {"events.more"}},
    {reason::TYPED_ON_CONSOLE, {"vm.console", "received console input", "type on its console"}},
    {reason::OPENED_SCREEN, {"vm.screen", "its screen was opened", "open its screen"}},
    {reason::READ_DISK_FILE, {"file.read", "read", "read it"}},
    {reason::READ_BACKUP,
     {"cluster.backup", "its state was read for a backup", "read its state for a backup"}},
    {reason::RAN_IN_GUEST, {"vm.exec", "asked to run $", "run $ in it"}},
    {reason::WROTE_IN_GUEST,
     {"vm.copy", "asked to write the guest file $", "write the guest file $"}},
    {reason::READ_IN_GUEST, {"vm.copy", "asked to read the guest file $", "read the guest file $"}},
    {reason::READ_IN_BACKUP, {"backup.get", "asked to download $", "download $"}},
    {reason::ASKED_FOR_KEYS,
     {"kv.access", "access to its key-value store requested", "read or write its key-value store"}},
    {reason::ASKED_TO_ADD_NODE, {"node.join", "asked to join", "add it"}},
    {reason::ASKED_TO_REMOVE_NODE, {"node.remove", "asked to leave", "remove it"}},
    {reason::ASKED_TO_LEAD,
     {"cluster.transfer", "asked to become the leader", "make it the leader"}},
    {reason::SIGNED_IN, {"sso.sign_in", "signed in", "sign in without a role"}},
    {reason::ASKED_FOR_SNAPSHOT,
     {"cluster.snapshot", "Raft snapshot requested", "take a Raft snapshot"}},
});

const wording* wording_of(const reason& why) {
  if (why.code() != reason::COMMAND) {
    const auto* row = std::ranges::find(code_rows, why.code(), &code_row::code);
    return row == code_rows.end() ? nullptr : &row->phrases;
  }
  const auto* row = std::ranges::find_if(command_rows, [&](const command_row& r) {
    return static_cast<std::uint64_t>(r.field) == number_of(why, 0) &&
           r.variant == number_of(why, 1);
  });
  return row == command_rows.end() ? nullptr : &row->phrases;
}

/// Formats the command "disk_verify" as "disk verify" or "disk.verify". A command from a newer
/// version is shown by its number.
std::string command_name(const reason& why, char between) {
  const auto number = static_cast<int>(std::min<std::uint64_t>(number_of(why, 0), INT32_MAX));
  const auto* field = cmd::descriptor()->FindFieldByNumber(number);
  std::string out = field == nullptr ? "command_" + std::to_string(number) : field->name();
  if (const auto at = out.find('_'); at != std::string::npos) out[at] = between;
  return out;
}

std::string role_text(std::uint64_t role) {
  if (role == pb::ROLE_ADMIN) return "admin";
  return role == pb::ROLE_OPERATOR ? "operator" : "viewer";
}

/// Quotes a name from a client unless it is a plain DNS label.
std::string name_text(const std::string& name) { return is_dns_label(name) ? name : quote(name); }

std::string quota_setting(std::uint64_t field, std::uint64_t value) {
  if (field == pb::Quota::kPoolsFieldNumber)
    return "--pool for " + std::to_string(value) + (value == 1 ? " pool" : " pools");
  const bool is_size = field >= pb::Quota::kMemoryBytesFieldNumber;
  const auto amount = value == no_limit ? "none"
                      : is_size         ? format_size(value)
                                        : std::to_string(value);
  if (field == pb::Quota::kVmsFieldNumber) return "--vms " + amount;
  if (field == pb::Quota::kVcpusFieldNumber) return "--vcpus " + amount;
  return (field == pb::Quota::kMemoryBytesFieldNumber ? "--memory " : "--disk ") + amount;
}

std::string cluster_setting(std::uint64_t field, std::uint64_t value) {
  using s = pb::ClusterSettings;
  const auto amount = std::to_string(value);
  if (field == s::kVotersFieldNumber) return "--voters " + amount;
  if (field == s::kMovesAtOnceFieldNumber) return "--max-migrations " + amount;
  const auto rate = value == 0 ? "none" : format_size(value) + "/s";
  if (field == s::kResyncBandwidthFieldNumber) return "--resync-bandwidth " + rate;
  if (field == s::kMigrationBandwidthFieldNumber) return "--migration-bandwidth " + rate;
  if (field == s::kNodeBandwidthFieldNumber) return "--node-bandwidth " + rate;
  const auto time = format_duration_ms(value * 1000);
  if (field == s::kFailoverAfterSecondsFieldNumber) return "--failover-after " + time;
  if (field == s::kKeepDeletedSecondsFieldNumber) return "--keep-deleted " + time;
  if (field == s::kShutdownDrainSecondsFieldNumber) return "--shutdown-drain " + time;
  if (field == s::kNotifyAfterSecondsFieldNumber) return "--notify-after " + time;
  return "--verify-every " + time;
}

std::string network_setting(std::uint64_t field, std::uint64_t value) {
  using n = pb::Network;
  if (field == n::kNatFieldNumber) return value != 0 ? "NAT to on" : "NAT to off";
  if (field == n::kFirewallFieldNumber) return value != 0 ? "firewall to on" : "firewall to off";
  if (field == n::kInboundFieldNumber || field == n::kOutboundFieldNumber)
    return std::string{field == n::kInboundFieldNumber ? "inbound" : "outbound"} + " policy to " +
           (value == pb::TRAFFIC_ALLOW  ? "allow"
            : value == pb::TRAFFIC_DENY ? "deny"
                                        : "tenant");
  return (field == n::kDnsFieldNumber        ? "DNS servers"
          : field == n::kReservedFieldNumber ? "reserved addresses"
          : field == n::kRangesFieldNumber   ? "address ranges"
          : field == n::kFloatingFieldNumber ? "floating addresses"
          : field == n::kGatewayFieldNumber  ? "gateway"
          : field == n::kGateway6FieldNumber ? "IPv6 gateway"
          : field == n::kSubnet6FieldNumber  ? "IPv6 subnet"
                                             : "tenants") +
         std::string{value == 0 ? " to none" : ""};
}

std::string network_settings_text(const reason& why) {
  std::string out = why.names().empty() ? "" : " subnet to " + quote(why.names(0));
  for (int i = 2; i + 1 < why.n_size(); i += 2)
    out += (out.empty() ? " " : ", ") + network_setting(why.n(i), why.n(i + 1));
  return out.empty() ? " settings" : out;
}

/// Formats the changed settings, as command-line flags where possible.
std::string settings_text(const reason& why) {
  if (number_of(why, 0) == cmd::kNetworkSet) return network_settings_text(why);
  const auto one = number_of(why, 0) == cmd::kQuotaSet ? quota_setting : cluster_setting;
  std::string out;
  for (int i = 2; i + 1 < why.n_size(); i += 2) out += " " + one(why.n(i), why.n(i + 1));
  return out;
}

/// Names a field of pb::VmSpec that holds several settings, or none.
std::string spec_part_name(std::uint64_t field) {
  using s = pb::VmSpec;
  if (field == s::kQemuFieldNumber) return "boot settings";
  if (field == s::kProcessFieldNumber) return "command or environment";
  if (field == s::kRestartFieldNumber) return "restart policy";
  if (field == s::kFirstBootFieldNumber) return "first-boot settings";
  if (field == s::kIoFieldNumber) return "disk limits";
  const auto number = static_cast<int>(std::min<std::uint64_t>(field, INT32_MAX));
  const auto* known = s::descriptor()->FindFieldByNumber(number);
  auto name = known != nullptr ? known->name() : "setting " + std::to_string(field);
  std::ranges::replace(name, '_', ' ');
  return name;
}

/// Describes one change, such as "memory from 1G to 2G" or "labels". `field` is a field
/// number in pb::VmSpec.
std::string change_text(std::uint64_t field, std::uint64_t from, std::uint64_t to) {
  using model::syntax;
  const auto all = model::vm_settings();
  const auto row = std::ranges::find_if(all, [&](const auto& one) {
    return !one.path().is_nested() && std::cmp_equal(one.path().field->number(), field);
  });
  if (row == all.end()) return spec_part_name(field);
  std::string name{row->noun.empty() ? row->label : row->noun};
  if (name.empty()) std::ranges::replace(name = row->api_name(), '_', ' ');
  const auto amount = [&](std::uint64_t number) {
    if (number == 0 && !row->none.empty()) return std::string{row->none};
    if (row->parser == syntax::size || row->parser == syntax::rate) return format_size(number);
    return std::to_string(number) + (row->parser == syntax::seconds ? " s" : "");
  };
  return from == to ? name : name + " from " + amount(from) + " to " + amount(to);
}

/// The reason's numbers are triples: field, old value, new value. Below feature level 2 there are
/// none.
std::string changes_text(const reason& why) {
  std::string out = "changed";
  for (int i = 0; i + 2 < why.n_size(); i += 3)
    out += (i == 0 ? " " : ", ") + change_text(why.n(i), why.n(i + 1), why.n(i + 2));
  return out;
}

std::string fill_placeholders(std::string_view text, const reason& why) {
  std::string out;
  for (const char c : text) {
    if (c == '$' && why.code() == reason::READ_IN_BACKUP)  // a path must not be shortened
      out +=
          "'" + printable(name_of(why, 0)) + "' from the backup of " + printable(name_of(why, 1));
    else if (c == '$')
      out += name_text(name_of(why, 0));
    else if (c == '#')
      out += format_size(number_of(why, 2));
    else if (c == '%')
      out += role_text(number_of(why, 2));
    else if (c == '&')
      out += settings_text(why);
    else
      out += c;
  }
  return out;
}

/// Example: "is viewer in shop, and that requires the operator role".
std::string missing_role_text(const reason& lack) {
  const auto has = number_of(lack, 0);
  const auto required = number_of(lack, 1);
  const auto& tenant = name_of(lack, 0);
  return (has == pb::ROLE_NONE ? "has no role" : "is " + role_text(has)) +
         (tenant.empty() ? "" : " in " + name_text(tenant)) + ", and that requires the " +
         role_text(required) + " role";
}

std::string failure_text(std::uint32_t number) {
  if (number >= static_cast<std::uint32_t>(errc_count)) return "error " + std::to_string(number);
  switch (const auto code = static_cast<errc>(number)) {
    case errc::invalid_argument:
      return "the command is not valid";
    case errc::not_found:
      return "not found";
    case errc::already_exists:
      return "the name, address or port is taken";
    case errc::quota_exceeded:
      return "a quota or limit was reached";
    case errc::unplaceable:
      return "no node can take it";
    case errc::invalid_state:
      return "its state does not allow that";
    case errc::conflict:
      return "it conflicts with another change or object";
    case errc::permission_denied:
      return "not allowed";
    default:
      return std::string{to_string(code)};
  }
}

std::string failed_command_text(const pb::Event& event, const namer& names) {
  const auto& why = event.why();
  const auto* phrases = wording_of(why);
  const auto asked = phrases != nullptr && !phrases->asked.empty()
                         ? fill_placeholders(phrases->asked, why)
                     : why.code() == reason::COMMAND
                         ? "run `" + command_name(why, ' ') + "`"
                         : "perform this action: " + sentence_for(why, limits::level, names);
  if (event.error() != static_cast<std::uint32_t>(errc::permission_denied))
    return "could not " + asked + ": " + failure_text(event.error());
  if (why.because().code() != reason::LACKS_ROLE) return "refused to " + asked + ": not allowed";
  const auto& name = event.who().name();
  return "refused to " + asked + ": " + (name.empty() ? "the client" : name_text(name)) + " " +
         missing_role_text(why.because());
}

/// Returns the event's subject, such as "web", "disk shop/data" or "node 2".
std::string subject_text(const pb::Event& event, const text_context& v) {
  const auto& resource = event.noun();
  if (resource == "node") return v.node(event.node());
  if (event.name().empty()) return resource;
  if (event.why().code() == reason::SIGNED_IN) return event.name();
  const bool is_of_tenant = (resource == "vm" || resource == "disk") && !event.tenant().empty() &&
                            event.tenant() != default_tenant;
  return (resource == "vm" ? "" : resource + " ") +
         (is_of_tenant ? name_text(event.tenant()) + "/" : "") +
         (std::ranges::all_of(event.name(), [](char c) { return c > ' ' && c < 0x7f; })
              ? event.name()
              : quote(event.name()));
}

}  // namespace

bool has_sentence(int command) {
  return std::ranges::find(command_rows, command, &command_row::field) != command_rows.end();
}

std::string event_sentence(const text_context& v, const reason& why) {
  const auto first = number_of(why, 0);
  const auto* phrases = wording_of(why);
  switch (why.code()) {
    case reason::COMMAND:
      return phrases != nullptr ? fill_placeholders(phrases->done, why)
                                : "`" + command_name(why, ' ') + "` was run";
    case reason::CHANGED:
      return changes_text(why);
    case reason::SIGNED_IN:
      return "signed in with session " + name_of(why, 2) + ", as subject " +
             quote(name_of(why, 1)) + " of " + quote(name_of(why, 0));
    case reason::LACKS_ROLE:
      return missing_role_text(why);
    case reason::MORE_EVENTS:
      return "and " + std::to_string(first) +
             " more events at this log index, which were not stored";
    case reason::NODE_RAN_FULL:
      return first == 0 ? std::string{phrases->done} : "its data directory cannot be written";
    case reason::NODE_WAS_ADDED:
    case reason::NODE_HAS_ADDRESS:
    case reason::NODE_CAME_UP:
    case reason::NODE_RESTARTED:  // the trailing $ is replaced without quoting
      return std::string{phrases->done.substr(0, phrases->done.size() - 1)} + name_of(why, 0);
    case reason::CLUSTER_RECOVERED:
    case reason::CLUSTER_RESTORED:
      return std::string{phrases->done} + " on " + v.node(first) +
             ", with the state at log index " + std::to_string(number_of(why, 1));
    case reason::CLUSTER_HAS_LEVEL:
      return "is now at feature level " + std::to_string(first) +
             (first == 2 ? ": events are recorded, and --priority decides which VMs start first"
                         : "");
    default:
      return phrases == nullptr ? std::string{} : fill_placeholders(phrases->done, why);
  }
}

std::string times_sentence(const reason& why, std::uint32_t times, const namer& names) {
  auto text = sentence_for(why, limits::level, names);
  if (times > 1)
    text += (why.code() == reason::RUNS ? " [started " : " [") + std::to_string(times) + " times]";
  return text;
}

std::string kind_of(const pb::Event& event) {
  const auto& why = event.why();
  if (const auto* phrases = wording_of(why)) return std::string{phrases->kind};
  if (why.code() == reason::COMMAND) return command_name(why, '.');
  std::string code = reason::Code_Name(why.code());
  if (code.empty()) code = "reason_" + std::to_string(why.code());
  for (auto& c : code)
    if (c >= 'A' && c <= 'Z') c = static_cast<char>(c - 'A' + 'a');
  if (code.starts_with(event.noun() + "_")) code.erase(0, event.noun().size() + 1);
  return event.noun() + "." + code;
}

std::vector<std::string> known_kinds() {
  std::set<std::string> all{"events.gap"};
  for (const auto& row : command_rows) all.emplace(row.phrases.kind);
  const auto& codes = *reason::Code_descriptor();
  for (int i = 0; i < codes.value_count(); ++i) {
    pb::Event event;
    event.set_noun(codes.value(i)->name().starts_with("TASK_") ? "task" : "vm");
    event.mutable_why()->set_code(static_cast<reason::Code>(codes.value(i)->number()));
    if (event.why().code() != reason::COMMAND) all.insert(kind_of(event));
  }
  for (const auto& kind : std::vector(all.begin(), all.end()))
    all.insert(kind.substr(0, kind.find('.')));
  return {all.begin(), all.end()};
}

void annotate(pb::Event& event, const namer& names) {
  event.set_kind(kind_of(event));
  const auto subject = subject_text(event, text_context{limits::level, names});
  const auto what = event.error() != 0 ? failed_command_text(event, names)
                                       : times_sentence(event.why(), event.times(), names);
  event.set_text(subject.empty() ? what : subject + ": " + what);
}

}  // namespace blixard::describe
