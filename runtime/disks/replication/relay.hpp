// The relay of one VM: which write goes to which copy, and when the guest hears that it is done.
//
// Pure: what happens is handed in, what is to be done is taken out after each input. There is no
// clock, socket, file or thread in it; `now_ms` is any monotonic clock. README.md has the rules.
//
//   writes, flushes ──►┌───────┐──► forward, answer, copy ranges, let the guest stand still
//   links, jobs ──────►│ relay │
//   decisions, time ──►└───────┘──► one wish, for the cluster to decide
//
// The disks of a VM lie end to end, each of them beginning with a range of its own: the relay knows
// ranges of 64 KiB and no disks. What belongs to a guest that has begun and to copies that are all
// in step allocates nothing.
#pragma once

#include <array>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "messages/ids.hpp"
#include "runtime/disks/replication/decision.hpp"
#include "runtime/disks/replication/range_set.hpp"

namespace blixard::replication {

inline constexpr std::uint32_t range_bytes = 64 * 1024;
/// Other copies than the writer's: two, and one that is to replace one of them.
inline constexpr std::size_t peers_max = 3;
/// Of one job: 4 MiB compared, 1 MiB copied.
inline constexpr std::uint32_t compare_ranges_max = 64;
inline constexpr std::uint32_t copy_ranges_max = 16;
/// Jobs that a copy has at a time.
inline constexpr std::uint32_t jobs_max = 4;
/// A copy that has something to answer and says nothing is lost after this; one in sync that cannot
/// be reached is given as long at a start.
inline constexpr std::uint64_t silence_ms = 2'000;
/// One that lives and does not come to an end with what it was asked for is lost after this.
inline constexpr std::uint64_t stuck_ms = 20'000;

/// Of a comparison that somebody has asked for: what is looked at in one standstill (1 MiB), and
/// the count at which it ends for a copy.
inline constexpr std::uint32_t still_ranges_max = 16;
inline constexpr std::uint64_t differences_max = 256;

/// What a copy may not have yet of what the guest was told is done: 64 MiB.
inline constexpr std::uint64_t late_ranges_max = 1'024;

/// decision::opener before a start: the cluster does not know which copy is the newest.
inline constexpr std::uint64_t any_may_be_newest = ~std::uint64_t{0};

/// What a file says about itself: a synced stamp beside it.
struct stamp {
  enum class word : std::uint8_t {
    none,      // nothing: the file is new
    whole,     // it is as the guest has left it at some time
    mixture,   // it is being rewritten
    returned,  // it was whole, and is another file than the stamp was written for
               // (storage::file_identity): it was put back from a backup, and proves nothing
  };
  std::uint64_t generation = 0;
  word is = word::none;
  // What its writer knew to be decided: twice that generation, and one more in the writer's own
  // file. Of all whole copies one with the highest has everything, whatever was never decided.
  std::uint64_t member_context = 0;
  friend bool operator==(const stamp&, const stamp&) = default;
};

/// Something for whoever owns the relay to do, in this order.
struct action {
  enum class kind : std::uint8_t {
    // `op`, as QEMU gave it, to `copy`: then answered() or failed(). `late`: its number may soon be
    // used again, so it is to be kept, and sent by send_order.hpp: then arrived() with `job`
    forward,
    answer,       // `op` is done; its number may be used again
    dial,         // connect to `copy`: then connected() or lost()
    hang_up,      // close what there is to `copy`, and end its jobs; nothing of it is told any more
    compare,      // `ranges` here and on `copy`, by checksum; holes are equal to zeroes
    verify,       // the same, then looked(); a read that fails ends no link
    copy_ranges,  // `ranges` from here to `copy`
    sync,         // what `copy` has, to its disk
    write_stamp,  // `mark` to `copy`, maybe the own one: sync its data, then write and sync it
    pause_guest,  // QMP stop: then paused(), or ended(). While a write waits, it waits, too
    go_on,        // QMP cont, unless somebody else has paused the guest
    begin,        // the guest may run for the first time
  };
  kind what = kind::answer;
  std::uint32_t op = 0;   // of forward, answer
  std::uint32_t job = 0;  // of compare, copy_ranges, sync, write_stamp: then finished() or failed()
  node_id copy;
  stretch ranges;
  stamp mark;
  bool late = false;  // of forward
};

/// How a copy on another node is, for a person and for reads that fail here.
struct standing {
  enum class mode : std::uint8_t {
    in_step,  // has each write before the guest hears that it is done
    held,     // lost, and the cluster does not know it yet: writes wait
    behind,   // out, or being brought up to date
  };
  node_id node;
  mode is = mode::held;
  bool connected = false;
  std::uint32_t percent = 0;  // behind: of what it had missed, brought there since
  std::string why;            // not in step: the reason, where there is one to tell
};

/// What came of action::kind::verify.
struct sight {
  std::uint64_t differ = 0;  // bit i stands for its i-th range
  bool unreadable_here = false;
  bool unreadable_there = false;
};

struct peer;

class relay {
 public:
  struct settings {
    node_id self;
    std::uint64_t ranges = 0;    // of all disks together; > 0
    std::uint32_t ops_max = 64;  // QEMU's requests at a time: 16 for each disk
    stamp own;                   // what the file here says before the start
    // Drawn at random for each relay; not 0. The guest begins when a decision names it: then
    // nothing that an earlier relay wished for can be applied any more.
    std::uint64_t opener = 0;
    // 0: the guest hears that a write is done when all copies in step have it. Else they may have
    // it later: what one lacks was told within so long.
    std::uint64_t lag_ms = 0;
    std::uint32_t disks = 0;  // that the guest has: said with each wish
  };
  explicit relay(const settings& s);
  relay(const relay&) = delete;
  relay& operator=(const relay&) = delete;
  ~relay();

  // --- the cluster

  /// As applied on this node. The first one begins the start, and is no older than the node's own
  /// registration (README.md). Older ones than the last are ignored.
  void decide(const decision& d, std::uint64_t now_ms);
  /// What is to be decided now: carry it to the cluster, again and again while it stands. Progress
  /// is worth one try, since nothing confirms it. Changes with any input but write(), flush() and
  /// answered().
  [[nodiscard]] const std::optional<wish>& wanted() const noexcept { return wanted_; }

  // --- QEMU. An op is a number below ops_max that is not in use; its data stay until the answer

  void write(std::uint32_t op, stretch ranges, std::uint64_t now_ms);
  /// Also after a write that has to be durable when it is answered (FUA).
  void flush(std::uint32_t op, std::uint64_t now_ms);
  /// After pause_guest: nothing of QEMU's is under way, neither here nor to the local file.
  void paused(std::uint64_t now_ms);
  /// QEMU is gone, and what it has sent was handed in. `clean`: it has synced and closed its disks
  /// itself (NBD_CMD_DISC on each); one that was killed may have written here what nobody else has.
  void ended(bool clean, std::uint64_t now_ms);
  /// The guest is to get other disks, and another relay with them: it stands still as soon as it
  /// can, and the disks are closed as after an end in order. Then is_finished(); the guest goes on
  /// when the next relay lets it begin. From then on this one stamps nothing, and has no wish.
  void rest(std::uint64_t now_ms);
  /// The guest's memory goes to another host: no standstill begins meanwhile, so no copy catches up
  /// and no comparison ends. rest() holds all the same.
  void spare_guest(bool spared, std::uint64_t now_ms);
  /// After ended() or rest(): there is nothing to wait for any more.
  [[nodiscard]] bool is_finished() const noexcept;

  // --- links. Nothing comes of a link before connected(), after lost(), after failed() or after
  // hang_up; what was under way on it is never sent on the next one

  /// `told`: what the file there says.
  void connected(node_id copy, stamp told, std::uint64_t now_ms);
  /// Also where dialling has failed.
  void lost(node_id copy, std::string why, std::uint64_t now_ms);
  /// It has written what was forwarded, or synced it.
  void answered(node_id copy, std::uint32_t op, std::uint64_t now_ms);
  /// The same of what was sent late.
  void arrived(node_id copy, std::uint32_t number, std::uint64_t now_ms);
  /// Something came that is no answer: it lives. While a sync takes long, it says so.
  void heard(node_id copy, std::uint64_t now_ms);
  /// It cannot do what it was asked for: its disk is full, cannot be read, a sync has failed (after
  /// which it has to forget its cache before anything is compared). Or the file here cannot be
  /// read for it, or the own stamp not be written (`copy` is the own node). `why` is for a person.
  void failed(node_id copy, std::string why, std::uint64_t now_ms);

  // --- jobs

  /// `differ`, of a comparison: bit i stands for its i-th range. A job that was ended is ignored.
  void finished(std::uint32_t job, std::uint64_t differ, std::uint64_t now_ms);
  void looked(std::uint32_t job, const sight& seen, std::uint64_t now_ms);

  // --- time

  /// After what has arrived was handed in: a process that was stopped for a while takes nobody else
  /// for silent.
  void tick(std::uint64_t now_ms);
  /// When tick() has something to do, at the latest. Grows with each answer: to be asked when it
  /// has come, not after each write.
  [[nodiscard]] std::uint64_t wake_ms() const noexcept;

  // --- what is to be done

  /// Gives up what has come together since the last call, in exchange for an old buffer.
  void take(std::vector<action>& into) noexcept {
    into.clear();
    into.swap(actions_);
  }
  /// The decision that holds: it has the addresses for dialling.
  [[nodiscard]] const decision& decided() const noexcept { return decision_; }
  [[nodiscard]] std::vector<standing> standings() const;
  /// It has every write.
  [[nodiscard]] bool is_in_step(node_id copy) const noexcept;

 private:
  using clock_ms = std::uint64_t;
  /// QEMU's request. Bit i of `waits`: peers_[i] has to answer, to be out, or to be copied to.
  struct op_state {
    stretch ranges;  // none of a flush
    clock_ms since_ms = 0;
    std::uint8_t waits = 0;
  };
  struct job {
    std::uint32_t number = 0;
    action::kind what = action::kind::sync;
    node_id copy;
    stretch ranges;
    stamp mark;
    clock_ms since_ms = 0;
  };
  /// A time of copying what was missed when the guest last stood still.
  struct round {
    std::uint64_t size = 0;  // ranges; 0: there is none
    std::uint64_t copied = 0;
    bool last = false;  // the guest stands still in it
  };
  /// An action::kind::verify that is under way.
  struct open_look {
    std::uint32_t number = 0;
    node_id copy;
    stretch ranges;
    clock_ms since_ms = 0;
    bool is_sure = false;  // the guest has stood still since, and the copy had everything
    bool counts = true;    // false: of a comparison that has ended
  };
  /// The comparison that the cluster has asked for.
  struct verification {
    std::uint64_t id = 0;  // 0: none
    clock_ms next_ms = 0;  // no look and no standstill before
    clock_ms still_since_ms = 0;
    clock_ms still_until_ms = 0;  // 0: the guest does not stand still for it
    bool still_looked = false;
    std::uint32_t stills_in_vain = 0;  // in a row
    std::uint32_t told_percent = 0;
    clock_ms told_ms = 0;
  };
  enum class guest : std::uint8_t { waits, runs, told_to_stop, still, gone };

  // relay.cpp: writes and flushes
  [[nodiscard]] static std::uint8_t bit(std::size_t slot) noexcept {
    return static_cast<std::uint8_t>(1U << slot);
  }
  void forward(peer& to, std::uint32_t op, clock_ms now_ms);
  void forward_late(std::size_t slot, std::uint32_t op, clock_ms now_ms);
  [[nodiscard]] bool may_lag(const peer& p, clock_ms now_ms) const noexcept;
  [[nodiscard]] std::uint64_t late_until(const peer& p) const noexcept;
  void release_late(std::size_t slot, clock_ms now_ms);
  [[nodiscard]] bool has_drained(clock_ms now_ms);
  void sync_began(std::size_t slot, std::uint32_t op);
  void answer_if_done(std::uint32_t op);
  void release(std::size_t slot);
  [[nodiscard]] bool may_remember(std::size_t slot, stretch s) const;
  void release_slowed(bool all);

  // relay_links.cpp: what becomes of the copies
  [[nodiscard]] peer* find(node_id copy) const noexcept;
  [[nodiscard]] std::size_t slot_of(const peer& p) const noexcept;
  [[nodiscard]] const copy* decided_of(node_id copy) const noexcept;
  [[nodiscard]] bool may_count(const peer& p) const noexcept;
  [[nodiscard]] bool is_to_be_noted(const decision& d) const noexcept;
  void note(clock_ms now_ms);
  void apply(const decision& d, clock_ms now_ms);
  void update_peers();
  void judge(std::size_t slot, clock_ms now_ms);
  void meet(peer& p, clock_ms now_ms);
  void lose(std::size_t slot, std::string why, clock_ms now_ms);
  void drop_jobs(peer& p);
  void dial(clock_ms now_ms);
  [[nodiscard]] std::string silence_of(const peer& p, clock_ms now_ms) const;

  // relay_resync.cpp: bringing up what was out
  [[nodiscard]] peer* one_to_bring_up() noexcept;
  [[nodiscard]] std::uint32_t jobs_of(node_id copy) const noexcept;
  void start(job j, clock_ms now_ms);
  [[nodiscard]] bool is_anybody_held() const noexcept;
  void bring_up(clock_ms now_ms);
  void request_pause(peer& p, clock_ms now_ms);
  void come_to_rest();
  void compare(peer& p, clock_ms now_ms);
  void copy_from_here(peer& p, clock_ms now_ms);
  void next_round(peer& p, clock_ms now_ms);
  void join(peer& p, clock_ms now_ms);
  void let_go_on();

  // relay_verify.cpp: comparing copies that are in step
  void verify_again();
  [[nodiscard]] peer* one_to_verify() const noexcept;
  void verify(clock_ms now_ms);
  void verify_while_still(peer& p, clock_ms now_ms);
  void look(const peer& p, stretch ranges, clock_ms now_ms);
  void end_pass(peer& p, clock_ms now_ms);
  void drop_looks(peer& p);
  [[nodiscard]] std::optional<wish> updates_of_verify(clock_ms now_ms);

  // relay_proposals.cpp: what the cluster is to decide
  [[nodiscard]] std::optional<wish> next_wish(clock_ms now_ms);
  [[nodiscard]] std::optional<bool> is_outdone() const;
  [[nodiscard]] std::optional<wish> wish_before_start(const copy& own, clock_ms now_ms);
  [[nodiscard]] std::optional<wish> progress_of(peer& p, clock_ms now_ms) const;
  [[nodiscard]] bool is_mixture(const peer& p) const noexcept;
  [[nodiscard]] bool stamp_for(wish& w, clock_ms now_ms);
  [[nodiscard]] bool is_stamped(node_id copy, const stamp& says, const stamp& mark,
                                clock_ms now_ms);
  /// Everything that follows from what has changed.
  void settle(clock_ms now_ms);

  settings settings_;
  decision decision_;
  std::optional<decision> noted_;  // holds once the own file says so
  bool decided_ = false;           // there was one
  bool begun_ = false;             // the cluster knows that this guest writes
  bool clean_end_ = false;
  bool detached_ = false;  // rest() was called
  bool spared_ = false;
  guest guest_ = guest::waits;
  clock_ms reach_until_ms_ = 0;  // at a start: copies in sync
  clock_ms settled_ms_ = 0;      // when settle() was called last
  std::array<std::unique_ptr<peer>, peers_max> peers_;

  std::vector<op_state> ops_;
  std::vector<std::uint32_t> slowed_;  // writes that wait for copying, oldest first
  std::vector<job> jobs_;
  std::uint32_t last_job_ = 0;
  node_id brought_up_;  // the copy that is worked on
  round round_;
  verification verifying_;
  std::vector<open_look> looks_;

  stamp own_;
  std::string own_why_;
  clock_ms own_retry_ms_ = 0;

  std::vector<action> actions_;
  std::optional<wish> wanted_;
};

}  // namespace blixard::replication
