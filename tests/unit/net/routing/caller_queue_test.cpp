// Tests the queue that serves waiting requests fairly between callers.
#include "runtime/net/routing/caller_queue.hpp"

#include <gtest/gtest.h>

#include <string>
#include <vector>

namespace blixard::routing {
namespace {

using turns = caller_queue<char, int>;

/// Returns the requests that are served, at most `most`, when only the callers in `ready` can
/// accept answers.
std::vector<int> served(turns& t, const std::string& ready, std::size_t most = 100) {
  std::vector<int> out;
  t.serve([&](char caller) { return ready.find(caller) != std::string::npos; },
          [&](int request) {
            out.push_back(request);
            return out.size() < most;
          });
  return out;
}

turns filled() {
  turns t;
  for (int i = 1; i <= 3; ++i) t.add('a', i);
  for (int i = 4; i <= 5; ++i) t.add('b', i);
  t.add('c', 6);
  return t;
}

TEST(caller_queue, a_blocked_caller_keeps_its_requests_and_does_not_delay_others) {
  auto t = filled();
  EXPECT_EQ(served(t, "bc"), (std::vector<int>{4, 5, 6}));
  EXPECT_EQ(t.size(), 3u);
  EXPECT_FALSE(t.has('b'));
  EXPECT_EQ(served(t, "a"), (std::vector<int>{1, 2, 3}));
  EXPECT_TRUE(t.empty());
}

TEST(caller_queue, callers_are_served_round_robin_when_time_is_short) {
  auto t = filled();
  std::vector<int> out;
  while (!t.empty()) out.push_back(served(t, "abc", 1).at(0));
  EXPECT_EQ(out, (std::vector<int>{1, 4, 6, 2, 5, 3}));
}

TEST(caller_queue, dropped_requests_are_not_served) {
  auto t = filled();
  t.drop_if([](int request) { return request % 2 == 0; });
  EXPECT_EQ(t.size(), 3u);
  EXPECT_FALSE(t.has('c'));
  EXPECT_EQ(served(t, "abc"), (std::vector<int>{1, 3, 5}));
}

}  // namespace
}  // namespace blixard::routing
