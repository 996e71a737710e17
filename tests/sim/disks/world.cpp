#include "tests/sim/disks/world.hpp"

#include <algorithm>

#include "runtime/disks/replication/entries.hpp"
#include "tests/sim/disks/guard.hpp"
#include "tests/sim/disks/host.hpp"
#include "tests/sim/failure.hpp"

namespace blixard::sim::disks {
namespace {

constexpr std::size_t event_log_lines = 60;

}  // namespace

world::world(const options& opt, bool keeps_log)
    : chance(opt.seed),
      o(opt),
      state(*this),
      acknowledged(0, 0),
      cells(cells_per_range * chance.between(40, 300)),
      keeps_log_(keeps_log) {
  if (o.seed % 4 == 1) lag = (1 + o.seed / 4 % 5 * 2) * second;
  has_disk = !o.moves || o.drives || o.seed % 3 != 0;
  guest_writes = has_disk;
  acknowledged = memory(cells, lag);
  guest_is_fast = chance.one_in(12);
  for (std::uint64_t n = 1; n <= 3 + chance.below(2); ++n)
    hosts.push_back(std::make_unique<host>(*this, node_id{n}));
  for (std::size_t i = 0; i < fault_count; ++i) {
    const auto f = static_cast<fault>(i);
    if (f == fault::replaced && o.drives) continue;  // it bypasses the product's placement
    const bool drawn = f >= fault::drive_dies     ? o.drives && chance.one_in(2)
                       : f >= fault::moved_live   ? o.moves
                       : f == fault::cluster_lost ? o.seed % 4 == 0
                       : f == fault::verified     ? o.verifies
                       : f == fault::rotted       ? o.verifies && chance.one_in(2)
                       : f == fault::refitted     ? o.seed % 3 == 2
                                                  : chance.one_in(2);
    if (!o.without[i] && drawn) drawn_.insert(drawn_.end(), f == fault::moved_live ? 4 : 1, f);
  }
}

world::~world() {
  // Messages in flight own their connection, which owns them.
  for (const auto& one : connections)
    if (const auto c = one.lock()) drop(*c);
}

// --- time

void world::after(us delay, task what) {
  events_.push({now_ + delay, ++last_event_, std::move(what)});
}

us world::takes(us usual) {
  const auto most = chance.one_in(50) ? usual * 40 : usual;
  return chance.between(most / 8 + 1, most + 1);
}

void world::step() {
  const auto next = std::move(events_.top().what);
  now_ = events_.top().time;
  events_.pop();
  ++counts.events;
  counts.hash = (counts.hash ^ (now_ + acknowledged.last())) * 0x100000001B3ULL;
  next();
}

void world::pass(us time) {
  for (const auto end = now_ + time; events_.top().time <= end;) step();
}

void world::until(const std::function<bool()>& is_true, us most, const char* claim) {
  for (const auto end = now_ + most; !is_true();) {
    if (now_ > end)
      throw failure(claim,
                    "not within " + std::to_string(most / second) + " s: " + describe_state());
    pass(100 * ms);
  }
}

// --- state

host& world::at(node_id node) const { return *hosts[node.value() - 1]; }

bool world::reach(const host& a, const host& b) const {
  return a.powered && b.powered && !cuts_.contains(std::minmax({a.id.value(), b.id.value()}));
}

std::vector<const host*> world::proven_replicas() const {
  std::vector<const host*> good;
  for (const auto& c : replication::decision_of(state.latest().vm).replicas) {
    const auto& h = at(c.node);
    const auto trusted_stamp = h.file.trusted_stamp(false);
    const bool proves =
        c.stamp == 0 || (trusted_stamp.status == replication::stamp::condition::complete &&
                         trusted_stamp.generation >= c.stamp);
    if (c.state == replication::replica_state::in_sync && proves) good.push_back(&h);
  }
  return good;
}

void world::note(const char* format, ...) {
  if (!keeps_log_) return;
  char text[300];
  std::va_list args;
  va_start(args, format);
  const int head = std::snprintf(text, sizeof text, "%9.3f  ", double(now_) / second);
  (void)std::vsnprintf(text + head, sizeof text - std::size_t(head), format, args);
  va_end(args);
  if (counts.event_log.size() == event_log_lines) counts.event_log.erase(counts.event_log.begin());
  counts.event_log.emplace_back(text);
}

std::string world::describe_state() const {
  const auto& vm = state.latest().vm;
  std::string text = "generation " + std::to_string(vm.copies_generation()) + ", VM on host " +
                     std::to_string(vm.node());
  if (vm.move_to() != 0) text += ", migrating to " + std::to_string(vm.move_to());
  if (!has_disk) return text;
  for (const auto& c : vm.disks(0).copies())
    text += ", " + std::to_string(c.node()) + " " + pb::Disk::CopyState_Name(c.state());
  if (vm.node() == 0 || !at(node_id{vm.node()}).vm) return text;
  const auto& core = at(node_id{vm.node()}).vm->core();
  text += core.wanted() ? "; proposes " + std::to_string(int(core.wanted()->what))
                        : "; proposes nothing";
  text += "; wakes at " + std::to_string(core.wake_ms()) + ", now " + std::to_string(now_ / ms);
  for (const auto& s : core.replica_statuses())
    text += "; " + std::to_string(s.node.value()) + (s.connected ? " connected" : " disconnected") +
            " mode " + std::to_string(int(s.status)) + " " + std::to_string(s.percent) + " % " +
            s.why;
  return text;
}

// --- the run

outcome world::run() {
  try {
    state.begin(static_cast<std::uint32_t>(chance.between(2, 3)));
    for (const auto& h : hosts) h->start_daemon(0);
    pass(3 * second);
    for (std::uint64_t n = 0; n < o.faults; ++n) inject_next_fault();
    heal();
    check_end();
  } catch (const failure& f) {
    counts.failed = true;
    counts.check = f.check();
    counts.what = f.what();
  }
  counts.virtual_us = now_;
  return std::move(counts);
}

// --- final checks

bool world::is_healthy_and_in_sync() const {
  const auto& replicas = state.latest().vm.disks(0).copies();
  const bool all_good = std::ranges::all_of(
      replicas, [](const auto& c) { return c.state() == pb::Disk::COPY_IN_SYNC; });
  const auto node = state.latest().vm.node();
  const auto* const runs = node == 0 ? nullptr : at(node_id{node}).vm.get();
  return all_good && replicas.size() > 1 && runs != nullptr && runs->machine().runs();
}

/// Returns true if no file is provably up to date. The VM may then wait for an operator's decision.
bool world::needs_operator() const { return has_disk && proven_replicas().empty(); }

void world::check_equal(bool durable) const {
  const host* first = nullptr;
  for (const auto* h : proven_replicas()) {
    if (first == nullptr) first = h;
    const auto& a = durable ? first->file.durable : first->file.cached;
    const auto& b = durable ? h->file.durable : h->file.cached;
    const auto [one, other] = std::ranges::mismatch(a, b);
    if (one == a.end()) continue;
    throw failure("equal replicas",
                  "cell " + std::to_string(one - a.begin()) + ": write " + std::to_string(*one) +
                      " on host " + std::to_string(first->id.value()) + ", " +
                      std::to_string(*other) + " on host " + std::to_string(h->id.value()));
  }
}

void world::check_end() {
  if (o.moves) check_migrations();
  if (!has_disk) return;
  const auto runs = [this] { return is_healthy_and_in_sync() || needs_operator(); };
  until(runs, 300 * second, "the VM and its replicas recover");
  if (needs_operator()) return;
  if (o.verifies) o.drives ? check_drives() : check_verification();
  guest_writes = false;
  pass(3 * second);
  check_equal(false);
  // After a clean shutdown the replicas must also be equal on disk, and the VM must start again.
  state.stop(true);
  (void)state.commit([](view& v) { return v.leaving = true; });
  until([this] { return state.latest().vm.node() == 0; }, 60 * second, "clean shutdown");
  if (state.latest().vm.disks_open()) throw failure("clean shutdown", "the disks are open");
  const auto begun = counts.starts;
  for (const auto& h : hosts) h->lose_power();
  check_equal(true);
  for (const auto& h : hosts) restart_host(*h, false);
  state.stop(false);
  until([&] { return counts.starts > begun && is_healthy_and_in_sync(); }, 120 * second,
        "start after a clean shutdown");
}

}  // namespace blixard::sim::disks
