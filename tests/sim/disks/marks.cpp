// Change maps (--marks): how a replica's map is loaded and saved. A region has two ranges.
#include <utility>

#include "tests/sim/disks/host.hpp"

namespace blixard::sim::disks {

void replica_file::load_map() {
  map = std::make_shared<open_map>(cached.size() / cells_per_range, 2);
  intents.resize(map->intent_words());
  map->restore(periods, intents);
}

void replica_file::announce(replication::range_run ranges) {
  keep_change(ranges);
  if (map && !map->record(ranges)) map->end_intents(intents = map->begin_intents());
}

void host::save_intents(process p, task then) {
  const auto map = file.map;
  if (std::exchange(map->is_saving_intents, true)) return later(p, 1 * ms, std::move(then));
  later(p, world_.takes(3 * ms), [this, map, bits = map->begin_intents(), then = std::move(then)] {
    if (file.map != map) return;
    map->end_intents(file.intents = bits);
    map->is_saving_intents = false;
    then();
  });
}

void host::checkpoint(process p) {
  const auto map = file.map;
  if (!map->has_marks() || std::exchange(map->is_saving_periods, true)) return;
  // A step is dropped if the file has a new writer.
  const auto step = [this, p, map](task what) {
    return [this, p, map, what = std::move(what)] {
      world_.maybe_strike(*this, 2'000);
      later(p, world_.takes(10 * ms), [this, map, what] {
        if (file.map == map && !drive_failed) what();
      });
    };
  };
  const auto clear_intents = step([this, p, map] {
    map->end_checkpoint();
    map->is_saving_periods = false;
    if (p != daemon) return save_intents(p, [] {});
    map->end_intents(file.intents = map->begin_intents());
  });
  const auto save = step([this, periods = map->begin_checkpoint(), clear_intents] {
    file.periods = periods;
    clear_intents();
  });
  step([this, save] {
    if (world_.o.environment_bug != mutant::mark_before_sync) file.sync();
    save();
  })();
}

}  // namespace blixard::sim::disks
