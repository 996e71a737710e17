// The replication logic of one VM: it decides which replicas receive each write, and when the write
// is acknowledged to the guest. README.md explains the rules.
//
// The relay is pure. The owner passes in events and takes the resulting actions after each one.
// `now_ms` may come from any monotonic clock.
//
//   writes, flushes ──►┌───────┐──► actions: forward, answer, copy ranges, pause the guest
//   links, jobs ──────►│ relay │
//   decisions, time ──►└───────┘──► at most one proposal for the cluster
//
// The relay sees all disks of the VM as one sequence of 64 KiB ranges, in which each disk starts at
// a range boundary. It allocates no memory while the guest runs and all replicas are mirroring.
#pragma once

#include <array>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "messages/ids.hpp"
#include "runtime/disks/replication/change_map.hpp"
#include "runtime/disks/replication/decision.hpp"
#include "runtime/disks/replication/evidence.hpp"
#include "runtime/disks/replication/flush_predictor.hpp"
#include "runtime/disks/replication/pace.hpp"
#include "runtime/disks/replication/range_set.hpp"

namespace blixard::replication {

inline constexpr std::uint32_t range_bytes = 64 * 1024;
/// The maximum number of remote replicas: two, plus one that is replacing one of them.
inline constexpr std::size_t peers_max = 3;
/// Ranges per job: 4 MiB for a comparison, 1 MiB for a copy.
inline constexpr std::uint32_t compare_ranges_max = 64;
inline constexpr std::uint32_t copy_ranges_max = 16;
/// What a comparison may have in flight for one replica. Scattered ranges make small jobs.
inline constexpr std::uint32_t compare_jobs_max = 32;
inline constexpr std::uint32_t compared_ranges_max = 4 * compare_ranges_max;
/// A replica with pending requests is lost if it sends nothing for this long. At a start, an
/// unreachable in-sync replica is given the same time to connect.
inline constexpr std::uint64_t silence_ms = 2'000;
/// A replica that sends keepalives but does not complete a request is lost after this long.
inline constexpr std::uint64_t stuck_ms = 20'000;

/// The ranges that a verification compares in one pause (1 MiB).
inline constexpr std::uint32_t pause_ranges_max = 16;
/// Limits of repairs: those that wait, and the unreadable ranges that one relay rewrites.
inline constexpr std::size_t repairs_max = 1'024;
inline constexpr std::size_t rewritten_max = 4'096;
/// The local drive has failed if it leaves a request unanswered for this long.
inline constexpr std::uint64_t hung_ms = 60'000;
/// How long a guest waits for permission to continue without its drive, before it is killed.
inline constexpr std::uint64_t diskless_within_ms = 5'000;

/// How much acknowledged data an asynchronous replica may lack: 64 MiB.
inline constexpr std::uint64_t late_ranges_max = 1'024;

/// A value of decision::opener before a start: the cluster cannot tell which replica is newest.
inline constexpr std::uint64_t any_may_be_newest = ~std::uint64_t{0};

/// A replica's own record of its state, stored durably next to its data file.
struct stamp {
  enum class condition : std::uint8_t {
    none,          // no stamp: the file is new
    complete,      // the file holds a consistent state of the guest's disk
    inconsistent,  // the file is being resynchronised
    // The file was complete, but is not the one that the stamp was written for
    // (storage::file_identity). It was restored from a backup, so it may be out of date.
    restored,
    shortened,  // the file has lost its end since it was stamped
  };
  std::uint64_t generation = 0;
  condition status = condition::none;
  // Twice the generation of the last decision that the writer had applied, plus one in the writer's
  // local replica. Unlike `generation`, it is not raised by proposals that were never applied, so
  // the complete replica with the highest basis has all the data.
  std::uint64_t basis = 0;
  friend bool operator==(const stamp&, const stamp&) = default;
};

/// Returns true if a replica's stamp is at least as new as the cluster's record of it. A recorded
/// stamp of 0 accepts any file.
[[nodiscard]] inline bool proves(const stamp& reported, const replica& known) noexcept {
  return known.stamp == 0 ||
         (reported.status == stamp::condition::complete && reported.generation >= known.stamp);
}

/// An action for the relay's owner to perform. Actions must be performed in order.
struct action {
  enum class kind : std::uint8_t {
    // Send `op` unchanged to `replica`, then call answered() or failed(). If `late` is set, the
    // op's number may be reused before it is sent: keep the request, send it through
    // send_order.hpp, and call arrived() with `job`.
    forward,
    flush,         // have `replica` make all earlier writes durable; then flushed() or failed()
    answer,        // acknowledge `op` to QEMU; its number may be reused
    dial,          // connect to `replica`, then call connected() or lost()
    hang_up,       // disconnect from `replica` and cancel its jobs, without reporting back
    list_changes,  // ask the change maps where `replica` may differ; see narrow()
    compare,       // compare `ranges` locally and on `replica` by checksum; holes equal zeroes
    verify,        // like compare, but call verify_finished(); `replica` may be the local one
    check_ranges,  // only read `ranges` locally
    copy_ranges,   // copy what is readable of `ranges` from the local file to `replica`
    // Send part `ranges.first` of the stored checksums to `replica`. The result is 1 if more
    // follow.
    send_checksums,
    sync,          // make the data on `replica` durable
    write_stamp,   // sync the data of `replica` (may be local), then write `mark` durably
    mark_changed,  // record `ranges` in the local change maps, as if the guest had written them
    pause_guest,   // send QMP stop, which waits for pending writes; then paused() or ended()
    resume_guest,  // send QMP cont, unless the guest is paused for another reason
    begin,         // let the guest run for the first time
    kill_guest,    // kill QEMU, then call ended()
    go_diskless,   // answer the requests that were held after drive_failed(), and all later ones
    // Stored checksums (README.md). No write is in flight at begin_checksums.
    begin_checksums,  // keep a new mark in all replicas, and begin a new list for it
    keep_checksums,   // replace the stored list with the new one
    look_up,          // call looked_up() for the one range in `ranges`
    // These rewrite one range as `fix` says, and call repaired() even after a hang_up.
    repair_local,   // with the data of `replica`
    repair_remote,  // on `replica` with the local data, behind the writes that it lacks
  };
  kind what = kind::answer;
  std::uint32_t op = 0;  // for forward and answer
  /// For a job (list_changes to write_stamp): pass it to finished(), or call failed().
  std::uint32_t job = 0;
  std::uint64_t last_write = 0;  // for flush: pass it to flushed()
  node_id replica;
  range_run ranges;
  stamp mark;            // for compare: the stamp that the replica has
  bool late = false;     // for forward: the replica is asynchronous
  bool saves = false;    // for copy_ranges: the replica first saves what is overwritten
  bool records = false;  // for verify: add the checksums that agree to the new list
  repair fix = {};
};

/// The status of one replica, as shown to the user.
struct replica_status {
  enum class mode : std::uint8_t {
    mirroring,    // every guest write is forwarded to it
    held,         // lost, but not yet recorded as out of date: writes wait
    out_of_date,  // recorded as out of date; may be resynchronising
  };
  node_id node;
  mode status = mode::held;
  bool connected = false;
  std::uint32_t percent = 0;  // progress of the resynchronisation
  std::string why;            // why the replica is not mirroring, if known
};

/// The result of action::kind::verify.
struct verify_result {
  std::uint64_t differ = 0;  // bit i is set if the i-th range differs
  bool unreadable_locally = false;
  bool unreadable_remotely = false;
  block_sum local = 0;  // this and the next: of the first range
  block_sum remote = 0;
  std::uint64_t holes = 0;  // as for relay::skip_holes()
};

struct peer;
struct scan;

class relay {
 public:
  struct settings {
    node_id self;
    std::uint64_t ranges = 0;    // the total over all disks; must be > 0
    std::uint32_t ops_max = 64;  // QEMU's requests in flight: 16 for each disk
    stamp own;                   // the local replica's stamp before the start
    // A random non-zero id for this relay. The guest starts when a decision names this id. From
    // then on, no proposal from an earlier relay can be applied.
    std::uint64_t opener = 0;
    // 0 means synchronous replication: a write is acknowledged when all mirroring replicas have it.
    // Otherwise a replica may lack the writes that were acknowledged within this time.
    std::uint64_t lag_ms = 0;
    std::uint32_t disks = 0;                       // the number of disks; included in each proposal
    std::vector<std::uint64_t> disk_starts = {0};  // the first range of each disk
  };
  explicit relay(const settings& s);
  relay(const relay&) = delete;
  relay& operator=(const relay&) = delete;
  ~relay();

  // --- the cluster

  /// Passes a decision that this node has applied. The first one begins the start sequence, and
  /// must not be older than the node's own registration (README.md). Decisions older than the last
  /// one are ignored.
  void decide(const decision& d, std::uint64_t now_ms);
  /// Returns the pending proposal, which the caller must resend to the cluster while it is set.
  /// Send progress reports only once, because nothing confirms them. Any input except write(),
  /// flush(), answered() and flushed() may change it.
  [[nodiscard]] const std::optional<proposal>& wanted() const noexcept { return proposal_; }

  // --- QEMU. `op` is an unused number below ops_max. Keep its data until it is answered.

  void write(std::uint32_t op, range_run ranges, std::uint64_t now_ms);
  /// Also call this after a write that must be durable before it is acknowledged (FUA).
  void flush(std::uint32_t op, std::uint64_t now_ms);
  /// Call this if the local file completes a request after its answer. Returns false if a replica
  /// has fallen too far behind in the meantime; the request is then answered again.
  [[nodiscard]] bool may_acknowledge(std::uint32_t op, std::uint64_t now_ms);
  /// Confirms pause_guest: no request is in flight, neither here nor to the local file.
  void paused(std::uint64_t now_ms);
  /// Reports that QEMU has exited and all its requests have been passed in. `clean` means that it
  /// synced and closed its disks (NBD_CMD_DISC on each). If it was killed, the replicas may differ
  /// in the writes that were not acknowledged.
  void ended(bool clean, std::uint64_t now_ms);
  /// Pauses the guest as soon as possible and closes the disks as after a clean shutdown, so that a
  /// new relay can take over. Once is_finished() is true, this relay writes no stamps and makes no
  /// proposals. The guest resumes when the next relay allows it.
  void quiesce(std::uint64_t now_ms);
  /// Prevents new pauses during a live migration. No resynchronisation or verification can finish
  /// meanwhile. quiesce() still pauses the guest.
  void suppress_pauses(bool suppressed, std::uint64_t now_ms);
  /// After ended() or quiesce(): returns true when the relay has nothing left to wait for.
  [[nodiscard]] bool is_finished() const noexcept;
  /// After ended(), with asynchronous replicas: returns settings::opener if every replica that may
  /// be in sync has received all acknowledged writes. Otherwise returns 0.
  [[nodiscard]] std::uint64_t drained_opener() const noexcept;

  // --- links. Report events of a link only between connected() and lost(), failed() or hang_up.
  // Never resend a link's pending requests on the next link.

  /// `reported` is the stamp that the replica sent when it was opened.
  void connected(node_id replica, stamp reported, std::uint64_t now_ms);
  /// Reports a lost connection or a failure to connect.
  void lost(node_id replica, std::string why, std::uint64_t now_ms);
  /// Reports that the replica has completed a forwarded write.
  void answered(node_id replica, std::uint32_t op, std::uint64_t now_ms);
  /// Reports that the replica has completed an action::kind::flush.
  void flushed(node_id replica, std::uint64_t last_write, std::uint64_t now_ms);
  /// Like answered(), for a request that was forwarded with `late` set.
  void arrived(node_id replica, std::uint32_t number, std::uint64_t now_ms);
  /// Reports that the replica is alive, for example because it sent a keepalive during a slow sync.
  void keepalive(node_id replica, std::uint64_t now_ms);
  /// Reports that a request failed: the replica's disk is full or unreadable, or a sync failed (the
  /// replica must then drop its cache before any comparison). With the local node as `replica`, it
  /// reports that the local stamp cannot be written. `why` is shown to the user.
  void failed(node_id replica, std::string why, std::uint64_t now_ms);

  // --- the local drive

  /// Reports that a local write or sync has failed for another reason than a lack of space. If this
  /// returns true, stop using the local files and hold all answers to QEMU. Otherwise no other
  /// replica can take over, and the guest gets the error. If the drive `hangs`, its requests cannot
  /// be completed without it, so the guest is killed.
  [[nodiscard]] bool drive_failed(std::string why, bool hangs, std::uint64_t now_ms);
  /// Reports that the guest has read these local ranges. No older version may replace them then.
  void was_read(range_run ranges) noexcept;
  /// Reports local ranges that cannot be read. They are rewritten from another replica.
  void unreadable(range_run ranges, std::uint64_t now_ms);
  /// Reports that a job for this replica has failed because of the local file.
  void failed_locally(node_id replica, std::string why, std::uint64_t now_ms);
  /// Returns may_supply() for these ranges of the replica. The request must be sent behind its
  /// asynchronous writes.
  [[nodiscard]] bool can_read_from(node_id replica, range_run ranges,
                                   repair fix = {}) const noexcept;

  // --- jobs

  /// Reports that the replica of a list_changes job can differ only in `runs`. Call it just before
  /// the job is completed; without it, the whole replica is compared. `discarded_map` says why a
  /// change map could not be used, if that is so.
  void narrow(std::uint32_t job, const range_runs& runs, std::string discarded_map = {});
  /// Reports that the `count` ranges after those of a compare job are holes in both
  /// files, so that they need no jobs of their own. Call it just before the job is completed.
  void skip_holes(std::uint32_t job, std::uint64_t count) noexcept;
  /// Reports a completed job. For a comparison, bit i of `result` is set if the i-th range differs.
  /// For a copy, it is the milliseconds since the data was sent. Cancelled jobs are ignored.
  void finished(std::uint32_t job, std::uint64_t result, std::uint64_t now_ms);
  /// Reports what a job has found while it read the local file. Call it before any other result.
  void found_anomalies(std::uint32_t job, std::span<const anomaly> all);
  /// Reports a range in which a compare job has found different checksums. `stored` is that of its
  /// anomaly, if it has one. Returns false if the range must not count as different.
  [[nodiscard]] bool found_difference(std::uint32_t job, std::uint64_t range, block_sum local,
                                      block_sum remote, expectation stored);
  void verify_finished(std::uint32_t job, const verify_result& seen, std::uint64_t now_ms);
  /// `agreed` is the range's stored checksum, if both replicas have its mark and show no write to
  /// the range since. Otherwise it is 0.
  void looked_up(std::uint32_t job, block_sum agreed, std::uint64_t now_ms);
  void repaired(std::uint32_t job, bool is_done, std::uint64_t now_ms);

  // --- time

  /// Call this only after passing in all received replies. Otherwise a process that was stopped for
  /// a while would time out healthy replicas.
  void tick(std::uint64_t now_ms);
  /// Returns the latest time at which tick() must be called. Replies only postpone it, so it is
  /// enough to query it again when that time is reached, not after each write.
  [[nodiscard]] std::uint64_t wake_ms() const noexcept;

  // --- output

  /// Moves the actions produced since the last call to `into`, and reuses the old buffer of `into`.
  void take_actions(std::vector<action>& into) noexcept {
    into.clear();
    into.swap(actions_);
  }
  /// Returns the current decision, which includes the addresses to dial.
  [[nodiscard]] const decision& decided() const noexcept { return decision_; }
  [[nodiscard]] std::vector<replica_status> replica_statuses() const;
  /// Returns true if the owner may set a mark in the change maps of all replicas. It must have
  /// performed all actions, and must send the mark in order with the writes.
  [[nodiscard]] bool may_set_mark() const noexcept;
  /// Returns true if every write so far has reached the replica or is on its way there.
  [[nodiscard]] bool gets_all_writes(node_id replica) const noexcept;

 private:
  using clock_ms = std::uint64_t;
  /// A request from QEMU. Bit i of `waits` is set while the request waits for peers_[i]: for its
  /// reply, for it to be recorded as out of date, or for its resynchronisation to advance.
  struct op_state {
    range_run ranges;  // empty for a flush
    /// The number of this write. For a flush, the last write that must become durable.
    std::uint64_t write = 0;
    clock_ms since_ms = 0;
    std::uint8_t waits = 0;
    /// Its last write, if a round has not marked that dirty. The local file may lack it until the
    /// number is used for another write, or the guest is paused.
    range_run unmarked = {};
  };
  struct job {
    std::uint32_t number = 0;
    action::kind what = action::kind::sync;
    node_id replica;
    range_run ranges;
    stamp mark;
    clock_ms since_ms = 0;
    bool saves = false;
  };
  /// A range that waits to be rewritten. The guest is paused while that happens.
  struct pending_repair {
    std::uint64_t range = 0;
    repair fix;
    node_id target = {};     // unset: the local replica
    node_id verified = {};   // the other replica, if it has to be that one; unset: any
    bool counts = true;      // with `verified`: the verification waits for it
    std::uint8_t tried = 0;  // bit i: peers_[i] has had no good version
    std::uint32_t job = 0;   // 0: not started
    node_id with = {};       // the other replica, once it has started
    clock_ms since_ms = 0;
  };
  /// One round of resynchronisation. It copies the ranges that were dirty at the last pause.
  struct round {
    std::uint64_t size = 0;  // in ranges; 0: no round is running
    std::uint64_t copied = 0;
    bool last = false;             // the guest stays paused during this round
    clock_ms shared_until_ms = 0;  // the guest's writes queue behind the copy
  };
  /// A pending action::kind::verify or look_up.
  struct verify_read {
    std::uint32_t number = 0;
    node_id replica;
    std::uint64_t first = 0;  // of its ranges
    bool counts = true;       // false if its verification was cancelled
  };
  /// The verification that the cluster has requested.
  struct verification {
    std::uint64_t id = 0;  // 0: none
    clock_ms next_ms = 0;  // earliest time for the next read or pause
    clock_ms pause_since_ms = 0;
    clock_ms pause_until_ms = 0;  // 0: the guest is not paused for the verification
    bool has_read_in_pause = false;
    std::uint32_t timed_out_pauses = 0;  // consecutive pauses that hit their deadline
    std::uint32_t reported_percent = 0;
    clock_ms reported_ms = 0;
  };
  enum class drive : std::uint8_t { works, holding, diskless, given_up };
  enum class guest : std::uint8_t { waits, runs, pausing, paused, gone };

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
  void send_flush(peer& to, clock_ms now_ms);
  void answer_if_done(std::uint32_t op);
  void release(std::size_t slot);
  void stop_serving(bool clean, clock_ms now_ms);
  [[nodiscard]] bool may_mark_dirty(const peer& p, range_run s) const;
  void write_out_of_date(std::size_t slot, std::uint32_t op, clock_ms now_ms);
  void release_throttled(clock_ms now_ms);

  // relay_links.cpp: decisions, connections and timeouts
  [[nodiscard]] peer* find(node_id replica) const noexcept;
  [[nodiscard]] std::size_t slot_of(const peer& p) const noexcept;
  [[nodiscard]] const replica* recorded_replica(node_id replica) const noexcept;
  [[nodiscard]] bool may_be_in_sync(const peer& p) const noexcept;
  [[nodiscard]] bool needs_stamp_first(const decision& d) const noexcept;
  void stamp_pending_decision(clock_ms now_ms);
  void apply(const decision& d, clock_ms now_ms);
  void update_peers();
  void update_mode(std::size_t slot, clock_ms now_ms);
  void check_before_start(peer& p, clock_ms now_ms);
  void hang_up(peer& p, std::string why, clock_ms now_ms);
  void postpone(peer& p, std::string why, clock_ms now_ms);
  void lose(std::size_t slot, std::string why, clock_ms now_ms);
  void drop_jobs(peer& p);
  void follow_address(peer& p, clock_ms now_ms);
  void dial(clock_ms now_ms);
  [[nodiscard]] std::string timeout_reason(const peer& p, clock_ms now_ms) const;

  // relay_resync.cpp: resynchronising out-of-date replicas
  [[nodiscard]] peer* next_to_resync(clock_ms now_ms);
  [[nodiscard]] bool must_ask_for_turn(const peer& p) const noexcept;
  [[nodiscard]] std::uint32_t jobs_of(node_id replica) const noexcept;
  [[nodiscard]] std::uint32_t ranges_in_jobs_of(node_id replica) const noexcept;
  [[nodiscard]] bool is_copying(node_id replica, range_run ranges) const noexcept;
  [[nodiscard]] std::uint32_t window_for(const peer& p, clock_ms now_ms) const noexcept;
  void start(job j, clock_ms now_ms);
  [[nodiscard]] bool is_any_held() const noexcept;
  void resync(clock_ms now_ms);
  void request_pause(peer& p, clock_ms now_ms);
  void pause_to_quiesce(clock_ms now_ms);
  void compare(peer& p, clock_ms now_ms);
  void send_checksums(const peer& p, clock_ms now_ms);
  void start_copy_jobs(peer& p, clock_ms now_ms);
  void next_round(peer& p, clock_ms now_ms);
  void start_mirroring(peer& p, clock_ms now_ms);
  void end_pause();

  // relay_verify.cpp: verifying mirroring replicas
  void reset_verification();
  void cancel_scan();
  [[nodiscard]] bool prepare_scan();
  void verify(clock_ms now_ms);
  void verify_while_paused(clock_ms now_ms);
  [[nodiscard]] bool are_close_behind(clock_ms now_ms) const;
  void start_reading(range_run ranges, clock_ms now_ms);
  [[nodiscard]] std::optional<verify_read> take_verify_read(std::uint32_t number);
  void end_reading(std::uint64_t first, clock_ms now_ms);
  [[nodiscard]] bool judge_next();
  void drop_full_replicas();
  void end_scan(clock_ms now_ms);
  void overrule(peer& p, clock_ms now_ms);
  void drop_verify_reads(peer& p);
  [[nodiscard]] std::optional<proposal> verify_proposal(clock_ms now_ms);

  // relay_repair.cpp: damaged and unreadable ranges
  [[nodiscard]] std::uint64_t range_of(block_id block) const noexcept;
  [[nodiscard]] block_id block_at(std::uint64_t range) const noexcept;
  void note_flaw(peer& p, const anomaly& found);
  [[nodiscard]] bool may_copy_despite_flaws(peer& p, clock_ms now_ms);
  [[nodiscard]] bool has_due_repair() const noexcept;
  [[nodiscard]] bool must_save(const peer& p, std::uint64_t range) const noexcept;
  [[nodiscard]] bool has_known_damage(const peer& p, range_run ranges) const noexcept;
  [[nodiscard]] bool has_all_writes(const peer& p, range_run ranges) const noexcept;
  void add_repair(const pending_repair& r);
  void repair_known_damage();
  void on_local_repair(std::uint64_t range, const peer* source);
  void pass_repair_on(std::uint64_t range);
  [[nodiscard]] peer* partner_for(const pending_repair& r) const noexcept;
  [[nodiscard]] bool is_repairing() const noexcept;
  [[nodiscard]] bool run_repairs(clock_ms now_ms);

  // relay_failover.cpp: a failed local drive
  [[nodiscard]] bool is_own_in_sync() const noexcept;
  [[nodiscard]] bool can_fail_over() const noexcept;
  [[nodiscard]] bool must_leave() const noexcept;
  void give_up();
  void handle_failed_drive(clock_ms now_ms);
  [[nodiscard]] bool have_survivors_basis(clock_ms now_ms);
  [[nodiscard]] std::optional<proposal> proposal_without_drive(clock_ms now_ms);

  // relay_proposals.cpp: proposals and stamps
  [[nodiscard]] std::optional<proposal> next_proposal(clock_ms now_ms);
  [[nodiscard]] std::optional<bool> has_newer_peer() const;
  [[nodiscard]] std::optional<proposal> proposal_before_start(const replica& own, clock_ms now_ms);
  [[nodiscard]] std::optional<proposal> progress_of(peer& p, clock_ms now_ms) const;
  [[nodiscard]] bool is_marked_inconsistent(const peer& p) const noexcept;
  [[nodiscard]] bool stamp_for(proposal& w, clock_ms now_ms);
  [[nodiscard]] bool is_stamped(node_id replica, const stamp& current, const stamp& mark,
                                clock_ms now_ms);
  /// Starts whatever work the current state calls for, and recomputes the proposal.
  void settle(clock_ms now_ms);

  settings settings_;
  decision decision_;
  std::optional<decision> pending_decision_;  // takes effect once the local stamp records it
  bool has_decision_ = false;                 // at least one decision has been applied
  bool is_writer_ = false;                    // the cluster has recorded this relay as the writer
  bool clean_end_ = false;
  bool has_exited_ = false;  // QEMU has
  bool quiescing_ = false;   // quiesce() was called
  bool pauses_suppressed_ = false;
  guest guest_ = guest::waits;
  clock_ms connect_deadline_ms_ = 0;  // at a start: deadline for in-sync replicas to connect
  clock_ms settled_ms_ = 0;           // when settle() was last called
  std::array<std::unique_ptr<peer>, peers_max> peers_;

  std::vector<op_state> ops_;
  // Writes are numbered in the order in which they are sent. Number 1 stands for whatever a replica
  // has got before, so the guest's first flush always reaches it.
  std::uint64_t last_write_ = 1;
  std::uint64_t last_acknowledged_ = 1;  // the highest number that has been answered
  flush_predictor predictor_;
  std::vector<std::uint32_t> throttled_;  // writes that wait for a copy job, oldest first
  std::vector<job> jobs_;
  std::uint32_t last_job_ = 0;
  node_id resyncing_;  // the replica that is being resynchronised
  round round_;
  pacer pacer_;
  verification verifying_;
  std::unique_ptr<scan> scan_;  // null: not started
  std::vector<verify_read> verify_reads_;

  std::vector<pending_repair> repairs_;
  std::vector<std::uint64_t> rewritten_;  // ranges that are not repaired again without a request
  bool is_paused_for_repair_ = false;
  clock_ms next_repair_ms_ = 0;
  drive drive_ = drive::works;
  std::string drive_error_;
  clock_ms holding_until_ms_ = 0;
  std::uint64_t diskless_basis_ = 0;  // for the stamps of the other replicas; 0: not known yet

  stamp local_stamp_;
  std::string local_stamp_error_;
  clock_ms local_stamp_retry_ms_ = 0;

  std::vector<action> actions_;
  std::optional<proposal> proposal_;
};

}  // namespace blixard::replication
