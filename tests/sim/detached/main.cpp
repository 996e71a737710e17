// blixard-detached-sim: runs seeds. For a failing seed it prints the last events and the violated
// invariant.
#include <cstdio>
#include <string>
#include <string_view>

#include "tests/sim/detached/world.hpp"
#include "tests/sim/program.hpp"

namespace {

using namespace blixard::sim::detached;
using blixard::sim::number;
using blixard::sim::usage_error;

constexpr const char* usage =
    "blixard-detached-sim [--seed N] [--seeds K] [--steps M] [--mutant NAME] [--hunt] [--quiet]\n"
    "Simulates K disks that are detached most of the time, with seeds N, N+1, ...\n"
    "Exits with 1 if an invariant is violated. --mutant injects a bug.\n"
    "--hunt stops at the first failing seed, and exits with 1 if none fails.\n";

void show(const options& o) {
  const auto again = world(o, true).run();
  for (const auto& line : again.event_log) std::printf("  %s\n", line.c_str());
  std::printf("seed %llu FAILED: %s: %s\n", static_cast<unsigned long long>(o.seed),
              again.check.c_str(), again.what.c_str());
}

}  // namespace

int main(int argc, char** argv) {
  options first;
  std::uint64_t seeds = 1;
  bool quiet = false;
  bool hunts = false;
  for (int i = 1; i < argc; ++i) {
    const std::string_view name{argv[i]};
    if (name == "--quiet" || name == "--hunt") {
      (name == "--quiet" ? quiet : hunts) = true;
      continue;
    }
    if (i + 1 == argc) usage_error("unknown option or missing value: " + std::string{name}, usage);
    const char* value = argv[++i];
    if (name == "--seed")
      first.seed = number(value, usage);
    else if (name == "--seeds")
      seeds = number(value, usage);
    else if (name == "--steps")
      first.steps = number(value, usage);
    else if (name != "--mutant" || !inject_by_name(first, value))
      usage_error("unknown option or value: " + std::string{name} + " " + value, usage);
  }
  blixard::inject(first.decisions);
  if (hunts)
    return blixard::sim::hunt(first, seeds, [](const options& o) { return world(o, false).run(); });
  int code = 0;
  for (std::uint64_t n = 0; n < seeds; ++n) {
    auto o = first;
    o.seed += n;
    const auto r = world(o, false).run();
    if (!quiet)
      std::printf("seed %llu hash %016llx replicas %llu runs %llu\n",
                  static_cast<unsigned long long>(o.seed), static_cast<unsigned long long>(r.hash),
                  static_cast<unsigned long long>(r.made), static_cast<unsigned long long>(r.runs));
    if (!r.failed && r.runs != 0) continue;
    show(o);
    code = 1;
  }
  return code;
}
