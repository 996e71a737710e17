#include "actors/node_state/snapshot_worker.hpp"

#include <caf/actor_system.hpp>

#include <utility>

#include "actors/blocking.hpp"
#include "messages/check.hpp"
#include "runtime/base/os/background.hpp"
#include "runtime/base/os/heap.hpp"
#include "runtime/consensus/member/disk_writer.hpp"
#include "runtime/consensus/member/startup.hpp"
#include "runtime/consensus/storage/compression.hpp"

namespace blixard::actors {
namespace {

bool is_exiting(const shared_info& info) { return info.is_exiting.load(std::memory_order_relaxed); }

}  // namespace

// The pauses protect other threads, but would delay the process's exit by seconds when there are
// millions of objects.
void release_view(state::snapshot_view view, background& pace, const shared_info& info) {
  if (is_exiting(info)) return leak_at_exit(std::move(view));
  view.dispose([&] {
    if (!is_exiting(info)) pace.throttle_freeing();
  });
}

void start_snapshot_loader(worker& on, caf::actor_system& system, const shared_info& info,
                           const state_actor& to, slice bytes) {
  on.start_or_retry([&on, &system, &info, to, bytes = std::move(bytes)] mutable {
    background pace;
    auto loaded = consensus::load_state(std::exchange(bytes, {}));
    if (!loaded) CHECK_EQ(loaded.error().message, std::string{});
    const caf::scoped_actor self{system};
    self->send(to, machine_loaded{std::make_shared<state::machine>(std::move(loaded->machine)),
                                  caf::actor_cast<caf::actor>(self)});
    const auto old = await_message<machine_loaded>(self, on);
    if (!old) return;
    // A view keeps the old data alive, so that it can be freed gradually.
    auto all = old->machine->view();
    *old->machine = state::machine{};
    release_view(std::move(all), pace, info);
  });
}

void start_snapshot_encoder(worker& on, caf::actor_system& system, const shared_info& info,
                            const wal_actor& to, state::snapshot_view view,
                            state::snapshot_context context) {
  on.start_or_retry([&on, &system, &info, to, view = std::move(view),
                     context = std::move(context)] mutable {
    background pace;
    storage::packer packed;
    view.write(context, [&](std::span<const std::byte> chunk) {
      packed.add(chunk);
      pace.sleep_if_slice_used();
      return !is_exiting(info);
    });
    if (is_exiting(info)) return release_view(std::move(view), pace, info);
    snapshot snap{
        .index = view.index(), .term = view.term(), .conf = context.conf, .data = packed.finish()};
    release_view(std::move(view), pace, info);  // before the file is written
    const caf::scoped_actor self{system};
    self->send(to, store_snapshot{std::move(snap), caf::actor_cast<caf::actor>(self)});
    const auto file = await_message<write_snapshot_file>(self, on);
    if (!file || !file->write_job) return;
    file->write_job->fill();
    self->send(to, snapshot_file_written{file->write_job});
  });
}

}  // namespace blixard::actors
