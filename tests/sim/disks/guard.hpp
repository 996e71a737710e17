// The guard of the running VM: carries out what the relay (runtime/copies/relay.hpp) decides, as
// the product's does with sockets, files and a thread.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "runtime/copies/relay.hpp"
#include "runtime/copies/send_order.hpp"
#include "tests/sim/disks/guest.hpp"
#include "tests/sim/disks/wire.hpp"
#include "tests/sim/disks/world.hpp"

namespace blixard::sim::disks {

class guard {
 public:
  guard(world& w, host& on, std::uint64_t assignment);

  [[nodiscard]] process number() const noexcept { return number_; }
  /// The VM's generation that it was started for.
  [[nodiscard]] std::uint64_t assignment() const noexcept { return assignment_; }
  [[nodiscard]] const std::optional<copies::wish>& wanted() const {
    return refit_ ? refit_ : core_->wanted();
  }
  [[nodiscard]] bool is_finished() const { return !refitting_ && core_->is_finished(); }
  [[nodiscard]] const copies::relay& core() const { return *core_; }
  [[nodiscard]] const guest& machine() const { return guest_; }

  void decide(const copies::decision& d);
  void end_in_order() { guest_.end_in_order(); }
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

  // For the guest
  void later(us delay, task what);
  void write(std::uint32_t op, copies::stretch ranges);
  void flush(std::uint32_t op);
  void stood_still();
  void ended(bool clean);

 private:
  using link = std::shared_ptr<connection>;
  [[nodiscard]] std::uint64_t now_ms() const;
  void begin_relay();
  void look_at_refit();
  void tick();
  /// Does what the relay wants.
  void act();
  void carry_out(const copies::action& a);
  void check_nobody_is_held() const;
  void tell_qemu(task what);
  void dial(node_id to);
  void link_lost(node_id to, const connection* which, const std::string& why);
  void forward(const copies::action& a);
  void send_late(node_id to);
  void compare(const copies::action& a);
  void verify(const copies::action& a);
  void copy(const copies::action& a);
  void write_own_stamp(const copies::action& a);
  /// Has the receiver at the other end do something with its file that takes a while, and goes on
  /// here with what that returns. `at_once`: before anything that comes later.
  template <class There, class Back>
  void ask(const link& c, us takes, There there, Back back, bool at_once = false);
  [[nodiscard]] us sync_takes(const host& h);
  /// Called at the other end, maybe when this is gone: as all of what ask() does there.
  void say_alive(world& w, const link& c, us until);
  [[nodiscard]] std::vector<record> read(copies::stretch ranges) const;

  world& world_;
  host& host_;
  process number_;
  std::uint64_t assignment_;
  std::unique_ptr<copies::relay> core_;
  guest guest_;
  std::map<node_id, link> links_;
  std::map<node_id, copies::send_order<task>> late_;
  std::vector<copies::action> actions_;
  us qemu_listens_ = 0;
  bool refitting_ = false;
  std::optional<copies::wish> refit_;  // the disks are closed
  us refit_until_ = 0;
  std::optional<us> frozen_at_;
  us frozen_for_ = 0;  // all such times together
};

}  // namespace blixard::sim::disks
