// The driver's disk handling: startup recovery, and the logic that the WAL actor adds to
// consensus::disk_writer.
#include <algorithm>

#include "messages/check.hpp"
#include "messages/generation.hpp"
#include "runtime/consensus/member/startup.hpp"
#include "tests/sim/driver/driver.hpp"

namespace blixard::sim {
namespace {

// After a disk error the disk's state is unknown, so the process exits, as the product does (exit
// code 12).
template <class T>
void expect_success(const storage::result<T>& r) {
  if (!r) throw process_ended{r.error().message};
}

// A real node's intervals, scaled down to about a tenth.
constexpr consensus::disk_writer::pace disk_pace{.retry_ns = 20 * ms,
                                                 .snapshot_wanted_ns = 200 * ms};

consensus::registration::pace registration_pace(const timings& t) {
  return {.usual_lease_ns = t.lease_ns,
          .longest_lease_ns = t.lease_ns,
          .register_ns = t.scale * 200 * ms,
          .report_ns = t.scale * 100 * ms};
}

constexpr std::int64_t replica_timeout_ms = 2000;

}  // namespace

void driver::recover() {
  auto opened = storage::store::open(where_.disk, "/data",
                                     {.owner = {where_.id, cluster_id{}},
                                      .segment_bytes = common_.segment_bytes,
                                      .reserve_bytes = common_.reserve_bytes});
  expect_success(opened);
  consensus::disk_writer::listener& disk_listener = *this;
  disk_ =
      std::make_unique<consensus::disk_writer>(disk_listener, std::move(opened->disk), disk_pace);
  auto& found = opened->found;
  if (found.owner.cluster == cluster_id{})
    first_start(found);
  else if (found.owner.cluster != where_.cluster)
    throw failure("clusters stay apart", "a disk belongs to a different cluster than its node");
  checks_.recovered(where_.id, found, where_.durable, where_.corrupted);
  if (found.corrupt) expect_success(disk_->disk().accept_damage());
  const bool is_intact = !found.corrupt && !found.repair_to;
  world_.trace("recovered", where_.id, found.last_index.value(), is_intact ? 0 : 1);
  // Everything that recovery found counts as durable from here on.
  durable_log& durable = where_.durable;
  if (!is_intact) durable.remember_lost();
  durable.hard = found.hard;
  durable.snap = found.snap.index;
  durable.untouched();
  durable.terms.clear();
  for (const auto& e : found.entries) durable.add(e);
  state::machine machine;
  if (!found.snap.empty()) {
    auto [held, whose] = state_of(found.snap);
    if (!may_be_same_cluster(whose, where_.cluster)) throw half_recovered{};
    machine = std::move(held);
  }
  auto disk = consensus::take_log(found);
  auto config = common_.core;
  config.id = where_.id;
  config.seed = world_.chance().next();
  config.incarnation = where_.starts;
  if (!is_intact) config.repair = world_.chance().next() | 1;
  if (where_.eager) config.election_max_ticks = config.election_min_ticks + 3;
  if (common_.ranks) config.election_rank = where_.id.value() % 3;
  // Some nodes do not use lease reads themselves. They still make the same promises to the leader.
  if (config.reads == raft::read_mode::lease && where_.id.value() % 3 == 0)
    config.reads = raft::read_mode::safe;
  const auto applied = machine.applied_index();
  consensus::state_replica::listener& replica_listener = *this;
  state_ = std::make_unique<consensus::state_replica>(replica_listener, std::move(machine),
                                                      offered(), registration_pace(common_.times));
  consensus::controllers::listener& controller_listener = *this;
  controllers_ =
      std::make_unique<consensus::controllers>(controller_listener, *state_, replica_timeout_ms);
  if (const auto ok = raft::check_start(config, disk, applied); !ok)
    throw failure("recovery", ok.error());
  consensus::member_environment& here = *this;
  member_ = std::make_unique<consensus::member>(here, member_options(found), config, disk, applied);
}

consensus::options driver::member_options(storage::recovery& found) const {
  return {.cluster = where_.cluster,
          .witness = where_.witness,
          .tick_ns = tick_ns,
          .election_ticks = common_.core.election_max_ticks,
          .voter_timeout_ns = common_.times.scale * 1500 * ms,
          .transfer_timeout_ns = common_.times.scale * 300 * ms,
          .notice_every_ns = 100 * ms,
          .notice_span_ns = 600 * ms,
          .adaptive_window = common_.adaptive_window,
          .lease_ns = common_.times.lease_ns,
          .lease_margin_ns = common_.times.lease_margin_ns,
          .snapshot_entries = common_.snapshot_entries,
          .snapshot_log_bytes = common_.snapshot_log_bytes,
          .snapshot_rate = common_.snapshot_rate,
          .snapshot_retry_ticks = 20,
          .chunks = common_.chunks,
          .incoming = std::exchange(found.incoming, std::nullopt),
          .log = common_.log,
          .log_marks = raft::log_meter(4, 256),
          .silent_ns = common_.silent_ns};
}

// Starts from an empty disk as apps/node/node_disk.cpp does. A former member must not vote right
// away, because the votes and acknowledgements on its old disk are unknown.
void driver::first_start(storage::recovery& found) {
  const auto ticket = std::exchange(where_.ticket, std::nullopt);
  if (!ticket) throw not_admitted{};
  if (ticket->was_member && !has(mutant::empty_disk_votes)) {
    expect_success(consensus::start_over(disk_->disk(), ticket->term, found.hard));
    found.repair_to = log_index{1};
  }
  expect_success(disk_->disk().set_cluster(where_.cluster));
}

// Like the WAL actor between two writes: handles all queued mail, then starts one write for it.
void driver::read_mail() {
  if (writing_ || is_drive_busy()) return;
  std::swap(mail_, reading_);
  for (auto& mail : reading_) std::visit([this](auto& what) { on_disk(what); }, mail);
  reading_.clear();
  write_when_due();
}

void driver::write_when_due() {
  const auto now = now_ns();
  const bool waits = disk_->idle() || disk_->refused();
  if (waits && now < disk_due_ns_) return;
  for (const auto& b : disk_->batches()) where_.durable.touch(b);
  writing_ = disk_->begin(now);
  if (writing_) world_.wake(where_.id, turn::disk);
  plan_ahead();
}

void driver::finish_write() {
  writing_ = false;
  disk_->finish(now_ns());
  plan_ahead();
}

void driver::plan_ahead() {
  wait_for_syncs();
  const auto pause = disk_->pause_ns();
  disk_due_ns_ = pause == 0 ? UINT64_MAX : now_ns() + pause;
}

void driver::on_disk(const consensus::incoming_chunk& c) {
  if (!disk_->keep(c)) expect_power();
}

void driver::on_disk(repaired) {
  if (disk_->clear_damage_record()) where_.lost = false;
}

void driver::flush_hints() { (void)disk_->disk().flush_hint(); }

// ---------------------------------------------------------------- write results

void driver::written(const std::vector<consensus::persist_request>& /*what*/, persist_seq last,
                     bool synced) {
  if (!synced) return member_->persisted(last);
  for (const auto& b : disk_->batches()) where_.durable.take(b);
  where_.durable.untouched();
  wait_for_syncs();
  syncing_ = {last, drive_busy_until_, drive_busy_until_ - now_ns()};
  disk_->set_sync_time(syncing_->took_ns);
  finish_sync();
}

void driver::space_changed(const consensus::disk_space& now, const std::string&) {
  if (now.full && !disk_full_) world_.trace("no_space", where_.id, newest_write_.value(), 0);
  disk_full_ = now.full;
  member_->disk_changed(now);
}

void driver::file(consensus::snapshot_write_job&& write_job) {
  filing_ = std::move(write_job);
  world_.wake(where_.id, turn::filer);
}

void driver::stored(snapshot&& s) {
  where_.durable.take_snapshot(s);
  member_->snapshot_stored(std::move(s));
}

void driver::on_snapshot_not_stored(log_index, const storage::storage_error&) {
  expect_power();
  member_->snapshot_stored({});
}

void driver::failed(const storage::storage_error& why) { throw process_ended{why.message}; }

void driver::expect_power() const {
  if (!where_.disk.has_power()) throw process_ended{"no power"};
}

}  // namespace blixard::sim
