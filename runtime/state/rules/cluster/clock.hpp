// The cluster's time (apps/manual/explanation/clocks.md).
//
//   the cluster's time = the running clock + an offset in the state
//
// The leader stamps each entry with the running clock (runtime/consensus/member/leader_clock.hpp).
// The time therefore jumps in only two ways, and both add the jump to every deadline, so that a
// deadline keeps the running time that it had left:
//
// - A step. The leader changes the offset (pb::ClockSet), because the hosts' clocks have changed.
//   No time has passed on the running clock, so only a person can make a step count.
// - Downtime. A leader that does not know the running clock starts it anew from its own wall clock,
//   in a new epoch. This time is taken off the deadlines again once other clocks, NTP or a person
//   confirm it. Until then, their deletions are held.
//
// A token does not wait for a confirmation, and expires by one clock.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

/// The latest time that a command may carry (the year 287396), so that sums of times cannot
/// overflow.
inline constexpr std::int64_t time_max_ms = std::int64_t{1} << 53U;
/// How often an idle cluster saves its running time.
inline constexpr std::int64_t clock_save_every_ms = 60'000;
/// Beyond this, the oldest jumps are merged, which can only delay a deletion.
inline constexpr int clock_jumps_max = 32;

/// Its epoch is 0 until a leader has stamped an entry.
[[nodiscard]] const pb::Clock& clock_of(const settings_table& settings);
[[nodiscard]] const pb::Clock& clock_of(const machine::tables& t);

[[nodiscard]] inline std::int64_t saved_time_ms(const pb::Clock& clock) noexcept {
  return clock.saved().running_ms() + clock.offset_ms();
}

/// Returns how much time has passed since the entry `index` on the word of one clock only.
[[nodiscard]] std::int64_t held_ms(const pb::Clock& clock, std::uint64_t index = 0) noexcept;
/// Returns the whole days of held_ms(), by which retention stays behind the calendar.
[[nodiscard]] std::uint32_t held_days(const pb::Clock& clock) noexcept;

/// Returns the time of a command that has this stamp. Call it before the command runs.
[[nodiscard]] std::int64_t advance_clock(machine::tables& t, const pb::ClockStamp& stamp);

/// What is kept beyond its time, according to the one clock.
struct held_deletions {
  held_deletions(const pb::Clock& clock, const vm_name_tree& vms, const trash_table& trash,
                 const image_table& images, std::int64_t now_ms);

  std::vector<pb::Command> commands;  // that delete it
  std::vector<std::string> names;
};

}  // namespace blixard::state
