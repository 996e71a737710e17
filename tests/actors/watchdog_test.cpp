// Tests that an actor which dies or hangs is detected.
#include "actors/watchdog.hpp"

#include <gtest/gtest.h>

#include "actors/node_state/planner.hpp"
#include "tests/actors/stubs.hpp"

namespace blixard::actors::test {
namespace {

class thrower final : public caf::event_based_actor {
 public:
  explicit thrower(caf::actor_config& c) : caf::event_based_actor(c) {
    set_exception_handler(must_not_throw("throwing"));
  }
  caf::behavior make_behavior() override {
    return {[](tick_atom) { throw std::runtime_error("out of cheese"); }};
  }
};

TEST(vital, an_exception_in_a_handler_aborts_the_process_and_names_the_actor) {
  GTEST_FLAG_SET(death_test_style, "threadsafe");
  EXPECT_DEATH(
      {
        member_environment s;
        caf::anon_send(s.system.spawn<thrower>(), tick_atom::value);
        s.run();
      },
      "the throwing actor died: out of cheese");
}

TEST(vital, a_heartbeat_passes_through_the_mailbox) {
  member_environment s;
  s.to.planner = s.system.spawn<planner>(s.to, s.info);
  std::atomic<std::uint64_t> last{0};
  caf::anon_send(s.to.planner, heartbeat{&last});
  EXPECT_EQ(last, 0U) << "the actor has not run yet";
  s.run();
  EXPECT_NE(last, 0U);
}

}  // namespace
}  // namespace blixard::actors::test
