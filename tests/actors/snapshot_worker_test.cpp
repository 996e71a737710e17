// Tests of the threads that encode snapshots. These are real threads, so each test waits until the
// thread has exited or sent its snapshot.
#include "actors/node_state/snapshot_worker.hpp"

#include "tests/actors/stubs.hpp"

namespace blixard::actors::test {
namespace {

state::machine with_keys(std::uint64_t count) {
  state::machine out;
  for (std::uint64_t i = 1; i <= count; ++i) {
    const auto put = kv_put("key" + std::to_string(i), request_id{i});
    out.apply(entry{blixard::term{1}, log_index{i}, entry_kind::normal, put->body()});
  }
  return out;
}

TEST(snapshot_encoder, exits_without_a_snapshot_when_the_process_is_stopping) {
  member_environment s;
  s.to.wal = s.system.spawn<wal_stub>(s.seen);
  s.info.is_exiting = true;
  const auto machine = with_keys(1000);
  worker thread{"test"};
  start_snapshot_encoder(thread, s.system, s.info, s.to.wal, machine.view(), {cluster_id{7}, {}});
  thread.stop();
  s.run();
  EXPECT_TRUE(s.seen.offered.empty());
}

TEST(snapshot_encoder, offers_its_snapshot_to_the_wal_and_stops_without_an_answer) {
  member_environment s;
  s.to.wal = s.system.spawn<wal_stub>(s.seen);
  const auto machine = with_keys(1000);
  worker thread{"test"};
  start_snapshot_encoder(thread, s.system, s.info, s.to.wal, machine.view(), {cluster_id{7}, {}});
  while (s.seen.offered.empty()) s.run();
  EXPECT_EQ(s.seen.offered, std::vector{log_index{1000}});
  thread.stop();
}

}  // namespace
}  // namespace blixard::actors::test
