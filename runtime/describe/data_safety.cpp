#include "runtime/describe/data_safety.hpp"

#include <array>
#include <cstdint>

#include "runtime/base/text/units.hpp"
#include "runtime/describe/text.hpp"

namespace blixard::describe {
namespace {

std::string blocks_text(std::uint64_t n) {
  return std::to_string(n) + (n == 1 ? " block" : " blocks") + " of 64K";
}

std::string clock_step_text(const reason& why) {
  return std::string{"the cluster's time was set "} +
         (number_of(why, 1) != 0 ? "back" : "forward") + " by " +
         format_duration_ms(number_of(why, 0) * 1000) + ", to agree with " +
         (number_of(why, 2) == pb::ClockSet::MAJORITY ? "most of the clocks"
          : number_of(why, 2) == pb::ClockSet::NTP    ? "a clock that NTP has synchronised"
                                                      : "the leader's clock");
}

std::string differs_text(const text_context& v, const reason& why) {
  const auto from = v.node(number_of(why, 1));
  return "the replica on " + v.node(number_of(why, 0)) + " differs from the one on " + from +
         " in " + (number_of(why, 3) != 0 ? "at least " : "") + blocks_text(number_of(why, 2)) +
         (number_of(why, 4) != 0 ? "; those blocks are overwritten with the data from " + from
                                 : "; nothing was overwritten");
}

std::string without_text(const reason& why) {
  std::string out;
  for (const auto& flag : why.names()) out += (out.empty() ? "" : ", ") + flag;
  return "restored without its settings for " + out + ": see `help vm set`";
}

std::string nodes_text(const text_context& v, const reason& why, int count) {
  std::string out;
  for (int i = 0; i < count; ++i) out += (i == 0 ? "" : ", ") + v.node(why.n(i));
  return out;
}

std::string damage_sentence(const text_context& v, const reason& why) {
  const auto first = number_of(why, 0);
  switch (why.code()) {
    case reason::FILE_DAMAGED:
      return "its file on " + v.node(first) +
             " is damaged, and is replaced if another node has an intact one";
    case reason::MADE_FROM_DAMAGE:
      return "its disk was made from an image or snapshot whose file on " + v.node(first) +
             " has turned out to be damaged: create the VM again";
    case reason::DRIVE_FAILED:
      return "its drive on " + v.node(first) + " has failed: " + why.said();
    case reason::REPLICA_DAMAGED:
      return "the replica on " + v.node(first) + " is damaged in " +
             blocks_text(number_of(why, 1)) + "; a verification with --repair repairs it";
    case reason::REPLICA_REPAIRED:
      return "the replica on " + v.node(first) + " was damaged in " +
             blocks_text(number_of(why, 1)) + ", and has been repaired; check that node's drives";
    case reason::BLOCKS_SAVED:
      return v.node(first) + " has saved " + blocks_text(number_of(why, 1)) +
             " before overwriting them: see `disk show " + name_of(why, 0) + "`";
    case reason::BLOCKS_NOT_SAVED:
      return v.node(first) + " has overwritten " + blocks_text(number_of(why, 1)) +
             " without saving them, because it has no room for more";
    case reason::VERIFY_BEFORE_DROP:
      return "its replicas are verified before one of them is deleted";
    case reason::HAS_DAMAGED_REPLICA:
      return "its replica on " + v.node(first) + " is damaged: `disk verify NAME --repair` first";
    case reason::STATE_KEPT:
      return "its previous state is kept as the snapshot " + name_of(why, 0) +
             (first == 0 ? "" : " until " + format_utc(static_cast<std::int64_t>(first)));
    case reason::KEPT_STATE_DELETED:
      return "the snapshot " + name_of(why, 0) + " is deleted, because " +
             (first == 0 ? "its retention period has expired" : "a later state has been kept");
    case reason::UNDONE:
      return "complete, with the overwritten blocks put back";
    default:
      return {};
  }
}

}  // namespace

std::string rescue_text(const pb::Rescue::Item& disk, const std::string& node) {
  const std::array<std::string, pb::Rescue::Source_ARRAYSIZE> sources{
      "keeps its current data, on " + node,
      "continues from its shortened file on " + node + ", whose lost end reads as zeros",
      "continues from the newest replica that can be reached, on " + node,
      "continues from an older replica, on " + node,
      disk.node() != 0 ? "gets the content of its snapshot or image, as already planned"
                       : "is lost, and starts again from its image",
      "is lost, and starts empty",
      "is lost, and is restored from the backup"};
  if (!pb::Rescue::Source_IsValid(disk.source()))
    return "disk " + quote(disk.name()) + " is rescued";
  return "disk " + quote(disk.name()) + " " + sources[static_cast<std::size_t>(disk.source())] +
         (disk.as_of_ms() <= 0 ? "" : ", without the writes since " + format_utc(disk.as_of_ms()));
}

std::string survey_sentence(const text_context& v, const reason& why) {
  const std::string accept_loss = "`vm start NAME --accept-loss`";
  const int last = why.n().empty() ? 0 : why.n_size() - 1;
  switch (why.code()) {
    case reason::AWAITS_REPLICAS:
      return "waits for " + nodes_text(v, why, why.n_size()) +
             ", which may have the newest replica of its disk; " + accept_loss + " does not wait";
    case reason::AWAITS_OTHER_NODES:
      return "waits up to a minute for " + nodes_text(v, why, why.n_size()) +
             ", which may have got a replica of its disk after this state was saved";
    case reason::DISK_NOT_FOUND:
      return "no node has a complete replica of disk " + quote(name_of(why, 0)) +
             ": add the host that has it, or detach it; " + accept_loss + " gives it up";
    case reason::ROLLBACK_UNDECIDED:
      return "its disks do not show whether a pending rollback was completed: restore the snapshot "
             "again, or keep the disks as they are with " +
             accept_loss;
    case reason::DISKS_APART:
      return "no node has the newest version of all its disks: stop it, and detach those that "
             "another VM has had since this state was saved";
    case reason::FOUND_NEWEST:
      return "continues from the newest replica, on " + v.node(number_of(why, last)) +
             (last == 0 ? "" : "; no report from " + nodes_text(v, why, last));
    case reason::FILE_DIVERGED:
      return v.node(number_of(why, 0)) +
             " has a file of it that may hold other writes; it is kept as " + name_of(why, 0) +
             ": see `disk recover`";
    case reason::DISK_RESCUED: {
      pb::Rescue::Item disk;
      disk.set_name(name_of(why, 0));
      disk.set_source(static_cast<pb::Rescue::Source>(number_of(why, 0)));
      disk.set_as_of_ms(static_cast<std::int64_t>(number_of(why, 2)));
      return rescue_text(disk, v.node(number_of(why, 1)));
    }
    case reason::REPLICA_FILE_LOST:
      return "its file on " + v.node(number_of(why, 0)) +
             (number_of(why, 1) != 0 ? " has lost its end" : " is lost");
    case reason::FROM_ITS_DISKS:
      return "recovered from the files that the nodes have found";
    default:
      return {};
  }
}

std::string data_safety_sentence(const text_context& v, const reason& why) {
  const auto first = number_of(why, 0);
  const auto pool = "pool " + quote(name_of(why, 0));
  switch (why.code()) {
    case reason::LACKS_POOL:
      return "has no " + pool;
    case reason::POOL_UNAVAILABLE:
      return pool + (why.said().empty() ? " is not set up yet" : " is unavailable: " + why.said());
    case reason::POOL_AVAILABLE:
      return pool + " is available";
    case reason::POOL_FILLING:
      return pool + " is over 90 % full; guests pause when it is full";
    case reason::POOL_HAS_SPACE:
      return pool + " has free space again";
    case reason::DISK_MOVED:
      return "the replica on " + v.node(first) + " has moved to " + pool;
    case reason::DISK_NOT_MOVED:
      return "the replica on " + v.node(first) + " could not move to " + pool + ": " + why.said();
    case reason::MAP_DISCARDED:
      return "the replica on " + v.node(first) +
             " is compared in full, because a change map was discarded: " + why.said();
    case reason::TOLD_TO_VERIFY:
      return "told to verify its replicas" +
             (first == 0 ? "" : " and repair them from " + v.node(first));
    case reason::VERIFY_DUE:
      return "scheduled verification of its replicas started";
    case reason::VERIFY_ABORTED:
      return "verification of its replicas ended without a result";
    case reason::COPIES_EQUAL:
      return "the replicas on " + node_names(why.n(), v.names) + " are identical";
    case reason::COPY_DIFFERS:
      return differs_text(v, why);
    case reason::COPY_UNREADABLE:
      return v.node(first) +
             " cannot read parts of its replica: " + blocks_text(number_of(why, 1)) +
             " could not be compared" + (number_of(why, 2) != 0 ? "; they are rewritten" : "");
    case reason::UNDELETED:
      return "restored from the trash" +
             (why.names().empty() ? "" : "; its previous name was " + quote(why.names(0)));
    case reason::RENAMED:
      return "renamed; its previous name was " + quote(name_of(why, 0));
    case reason::BACK_WITHOUT:
      return without_text(why);
    case reason::BACK_WITHOUT_DISK: {
      std::string out = "restored without disk " + quote(name_of(why, 0));
      for (int i = 1; i < why.names_size(); ++i) out += ", disk " + quote(why.names(i));
      return out;
    }
    case reason::BACK_UNSEEN:
      return "its disk was on " + node_names(why.n(), v.names) +
             " but has not been found there; the VM cannot start without it";
    case reason::TRASH_DELETED:
      return "deleted from the trash";
    case reason::TRASH_EXPIRED:
      return "deleted from the trash: its retention period has expired";
    case reason::TRASH_HAS_THE_SPACE:
      return "needs " + format_size(first) +
             (name_of(why, 0).empty() ? " disk" : " in pool " + quote(name_of(why, 0))) + ", " +
             format_size(number_of(why, 1)) + " free beside " + format_size(number_of(why, 2)) +
             " of deleted VMs in the trash";
    case reason::CLOCK_STEPPED:
      return clock_step_text(why);
    case reason::TRASH_MADE_ROOM:
      return "deleted from the trash: " +
             (first == 0 ? "the trash was full" : v.node(first) + " needed the disk space");
    default:
      return damage_sentence(v, why);
  }
}

}  // namespace blixard::describe
