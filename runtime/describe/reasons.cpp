#include "runtime/describe/reasons.hpp"

#include <string_view>

#include "messages/domain/levels.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/describe/data_safety.hpp"
#include "runtime/describe/devices.hpp"
#include "runtime/describe/events.hpp"
#include "runtime/describe/firmware.hpp"
#include "runtime/describe/fixes.hpp"
#include "runtime/describe/guest_identity.hpp"
#include "runtime/describe/health.hpp"
#include "runtime/describe/jobs.hpp"
#include "runtime/describe/maintenance.hpp"
#include "runtime/describe/memory.hpp"
#include "runtime/describe/migrations.hpp"
#include "runtime/describe/mobility.hpp"
#include "runtime/describe/policies.hpp"
#include "runtime/describe/restores.hpp"
#include "runtime/describe/suspension.hpp"
#include "runtime/describe/tasks.hpp"
#include "runtime/describe/text.hpp"
#include "runtime/describe/warm.hpp"

namespace blixard::describe {
namespace {

/// Formats the node ids from index `first` on, as in "2, 3".
std::string node_list(const text_context& v, const reason& why, int first) {
  std::string out;
  for (int i = first; i < why.n_size(); ++i)
    out += (out.empty() ? "" : ", ") + v.name_or_id(why.n(i));
  return out;
}

/// Formats milliseconds as seconds: "1.5 s", "20 s".
std::string seconds(std::uint64_t ms) {
  std::string text = std::to_string(ms / 1000);
  if (ms % 1000 != 0) text += "." + std::to_string(ms % 1000 / 100);
  return text + " s";
}

std::string_view state_text(std::uint64_t state) {
  switch (static_cast<pb::NodeState>(state)) {
    case pb::NODE_JOINING:
      return "is joining and has not registered yet";
    case pb::NODE_CORDONED:
      return "is cordoned";
    case pb::NODE_DRAINING:
      return "is draining";
    case pb::NODE_LEFT:
      return "has left the cluster";
    case pb::NODE_DOWN:
      return "is down: its lease expired";
    case pb::NODE_DISK_FULL:
      return "has a full disk";
    case pb::NODE_READY:
    case pb::NodeState_INT_MIN_SENTINEL_DO_NOT_USE_:
    case pb::NodeState_INT_MAX_SENTINEL_DO_NOT_USE_:
      break;
  }
  return "is not ready";
}

/// The state has no clock, so the time is approximate. The leader measures it (lease_table.hpp),
/// and starts again after a leader change.
std::string leaving_text() {
  constexpr auto lease = (limits::lease_duration + limits::lease_margin).count();
  static_assert(lease == 8, "the unit of both is a second");
  return "is leaving: it was removed, and may run VMs until its lease has ended (about " +
         std::to_string(lease) + " s)";
}

std::string backend_text(const reason& why) {
  if (why.names_size() < 2) return "has no backend that can run VMs";
  std::string has;
  for (int i = 1; i < why.names_size(); ++i) has += (has.empty() ? "" : ", ") + why.names(i);
  return "needs backend " + why.names(0) + ", the node has " + has;
}

std::string label_text(const reason& why) {
  const auto& key = name_of(why, 0);
  return "needs " + wanted_label(why) + ", the node has " +
         (number_of(why, 2) == 0 ? "no " + key : key + "=" + name_of(why, 2));
}

/// Describes what a VM lacks on its node after `vm set`.
std::string need_text(const text_context& v, const std::string& node, const reason& lack) {
  const auto need = number_of(lack, 0);
  const auto free = number_of(lack, 1);
  switch (lack.code()) {
    case reason::MORE_VCPUS:
      return std::to_string(need) + (need == 1 ? " more vcpu on " : " more vcpus on ") + node +
             ", which has " + std::to_string(free) + " free";
    case reason::MORE_MEMORY:
      return size_text(need, v.level) + " more memory on " + node + ", which has " +
             size_text(free, v.level) + " free";
    case reason::PORT_TAKEN:
      return "port " + std::to_string(need) + " on " + node + ", which another VM uses";
    default:
      return "more than " + node + " has: " + v.sentence_for(lack);
  }
}

/// The wording of need_text() at feature levels 0 and 1.
std::string shortage_text(const text_context& v, const reason& lack) {
  const auto free = number_of(lack, 1);
  switch (lack.code()) {
    case reason::MORE_VCPUS:
      return std::to_string(number_of(lack, 0)) + " vcpus more, and has " + std::to_string(free);
    case reason::MORE_MEMORY:
      return size_text(number_of(lack, 0), v.level) + " of memory more, and has " +
             size_text(free, v.level);
    case reason::PORT_TAKEN:
      return "port " + std::to_string(number_of(lack, 0)) + ", which another VM has there";
    default:
      return v.sentence_for(lack);
  }
}

/// Formats the score with two decimals. Returns an empty string if there is no valid score.
std::string score_text(std::uint64_t hundredths_and_one) {
  if (hundredths_and_one == 0) return {};
  const auto hundredths = hundredths_and_one - 1;
  const std::string digits = std::to_string(hundredths % 100);
  return ", score " + std::to_string(hundredths / 100) + (digits.size() < 2 ? ".0" : ".") + digits;
}

std::string placed_text(const text_context& v, const reason& why) {
  const auto strategy = number_of(why, 1);
  std::string out = "placed on " + v.node(number_of(why, 0)) + ": ";
  out += strategy == is_pinned ? "pinned" : strategy_name(static_cast<pb::Strategy>(strategy));
  out += score_text(number_of(why, 2));
  if (number_of(why, 3) > 1) out += ", best of " + std::to_string(number_of(why, 3)) + " that fit";
  return out;
}

std::string running_text(const text_context& v, const reason& why) {
  std::string out =
      "runs on " + v.node(number_of(why, 0)) + " as process " + std::to_string(number_of(why, 1));
  if (why.names().empty()) return out;
  out += ", " + why.names(0);
  return name_of(why, 1).empty() ? out : out + " (" + why.names(1) + ")";
}

std::string disk_text(const reason& why) { return "disk " + quote(name_of(why, 0)); }

std::string image_text(const reason& why) {
  return (number_of(why, 0) == 0 ? "image " : "snapshot ") + quote(name_of(why, 0));
}

std::string given_up_text(const text_context& v, const reason& why) {
  const auto from = number_of(why, 0);
  return "the user accepted the loss of its disk, whose files stay on node " +
         node_list(v, why, 1) +
         (from == 0 ? "" : "; it continues from the older replica on " + v.node(from));
}

// Each of the following functions covers one topic, and returns an empty string for other codes.

std::string run_sentence(const text_context& v, const reason& why, const std::string& cause) {
  const auto with = [&](std::string_view what) {
    return cause.empty() ? std::string{what} : std::string{what} + ": " + cause;
  };
  const auto duration = [&] { return seconds(number_of(why, 0)); };
  switch (why.code()) {
    case reason::SAID:
      return why.said();
    case reason::FINISHED:
      return with("finished");
    case reason::WAITS_FOR_LEASE:
      return "waiting for this node's lease";
    case reason::STARTS_AFTER:
      return "waiting until VM " + quote(name_of(why, 0)) + " runs";
    case reason::LEASE_ENDED:
      return "stopped because its node's lease expired and no leader renewed it; it starts again "
             "when the node has a new lease";
    case reason::NOT_UP:
      return with("did not come up within " + duration());
    case reason::NOT_BOOTED:
      return with("the guest did not come up within " + duration());
    case reason::NOT_STOPPED:
      return why.said().empty() ? "did not shut down within " + duration() + " and was killed"
                                : "killed, because the guest could not shut down: " + why.said();
    case reason::ASKED_TO_STOP:
      return "asked to shut down; it will be killed after " + duration();
    case reason::DOES_NOT_DIE:
      return "its process was killed but has not exited; retrying";
    case reason::IS_PROCESS:
      return "runs as a process, not as a virtual machine: " + why.said();
    case reason::WILL_BE_PROCESS:
      return "will run as a process, not as a virtual machine: " + v.node(number_of(why, 0)) +
             " does not offer QEMU";
    case reason::RUNS:
      return running_text(v, why);
    case reason::RESUMED:
      return "resumed";
    case reason::PAUSED:
      return with("paused");
    case reason::STOPPED:
      return with("stopped");
    case reason::FAILED:
      return with("failed");
    case reason::RESTARTS:
      return "restart " + std::to_string(number_of(why, 0)) + " of " +
             std::to_string(number_of(why, 1)) + " in " + seconds(number_of(why, 2));
    case reason::GAVE_UP_AFTER:
      return "gave up after " + std::to_string(number_of(why, 0)) + " restarts";
    case reason::STAYS_FAILED:
      return "not started again: its restart policy is 'never'";
    case reason::STARTS_AGAIN:
      return "starts again in " + duration();
    default:
      return {};
  }
}

std::string placement_sentence(const text_context& v, const reason& why, const std::string& cause) {
  const std::string node = v.node(number_of(why, 0));
  switch (why.code()) {
    case reason::NODE_GAVE_UP:
      return node + " could not run it" + (cause.empty() ? "" : ": " + cause);
    case reason::NODE_DOWN:
      return node + " is down";
    case reason::NODE_REMOVED:
      return node + " was removed";
    case reason::WAITS_FOR_OTHER:
      return cause + ": waits for another node";
    case reason::WAITS_FOR_ITS:
      return cause + ": the VM is pinned to that node and waits for it";
    case reason::DISK_AWAY:
      return "its disk is on " + node + ", which " +
             (why.because().code() == reason::NODE_REMOVED ? "was removed" : "is down") +
             (why.n_size() < 2
                  ? ""
                  : "; there is an out-of-date replica on node " + node_list(v, why, 1));
    case reason::HOME_CANNOT:
      return "its disk is on " + node + ", which cannot take it now: " + cause;
    case reason::COPY_UNSEEN:
      return "the replica on " + node + " may be the newest and must be checked first";
    case reason::COPY_OLDER:
      return "the replica on " + node + " is older than the others";
    case reason::COPIES_OLDER:
      return "all replicas of its disk are older than expected, including the one on " + node +
             ": were they restored from backups? The newest one is used once all of their nodes "
             "are up";
    case reason::TARGET_CANNOT:
      return "the migration target, " + node + ", can no longer take it";
    case reason::NODE_SILENT:
      return node + " is unreachable; this is the VM's last known state";
    case reason::NO_LEASE_HERE:
      return "does not run: this node has no lease, and only a leader with a majority can grant "
             "one";
    case reason::STANDS_STILL:
      return "frozen since " + format_utc(static_cast<std::int64_t>(number_of(why, 0))) +
             ": this host is cut off from the cluster";
    case reason::PLACED:
      return placed_text(v, why);
    case reason::MOVED:
      return "migrated from " + node + " to " + v.node(number_of(why, 1));
    case reason::STAYS:
      return "stays on " + node +
             (why.n_size() > 1
                  ? " because its working directory has files"
                  : " because the other replicas of its disk are missing some of its writes");
    case reason::GOES_ON_AS_IT_WAS:
      return "no node has capacity for its new settings: it keeps the previous ones";
    case reason::WOULD_NEED:
      return "needs " + need_text(v, node, why.because());
    case reason::MAY_NOT_STAY:
      return "may not stay on " + node + ": " + cause;
    case reason::HAS_NO_ROOM:
      return "no longer fits on " + node;
    default:
      return {};
  }
}

std::string command_sentence(const text_context& v, const reason& why) {
  switch (why.code()) {
    case reason::CREATED:
      return "created";
    case reason::TOLD_TO_START:
      return "told to start";
    case reason::TOLD_TO_STOP:
      return "told to stop";
    case reason::TOLD_TO_STOP_NOW:
      return "told to stop at once";
    case reason::TOLD_TO_RESTART:
      return "told to restart";
    case reason::TOLD_TO_PAUSE:
      return "told to pause";
    case reason::TOLD_TO_RESUME:
      return "told to resume";
    case reason::TOLD_TO_GO:
      return "deletion requested";
    case reason::TOLD_TO_MOVE:
      return "told to migrate to " + v.node(number_of(why, 0));
    case reason::GOT_BACK:
      return "stays on " + v.node(number_of(why, 0)) + ", which is back";
    case reason::GOES_BACK:
      return "reverted to " + image_text(why);
    default:
      return {};
  }
}

std::string disk_sentence(const text_context& v, const reason& why) {
  const std::string node = v.node(number_of(why, 0));
  switch (why.code()) {
    case reason::GOT_DISK:
      return "attached " + disk_text(why);
    case reason::IS_TO_GET_DISK:
      return "attaching " + disk_text(why);
    case reason::GAVE_DISK:
      return "detached " + disk_text(why);
    case reason::IS_TO_GIVE_DISK:
      return "detaching " + disk_text(why);
    case reason::DISK_GROWS:
      return disk_text(why) + " grows to " + size_text(number_of(why, 0), v.level) +
             (number_of(why, 1) == 0 ? " at the next start" : "");  // otherwise immediately
    case reason::GETS_NO_DISK:
      return "a pending disk attachment was cancelled: attach the disk again";
    case reason::COPY_SKIPPED:
      return "the user chose not to wait for the replica on node " + node_list(v, why, 0);
    case reason::DISK_GIVEN_UP:
      return given_up_text(v, why);
    case reason::COPY_OUT:
      return "the replica on " + node + " is out of sync: it receives no more writes";
    case reason::COPY_WHOLE:
      return "the replica on " + node + " is in sync" +
             (number_of(why, 1) == 0
                  ? ""
                  : "; 64K blocks that had differed: " + std::to_string(number_of(why, 1)));
    default:
      return {};
  }
}

std::string service_sentence(const text_context& v, const reason& why) {
  if (why.code() == reason::ADDRESS_MOVED)
    return v.node(number_of(why, 0)) + " now holds the address " + name_of(why, 0);
  if (why.code() != reason::ADDRESS_HAS_NO_NODE) return {};
  return "no node can hold the address " + name_of(why, 0);
}

std::string node_sentence(const text_context& v, const reason& why) {
  const auto first = number_of(why, 0);
  switch (why.code()) {
    case reason::PINNED:
      return "the VM is pinned to " + v.node(first);
    case reason::NAMES_NO_NODE:
      return "manual placement names no node";
    case reason::NODE_STATE:
      return number_of(why, 1) != 0 ? "is a witness: it runs no VMs"
                                    : std::string{state_text(first)};
    case reason::NODE_LEAVES:
      return leaving_text();
    case reason::NODE_STOPS:
      return "has announced a short stop";
    case reason::READ_ONLY:
      return "has a data directory that cannot be written";
    case reason::LACKS_BACKEND:
      return backend_text(why);
    case reason::LACKS_GUEST:
      return "has no default guest in " + name_of(why, 0) + ", and the VM has nothing else to boot";
    case reason::LACKS_LABEL:
      return label_text(why);
    case reason::LACKS_VCPUS:
    case reason::LACKS_MEMORY:
    case reason::LACKS_DISK:
    case reason::LACKS_POOL_SPACE:
      return "needs " + amount(v, why, first) + ", " +
             (why.code() == reason::LACKS_VCPUS ? std::to_string(number_of(why, 1))
                                                : size_text(number_of(why, 1), v.level)) +
             " of " + plain_amount(v, why, number_of(why, 2)) + " free";
    case reason::GROUP_FULL:
      return "anti-affinity group " + quote(name_of(why, 0)) + " allows " +
             std::to_string(number_of(why, 1)) + " per node, " + std::to_string(first) + " here";
    case reason::PORT_TAKEN:
      return "another VM has port " + std::to_string(first) + " of the node";
    case reason::DISK_ELSEWHERE:
      return "the VM's disk is on " + node_names(why.n(), v.names);
    default:
      return {};
  }
}

/// The part of released_sentence() that covers disks and replicas.
std::string released_disk_sentence(const text_context& v, const reason& why) {
  const std::string node = v.node(number_of(why, 0));
  switch (why.code()) {
    case reason::DISK_AWAY:
      return "its disk is on " + node + ", which " +
             (why.because().code() == reason::NODE_REMOVED ? "was removed" : "is down") +
             (why.n_size() < 2 ? "" : "; there is an older copy on node " + node_list(v, why, 1));
    case reason::COPY_UNSEEN:
      return "the copy of its disk on " + node + " may be the newest, and has to be seen first";
    case reason::COPY_OLDER:
      return "the copy of its disk on " + node + " is older than the others";
    case reason::COPIES_OLDER:
      return "all copies of its disk are older than they were, as that on " + node +
             ": put back from backups? The newest one counts, once all of their nodes are there";
    case reason::STAYS:
      return "stays on " + node + ", since the others lack something that it wrote";
    case reason::IS_TO_GET_DISK:
      return "is to get " + disk_text(why);
    case reason::GOT_DISK:
      return "got " + disk_text(why);
    case reason::GAVE_DISK:
      return "gave away " + disk_text(why);
    case reason::IS_TO_GIVE_DISK:
      return "is to give away " + disk_text(why);
    case reason::DISK_GROWS:
      return disk_text(why) + " has " + size_text(number_of(why, 0), v.level) +
             " from its next start on";
    case reason::GETS_NO_DISK:
      return "gets no disk by itself any more: attach it again";
    case reason::GOES_BACK:
      return "goes back to " + image_text(why);
    case reason::COPY_SKIPPED:
      return "its owner does without the copy of its disk on node " + node_list(v, why, 0);
    case reason::DISK_GIVEN_UP:
      return "its owner gave up its disk, which stays on node " + node_list(v, why, 1) +
             (number_of(why, 0) == 0 ? "" : "; it goes on from the older copy on " + node);
    case reason::COPY_OUT:
      return "the copy of its disk on " + node + " is out: it misses what is written from now on";
    case reason::COPY_WHOLE:
      return node + " has all of its disk" +
             (number_of(why, 1) == 0 ? ""
                                     : ", and had differed in " +
                                           std::to_string(number_of(why, 1)) + " places of 64 KiB");
    default:
      return {};
  }
}

/// Returns the released wording for feature levels 0 and 1 if later levels use another, and
/// otherwise an empty string. These sentences are part of the replicated state: never change them.
std::string released_sentence(const text_context& v, const reason& why, const std::string& cause) {
  const std::string node = v.node(number_of(why, 0));
  switch (why.code()) {
    case reason::LEASE_ENDED:
      return "stopped, since its node's lease ended and no leader renewed it; it starts again "
             "with the next one";
    case reason::ASKED_TO_STOP:
      return "asked to shut down; it has " + seconds(number_of(why, 0)) + ", then it is killed";
    case reason::DOES_NOT_DIE:
      return "does not die though it was killed; trying again";
    case reason::IS_PROCESS:
      return "a process, no virtual machine: " + why.said();
    case reason::WILL_BE_PROCESS:
      return "will be a process, no virtual machine: " + node + " does not offer QEMU";
    case reason::NODE_GAVE_UP:
      return node + " gave it up" + (cause.empty() ? "" : ": " + cause);
    case reason::WAITS_FOR_ITS:
      return cause + ": waits for it";
    case reason::NODE_SILENT:
      return node + " does not answer: so it was when it last did";
    case reason::NO_LEASE_HERE:
      return "does not run: this node has no lease, which only a leader with a majority gives";
    case reason::STANDS_STILL:
      return "stands still since " + format_utc(static_cast<std::int64_t>(number_of(why, 0))) +
             ": this host is cut off from the cluster";
    case reason::TOLD_TO_GO:
      return "told to be deleted";
    case reason::TOLD_TO_MOVE:
      return "told to move to " + node;
    case reason::TARGET_CANNOT:
      return "was to move to " + node + ", which cannot take it any more";
    case reason::MOVED:
      return "moved from " + node + " to " + v.node(number_of(why, 1));
    case reason::GOES_ON_AS_IT_WAS:
      return "no node has room for what it was given: it goes on as it was";
    case reason::WOULD_NEED:
      return "would need of " + node + " " + shortage_text(v, why.because());
    case reason::HAS_NO_ROOM:
      return "has no room on " + node + " any more";
    case reason::GOT_BACK:
      return "goes on where it was: " + node + " is back";
    case reason::NODE_STOPS:
      return "has stopped for a moment, as it said";
    case reason::LACKS_GUEST:
      return "has no guest in " + name_of(why, 0) + ", and the VM names nothing else to boot";
    default:
      return released_disk_sentence(v, why);
  }
}

/// Shows a code that this version does not support, with all its values.
std::string unknown_text(const text_context& v, const reason& why, const std::string& cause) {
  std::string out = "reason " + std::to_string(why.code());
  if (!why.n().empty()) out += " (" + node_list({v.level, {}}, why, 0) + ")";
  for (const auto& name : why.names()) out += " " + quote(name);
  if (!why.said().empty()) out += ": " + why.said();
  return cause.empty() ? out : out + ": " + cause;
}

}  // namespace

reason make_reason(reason::Code code, std::initializer_list<std::uint64_t> n,
                   std::initializer_list<std::string_view> names) {
  reason out;
  out.set_code(code);
  for (const auto number : n) out.add_n(number);
  for (const auto name : names) out.add_names(std::string{name});
  return out;
}

reason verbatim_reason(std::string_view text) {
  reason out;
  if (text.empty()) return out;
  out.set_code(reason::SAID);
  out.set_said(std::string{text});
  return out;
}

reason because(reason why, const reason& cause) {
  if (cause.code() != reason::NOTHING) *why.mutable_because() = cause;
  return why;
}

std::string node_names(const google::protobuf::RepeatedField<std::uint64_t>& nodes,
                       const namer& names) {
  const text_context v{limits::level, names};
  std::string out = nodes.size() == 1 ? "node " : "nodes ";
  for (int i = 0; i < nodes.size(); ++i) {
    if (i != 0) out += i + 1 == nodes.size() ? " and " : ", ";
    out += v.name_or_id(nodes[i]);
  }
  return out;
}

std::string sentence_for(const reason& why, std::uint32_t level, const namer& names) {
  const text_context v{level, names};
  if (why.code() == reason::NOTHING) return {};
  const std::string cause = why.has_because() ? v.sentence_for(why.because()) : std::string{};
  std::string out = level < codes_level ? released_sentence(v, why, cause) : std::string{};
  if (out.empty()) out = run_sentence(v, why, cause);
  if (out.empty()) out = event_sentence(v, why);
  if (out.empty()) out = placement_sentence(v, why, cause);
  if (out.empty()) out = command_sentence(v, why);
  if (out.empty()) out = disk_sentence(v, why);
  if (out.empty()) out = device_sentence(why);
  if (out.empty()) out = guest_identity_sentence(why);
  if (out.empty()) out = node_sentence(v, why);
  if (out.empty()) out = firmware_sentence(why);
  if (out.empty()) out = memory_sentence(v, why);
  if (out.empty()) out = data_safety_sentence(v, why);
  if (out.empty()) out = survey_sentence(v, why);
  if (out.empty()) out = service_sentence(v, why);
  if (out.empty()) out = job_sentence(why, cause);
  if (out.empty()) out = policy_sentence(why, cause);
  if (out.empty()) out = task_sentence(v, why, cause);
  if (out.empty()) out = maintenance_sentence(v, why, cause);
  if (out.empty()) out = migration_sentence(v, why, cause);
  if (out.empty()) out = mobility_sentence(v, why);
  if (out.empty()) out = live_move_sentence(v, why, cause);
  if (out.empty()) out = warm_start_sentence(v, why, cause);
  if (out.empty()) out = restore_sentence(why, cause);
  if (out.empty()) out = suspension_sentence(v, why, cause);
  if (out.empty()) out = health_sentence(why, cause);
  if (out.empty() && why.code() != reason::SAID) out = unknown_text(v, why, cause);
  if (why.has_then()) out += " (" + v.sentence_for(why.then()) + ")";
  return out;
}

}  // namespace blixard::describe
