// Tests that every reason code has a text, and that the texts of feature levels 0 and 1 never
// change.
#include "runtime/describe/reasons.hpp"
#include "messages/errc.hpp"

#include <gtest/gtest.h>

#include <set>
#include <string>
#include <vector>

#include "messages/schema/cluster.pb.h"

namespace blixard::describe {
namespace {

using code = reason::Code;

struct row {
  reason why;
  std::string text;
};

reason with_then(reason why, reason then) {
  *why.mutable_then() = std::move(then);
  return why;
}

reason process(std::string why) {
  auto out = make_reason(reason::IS_PROCESS);
  out.set_said(std::move(why));
  return out;
}

reason fix(reason against, std::uint64_t is_home = 0) {
  return because(make_reason(reason::FIX, {7, is_home}), against);
}

reason make(code c, std::initializer_list<std::uint64_t> n = {},
            std::initializer_list<std::string_view> names = {}) {
  return make_reason(c, n, names);
}

// This table and the next four hold the texts that released versions write. Members of a cluster at
// feature level 0 or 1 must produce exactly these texts.

std::vector<row> run_texts() {
  return {
      {verbatim_reason("exited with code 3"), "exited with code 3"},
      {because(make(reason::FINISHED), verbatim_reason("exited with code 0")),
       "finished: exited with code 0"},
      {make(reason::WAITS_FOR_LEASE), "waiting for this node's lease"},
      {make(reason::LEASE_ENDED),
       "stopped, since its node's lease ended and no leader renewed it; it starts again with the "
       "next one"},
      {make(reason::NOT_UP, {30'000}), "did not come up within 30 s"},
      {because(make(reason::NOT_UP, {30'000}), verbatim_reason("oops")),
       "did not come up within 30 s: oops"},
      {make(reason::NOT_BOOTED, {1500}), "the guest did not come up within 1.5 s"},
      {make(reason::NOT_STOPPED, {20'000}), "did not shut down within 20 s and was killed"},
      {make(reason::ASKED_TO_STOP, {12'000}), "asked to shut down; it has 12 s, then it is killed"},
      {make(reason::DOES_NOT_DIE), "does not die though it was killed; trying again"},
      {process("there is no QEMU"), "a process, no virtual machine: there is no QEMU"},
      {make(reason::WILL_BE_PROCESS, {2}),
       "will be a process, no virtual machine: node 2 does not offer QEMU"},
      {with_then(verbatim_reason("boom"), make(reason::RESTARTS, {1, 3, 5000})),
       "boom (restart 1 of 3 in 5 s)"},
      {with_then(verbatim_reason("boom"), make(reason::GAVE_UP_AFTER, {5})),
       "boom (gave up after 5 restarts)"},
      {with_then(verbatim_reason("boom"), make(reason::STAYS_FAILED)),
       "boom (not started again: its restart policy is 'never')"},
      {with_then(verbatim_reason("boom"), make(reason::STARTS_AGAIN, {10'000})),
       "boom (starts again in 10 s)"},
  };
}

std::vector<row> location_texts() {
  const auto down = make(reason::NODE_DOWN, {3});
  return {
      {make(reason::NODE_SILENT, {2}), "node 2 does not answer: so it was when it last did"},
      {because(make(reason::NODE_GAVE_UP, {2}), verbatim_reason("boom")),
       "node 2 gave it up: boom"},
      {down, "node 3 is down"},
      {make(reason::NODE_REMOVED, {3}), "node 3 was removed"},
      {because(make(reason::WAITS_FOR_OTHER), down), "node 3 is down: waits for another node"},
      {because(make(reason::WAITS_FOR_ITS), down), "node 3 is down: waits for it"},
      {because(make(reason::DISK_AWAY, {3}), down), "its disk is on node 3, which is down"},
      {because(make(reason::DISK_AWAY, {3, 1, 2}), make(reason::NODE_REMOVED, {3})),
       "its disk is on node 3, which was removed; there is an older copy on node 1, 2"},
      {because(make(reason::HOME_CANNOT, {3}), make(reason::NODE_STATE, {pb::NODE_DISK_FULL})),
       "its disk is on node 3, which cannot take it now: has a full disk"},
      {make(reason::COPY_UNSEEN, {3}),
       "the copy of its disk on node 3 may be the newest, and has to be seen first"},
      {make(reason::COPY_OLDER, {3}), "the copy of its disk on node 3 is older than the others"},
      {make(reason::COPIES_OLDER, {3}),
       "all copies of its disk are older than they were, as that on node 3: put back from backups? "
       "The newest one counts, once all of their nodes are there"},
      {make(reason::TARGET_CANNOT, {3}), "was to move to node 3, which cannot take it any more"},
      {make(reason::NO_LEASE_HERE),
       "does not run: this node has no lease, which only a leader with a majority gives"},
      {make(reason::STANDS_STILL, {1'766'426'701'000}),
       "stands still since 2025-12-22 18:05:01Z: this host is cut off from the cluster"},
  };
}

std::vector<row> history_texts() {
  return {
      {make(reason::GOT_BACK, {3}), "goes on where it was: node 3 is back"},
      {make(reason::RUNS, {1, 47}), "runs on node 1 as process 47"},
      {make(reason::RUNS, {1, 47}, {"qemu", "kvm"}), "runs on node 1 as process 47, qemu (kvm)"},
      {make(reason::RESUMED), "resumed"},
      {make(reason::PAUSED), "paused"},
      {because(make(reason::STOPPED), verbatim_reason("so")), "stopped: so"},
      {because(make(reason::FAILED), verbatim_reason("so")), "failed: so"},
      {make(reason::CREATED), "created"},
      {make(reason::TOLD_TO_START), "told to start"},
      {make(reason::TOLD_TO_STOP), "told to stop"},
      {make(reason::TOLD_TO_STOP_NOW), "told to stop at once"},
      {make(reason::TOLD_TO_RESTART), "told to restart"},
      {make(reason::TOLD_TO_PAUSE), "told to pause"},
      {make(reason::TOLD_TO_RESUME), "told to resume"},
      {make(reason::TOLD_TO_GO), "told to be deleted"},
      {make(reason::TOLD_TO_MOVE, {2}), "told to move to node 2"},
      {make(reason::PLACED, {2, pb::STRATEGY_MOST_AVAILABLE, 84, 3}),
       "placed on node 2: most_available, score 0.83, best of 3 that fit"},
      {make(reason::PLACED, {2, is_pinned, 101, 1}), "placed on node 2: pinned, score 1.00"},
      {make(reason::PLACED, {2, pb::STRATEGY_ROUND_ROBIN, 0, 0}), "placed on node 2: round_robin"},
      {make(reason::MOVED, {1, 2}), "moved from node 1 to node 2"},
      {because(make(reason::MAY_NOT_STAY, {1}), make(reason::NODE_STATE, {pb::NODE_DISK_FULL})),
       "may not stay on node 1: has a full disk"},
      {make(reason::STAYS, {1}), "stays on node 1, since the others lack something that it wrote"},
      {make(reason::CHANGED), "changed"},
      {make(reason::GOES_ON_AS_IT_WAS),
       "no node has room for what it was given: it goes on as it was"},
      {because(make(reason::WOULD_NEED, {1}), make(reason::MORE_VCPUS, {4, 2})),
       "would need of node 1 4 vcpus more, and has 2"},
      {because(make(reason::WOULD_NEED, {1}), make(reason::MORE_MEMORY, {1U << 30U, 1U << 20U})),
       "would need of node 1 1 GiB of memory more, and has 1 MiB"},
      {because(make(reason::WOULD_NEED, {1}), make(reason::PORT_TAKEN, {80})),
       "would need of node 1 port 80, which another VM has there"},
      {make(reason::HAS_NO_ROOM, {1}), "has no room on node 1 any more"},
  };
}

std::vector<row> disk_texts() {
  return {
      {make(reason::GOT_DISK, {}, {"data"}), "got disk 'data'"},
      {make(reason::IS_TO_GET_DISK, {}, {"data"}), "is to get disk 'data'"},
      {make(reason::GAVE_DISK, {}, {"data"}), "gave away disk 'data'"},
      {make(reason::IS_TO_GIVE_DISK, {}, {"data"}), "is to give away disk 'data'"},
      {make(reason::DISK_GROWS, {3ULL << 30U}, {"data"}),
       "disk 'data' has 3 GiB from its next start on"},
      {make(reason::GETS_NO_DISK), "gets no disk by itself any more: attach it again"},
      {make(reason::GOES_BACK, {1}, {"before"}), "goes back to snapshot 'before'"},
      {make(reason::GOES_BACK, {0}, {"debian"}), "goes back to image 'debian'"},
      {make(reason::COPY_SKIPPED, {2, 3}),
       "its owner does without the copy of its disk on node 2, 3"},
      {make(reason::DISK_GIVEN_UP, {0, 2}), "its owner gave up its disk, which stays on node 2"},
      {make(reason::DISK_GIVEN_UP, {1, 2, 3}),
       "its owner gave up its disk, which stays on node 2, 3; it goes on from the older copy on "
       "node 1"},
      {make(reason::COPY_OUT, {2}),
       "the copy of its disk on node 2 is out: it misses what is written from now on"},
      {make(reason::COPY_WHOLE, {2, 0}), "node 2 has all of its disk"},
      {make(reason::COPY_WHOLE, {2, 5}),
       "node 2 has all of its disk, and had differed in 5 places of 64 KiB"},
  };
}

std::vector<row> rejection_texts() {
  return {
      {make(reason::PINNED, {2}), "the VM is pinned to node 2"},
      {make(reason::NAMES_NO_NODE), "manual placement names no node"},
      {make(reason::NODE_STATE, {pb::NODE_DOWN}), "is down: its lease expired"},
      {make(reason::NODE_STOPS), "has stopped for a moment, as it said"},
      {make(reason::READ_ONLY), "has a data directory that cannot be written"},
      {make(reason::NODE_LEAVES),
       "is leaving: it was removed, and may run VMs until its lease has ended (about 8 s)"},
      {make(reason::LACKS_BACKEND, {}, {"qemu"}), "has no backend that can run VMs"},
      {make(reason::LACKS_BACKEND, {}, {"qemu", "process"}),
       "needs backend qemu, the node has process"},
      {make(reason::LACKS_GUEST, {}, {"/g"}),
       "has no guest in /g, and the VM names nothing else to boot"},
      {make(reason::LACKS_LABEL, {0, 0, 0}, {"zone", "eu", ""}),
       "needs label zone=eu, the node has no zone"},
      {make(reason::LACKS_LABEL, {1, 1, 1}, {"zone", "", "us"}),
       "needs no label zone, the node has zone=us"},
      {make(reason::LACKS_VCPUS, {1, 0, 8}), "needs 1 vcpu, 0 of 8 vcpus free"},
      {make(reason::LACKS_MEMORY, {1U << 30U, 0, 1U << 30U}),
       "needs 1 GiB memory, 0 B of 1 GiB free"},
      {make(reason::LACKS_DISK, {1U << 30U, 0, 1U << 30U}), "needs 1 GiB disk, 0 B of 1 GiB free"},
      {make(reason::GROUP_FULL, {2, 1}, {"db"}),
       "anti-affinity group 'db' allows 1 per node, 2 here"},
      {make(reason::PORT_TAKEN, {80}), "another VM has port 80 of the node"},
      {make(reason::DISK_ELSEWHERE, {2, 3, 5}), "the VM's disk is on nodes 2, 3 and 5"},
  };
}

std::vector<row> released() {
  std::vector<row> all;
  for (const auto& rows :
       {run_texts(), location_texts(), history_texts(), disk_texts(), rejection_texts()})
    all.insert(all.end(), rows.begin(), rows.end());
  return all;
}

std::vector<std::pair<reason, std::string>> survey_texts() {
  return {
      {make(reason::AWAITS_REPLICAS, {2, 3}),
       "waits for node 2, node 3, which may have the newest replica of its disk; `vm start NAME "
       "--accept-loss` does not wait"},
      {make(reason::AWAITS_OTHER_NODES, {3}),
       "waits up to a minute for node 3, which may have got a replica of its disk after this state "
       "was saved"},
      {make(reason::DISK_NOT_FOUND, {}, {"db"}),
       "no node has a complete replica of disk 'db': add the host that has it, or detach it; `vm "
       "start NAME --accept-loss` gives it up"},
      {make(reason::ROLLBACK_UNDECIDED),
       "its disks do not show whether a pending rollback was completed: restore the snapshot "
       "again, or keep the disks as they are with `vm start NAME --accept-loss`"},
      {make(reason::DISKS_APART),
       "no node has the newest version of all its disks: stop it, and detach those that another VM "
       "has had since this state was saved"},
      {make(reason::FOUND_NEWEST, {3, 1}),
       "continues from the newest replica, on node 1; no report from node 3"},
      {make(reason::FILE_DIVERGED, {3}, {"ID"}),
       "node 3 has a file of it that may hold other writes; it is kept as ID: see `disk recover`"},
      {make(reason::DISK_RESCUED, {pb::Rescue::EMPTY}, {"data"}),
       "disk 'data' is lost, and starts empty"},
      {make(reason::REPLICA_FILE_LOST, {2, 1}), "its file on node 2 has lost its end"},
      {make(reason::HAS_DAMAGED_REPLICA, {2}),
       "its replica on node 2 is damaged: `disk verify NAME --repair` first"},
      {make(reason::STATE_KEPT, {0}, {"db@old"}),
       "its previous state is kept as the snapshot db@old"},
      {make(reason::KEPT_STATE_DELETED, {1}, {"db@old"}),
       "the snapshot db@old is deleted, because a later state has been kept"},
      {make(reason::FROM_ITS_DISKS), "recovered from the files that the nodes have found"},
  };
}

std::vector<std::pair<reason, std::string>> verify_trash_and_job_texts() {
  return {
      {make(reason::TOLD_TO_VERIFY, {2}),
       "told to verify its replicas and repair them from node 2"},
      {make(reason::VERIFY_DUE), "scheduled verification of its replicas started"},
      {make(reason::VERIFY_ABORTED), "verification of its replicas ended without a result"},
      {make(reason::COPIES_EQUAL, {1, 2}), "the replicas on nodes 1 and 2 are identical"},
      {make(reason::COPY_DIFFERS, {2, 1, 256, 1, 1}),
       "the replica on node 2 differs from the one on node 1 in at least 256 blocks of 64K; "
       "those blocks are overwritten with the data from node 1"},
      {make(reason::COPY_UNREADABLE, {2, 64}),
       "node 2 cannot read parts of its replica: 64 blocks of 64K could not be compared"},
      {make(reason::RENAMED, {}, {"db"}), "renamed; its previous name was 'db'"},
      {make(reason::UNDELETED, {}, {"db"}), "restored from the trash; its previous name was 'db'"},
      {make(reason::BACK_WITHOUT, {}, {"--env", "--ip"}),
       "restored without its settings for --env, --ip: see `help vm set`"},
      {make(reason::BACK_WITHOUT_DISK, {}, {"data"}), "restored without disk 'data'"},
      {make(reason::BACK_UNSEEN, {3}),
       "its disk was on node 3 but has not been found there; the VM cannot start without it"},
      {make(reason::TRASH_DELETED), "deleted from the trash"},
      {make(reason::LACKS_POOL, {}, {"ssd"}), "has no pool 'ssd'"},
      {make(reason::LACKS_POOL_SPACE, {1U << 30U, 0, 1U << 30U}, {"ssd"}),
       "needs 1G in pool 'ssd', 0 of 1G free"},
      {make(reason::POOL_UNAVAILABLE, {}, {"ssd"}), "pool 'ssd' is not set up yet"},
      {make(reason::POOL_AVAILABLE, {}, {"ssd"}), "pool 'ssd' is available"},
      {make(reason::POOL_FILLING, {}, {"ssd"}),
       "pool 'ssd' is over 90 % full; guests pause when it is full"},
      {make(reason::ADDRESS_MOVED, {2}, {"192.0.2.5"}), "node 2 now holds the address 192.0.2.5"},
      {make(reason::ADDRESS_HAS_NO_NODE, {}, {"192.0.2.5"}),
       "no node can hold the address 192.0.2.5"},
      {make(reason::POOL_HAS_SPACE, {}, {"ssd"}), "pool 'ssd' has free space again"},
      {make(reason::DISK_MOVED, {3}, {"ssd"}), "the replica on node 3 has moved to pool 'ssd'"},
      {make(reason::DISK_NOT_MOVED, {3}, {"ssd"}),
       "the replica on node 3 could not move to pool 'ssd': "},
      {make(reason::MAP_DISCARDED, {3}),
       "the replica on node 3 is compared in full, because a change map was discarded: "},
      {make(reason::FILE_DAMAGED, {3}),
       "its file on node 3 is damaged, and is replaced if another node has an intact one"},
      {make(reason::MADE_FROM_DAMAGE, {3}),
       "its disk was made from an image or snapshot whose file on node 3 has turned out to be "
       "damaged: create the VM again"},
      {make(reason::DRIVE_FAILED, {3}), "its drive on node 3 has failed: "},
      {make(reason::REPLICA_DAMAGED, {3, 1}),
       "the replica on node 3 is damaged in 1 block of 64K; a verification with --repair "
       "repairs it"},
      {make(reason::REPLICA_REPAIRED, {3, 2}),
       "the replica on node 3 was damaged in 2 blocks of 64K, and has been repaired; check that "
       "node's drives"},
      {make(reason::BLOCKS_SAVED, {3, 2}, {"db"}),
       "node 3 has saved 2 blocks of 64K before overwriting them: see `disk show db`"},
      {make(reason::BLOCKS_NOT_SAVED, {3, 2}),
       "node 3 has overwritten 2 blocks of 64K without saving them, because it has no room for "
       "more"},
      {make(reason::VERIFY_BEFORE_DROP), "its replicas are verified before one of them is deleted"},
      {make(reason::UNDONE), "complete, with the overwritten blocks put back"},
      {make(reason::JOB_ENDED, {0, 3}), "ended with exit code 3"},
      {make(reason::TIME_IS_UP), "being deleted: its TTL has expired"},
      {make(reason::GOES_ON_EXIT), "being deleted: it has exited"},
      {make(reason::JOB_LIFTED),
       "will no longer be deleted automatically: --ttl and --on-exit were cleared"},
      {make(reason::TRASH_EXPIRED), "deleted from the trash: its retention period has expired"},
      {make(reason::TRASH_HAS_THE_SPACE, {3U << 20U, 1U << 20U, 2U << 20U}, {"ssd"}),
       "needs 3M in pool 'ssd', 1M free beside 2M of deleted VMs in the trash"},
      {make(reason::CLOCK_STEPPED, {7200, 1, pb::ClockSet::MAJORITY}),
       "the cluster's time was set back by 2h, to agree with most of the clocks"},
      {make(reason::CUT_OFF_WITHOUT, {1, 2}), "node 2 would be cut off without node 1"},
      {make(reason::PATH_IS_BROKEN, {1, 2}), "the path between node 1 and node 2 is broken"},
      {make(reason::TRASH_MADE_ROOM, {3}), "deleted from the trash: node 3 needed the disk space"}};
}

TEST(reason_text, describes_disk_verification_the_trash_and_jobs) {
  for (const auto& [why, text] : verify_trash_and_job_texts()) EXPECT_EQ(sentence_for(why), text);
  for (const auto& [why, text] : survey_texts()) EXPECT_EQ(sentence_for(why), text);
}

std::vector<row> suspend_texts() {
  return {{make(reason::TOLD_TO_SUSPEND), "told to suspend"},
          {make(reason::SAVES_MEMORY, {3 << 20}), "its memory is being saved: 3M so far"},
          {make(reason::SUSPENDED, {2, 3 << 20}), "suspended: its saved memory uses 3M on node 2"},
          {because(make(reason::NOT_SUSPENDED), verbatim_reason("no room")),
           "its memory could not be saved: no room"},
          {make(reason::WAITS_WITH_MEMORY, {2, 0}), "its saved memory is on node 2, which is down"},
          {make(reason::LOADS_MEMORY, {40}), "its memory is being loaded: 40 %"},
          {make(reason::RESUMED_FROM_MEMORY), "resumed with its saved memory"},
          {make(reason::NOT_RESUMED), "it could not be resumed, and stays suspended"},
          {make(reason::MEMORY_DISCARDED), "its saved memory was discarded"},
          {make(reason::MEMORY_LOST),
           "its saved memory is lost, so its guest boots as after a power cut"},
          {make(reason::MEMORY_NOT_THERE, {2}), "node 2 does not have the memory file"}};
}

TEST(reason_text, describes_suspend_and_resume) {
  for (const auto& [why, text] : suspend_texts()) EXPECT_EQ(sentence_for(why), text);
}

TEST(reason_text, is_unchanged_at_levels_0_and_1) {
  for (const auto& [why, text] : released()) EXPECT_EQ(sentence_for(why, 1), text);
}

TEST(reason_text, may_be_reworded_at_later_levels) {
  const auto needs = [](const reason& lack) {
    return sentence_for(because(make(reason::WOULD_NEED, {1}), lack));
  };
  EXPECT_EQ(needs(make(reason::MORE_VCPUS, {4, 2})),
            "needs 4 more vcpus on node 1, which has 2 free");
  EXPECT_EQ(needs(make(reason::MORE_VCPUS, {1, 0})),
            "needs 1 more vcpu on node 1, which has 0 free");
  EXPECT_EQ(sentence_for(make(reason::NODE_SILENT, {2})),
            "node 2 is unreachable; this is the VM's last known state");
}

std::vector<std::pair<reason, std::string>> health_texts() {
  const auto silent = make(reason::PORT_SILENT, {22, 5000});
  auto refuses = make(reason::AGENT_REFUSES);
  refuses.set_said("disabled");
  return {
      {make(reason::WELL), "is healthy"},
      {because(make(reason::UNWELL, {1}), silent),
       "unhealthy after a failed check: port 22 does not respond within 5 s"},
      {make(reason::INTERRUPTED, {1000, 1500}), "was down for 2s from 1970-01-01 00:00:01Z"},
      {make(reason::WAS_FROZEN), "it was frozen, because its node was stopped or had no majority"},
      {make(reason::NEVER_WELL, {60'000}), "not healthy within 60 s of starting"},
      {make(reason::PORT_REFUSES, {22}), "port 22 refuses the connection"},
      {make(reason::PORT_SILENT, {22, 0}), "port 22 does not respond"},
      {make(reason::HTTP_STATUS, {80, 503}), "port 80 responds with status 503"},
      {make(reason::NO_AGENT),
       "no guest agent is running; install it in the guest: `apt-get install -y qemu-guest-agent "
       "&& systemctl start qemu-guest-agent` (or dnf)"},
      {make(reason::AGENT_SILENT, {5000}), "the guest agent does not respond within 5 s"},
      {refuses, "the guest agent failed: disabled"},
      {make(reason::CHECK_EXITED, {2}), "the check exited with code 2"},
      {make(reason::CHECK_TOO_SLOW, {5000}), "the check did not finish within 5 s"},
      {make(reason::NO_WAY_TO_PORT, {80, 1}),
       "not checked: its node cannot reach port 80 of the guest; forward it with --port HOST:80"},
      {make(reason::NO_GUEST), "not checked: it runs as a process, not as a virtual machine"}};
}

TEST(reason_text, describes_health_check_results) {
  for (const auto& [why, text] : health_texts()) EXPECT_EQ(sentence_for(why), text);
}

std::vector<std::pair<reason, std::string>> task_texts() {
  const auto drain_reason = [](code what) { return make(what, {7, pb::Task::DRAIN, 2}); };
  return {{because(make(reason::WAITS_FOR_VM, {}, {"shop", "db"}), make(reason::HAS_ITS_TURN)),
           "shop/db is waiting for its turn"},
          {make(reason::WAITS_FOR_SNAPSHOT, {}, {"web@good"}),
           "snapshot web@good is being copied to another node"},
          {make(reason::WAITS_FOR_DISK, {}, {"shop", "data"}),
           "disk shop/data has a replica on the node"},
          {make(reason::IS_MOVING, {2}), "is migrating to node 2"},
          {make(reason::IS_BOUND, {0}), "is pinned to the node"},
          {make(reason::FITS_NOWHERE), "fits on no other node"},
          {make(reason::HAS_ITS_TURN), "is waiting for its turn"},
          {make(reason::LACKS_COPY, {2}), "the replica on node 2 is not yet in sync"},
          {make(reason::IS_ENDING, {2}), "is shutting down on node 2"},
          {make(reason::COPY_IS_HERE, {0}), "has a replica on the node"},
          {make(reason::DOES_NOT_RUN), "the VM is not running; the task continues when it starts"},
          {drain_reason(reason::TASK_BEGUN), "drain node 2 has started"},
          {drain_reason(reason::TASK_DONE), "drain node 2 is done"},
          {because(drain_reason(reason::TASK_FAILED), verbatim_reason("so")),
           "drain node 2 has failed: so"},
          {drain_reason(reason::TASK_CANCELLED), "drain node 2 was cancelled"},
          {drain_reason(reason::TASK_TO_STOP), "drain node 2 is being cancelled"},
          {make(reason::NODE_BEGAN_ANEW, {2}), "node 2 was restarted"},
          {make(reason::MOVE_CANCELLED, {2}), "its migration was cancelled: it stays on node 2"},
          {make(reason::MOVE_CANCELLED, {2, 1}),
           "its migration was cancelled: it stays on node 2, and may restart"},
          {make(reason::CLUSTER_IS_NEW), "the cluster was recovered or restored"}};
}

std::vector<row> migration_texts() {
  const auto so = [](reason why) { return because(std::move(why), verbatim_reason("so")); };
  return {
      {make(reason::COLD_AS_ASKED), "--cold was given"},
      {so(make(reason::COLD_AFTER_FAILURES, {3})), "live migration failed after 3 attempts: so"},
      {make(reason::MOVE_STALLED, {60'000}), "no progress for 60 s"},
      {make(reason::MEMORY_DIFFERS), "its memory differed between the two nodes"},
      {make(reason::DOWNTIME_TOO_LONG, {1000, 0}),
       "the last of its memory was not sent within the downtime limit of 1000 ms"},
      {make(reason::TARGET_IS_AWAY, {2}), "node 2 is down"},
      {make(reason::TARGET_COPY_OUT, {2}), "the replica on node 2 went out of sync"},
      {make(reason::MOVED_LIVE, {1, 2, 42, 1}),
       "migrated live from node 1 to node 2; downtime: 42 ms; its memory was verified"},
      {make(reason::MOVED_WITHOUT, {1, 2}),
       "migrated from node 1 to node 2, but its memory was lost there, so it restarts"},
      {so(make(reason::TRY_FAILED, {2})), "an attempt to migrate it live to node 2 failed: so"},
      {so(make(reason::MOVE_FAILED, {2, 1, 3})),
       "stays on node 3 after 1 attempt to migrate it live to node 2: so"},
      {so(make(reason::MOVES_COLD, {2})), "migrates cold to node 2: so"},
      {make(reason::TOLD_TO_MOVE_LIVE, {2}), "told to migrate live to node 2"},
      {make(reason::SENDS_MEMORY, {2}), "its memory is being sent to node 2"}};
}

TEST(reason_text, describes_migration_progress_and_outcomes) {
  for (const auto& [why, text] : migration_texts()) EXPECT_EQ(sentence_for(why), text);
}

TEST(reason_text, describes_what_tasks_wait_for_and_their_outcomes) {
  for (const auto& [why, text] : task_texts()) EXPECT_EQ(sentence_for(why), text);
}

std::vector<std::pair<reason, std::string>> policy_texts() {
  const auto by = [](code what, std::initializer_list<std::uint64_t> n = {}) {
    return make_reason(what, n, {"nightly", "db@nightly-20270101"});
  };
  constexpr auto unplaceable_code = static_cast<std::uint64_t>(errc::unplaceable);
  return {
      {by(reason::POLICY_DUE, {20270102, 1}),
       "is due for 2027-01-02, after missing 1 scheduled date"},
      {by(reason::POLICY_ACTED, {pb::Policy::START, 3, 1}), "told 3 VMs to start; skipped 1 VM"},
      {by(reason::POLICY_SKIPPED, {pb::Policy::START, unplaceable_code}),
       "not started by policy nightly: no node can take it"},
      {by(reason::CLOCK_PUT_BACK),
       "its schedule was reset, because the time was set back to before its last run"},
      {make_reason(reason::BACKED_UP, {1U << 30U, 1U << 20U, 180'000}, {"nightly"}),
       "backed up by policy nightly in 3 min: 1G; the backup store grew by 1M"},
      {make_reason(reason::BACKED_UP, {1U << 30U, 1U << 20U, 9'000}, {"nightly", "it has grown"}),
       "backed up by policy nightly in 9 s: 1G; the backup store grew by 1M; all data was "
       "read, because it has grown"},
      {because(by(reason::BACKUP_FAILED, {4, 0}), verbatim_reason("so")),
       "its backup by policy nightly failed: so (attempt 4; the last one for this date)"},
      {because(by(reason::SNAPSHOT_FAILED), verbatim_reason("so")),
       "its snapshot by policy nightly failed: so"},
      {by(reason::SNAPSHOT_EXPIRED),
       "its snapshot db@nightly-20270101 was deleted by policy nightly"},
      {by(reason::BACKUP_LATE, {86'400'000}),
       "its backup by policy nightly is late: the last successful one is from 1970-01-02 "
       "00:00:00Z"},
      {by(reason::SNAPSHOT_LATE), "its snapshot by policy nightly is late: none has succeeded yet"},
      {make_reason(reason::BACKUP_WAS_DELETED, {86'400'000, 1}, {"/b"}),
       "its backup from 1970-01-02 00:00:00Z was deleted from /b"},
      {make_reason(reason::BACKUP_WAS_DELETED, {86'400'000, 3}, {"/b"}),
       "3 of its backups were deleted from /b, the newest of them from 1970-01-02 00:00:00Z"},
      {by(reason::RUN_CANCELLED), "it was cancelled"},
      {make_reason(reason::RUN_OVERDUE, {5400}),
       "it was aborted at its time limit of 90m; see `help policy set` for --time-limit"},
      {by(reason::LACKS_SECRETS),
       "the cluster does not have the secrets of its target: `policy set nightly --secrets FILE`"},
      {by(reason::POLICY_PAUSED), "policy nightly is paused"},
      {by(reason::DISK_UNREACHED), "no node with an in-sync replica of its disk is up"},
      {by(reason::RUN_IN_LINE), "it is queued behind other runs"}};
}

TEST(reason_text, describes_policy_runs) {
  for (const auto& [why, text] : policy_texts()) EXPECT_EQ(sentence_for(why), text);
}

std::vector<std::pair<reason, std::string>> restore_texts() {
  constexpr std::uint64_t taken = 1'798'250'407'000;
  return {
      {because(make(reason::BACKUP_TEST_PASSED, {taken}), make(reason::AGENT_ANSWERED)),
       "the backup from 2026-12-26 02:00:07Z passed its test: the guest agent responded"},
      {because(make(reason::BACKUP_TEST_FAILED, {0}), verbatim_reason("so")),
       "its backup failed its test: so"},
      {because(make(reason::BACKUP_NOT_TESTED, {0}), verbatim_reason("so")),
       "its backup could not be tested: so"},
      {make(reason::AGENT_ANSWERED), "the guest agent responded"},
      {make(reason::TEXT_APPEARED, {}, {"up\x1b"}), "'up\\x1b' appeared on the console"},
      {make(reason::NO_SIGN_OF_LIFE, {600}, {"login:"}),
       "no guest agent responded and 'login:' did not appear on the console within 600 s"},
      {because(make(reason::ENDED_IN_TEST), verbatim_reason("so")), "the VM did not come up: so"},
      {make(reason::RESTORE_HELD, {0xab}, {"out"}),
       "restored but not started, because it may still run in cluster 00000000000000ab (see "
       "--others-are-off), and this cluster lacks its deny rules: out"},
      {make(reason::CAME_FROM_BACKUP, {taken}, {"web"}),
       "restored from a backup of VM 'web', taken at 2026-12-26 02:00:07Z"}};
}

TEST(reason_text, describes_restores_and_backup_tests) {
  for (const auto& [why, text] : restore_texts()) EXPECT_EQ(sentence_for(why), text);
}

std::vector<std::pair<reason, std::string>> memory_transfer_texts() {
  const auto node_reason = [](reason::Code code) {
    auto out = make(code, {2});
    out.set_said("so");
    return out;
  };
  return {{node_reason(reason::TARGET_REFUSES), "node 2 cannot receive the VM's memory: so"},
          {node_reason(reason::MEMORY_NOT_SENT), "its memory could not be sent to node 2: so"},
          {make(reason::RUN_IS_PROCESS), "it runs as a process"},
          {make(reason::RUN_IS_OLD), "it was started by an earlier version of Blixard"},
          {make(reason::RUN_NOT_COPIED), "it was started with a single replica of its disk"},
          {make(reason::RUN_HAS_FORWARDS),
           "its ports are forwarded by QEMU, because its node has no network for VMs"}};
}

TEST(reason_text, describes_why_memory_could_not_be_migrated) {
  for (const auto& [why, text] : memory_transfer_texts()) EXPECT_EQ(sentence_for(why), text);
}

TEST(reason_text, every_code_is_covered_by_a_test) {
  // These codes appear only in a suggested fix or inside another reason.
  std::set<int> known{reason::NOTHING,      reason::RESTARTS,     reason::GAVE_UP_AFTER,
                      reason::STAYS_FAILED, reason::STARTS_AGAIN, reason::MORE_VCPUS,
                      reason::MORE_MEMORY,  reason::ADD_NODE,     reason::PIN_TO_KNOWN,
                      reason::FIX,          reason::DO_WITHOUT};
  for (const auto& [why, text] : policy_texts()) known.insert(why.code());
  for (const auto& [why, text] : verify_trash_and_job_texts()) known.insert(why.code());
  for (const auto& [why, text] : survey_texts()) known.insert(why.code());
  for (const auto& [why, text] : released()) known.insert(why.code());
  for (int event_code = reason::COMMAND; event_code < reason::WAITS_FOR_VM; ++event_code)
    known.insert(event_code);  // tested in events_test.cpp
  EXPECT_EQ(sentence_for(make(reason::STARTS_AFTER, {}, {"db"})), "waiting until VM 'db' runs");
  known.insert(reason::STARTS_AFTER);
  for (int code = reason::COPIES_NEED_AGENT; code <= reason::GUEST_NOT_RENEWED; ++code)
    known.insert(code);  // the guest identity tests check these texts
  EXPECT_EQ(sentence_for(make(reason::OPENED_SCREEN)), "its screen was opened");
  known.insert(reason::OPENED_SCREEN);
  for (const auto& [why, text] : migration_texts()) known.insert(why.code());
  for (const auto one : {reason::LACKS_SWTPM, reason::GOT_NEW_TPM, reason::HAS_VIRTIO_DRIVER}) {
    EXPECT_FALSE(sentence_for(make(one)).starts_with("reason ")) << one;  // see tpm_state_test.cpp
    known.insert(one);
  }
  for (int code = reason::BEGAN_WARM; code <= reason::WARM_NOT_COPIED; ++code) {
    EXPECT_FALSE(sentence_for(make(static_cast<reason::Code>(code))).starts_with("reason "))
        << code;
    known.insert(code);  // warm_state_test.cpp checks these texts
  }
  for (const auto& [why, text] : restore_texts()) known.insert(why.code());
  for (const auto& [why, text] : suspend_texts()) known.insert(why.code());
  for (const auto& [why, text] : memory_transfer_texts()) known.insert(why.code());
  for (int code = reason::LACKS_FIRMWARE; code <= reason::RESETS_VARIABLES; ++code) {
    EXPECT_FALSE(sentence_for(make(static_cast<reason::Code>(code))).starts_with("reason "))
        << code;
    known.insert(code);  // the firmware tests check these texts
  }
  for (int device_code = reason::LACKS_DEVICE; device_code <= reason::DISK_LIMITED; ++device_code)
    known.insert(device_code);  // tested in tests/unit/combined/devices
  for (const auto& [why, text] : health_texts()) known.insert(why.code());
  for (const auto& [why, text] : task_texts()) known.insert(why.code());
  for (int code = reason::COLD_BY_LEVEL; code <= reason::NO_REPLICA_NODE; ++code) {
    if (!reason::Code_IsValid(code)) continue;  // see mobility_test.cpp and drain_test.cpp
    EXPECT_FALSE(sentence_for(make(static_cast<reason::Code>(code))).starts_with("reason "))
        << code;
    known.insert(code);
  }
  for (int code = reason::NEEDS_RESTART; code <= reason::TOLD_TO_MOVE_REPLICA; ++code) {
    EXPECT_FALSE(sentence_for(make(static_cast<reason::Code>(code))).starts_with("reason "))
        << code;
    known.insert(code);  // maintenance_test.cpp checks these texts
  }
  for (int code = reason::POOL_MOVE_COPIES; code <= reason::POOL_MOVE_DONE; ++code) {
    EXPECT_FALSE(sentence_for(make(static_cast<reason::Code>(code))).starts_with("reason "))
        << code;
    known.insert(code);
  }
  EXPECT_EQ(sentence_for(make_reason(reason::POOL_MOVE_REBUILDS, {2})),
            "its replica on node 2 is deleted, and will be rebuilt there in the new pool");
  known.insert(reason::POOL_MOVE_REBUILDS);
  known.insert(reason::READ_IN_BACKUP);  // only in events; see browse_test.py
  known.insert(reason::SIGNED_IN);       // only in events; see sso_test.py
  const auto* codes = reason::Code_descriptor();
  for (int i = 0; i < codes->value_count(); ++i)
    EXPECT_TRUE(known.contains(codes->value(i)->number()))
        << codes->value(i)->name() << " has no sentence in this test";
}

TEST(reason_text, an_unknown_code_is_printed_with_all_its_arguments) {
  auto why = because(make_reason(static_cast<code>(999), {1, 2}, {"x"}), verbatim_reason("so"));
  EXPECT_EQ(sentence_for(why), "reason 999 (1, 2) 'x': so");
  EXPECT_EQ(sentence_for(reason{}), "");
}

TEST(reason_text, a_reason_with_missing_arguments_still_has_a_text) {
  const auto* codes = reason::Code_descriptor();
  for (int i = 0; i < codes->value_count(); ++i) {
    const auto bare = make_reason(static_cast<code>(codes->value(i)->number()));
    const bool is_silent = bare.code() == reason::NOTHING || bare.code() == reason::SAID;
    EXPECT_EQ(sentence_for(bare).empty(), is_silent) << codes->value(i)->name();
    reasons fixes;
    *fixes.Add() = fix(bare);
    *fixes.Add() = bare;
    EXPECT_NE(fixes_sentence(fixes), "");
  }
}

TEST(reason_text, a_fix_suggests_commands_to_run) {
  const auto text_of = [](std::initializer_list<reason> all, std::uint32_t level = 1) {
    reasons fixes;
    for (const auto& one : all) *fixes.Add() = one;
    return fixes_sentence(fixes, level);
  };
  const auto cordoned = make_reason(reason::NODE_STATE, {pb::NODE_CORDONED});
  EXPECT_EQ(text_of({fix(cordoned)}, 0), "uncordon node 7");
  EXPECT_EQ(text_of({fix(cordoned), fix(make_reason(reason::PORT_TAKEN, {80}))}),
            "`node uncordon 7`, and forward another port of the host than 80 or add a node");
  EXPECT_EQ(text_of({fix(make_reason(reason::NODE_STATE, {pb::NODE_DRAINING}))}, 2),
            "`node undrain 7`");
  const auto memory = make_reason(reason::LACKS_MEMORY, {3U << 30U, 1U << 30U, 2U << 30U});
  EXPECT_EQ(text_of({fix(memory)}),
            "add a node with at least 3 GiB memory or ask for at most 1 GiB memory");
  EXPECT_EQ(text_of({fix(memory, 1), make_reason(reason::DO_WITHOUT, {}, {"db", "shop"})}),
            "give node 7 at least 3 GiB memory, or start it elsewhere without what is there: `vm "
            "start db --tenant shop --accept-loss`");
  constexpr std::uint64_t gib = 1U << 30U;
  const auto uneven = fix(make_reason(reason::LACKS_MEMORY, {32 * gib, 22 * gib - 4096, 24 * gib}));
  EXPECT_EQ(text_of({uneven}),
            "add a node with at least 32 GiB memory or ask for at most 21.9 GiB memory");
  EXPECT_EQ(text_of({uneven}, 2),
            "add a node with at least 32G memory or ask for at most 21G memory");
}

}  // namespace
}  // namespace blixard::describe
