// Checks that the cost of a command on many VMs grows linearly with the number of VMs, not
// quadratically.
#include <gtest/gtest.h>

#include <atomic>
#include <cstdlib>
#include <deque>
#include <new>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/task.hpp"

namespace {
std::atomic<std::uint64_t> allocated_bytes{0};
}

void* operator new(std::size_t bytes) {
  allocated_bytes += bytes;
  if (void* p = std::malloc(bytes)) return p;
  throw std::bad_alloc{};
}
// Not inlined: if the compiler inlines only one of new and delete, it warns about a mismatched
// deallocation.
[[gnu::noinline]] void operator delete(void* p) noexcept { std::free(p); }
[[gnu::noinline]] void operator delete(void* p, std::size_t /*bytes*/) noexcept { std::free(p); }

namespace blixard::cli {
namespace {

using kind = task::step::kind;

/// Returns the number of bytes allocated while `vms` VMs are stopped by name.
std::uint64_t cost_of(std::size_t vms) {
  std::vector<std::string> line{"vm", "stop"};
  for (std::size_t i = 0; i < vms; ++i) line.push_back("v" + std::to_string(i));
  pb::Answer answer;
  answer.mutable_vm()->set_phase(pb::PHASE_STOPPED);
  const auto bytes = answer.SerializeAsString();
  const auto before = allocated_bytes.load();
  task all(*parse_command(line), {}, 10'000);
  std::size_t sent = 0;
  std::size_t answered = 0;
  auto s = all.start({1, 0});
  while (s.what == kind::send) {
    sent += s.send.size();
    if (answered == sent) break;
    s = all.on_reply(std::as_bytes(std::span(bytes)), {1, 0}, answered++);
  }
  EXPECT_EQ(answered, vms);
  EXPECT_TRUE(s.result && s.result->ok());
  return allocated_bytes - before;
}

TEST(several_vms, allocation_grows_linearly_with_the_number_of_vms) {
  const auto few = cost_of(500);
  EXPECT_LT(cost_of(2000), 5 * few);
}

}  // namespace
}  // namespace blixard::cli
