// The guard of the running VM: carries out what the relay (runtime/disks/replication/relay.hpp)
// decides, as the product's does with sockets, files and a thread.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "runtime/disks/replication/migration.hpp"
#include "runtime/disks/replication/relay.hpp"
#include "runtime/disks/replication/send_order.hpp"
#include "tests/sim/disks/guest.hpp"
#include "tests/sim/disks/wire.hpp"
#include "tests/sim/disks/world.hpp"

namespace blixard::sim::disks {

class guard {
 public:
  /// `awaits`: the try whose memory it waits for; 0: its guest boots.
  guard(world& w, host& on, std::uint64_t assignment, std::uint64_t awaits = 0);

  [[nodiscard]] process number() const noexcept { return number_; }
  /// The stay that it is of (pb::Vm.placed_index); 0: the VM has not come yet.
  [[nodiscard]] std::uint64_t assignment() const noexcept { return assignment_; }
  [[nodiscard]] std::optional<replication::wish> wanted() const;
  [[nodiscard]] bool is_finished() const;
  [[nodiscard]] const replication::relay& core() const { return *core_; }
  [[nodiscard]] const guest& machine() const { return guest_; }

  void decide(const replication::decision& d);
  void end_in_order();
  /// Its guest is to get other disks: as they come and go while it runs.
  void refit();
  void kill_guest();
  /// As relay_shell::freeze: links are cut, and no time passes for the relay until the thaw.
  void freeze();
  void thaw();
  [[nodiscard]] bool is_frozen() const noexcept { return frozen_at_.has_value(); }
  /// Guard and QEMU are killed.
  void die() { guest_.die(); }
  /// The host has no power: nothing more of it is sent.
  void drop_links();

  // Live moves (guard_migration.cpp)
  [[nodiscard]] bool is_leaving() const noexcept { return source_.is_under_way(); }
  [[nodiscard]] bool is_arriving() const noexcept { return target_ && !target_->still_ms(); }
  [[nodiscard]] bool has_arrived() const noexcept { return target_ && target_->still_ms(); }
  [[nodiscard]] bool may_leave() const noexcept;
  [[nodiscard]] const replication::move_source& source() const noexcept { return source_; }
  [[nodiscard]] bool has_locks() const noexcept { return has_locks_; }
  [[nodiscard]] bool wants_locks() const noexcept { return wants_locks_; }
  /// The VM is this host's: that is the stay of a guest that comes.
  void learn_stay(const pb::Vm& vm);
  /// The guard on that host waits for the memory of that try.
  void leave_for(host& target, std::uint64_t generation);
  void got_locks();

  // For the guest
  void later(us delay, task what);
  void write(std::uint32_t op, replication::stretch ranges);
  void flush(std::uint32_t op);
  void paused();
  void ended(bool clean);

 private:
  using link = std::shared_ptr<connection>;
  /// The way of the memory, through both nodes.
  struct stream {
    host* to = nullptr;
    process target = 0;  // its guard
    process from_node = 0;
    process to_node = 0;
    std::uint64_t sent = 0;
    std::uint64_t converges_at = 0;
    bool is_loaded = false;
    bool is_closed = false;
  };
  [[nodiscard]] std::uint64_t now_ms() const;
  void change_relay();
  void begin_relay();
  void look_at_refit();
  void tick();
  /// Does what the relay wants.
  void act();
  void carry_out(const replication::action& a);
  void check_nobody_is_held() const;
  void tell_qemu(task what);
  void dial(node_id to);
  void link_lost(node_id to, const connection* which, const std::string& why);
  void forward(const replication::action& a);
  void send_late(node_id to);
  void compare(const replication::action& a);
  void verify(const replication::action& a);
  void copy(const replication::action& a);
  void write_own_stamp(const replication::action& a);
  /// Has the receiver at the other end do something with its file that takes a while, and goes on
  /// here with what that returns. `at_once`: before anything that comes later.
  template <class There, class Back>
  void ask(const link& c, us takes, There there, Back back, bool at_once = false);
  [[nodiscard]] us sync_takes(const host& h);
  /// Called at the other end, maybe when this is gone: as all of what ask() does there.
  void say_alive(world& w, const link& c, us until);
  [[nodiscard]] std::vector<record> read(replication::stretch ranges) const;

  // guard_migration.cpp
  /// Tells the movers what the relay says, and does what they want.
  void move();
  void carry_out(replication::move_step step);
  void let_go();
  void watch_stream();
  [[nodiscard]] bool is_broken(const stream& s) const;
  void send_memory();
  void end_sending(bool completed);

  world& world_;
  host& host_;
  process number_;
  std::uint64_t assignment_;
  std::unique_ptr<replication::relay> core_;
  guest guest_;
  std::map<node_id, link> links_;
  std::map<node_id, replication::send_order<task>> late_;
  std::vector<replication::action> actions_;
  us qemu_listens_ = 0;
  bool refitting_ = false;
  std::optional<replication::wish> refit_;  // the disks are closed
  us refit_until_ = 0;
  std::optional<us> frozen_at_;
  us frozen_for_ = 0;  // all such times together

  replication::move_source source_;
  std::optional<replication::move_target> target_;
  std::uint64_t awaits_;
  std::shared_ptr<stream> out_;
  std::weak_ptr<stream> in_;
  bool has_sent_ = false;  // all of it, in this try
  bool lets_run_ = false;  // the relay does
  bool closing_ = false;   // for a move, until there is another relay
  bool has_locks_ = true;
  bool wants_locks_ = false;
  bool is_dead_ = false;  // QEMU is
};

}  // namespace blixard::sim::disks
