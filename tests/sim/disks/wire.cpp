#include "tests/sim/disks/wire.hpp"

#include "tests/sim/disks/host.hpp"

namespace blixard::sim::disks {
namespace {

constexpr us latency = 200;

void move(world& w, const std::shared_ptr<connection>& c, bool there) {
  auto& lane = there ? c->there : c->back;
  if (lane.queue.empty()) {
    lane.moves = false;
    return;
  }
  us wait = 0;
  if (const auto due = lane.queue.front().time; due > w.now()) {
    wait = due - w.now();
  } else if (!w.reach(*c->from, *c->to) || (there ? c->to : c->from)->suspended) {
    wait = 20 * ms;  // retransmission
  } else {
    const auto what = std::move(lane.queue.front().what);
    lane.queue.pop_front();
    what();
  }
  w.after(wait, [&w, c, there] { move(w, c, there); });
}

void send(world& w, const std::shared_ptr<connection>& c, std::function<void()> what, bool there) {
  auto& lane = there ? c->there : c->back;
  lane.queue.push_back({w.now() + w.takes(latency), std::move(what)});
  if (std::exchange(lane.moves, true)) return;
  w.after(0, [&w, c, there] { move(w, c, there); });
}

}  // namespace

void send_there(world& w, const std::shared_ptr<connection>& c, std::function<void()> what) {
  send(w, c, std::move(what), true);
}

void send_back(world& w, const std::shared_ptr<connection>& c, std::function<void()> what) {
  send(w, c, std::move(what), false);
}

void drop(connection& c) {
  c.there.queue.clear();
  c.back.queue.clear();
}

}  // namespace blixard::sim::disks
