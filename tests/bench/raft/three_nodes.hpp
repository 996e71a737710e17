// A leader and two followers in one thread, without I/O, for the benchmarks and the allocation
// test. Writes are immediately durable, and messages are delivered in order.
//
// The `Wire` parameter persists and delivers each core's output. `as_objects` passes messages
// unchanged; wire.hpp has implementations that encode everything, as a real node must.
#pragma once

#include <array>
#include <memory>

#include "runtime/consensus/raft/core.hpp"

namespace blixard::raft {

/// Passes messages as objects and persists nothing.
struct as_objects {
  static void persist(const output& /*written*/) {}
  static void carry(message& m, core& to) { (void)to.step(std::move(m)); }
};

template <class Wire>
class three_cores {
 public:
  three_cores() {
    auto boot = std::make_shared<snapshot>();
    boot->index = log_index{1};
    boot->term = term{1};
    boot->conf.voters = {node_id{1}, node_id{2}, node_id{3}};
    for (std::uint64_t id = 1; id <= 3; ++id) {
      config c;
      c.id = node_id{id};
      c.max_inflight_msgs = 256;
      c.max_inflight_bytes = 16 << 20;
      c.max_uncommitted_bytes = 64 << 20;
      nodes_[id - 1] = std::make_unique<core>(c, disk_state{{}, boot, {}}, log_index{1});
    }
    (void)leader().campaign();
    settle();
  }

  core& leader() { return *nodes_[0]; }
  core& at(std::size_t i) { return *nodes_[i]; }

  /// Runs until no core has any output.
  void settle() {
    for (bool moved = true; moved;) {
      moved = false;
      for (std::size_t i = 0; i < 3; ++i) moved = drive(i) || moved;
    }
  }

  /// Compacts long logs, as if the state machine had taken a snapshot.
  void compact() {
    for (auto& n : nodes_)
      if (n->applied().value() > n->log().base().value() + kept)
        (void)n->compact(log_index{n->applied().value() - kept / 2});
  }

 private:
  static constexpr std::uint64_t kept = 20'000;

  bool drive(std::size_t i) {
    core& n = *nodes_[i];
    n.set_clock_us(++clock_us_);
    if (!n.has_output()) return false;
    output& out = outputs_[i];
    n.take_output(out);
    wires_[i].persist(out);
    if (out.seq) n.persisted(out.seq);
    if (!out.committed.empty()) n.applied(out.committed.back().index);
    for (message& m : out.messages) wires_[i].carry(m, *nodes_[m.to.value() - 1]);
    return true;
  }

  std::array<std::unique_ptr<core>, 3> nodes_;
  std::array<output, 3> outputs_;
  std::array<Wire, 3> wires_;
  std::uint64_t clock_us_ = 0;  // lets the flow-control windows adapt, as in a real node
};

using three_nodes = three_cores<as_objects>;

}  // namespace blixard::raft
