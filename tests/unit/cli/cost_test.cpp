// Checks that the cost of a command grows linearly, not quadratically, with the number of its VMs
// and with the number of values of each repeatable argument.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <cstdlib>
#include <ctime>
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
// std::stable_sort uses this form. The address sanitizer has its own, which does not match `free`.
void* operator new(std::size_t bytes, const std::nothrow_t& /*tag*/) noexcept {
  allocated_bytes += bytes;
  return std::malloc(bytes);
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

/// The forms of values. '#' stands for a number, '@' for the last bytes of a MAC address, and '%'
/// for those of an IP address.
constexpr std::array patterns{"k#=v",    "#:#",           "v#",      "#",
                              "10.77.%", "52:54:00:00:@", "running", "vm.create"};

/// A command line with many values for one flag, or for the command's arguments.
struct long_command {
  std::string beginning;
  std::string_view flag;  // empty for the arguments
  std::string_view pattern;

  [[nodiscard]] bool is_valid() const { return start(words(2)); }
  /// Returns the processor time for parsing the command and building its first request.
  [[nodiscard]] double cost_of(std::size_t count) const {
    const auto line = words(count);
    const auto before = std::clock();
    start(line);
    return static_cast<double>(std::clock() - before) / CLOCKS_PER_SEC;
  }

 private:
  [[nodiscard]] std::string value(std::size_t i) const {
    const auto digits = std::to_string(10'000 + i);
    std::string out;
    for (const char c : pattern)
      out += c == '#'   ? digits
             : c == '@' ? digits.substr(1, 2) + ":" + digits.substr(3)
             : c == '%' ? std::to_string(i / 200) + "." + std::to_string(10 + i % 200)
                        : std::string{c};
    return out;
  }
  [[nodiscard]] std::vector<std::string> words(std::size_t count) const {
    auto out = split_words(beginning).value();
    auto at = flag.empty() ? out.end() : std::ranges::find(out, "--");
    std::vector<std::string> list;
    for (std::size_t i = 0; i < count; ++i) {
      if (!flag.empty()) list.emplace_back(flag);
      list.push_back(value(i));
    }
    out.insert(at, list.begin(), list.end());
    return out;
  }
  static bool start(const std::vector<std::string>& line) {
    auto parsed = parse_command(line);
    if (!parsed) return false;
    for (const auto& file : parsed->values("--ssh-key"))
      parsed->texts[file] =
          "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl " +
          file;
    return task{std::move(*parsed), {}, 10'000}.start({1, 0}).what != kind::finish;
  }
};

/// Returns a valid command line, which is not refused at its first value. If there is none, returns
/// one for each form of value: a refusal must not take quadratic time either.
std::vector<long_command> lines_for(const command_spec& command, std::string_view flag) {
  std::vector<long_command> out;
  for (const auto* pattern : patterns) {
    out.push_back({std::string{command.example}, flag, pattern});
    for (const auto& line : {out.back(), long_command{command.name(), flag, pattern}})
      if (line.is_valid()) return {line};
  }
  return out;
}

/// A search does not allocate, so this compares processor times. Sixteen times the values cost 256
/// times as much if the work is quadratic. An interrupted measurement is repeated.
bool grows_linearly(const long_command& line) {
  constexpr double negligible_seconds = 0.005;
  for (int attempt = 0; attempt < 3; ++attempt)
    if (line.cost_of(4000) < std::max(48 * line.cost_of(250), negligible_seconds)) return true;
  return false;
}

TEST(repeatable_arguments, the_cost_of_each_grows_linearly_with_its_number_of_values) {
  std::vector<std::string> valid;
  for (const auto& command : command_table()) {
    if (is_tool(command) && command.group != "wait") continue;
    std::vector<std::string_view> lists;
    if (std::ranges::any_of(command.args, [](const auto& a) { return a.several || a.rest; }))
      lists.emplace_back();
    for (const auto& flag : command.flags)
      if (flag.repeated) lists.push_back(flag.name);
    for (const auto flag : lists)
      for (const auto& line : lines_for(command, flag)) {
        EXPECT_TRUE(grows_linearly(line)) << line.beginning << " " << flag << " " << line.pattern;
        if (line.is_valid()) valid.push_back(command.name() + " " + std::string{flag});
      }
  }
  EXPECT_THAT(valid, ::testing::IsSupersetOf({"vm create --label", "vm create --env",
                                              "vm set --port", "vm stop --label", "vm stop "}));
}

}  // namespace
}  // namespace blixard::cli
