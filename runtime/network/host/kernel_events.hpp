// News of what other programs do to this host's network, as soon as it has happened: the kernel
// tells of tables of nftables, links, addresses, routes and of forwarding. What it says is a reason
// to look, not what is there: much of it is about our own work.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <utility>

#include "runtime/network/plan/netlink.hpp"

namespace blixard::network {

/// Of what a node makes on its host.
enum class part { table, links, routes, forwarding };

struct updates {
  bool of_table = false;   // our own in nftables has changed, by whoever, or may have
  bool is_guess = false;   // of_table only because some news were lost
  bool of_others = false;  // tables of others have changed: firewalls
  bool of_rest = false;    // links, addresses, routes, settings, of whoever
  /// Who has taken something of ours away, as far as that can be known.
  std::map<part, std::string> by;
};

class kernel_events {
 public:
  /// Of the calling thread's network namespace.
  kernel_events();

  /// Adds what has come since: of tables, or of the rest.
  void take_tables(updates& out);
  void take_rest(updates& out);
  /// For poll(); -1: there is none.
  [[nodiscard]] int tables() const noexcept { return tables_.fd(); }
  [[nodiscard]] int rest() const noexcept { return rest_.fd(); }
  /// False: only who looks by himself finds out.
  [[nodiscard]] bool hears_all() const noexcept { return hears_all_; }

 private:
  netlink tables_, rest_;
  bool hears_all_ = true;
};

/// Tells what others do to our tables of nftables from what we do ourselves. The kernel has told of
/// a change before its `nft` ends, and a run of `nft` is one change. So they are counted, and no
/// pid is needed: the kernel gives those of another pid namespace.
class table_watch {
 public:
  /// Of the calling thread's network namespace.
  table_watch();

  /// Takes what has come since. Often enough, or the kernel drops some.
  void listen();
  /// Around each run of `nft` that changes our tables.
  void begin_own() { listen(); }
  void end_own(bool has_worked);

  /// Whether others have changed them since the last call, or may have.
  [[nodiscard]] bool take_harm();
  /// Whether a change of our own was too large to be heard, and may hide one of others.
  [[nodiscard]] bool take_doubt() { return std::exchange(has_doubt_, false); }

 private:
  /// Changes of our tables. Nothing: news were lost.
  [[nodiscard]] std::optional<unsigned> count();

  netlink tables_;
  bool has_harm_ = false, has_doubt_ = false;
};

/// Who has sent a command by that netlink port, as name_of_process(). It is the pid of who has
/// opened the socket, and systemd opens that of systemd-networkd. `networkd`: there if that runs.
[[nodiscard]] std::string name_of_sender(std::uint32_t port,
                                         const char* networkd = "/run/systemd/netif");
/// A process, for a person: the service that it is a part of, or its program. Empty: it has gone.
/// `known`: its program, where that is known already.
[[nodiscard]] std::string name_of_process(std::uint32_t pid, std::string known = {});

}  // namespace blixard::network
