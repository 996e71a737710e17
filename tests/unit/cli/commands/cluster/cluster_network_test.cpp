// Tests `cluster network` against nodes that answer with their own paths.
#include <gmock/gmock.h>

#include "tests/unit/cli/procedure_fixture.hpp"

namespace blixard::cli {
namespace {

/// Node 1 is the connected one. No node reaches node 3.
struct cluster_network : procedure_test {
  std::string text_of(const std::string& flags, std::uint64_t nodes) {
    const auto r = run("cluster network" + flags, [nodes](const request& asked) {
      pb::Answer a;
      a.set_node(asked.target ? asked.target.value() : 1);
      EXPECT_NE(a.node(), 3U);
      for (std::uint64_t id = 1; id <= nodes; ++id) {
        auto& member = *a.mutable_paths()->add_members();
        member.set_id(id);
        member.set_address("h:" + std::to_string(id));
        if (id == a.node()) continue;
        auto& path = *a.mutable_paths()->add_paths();
        path.set_from(a.node());
        path.set_to(id);
        path.set_verdict(id == 3 ? pb::PATH_UNREACHABLE : pb::PATH_SOUND);
        path.set_rtt_us(id == 3 ? 0 : 2000);
      }
      return a;
    });
    return r.ok() ? render_text(r, inv) : r.failure.message;
  }
};

TEST_F(cluster_network, shows_the_matrix_the_faults_and_who_has_not_answered) {
  EXPECT_EQ(text_of("", 3),
            "FROM  ADDRESS    1    2     3\n"
            "1     h:1        -  2ms  down\n"
            "2     h:2      2ms    -  down\n"
            "3     h:3        ?    ?     -\n\n"
            "FROM  TO  NETWORK  STATE  RTT  LOSS  PACKET  SPEED  DISKS\n"
            "1     3   first    down     -     -       -      -  no\n"
            "2     3   first    down     -     -       -      -  no\n\n"
            "no measurements from 3: out of reach from node 1\n");
  EXPECT_EQ(text_of(" --speed", 3), "--speed needs --node");
}

TEST_F(cluster_network, a_large_cluster_is_asked_32_nodes_at_a_time_and_gets_no_matrix) {
  const auto text = text_of("", 100);
  EXPECT_THAT(text, ::testing::StartsWith("FROM  TO"));
  EXPECT_EQ(std::ranges::count(text, '\n'), 1 + 99 + 2);
  EXPECT_EQ(most_open, 32U);
}

}  // namespace
}  // namespace blixard::cli
