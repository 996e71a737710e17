// One disk on four hosts, used by a VM now and then and resting in between, when the hosts make its
// copies among themselves. The rules are the real ones: the state machine, what the leader asks
// for, and whether a file may be copied. Files, processes and what goes wrong are simulated, step
// by step.
#pragma once

#include <array>
#include <cstdint>
#include <functional>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "runtime/base/faults/injected_replication_bugs.hpp"
#include "runtime/disks/replication/relay.hpp"
#include "tests/sim/dice.hpp"
#include "tests/unit/state/helpers.hpp"

namespace blixard::sim::detached {

/// Bugs of what surrounds the rules.
enum class mutant : std::uint8_t {
  none,
  any_removal,       // a node removes what it has been given since it was told to
  old_writer_stays,  // a copy takes what an earlier writer sends, too
  nobody_looks,      // what has become of a file shows when somebody needs it
};

struct options {
  std::uint64_t seed = 1;
  std::uint64_t steps = 600;
  mutant member_environment = mutant::none;
  replication_bug decisions = replication_bug::none;
};
[[nodiscard]] std::vector<std::string_view> plantable();
[[nodiscard]] bool inject_by_name(options& o, std::string_view name);
[[nodiscard]] std::string_view injected_in(const options& o) noexcept;

struct outcome {
  bool failed = false;
  std::string check;
  std::string what;
  std::uint64_t hash = 0;
  std::uint64_t made = 0;  // copies
  std::uint64_t runs = 0;  // of the VM
  std::vector<std::string> story;
};

/// Each cell has the number of the write that it holds.
using cells = std::array<std::uint32_t, 8>;

struct file {
  bool there = false;
  cells data{};
  replication::stamp says;   // nothing, where the file is not the one that it was written for
  std::uint64_t writer = 0;  // disks::last_written()
};

class world {
 public:
  world(const options& o, bool tells);
  outcome run();

 private:
  struct host {
    std::uint64_t id = 0;
    bool up = true;
    std::uint64_t down_since = 0;
    std::uint64_t incarnation = 1;
    file now, synced;
    std::optional<file> backup;
    std::uint64_t writer = 0;           // generation of the last that has written to the copy here
    bool looks = false;                 // at its file: it has just come back
    std::vector<std::string> removals;  // as it has applied them
  };
  /// The disk is copied from one host to another.
  struct copying {
    std::uint64_t from = 0;
    std::uint64_t to = 0;
    std::uint64_t generation = 0;
    std::size_t next = 0;  // cell
    bool marked = false;   // as a mixture
    replication::stamp mark;
    std::uint64_t incarnation = 0;  // of who makes it
  };

  void step();
  [[nodiscard]] host& at(std::uint64_t id) { return hosts_[id - 1]; }
  [[nodiscard]] std::shared_ptr<const pb::NamedDisk> disk() const {
    return f_.sm.disk("default/data");
  }
  void note(const std::string& what);

  // What nodes do about it
  void lead();
  void look_for_work();
  void look_at_file(host& h);
  void give_up(const host& h);
  void copy_some();
  void say_made(const copying& c);
  void remove_files();
  void say(const pb::Command& c);
  void some_comes_late();

  // What goes wrong
  void go_down(host& h, bool loses_power);
  void come_back(host& h);
  void put_back(host& h);

  // vm.cpp: a VM has it for a while
  void use();
  [[nodiscard]] bool start();
  [[nodiscard]] bool open(host& writer);
  void write();
  void bring_up(host& writer);
  void end(host& writer);
  [[nodiscard]] bool change(const host& writer, pb::CopiesChange::What what, std::uint64_t copy,
                            const std::vector<std::uint64_t>& stamped);
  [[nodiscard]] std::vector<std::uint64_t> good_in_state() const;
  void stamp(host& h, std::uint64_t generation, replication::stamp::word is);

  // What has to be true
  [[nodiscard]] bool proves(const host& h, std::uint64_t stamp) const;
  [[nodiscard]] std::string situation() const;
  [[nodiscard]] bool has_all(const host& h) const;
  [[nodiscard]] std::vector<std::uint64_t> good() const;
  void check_good_ones() const;
  void heal();

  dice chance_;
  const options& o_;
  const bool tells_;
  state::testing::fixture f_;
  std::vector<host> hosts_;
  std::vector<copying> under_way_;
  std::vector<copying> made_;
  std::vector<pb::Command> late_;
  cells truth_{};  // what a VM was told is written
  std::uint32_t writes_ = 0;
  std::set<std::size_t> unsure_;  // cells that may have what nobody was told of
  std::uint64_t step_ = 0;
  bool is_well_ = false;
  outcome counts_;
};

}  // namespace blixard::sim::detached
