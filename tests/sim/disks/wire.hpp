// A connection from a VM's guard to a replica on another host. As with TCP, messages arrive in
// order or not at all, and they can still arrive after the sender has died or a partition has
// healed.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <memory>

namespace blixard::sim::disks {

class host;
class world;
using process = std::uint64_t;  // a process id; never reused
using us = std::uint64_t;

struct connection {
  struct lane {
    struct message {
      us time;
      std::function<void()> what;
    };
    std::deque<message> queue;
    bool moves = false;
  };
  host* from;
  host* to;
  process sender = 0;
  process receiver = 0;          // the process that accepted the connection; 0 if none yet
  std::uint64_t generation = 0;  // the replica generation that the sender knew when it dialled
  bool is_greeted = false;       // the sender knows that the connection was accepted
  bool is_open = true;           // false once the sender has closed it
  bool is_taken = true;          // false once the receiver has replaced it with another connection
  us busy_until = 0;             // when the requests that a flush must wait for are complete
  std::function<void()> lost;    // runs on the sender when the receiver has closed the connection
  lane there;
  lane back;
};

void send_there(world& w, const std::shared_ptr<connection>& c, std::function<void()> what);
void send_back(world& w, const std::shared_ptr<connection>& c, std::function<void()> what);
/// Drops all messages in flight, because the sender's host has lost power.
void drop(connection& c);

}  // namespace blixard::sim::disks
