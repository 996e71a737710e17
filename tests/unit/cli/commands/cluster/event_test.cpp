// Tests `event list` and `event follow`: their queries, their output, and how they resume after an
// error.
#include <gmock/gmock.h>
#include <google/protobuf/text_format.h>

#include <string>

#include "messages/proto.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/task.hpp"

namespace blixard::cli {
namespace {

using ::testing::HasSubstr;
using kind = task::step::kind;

constexpr const char* a_stop =
    "items { index: 12 time_ms: 1000 who { name: 'alice' } kind: 'vm.stop' tenant: 'shop' "
    "name: 'web' node: 2 text: 'shop/web: told to stop' } ";

struct running_command {
  task work;
  task::step step;

  explicit running_command(const std::string& line)
      : work(*parse_command(*split_words(line)), {}, 10'000), step(work.start({0, 100'000})) {}

  /// Returns the next query that the command sends.
  std::string next_query(std::uint64_t ms = 0) {
    if (step.what == kind::wait) step = work.on_timer({ms, 0});
    pb::Query q;
    EXPECT_TRUE(parse(q, step.send.at(0).body));
    return q.ShortDebugString();
  }
  void receive(const std::string& text, std::uint64_t ms = 0) {
    pb::Answer a;
    ASSERT_TRUE(google::protobuf::TextFormat::ParseFromString(text, &a)) << text;
    const auto bytes = a.SerializeAsString();
    step = work.on_reply(std::as_bytes(std::span(bytes)), {ms, 0});
  }
  [[nodiscard]] std::string text() const { return render_text(*step.result, work.shown()); }
  [[nodiscard]] std::string json() const { return render_json(*step.result, &work.shown()); }
};

TEST(event_list, queries_the_newest_events_or_starts_at_an_index) {
  EXPECT_EQ(running_command("event list").next_query(), "event_list { limit: 50 }");
  EXPECT_EQ(running_command("event list --from 7 -n 3").next_query(),
            "event_list { limit: 3 after: 6 }");
  EXPECT_EQ(running_command("event list --from 0").next_query(),
            "event_list { limit: 10000 after: 0 }");
  EXPECT_EQ(running_command("event list --vm web --node 2 --by bob --kind vm --failed --since 1m")
                .next_query(),
            "event_list { limit: 10000 noun: \"vm\" name: \"web\" node: 2 by: \"bob\" "
            "kinds: \"vm\" failed: true since_ms: 40000 }");
  for (const char* bad : {"--from 1 --after 1", "--since soon", "-n 0", "--vm a --name b"})
    EXPECT_EQ(running_command(std::string{"event list "} + bad).step.result->failure.code,
              errc::invalid_argument)
        << bad;
}

TEST(event_list, prints_a_table_and_reports_discarded_and_remaining_events) {
  running_command r{"event list --from 1"};
  r.receive(std::string{"events { kept_from: 9 truncated: true next: 12 "} + a_stop + "}");
  EXPECT_EQ(r.text(),
            "(events before index 9 have been discarded)\n"
            "INDEX  TIME                  WHO    WHAT\n"
            "   12  1970-01-01 00:00:01Z  alice  shop/web: told to stop\n"
            "the list is truncated; continue with --after 12\n");
  EXPECT_THAT(r.json(), HasSubstr(R"(],"truncated":true,"next":12,"kept_from":9})"));
}

TEST(event_list, waits_for_a_new_event_until_the_timeout) {
  running_command r{"event list --wait 7s"};
  EXPECT_EQ(r.next_query(), "event_list { limit: 1 }");
  r.receive(std::string{"events { next: 20 "} + a_stop + "}");
  EXPECT_EQ(r.next_query(), "stale: true event_list { limit: 50 after: 20 wait_ms: 5000 }");
  r.receive("events { next: 25 }", 5000);
  EXPECT_EQ(r.next_query(5000), "stale: true event_list { limit: 50 after: 25 wait_ms: 2000 }");
  r.receive("events { next: 26 }", 7000);
  ASSERT_EQ(r.step.what, kind::finish);
  EXPECT_EQ(r.text(), "no events\n");

  running_command other{"event list --wait 7s --after 3"};
  other.receive(std::string{"events { next: 20 "} + a_stop + "}");
  EXPECT_EQ(other.step.what, kind::finish);
}

TEST(event_follow, resumes_after_the_last_received_event_when_nodes_fail) {
  running_command r{"event follow"};
  EXPECT_TRUE(r.work.endless());
  EXPECT_EQ(r.next_query(), "stale: true event_list { limit: 10 }");
  r.receive(std::string{"events { next: 20 "} + a_stop + "}");
  EXPECT_EQ(r.text(), "12      1970-01-01 00:00:01Z  alice     shop/web: told to stop\n");
  const std::string again = "stale: true event_list { after: 20 wait_ms: 5000 }";
  EXPECT_EQ(r.next_query(), again);
  r.receive("error: 18 message: 'lost'");
  EXPECT_EQ(r.step.note, "no answer (lost); output resumes when a node answers");
  EXPECT_EQ(r.next_query(), again);
  r.receive("error: 17 message: 'a witness'");
  EXPECT_EQ(r.next_query(), "event_list { after: 20 wait_ms: 5000 }");
  r.receive("node: 3 events { next: 21 }");
  EXPECT_EQ(r.step.note, "reconnected through node 3");
  EXPECT_FALSE(r.step.result);
  (void)r.next_query();
  r.receive("error: 13");
  EXPECT_EQ(r.step.what, kind::finish) << "following stops when the caller loses permission";
}

TEST(event_follow, prints_one_json_object_per_event_and_per_gap) {
  running_command r{"event follow --from 1"};
  r.receive(std::string{"events { next: 20 kept_from: 9 "} + a_stop + "}");
  EXPECT_EQ(
      r.json(),
      R"({"index":8,"time_ms":0,"who":"","kind":"events.gap","tenant":"","name":"","node":0,)"
      R"("error":null,"text":"events before index 9 have been discarded","from":"","token":"",)"
      R"("exit_code":null,"output":[],"changes":[]})"
      "\n"
      R"({"index":12,"time_ms":1000,"who":"alice","kind":"vm.stop","tenant":"shop","name":"web",)"
      R"("node":2,"error":null,"text":"shop/web: told to stop","from":"","token":"",)"
      R"("exit_code":null,"output":[],"changes":[]})");
}

}  // namespace
}  // namespace blixard::cli
