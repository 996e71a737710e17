#include "tests/sim/stories/guard.hpp"

#include <algorithm>
#include <utility>

#include "messages/domain/vm_replicas.hpp"
#include "runtime/disks/replication/entries.hpp"
#include "tests/sim/stories/world.hpp"

namespace blixard::sim::stories {
namespace {

using replication::relay;

/// As disks::read_stamps().
replication::stamp common_stamp(world& w, node_id node, const pb::Vm& vm, bool has_begun) {
  using condition = replication::stamp::condition;
  std::optional<replication::stamp> out;
  for (const auto& disk : vm.disks()) {
    if (is_unstamped(disk) && !has_begun) continue;
    const auto& one = w.open(node, disk)->stamp;
    if (!out) out = one;
    if (out->status == condition::complete || one.status == condition::inconsistent)
      out->status = one.status;
    out->generation = std::min(out->generation, one.generation);
    out->basis = std::min(out->basis, one.basis);
  }
  return out.value_or(replication::stamp{});
}

relay::settings settings_for(world& w, node_id self, const pb::Vm& vm) {
  const auto disks = static_cast<std::uint32_t>(vm.disks_size());
  relay::settings out{.self = self,
                      .ranges = std::uint64_t{disks} * disk_blocks,
                      .ops_max = 2,
                      .own = common_stamp(w, self, vm, false),
                      .opener = ++w.last_mark,
                      .disks = disks};
  if (disks > 1) out.disk_starts.push_back(disk_blocks);
  return out;
}

}  // namespace

copyable_relay::copyable_relay(relay::settings s) : settings_(std::move(s)) {}

copyable_relay::copyable_relay(const copyable_relay& other)
    : settings_(other.settings_), inputs_(other.inputs_) {
  for (const auto& one : inputs_) one(relay_);
  (void)take_actions();
}

std::vector<replication::action> copyable_relay::take_actions() {
  std::vector<replication::action> out;
  relay_.take_actions(out);
  return out;
}

guard::guard(world& w, node_id self, std::shared_ptr<const pb::Vm> vm)
    : node(self),
      started_as(std::move(vm)),
      has_begun(!is_replicated(*started_as)),
      is_relayed_(!has_begun),
      relay_(settings_for(w, self, *started_as)) {}

file* guard::file_on(world& w, node_id replica, std::uint64_t range) const {
  return w.open(replica, started_as->disks(static_cast<int>(range / disk_blocks)));
}

/// Returns none unless all work.
std::vector<file*> guard::files_on(world& w, node_id replica) const {
  std::vector<file*> out;
  for (const auto& disk : started_as->disks())
    if (out.emplace_back(w.open(replica, disk)) == nullptr) return {};
  return out;
}

block_sum guard::sum_on(world& w, node_id replica, std::uint64_t range) const {
  const auto* f = file_on(w, replica, range);
  return f == nullptr ? replication::unreadable_sum : sum_of(f->data.at(range % disk_blocks));
}

std::string guard::summary() const {
  std::string out = is_relayed_ ? " relay" : " guard";
  for (const bool flag : {has_begun, has_ended, has_written}) out += flag ? "+" : "-";
  for (const auto replica : seen_) out += to_string(replica);
  return out;
}

// --- events

void guard::run(world& w) {
  if (!is_relayed_) return;
  auto d = replication::decision_of(*w.vm());
  if (std::exchange(decided_, d) != d)
    relay_.feed([d, now = now_ms_](relay& r) { r.decide(d, now); });
  act(w);
  if (const auto& wanted = relay_->wanted(); wanted && !is_progress(*wanted)) {
    pb::Command c;
    *c.mutable_copies_change() = change_of(*wanted, vm_id{started_as->id()}, node);
    w.apply(std::move(c));
  }
}

void guard::pass_time(world& w) {
  now_ms_ += replication::hung_ms;  // more than any delay before a retry
  if (relay_->wake_ms() <= now_ms_) relay_.feed([now = now_ms_](relay& r) { r.tick(now); });
  run(w);
}

bool guard::write(world& w, std::uint64_t range, const block& data) {
  auto* own = file_on(w, node, range);
  has_written = true;
  if (own != nullptr) own->write(range % disk_blocks, data);
  if (own != nullptr && !is_relayed_) own->since.clear();
  if (!is_relayed_) return own != nullptr;
  writing_ = {range, data};
  relay_.feed([range, now = now_ms_](relay& r) { r.write(0, {range, 1}, now); });
  act(w);
  relay_.feed([now = now_ms_](relay& r) { r.flush(1, now); });
  act(w);
  return own != nullptr || lose_drive();
}

void guard::read(world& w) {
  for (std::uint64_t range = 0; range < started_as->disks().size() * disk_blocks; ++range)
    if (is_relayed_ && sum_on(w, node, range) == replication::unreadable_sum)
      relay_.feed([range, now = now_ms_](relay& r) { r.unreadable({range, 1}, now); });
}

void guard::end(world& w, bool is_clean) {
  if (std::exchange(has_ended, true)) return;
  ++w.progress;
  if (is_relayed_ && is_clean) {
    relay_.feed([now = now_ms_](relay& r) { r.flush(1, now); });
    act(w);
    is_clean = !files_on(w, node).empty() || lose_drive();
  }
  relay_.feed([is_clean, now = now_ms_](relay& r) { r.ended(is_clean, now); });
}

void guard::lose(node_id replica) {
  with_marks_.erase(replica);
  relay_.feed([replica, now = now_ms_](relay& r) { r.lost(replica, "it is gone", now); });
}

void guard::fail(node_id replica) {
  if (replica == node) lose_drive();
  relay_.feed([replica, now = now_ms_](relay& r) { r.failed(replica, "I/O error", now); });
}

bool guard::lose_drive() {
  return relay_.feed([now = now_ms_](relay& r) { return r.drive_failed("I/O error", false, now); });
}

// --- actions

void guard::act(world& w) {
  for (auto all = relay_.take_actions(); !all.empty(); all = relay_.take_actions())
    for (const auto& a : all) {
      perform(w, a);
      for (const auto& c : decided_.replicas) {
        if (!relay_->gets_all_writes(c.node) || !with_marks_.insert(c.node).second) continue;
        seen_.insert(c.node);
        const auto here = files_on(w, node);
        const auto there = files_on(w, c.node);
        for (std::size_t i = 0; i < std::min(here.size(), there.size()); ++i)
          for (const auto& [mark, changes] : here[i]->since) there[i]->since[mark] = changes;
      }
    }
}

void guard::perform(world& w, const action& a) {
  using enum action::kind;
  switch (a.what) {
    case action::kind::forward:
    case flush:
      return this->forward(w, a);
    case action::kind::dial:
      return this->dial(w, a.replica);
    case list_changes:
    case compare:
    case check_ranges:
    case copy_ranges:
    case send_checksums:
    case sync:
    case write_stamp:
      return run_job(w, a);
    case action::kind::verify:
      return this->verify(w, a);
    case look_up:
    case repair_local:
    case repair_remote:
      return repair(w, a);
    case mark_changed:
    case begin_checksums:
    case keep_checksums:
      return update_checksums(w, a);
    case pause_guest:
      return relay_.feed([now = now_ms_](relay& r) { r.paused(now); });
    case kill_guest:
      return end(w, false);
    case begin:
      has_begun = true;
      return;
    case answer:
    case hang_up:
    case resume_guest:
    case go_diskless:
      return;
  }
}

void guard::dial(world& w, node_id replica) {
  with_marks_.erase(replica);
  if (files_on(w, replica).empty()) return lose(replica);
  relay_.feed([replica, mark = common_stamp(w, replica, *started_as, has_begun),
               now = now_ms_](relay& r) { r.connected(replica, mark, now); });
}

void guard::forward(world& w, const action& a) {
  const auto& [range, data] = writing_;
  auto* to = file_on(w, a.replica, range);
  if (to == nullptr) return fail(a.replica);
  if (a.what == action::kind::flush)
    return relay_.feed([a, now = now_ms_](relay& r) { r.flushed(a.replica, a.last_write, now); });
  to->write(range % disk_blocks, data);
  relay_.feed([a, now = now_ms_](relay& r) { r.answered(a.replica, a.op, now); });
}

std::vector<replication::anomaly> guard::check(world& w, const action& a) {
  std::vector<replication::anomaly> out;
  for (auto range = a.ranges.first; range < a.ranges.end(); ++range) {
    const auto* own = file_on(w, node, range);
    if (auto one = own == nullptr ? replication::anomaly{} : own->anomaly_at(range % disk_blocks))
      out.emplace_back(*one).range = range;
  }
  if (!out.empty()) relay_.feed([a, out](relay& r) { r.found_anomalies(a.job, out); });
  return out;
}

/// Without an answer to list_changes, the relay compares everything.
void guard::run_job(world& w, const action& a) {
  using enum action::kind;
  const auto targets = files_on(w, a.replica);
  if (targets.empty()) return fail(a.replica);
  for (std::size_t i = 0; i < targets.size(); ++i) {
    const auto* own = file_on(w, node, i * disk_blocks);
    if (a.what == send_checksums && own != nullptr) targets[i]->receive_checksums(*own);
    if (a.what != write_stamp) continue;
    targets[i]->stamp = a.mark;
    targets[i]->last_written = a.mark.generation;
  }
  std::uint64_t differ = 0;
  const auto anomalies = a.what == send_checksums ? decltype(check(w, a)){} : check(w, a);
  for (auto range = a.ranges.first; range < a.ranges.end(); ++range) {
    const auto at = range % disk_blocks;
    if (const auto* own = file_on(w, node, range); a.what == copy_ranges && own != nullptr)
      file_on(w, a.replica, range)->receive(at, own->data.at(at), a.saves);
    const auto here = sum_on(w, node, range);
    const auto there = sum_on(w, a.replica, range);
    if (a.what == compare && here != there &&
        relay_.feed([=, stored = expectation_of(anomalies, range)](relay& r) {
          return r.found_difference(a.job, range, here, there, stored);
        }))
      differ |= std::uint64_t{1} << (range - a.ranges.first);
  }
  relay_.feed([a, differ, now = now_ms_](relay& r) { r.finished(a.job, differ, now); });
}

void guard::verify(world& w, const action& a) {
  ++w.progress;
  check(w, a);
  replication::verify_result seen{.local = sum_on(w, node, a.ranges.first),
                                  .remote = sum_on(w, a.replica, a.ranges.first)};
  for (auto range = a.ranges.first; range < a.ranges.end(); ++range) {
    const auto here = sum_on(w, node, range);
    const auto there = sum_on(w, a.replica, range);
    seen.unreadable_locally = seen.unreadable_locally || here == replication::unreadable_sum;
    seen.unreadable_remotely = seen.unreadable_remotely || there == replication::unreadable_sum;
    if (here != there) seen.differ |= std::uint64_t{1} << (range - a.ranges.first);
    const auto* own = file_on(w, node, range);
    if (!a.records || own == nullptr) continue;
    const auto kept = decided_.chosen ? 0 : own->stored(range % disk_blocks).required();
    new_lists_.at(range / disk_blocks).sums.at(range % disk_blocks) =
        kept != 0 || here != there ? kept : here;
  }
  relay_.feed([a, seen, now = now_ms_](relay& r) { r.verify_finished(a.job, seen, now); });
}

void guard::repair(world& w, const action& a) {
  const auto at = a.ranges.first % disk_blocks;
  auto* own = file_on(w, node, a.ranges.first);
  auto* other = file_on(w, a.replica, a.ranges.first);
  const bool both_work = own != nullptr && other != nullptr;
  if (a.what == action::kind::look_up)
    return relay_.feed([a, sum = both_work ? other->required_by(*own, at) : 0,
                        now = now_ms_](relay& r) { r.looked_up(a.job, sum, now); });
  ++w.progress;
  const bool is_local = a.what == action::kind::repair_local;
  if (is_local && own == nullptr) lose_drive();
  if (!is_local && other == nullptr) fail(a.replica);
  const bool is_done =
      both_work && (is_local ? own->repair(at, other->data.at(at), a.fix)
                             : a.fix.accepts(sum_of(own->data.at(at))) &&
                                   other->repair(at, own->data.at(at), {a.fix.damaged}));
  relay_.feed([a, is_done, now = now_ms_](relay& r) { r.repaired(a.job, is_done, now); });
}

void guard::update_checksums(world& w, const action& a) {
  if (a.what == action::kind::begin_checksums) {
    new_lists_.assign(2, {++w.last_mark});
    for (const auto& c : decided_.replicas)
      if (c.node == node || relay_->gets_all_writes(c.node))
        for (auto* f : files_on(w, c.node)) f->since[w.last_mark] = {};
  }
  const auto own = files_on(w, node);
  for (std::size_t i = 0; i < own.size() && a.what == action::kind::keep_checksums; ++i)
    w.keep_checksums(*own[i], new_lists_.at(i));
  for (auto range = a.ranges.first; range < a.ranges.end() && !own.empty(); ++range)
    own.at(range / disk_blocks)->write(range % disk_blocks, {bad_sector, bad_sector});
}

}  // namespace blixard::sim::stories
